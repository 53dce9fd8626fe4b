/* setting.c: see setting.h. */
#include "test/sim/group/setting.h"

void setting_raise_and_lower(struct round *round) {
    group_configure(round->group, "min-replicas-to-ack 2");
    round_linger();
    group_configure(round->group, "min-replicas-to-ack 1");
}

/* Some nodes may have the other value for a moment only, and a failover may come at any point. */
void setting_toggle(struct round *round) {
    const char *other = deployment_has(TRAIT_ACKS) ? "min-replicas-to-ack 0" : "min-replicas-to-ack 1";
    round_toggle_acks(round);
    if (random_one_in(2))
        group_configure(round->group, other);
    else
        (void)order(round->group->primary->machine, "CONFIG SET %s", other);
    round_linger();
    group_configure(round->group,
                    deployment_has(TRAIT_ACKS) ? "min-replicas-to-ack 1" : "min-replicas-to-ack 0");
}

static bool has_no_members(const struct group *group) {
    EACH_NODE(node) {
        if (node->group == group &&
            reply_number(ask(node->machine, "INFO replication"), "member_replicas:") > 0)
            return deployment_note("%d is still a member", node->machine->port);
    }
    return true;
}

/* Without the setting, Redis's electors promote the last node that is left. */
void setting_off_with_one_node(struct round *round) {
    struct group *group = round->group;
    bool is_done;
    round_await_faults(round);
    POLL(is_done, PATIENCE_S, deployment_is_whole());
    if (!is_done || !(deployment_has(TRAIT_SENTINEL) || deployment_has(TRAIT_THIRD_VOTER)))
        return;
    round_toggle_acks(round);
    writers_expect_recent_loss();
    group_configure(group, "min-replicas-to-ack 0");
    POLL(is_done, PATIENCE_S, has_no_members(group));
    const struct node *survivor = group_pick_replica(group);
    EACH_NODE(node) {
        if (node->group == group && node != survivor)
            node_lose(node);
    }
    POLL(is_done, PATIENCE_S, reply_has(ask(survivor->machine, "ROLE"), "master"));
    if (!is_done)
        deployment_fail("%d is not promoted, although the setting is off", survivor->machine->port);
    EACH_NODE(node) {
        if (node->group == group)
            node_release(node);
    }
    group_configure(group, "min-replicas-to-ack 1");
}

static void lose_or_release_sentinels(bool is_lost) {
    for (unsigned i = 0; i < deployment.sentinel_count; i++)
        (is_lost ? node_lose : node_release)(deployment.sentinels[i]);
}

/* A replica misses that the setting is turned on, for the first time or again. All others crash, and it returns
 * first, so that it may be promoted. */
void setting_missed_by_replica(struct round *round) {
    struct group *group = round->group;
    bool is_done;
    round_await_faults(round);
    if (!group_await_whole(group))
        return;
    round_toggle_acks(round);
    group_configure(group, "min-replicas-to-ack 0");
    POLL(is_done, PATIENCE_S, has_no_members(group));
    struct node *away = group_pick_replica(group);
    node_stop(away);
    away->is_deployed = false;
    group_configure(group, "min-replicas-to-ack 1");
    POLL(is_done, PATIENCE_S,
         reply_number(ask(group->primary->machine, "INFO replication"), "member_replicas:") > 0);
    /* A failover that a fault has asked for can end after that fault, and so replace the primary during this step. */
    if (!is_done && reply_has(ask(group->primary->machine, "ROLE"), "master"))
        deployment_fail("%d founds no membership", group->primary->machine->port);
    round_linger();
    writers_pause();
    EACH_NODE(node) {
        if (node->group == group)
            node_lose(node);
    }
    lose_or_release_sentinels(true);
    away->is_deployed = true;
    node_release(away);
    lose_or_release_sentinels(false);
    if (random_one_in(2))
        node_insist(away, "CONFIG SET min-replicas-to-ack 1");
    POLL(is_done, 5, reply_has(ask(away->machine, "ROLE"), "master"));
    EACH_NODE(node) {
        node_release(node);
    }
    (void)group_await_whole(group);
    group_configure(group, deployment_has(TRAIT_ACKS) ? "min-replicas-to-ack 1" : "min-replicas-to-ack 0");
    writers_resume();
}
