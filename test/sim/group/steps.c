/* steps.c: the operator's procedures, as the guides describe them. To add one, write a function and add a row to the
 * table at the end.
 *
 * Any command of a step may fail, because faults run meanwhile. A step then repeats it or gives up, as an operator
 * would. It need not wait for the result: the round does that, and then checks the data. A step that takes data from a
 * node sets its is_amnesic.
 *
 * The column gives_up marks a step that may lose writes, such as a forced failover. With a fault, the group may then
 * also stay down. The writes of later rounds are checked as usual. No step forces a change of a slot's owner, as
 * `redis-cli --cluster fix` can. */
#include "test/sim/group/round.h"
#include "test/sim/group/terms.h"

#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "test/sim/group/restore.h"
#include "test/sim/group/setting.h"

#include <stdio.h>

enum { IMPORTS_MAX = 8, DISCOVERY_S = 10 };

static void do_nothing([[maybe_unused]] struct round *round) {
}

/* ---- roles ---- */

static void fail_over(struct round *round) {
    (void)group_fail_over(round->group, "");
}

/* The excluded replica may have the most data. The failover is then refused until the exclusion ends. */
static void exclude_replica(struct round *round) {
    const struct node *replica = group_pick_replica(round->group);
    node_insist(replica, "CONFIG SET replica-priority 0 cluster-replica-no-failover yes");
    fail_over(round);
    round_linger();
    round_await_faults(round);
    node_insist(replica, "CONFIG SET replica-priority 100 cluster-replica-no-failover no");
    node_insist(replica, "CONFIG REWRITE");
}

static void pause_clients(struct round *round) {
    const struct machine *machine = round->group->primary->machine;
    (void)order(machine, "CLIENT PAUSE 4000 %s", random_one_in(3) ? "ALL" : "WRITE");
    round_linger();
    (void)order(machine, "CLIENT UNPAUSE");
}

static void force_failover(struct round *round) {
    (void)group_fail_over(round->group,
                          deployment_has(TRAIT_CLUSTER) && random_one_in(2) ? "TAKEOVER" : "FORCE");
}

/* After a change of roles by hand, a restart would return to the roles in the configuration files. */
static void save_roles(struct group *group) {
    (void)group_await_whole(group);
    EACH_NODE(node) {
        if (node->group == group)
            node_insist(node, "CONFIG REWRITE");
    }
}

/* The guide recommends this only without sentinels. The other replicas stay chained until a sentinel moves them. */
static void exchange_roles(struct round *round) {
    struct node *old = round->group->primary;
    char target[32] = "";
    bool is_done;
    if (random_one_in(2))
        snprintf(target, sizeof target, "TO 127.0.0.1 %d", group_pick_replica(round->group)->machine->port);
    terms_note_exchange();
    (void)order(old->machine, "FAILOVER %s TIMEOUT 2000", target);
    POLL(is_done, PATIENCE_S, reply_has(ask(old->machine, "INFO replication"), "no-failover"));
    node_insist(old, "CONFIG REWRITE");
    node_insist(group_find_primary(round->group), "CONFIG REWRITE");
}

static void abort_exchange(struct round *round) {
    terms_note_exchange();
    (void)order(round->group->primary->machine, "FAILOVER TIMEOUT 2000");
    thread_sleep_ns(random_scale(10000, 10000000));
    (void)order(round->group->primary->machine, "FAILOVER ABORT");
    save_roles(round->group);
}

static void point_at_primary(struct node *node) {
    bool is_done;
    POLL(is_done, PATIENCE_S, node_replicate(node, group_find_primary(node->group)));
    deployment.is_configuring = true;
    node_insist(node, "CONFIG REWRITE");
}

/* Either the operator or a sentinel corrects the mistake. */
static void detach_replica(struct round *round) {
    struct node *replica = group_pick_replica(round->group);
    replica->is_amnesic = true;
    (void)order(replica->machine, "REPLICAOF NO ONE");
    round_linger();
    if (random_one_in(2))
        point_at_primary(replica);
}

static void chain_replica(struct round *round) {
    struct node *replica = group_pick_replica(round->group), *upstream = group_pick_replica(round->group);
    if (replica == upstream)
        return;
    replica->is_amnesic = true;
    (void)order(replica->machine, "REPLICAOF 127.0.0.1 %d", upstream->machine->port);
    round_linger();
    point_at_primary(replica);
}

static void promote_by_hand(struct round *round) {
    struct node *chosen = group_pick_replica(round->group);
    node_insist(chosen, "REPLICAOF NO ONE");
    EACH_NODE(node) {
        if (node->group == round->group && node != chosen)
            (void)order(node->machine, "REPLICAOF 127.0.0.1 %d", chosen->machine->port);
    }
    save_roles(round->group);
}

/* Returns true if all have obeyed. */
static bool order_sentinels(const char *verb, const struct group *group) {
    bool is_done = true;
    for (unsigned i = 0; i < deployment.sentinel_count; i++)
        is_done &= order(deployment.sentinels[i]->machine, "SENTINEL %s %s", verb, group->name);
    return is_done;
}

/* The sentinels of the visited group must forget the replica. Returns false if one is down, or if they have taken
 * the replica back before. */
static bool bring_back(struct node *replica, const struct group *visited) {
    point_at_primary(replica);
    thread_sleep_ms(1500);
    if (!order_sentinels("RESET", visited))
        return false;
    int64_t port = reply_number(ask(replica->machine, "INFO replication"), "master_port:");
    return replica == group_find_primary(replica->group) || port == replica->group->primary->machine->port;
}

static void save_priority(struct node *replica, const char *command) {
    node_insist(replica, command);
    node_insist(replica, "CONFIG REWRITE");
}

/* The own primary must go on accepting writes, and the replica must become its member again. Only a fault may cause a
 * failover. The visitor may not be promoted: an operator who took it back then would merge the groups, as in Redis. */
static void visit_other_group(struct round *round) {
    bool is_done, has_faults = round->faults != NULL;
    if (random_one_in(2) && group_fail_over(round->other, "")) { /* so that it has had more elections */
        thread_sleep_ms(1000);
        (void)group_await_whole(round->other);
    }
    const struct node *primary = group_find_primary(round->group); /* a fault may have changed it meanwhile */
    struct node *replica = group_pick_replica(round->group);
    replica->is_amnesic = round->other->has_had_visitor = true;
    save_priority(replica, "CONFIG SET replica-priority 0 cluster-replica-no-failover yes");
    round->group->visiting_port = replica->machine->port;
    (void)node_replicate(replica, round->other->primary);
    round_linger();
    POLL(is_done, PATIENCE_S, bring_back(replica, round->other));
    round_await_faults(round);
    if (has_faults) /* a primary that was cut off has named the replica to its sentinels again */
        POLL(is_done, PATIENCE_S, bring_back(replica, round->other));
    round->group->visiting_port = 0;
    EACH_NODE(node) { /* they have also forgotten any node that a failover has left behind */
        if (node->group == round->other && deployment_has(TRAIT_SENTINEL) &&
            !node_follows(node, group_find_primary(round->other)))
            point_at_primary(node);
    }
    group_retire(round->other, replica);
    save_priority(replica, "CONFIG SET replica-priority 100 cluster-replica-no-failover no");
    int64_t since_ms = simulation_now_ms();
    POLL(is_done, PATIENCE_S, writers_have_written(since_ms));
    if (!is_done && !round_may_stay_down(round))
        deployment_fail("a replica that has visited another group stops the writes: %s", deployment.problem);
    if (!has_faults && group_find_primary(round->group) != primary)
        deployment_fail("a replica that has visited another group deposes %d", primary->machine->port);
}

/* ---- sentinels ---- */

/* A sentinel finds the replicas only through the primary. If that is down meanwhile, it must come back by itself. */
static void reset_sentinels(struct round *round) {
    bool is_whole = true;
    for (unsigned i = 0; i < deployment.sentinel_count && is_whole; i++) {
        (void)order(deployment.sentinels[i]->machine, "SENTINEL RESET %s", round->group->name);
        POLL(is_whole, PATIENCE_S, deployment_is_whole());
    }
}

static bool is_monitored(const struct node *node) {
    char address[32];
    bool is_known = group_announced_port(node->group) == node->machine->port;
    snprintf(address, sizeof address, "127.0.0.1:%d", node->machine->port);
    for (unsigned i = 0; i < deployment.sentinel_count && !is_known; i++)
        is_known = reply_has(ask(deployment.sentinels[i]->machine, "SENTINEL REPLICAS %s", node->group->name),
                             address);
    return is_known;
}

/* Without acks, a replica that no sentinel has seen before a failover goes on following the former primary, as in
 * Redis. TROUBLESHOOTING.md has the remedy. */
static void repoint_if_overlooked(struct node *replica) {
    bool is_known;
    POLL(is_known, DISCOVERY_S, is_monitored(replica));
    if (is_known)
        return;
    const struct node *primary = group_find_primary(replica->group);
    EACH_NODE(former) {
        if (former->group == replica->group && node_follows(former, primary) && node_follows(replica, former))
            point_at_primary(replica);
    }
}

static void replace_sentinel(struct round *round) {
    struct node *sentinel = deployment.sentinels[random_below(deployment.sentinel_count)];
    node_stop(sentinel);
    round_linger();
    for (unsigned i = 0; i < deployment.group_count; i++)
        (void)group_find_primary(&deployment.groups[i]);
    node_deploy_sentinel(sentinel);
    if (deployment_has(TRAIT_ACKS) || round->faults == NULL)
        return;
    round_await_faults(round);
    EACH_NODE(node) {
        if (node->group != NULL)
            repoint_if_overlooked(node);
    }
}

/* Sends SENTINEL `verb` with each of the two settings to all sentinels. The second has working values. */
static void change_sentinels(const char *verb, const char *const settings[2]) {
    char command[200];
    for (unsigned k = 0; k < 2; k++) {
        snprintf(command, sizeof command, "SENTINEL %s %s", verb, settings[k]);
        for (unsigned i = 0; i < deployment.sentinel_count; i++)
            node_insist(deployment.sentinels[i], command);
        round_linger();
    }
}

static void set_sentinel_options(struct round *round) {
    static const char *const settings[][2] = {
        {"down-after-milliseconds 300", "down-after-milliseconds 1000"},
        {"failover-timeout 200 parallel-syncs 2", "failover-timeout 3000 parallel-syncs 1"},
        {"quorum 4", "quorum 1"},
        {"auth-pass wrong", "auth-pass \"\""},
    };
    char verb[32];
    snprintf(verb, sizeof verb, "SET %s", round->group->name);
    change_sentinels(verb, settings[random_below(COUNT_OF(settings))]);
}

static void configure_sentinels([[maybe_unused]] struct round *round) {
    static const char *const settings[][2] = {
        {"sentinel-pass wrong", "sentinel-pass \"\""},
        {"announce-ip 127.0.0.1", "announce-ip \"\""},
    };
    change_sentinels("CONFIG SET", settings[random_below(COUNT_OF(settings))]);
}

/* One sentinel forgets the group, with its epoch and its vote, and is told of it again. */
static void monitor_again(struct round *round) {
    const struct node *sentinel = deployment.sentinels[random_below(deployment.sentinel_count)];
    const char *name = round->group->name;
    bool is_done;
    (void)order(sentinel->machine, "SENTINEL REMOVE %s", name);
    round_linger();
    POLL(is_done, PATIENCE_S,
         reply_has(ask(sentinel->machine, "SENTINEL MONITOR %s 127.0.0.1 %d %u", name,
                       round->group->primary->machine->port, deployment.sentinel_count / 2 + 1),
                   "Duplicate") &&
             order(sentinel->machine, "SENTINEL SET %s down-after-milliseconds 1000 failover-timeout 3000",
                   name));
}

/* ---- members ---- */

static struct node *find_spare(const struct group *group) {
    for (unsigned i = 0; i < GROUP_NODES_MAX; i++)
        if (!group->nodes[i]->is_deployed)
            return group->nodes[i];
    return NULL;
}

/* If the primary is replaced before it has seen the new replica, no sentinel knows that replica or repoints it. */
static void add_replica(struct round *round, struct node *node) {
    const struct node *named = round->group->primary;
    group_add(round->group, node);
    round_await_faults(round);
    if (!group_await_whole(round->group) && round->group->primary != named && node_follows(node, named))
        point_at_primary(node);
}

static void remove_replica(struct group *group) {
    (void)group_find_primary(group);
    struct node *replica = group_pick_replica(group);
    replica->is_amnesic = true;
    group_remove(replica);
    group_retire(group, replica);
}

static void add_or_remove_replica(struct round *round) {
    struct node *spare = find_spare(round->group);
    if (spare != NULL)
        add_replica(round, spare);
    else
        remove_replica(round->group);
}

/* The new replica has another address, or the same one. */
static void replace_replica(struct round *round) {
    struct node *spare = find_spare(round->group);
    remove_replica(round->group);
    add_replica(round, spare != NULL && random_one_in(2) ? spare : find_spare(round->group));
}

/* In a cluster too, the operator removes the member by its address. */
static void retire_replica(struct round *round) {
    struct node *replica = group_pick_replica(round->group);
    bool is_done;
    replica->is_amnesic = true;
    group_remove(replica);
    POLL(is_done, 3,
         order(group_find_primary(round->group)->machine, "REPLGROUP REMOVE 127.0.0.1:%d",
               replica->machine->port));
    round_linger();
    group_add(round->group, replica);
}

/* "A replica is gone for good" in REPLICATION.md, if no old replica is left. */
static void replace_all_replicas(struct round *round) {
    struct group *group = round->group;
    struct node *primary = group->primary;
    bool is_done;
    if (round->faults != NULL) /* a fault may hit the only copy */
        round_give_up_guarantee();
    EACH_NODE(node) {
        if (node->group != group || node == primary)
            continue;
        node->is_amnesic = round->faults != NULL;
        group_remove(node);
        POLL(is_done, 3, order(primary->machine, "REPLGROUP REMOVE 127.0.0.1:%d", node->machine->port));
    }
    while (group_size(group) < GROUP_NODES_MAX - 1)
        group_add(group, find_spare(group));
}

static bool is_saved_as_primary(const struct node *node) {
    struct buf text = {0};
    bool is_primary = machine_read_file(node->machine, "nodes.conf", &text) && text.len != 0 &&
                      memmem(text.ptr, text.len, "myself,master", strlen("myself,master")) != NULL;
    buf_deinit(&text);
    return is_primary;
}

/* Returns a cluster replica at the moment when it has saved its victory, but has not taken the role; or NULL. */
static struct node *await_winner(const struct group *group) {
    int64_t until_ns = simulation_now_ns() + 10 * MS_PER_S * (int64_t)NS_PER_MS;
    while (simulation_now_ns() < until_ns) {
        thread_wait_for_event(&simulation.saves, until_ns);
        EACH_NODE(node) {
            if (node->group == group && node != group->primary && is_saved_as_primary(node))
                return node;
        }
    }
    return NULL;
}

/* Stops the winner of the next election before it takes the role. No node loses data, so the group must recover. */
static void interrupt_promotion(struct round *round) {
    struct node *winner = await_winner(round->group);
    if (winner == NULL)
        return;
    if (!deployment_has(TRAIT_AOF) || random_one_in(3)) {
        machine_disk_faults(winner->machine)->stall_until_ns =
            simulation_now_ns() + random_scale(1, 500) * NS_PER_MS;
        node_stop(winner);
        round_linger();
        node_release(winner);
        return;
    }
    EACH_NODE(node) {
        if (node->group == round->group && (node == winner || random_one_in(2)))
            machine_kill(node->machine);
    }
    round_linger();
    EACH_NODE(node) {
        if (node->group == round->group)
            node_start(node);
    }
}

/* The primary does not return after a failover, and an empty node takes its place. */
static void replace_primary(struct round *round) {
    struct node *old = round->group->primary;
    old->is_amnesic = true;
    node_lose(old);
    if (deployment_has(TRAIT_CLUSTER | TRAIT_FILES) && random_one_in(2))
        interrupt_promotion(round);
    if (group_find_primary(round->group) == old) {
        old->is_amnesic = false; /* it returns after all, as after a crash */
        old->has_lost_data |= !deployment_has(TRAIT_AOF);
        node_release(old);
        return;
    }
    group_remove(old);
    group_retire(round->group, old);
    add_replica(round, find_spare(round->group));
}

/* "Taking a node out of its group" in REPLICATION.md. The operator is slow, so a sentinel takes it back. */
static void take_replica_out(struct round *round) {
    struct node *replica = group_pick_replica(round->group);
    replica->is_amnesic = true;
    (void)order(replica->machine, "REPLICAOF NO ONE");
    (void)order(replica->machine, "REPLGROUP LEAVE");
}

static void make_replica_leave(struct round *round) {
    struct node *replica = group_pick_replica(round->group);
    replica->is_amnesic = true;
    (void)order(replica->machine, "REPLGROUP LEAVE");
}

/* Without a fault, the primary has every acknowledged write, so none is lost. */
static void accept_data(struct round *round) {
    (void)order(round->group->primary->machine, "REPLGROUP ACCEPT-DATA");
}

/* "Forcing a failover" in REPLICATION.md, if no other member is left. */
static void rebuild_from_replica(struct round *round) {
    struct group *group = round->group;
    struct node *survivor = group_pick_replica(group);
    bool has_majority = !deployment_has(TRAIT_CLUSTER) || deployment_has(TRAIT_THIRD_VOTER);
    EACH_NODE(node) {
        if (node->group == group && node != survivor) {
            node_lose(node);
            node->is_deployed = false;
        }
    }
    for (unsigned i = 0; i < PATIENCE_S && !reply_has(ask(survivor->machine, "ROLE"), "master"); i++) {
        (void)group_fail_over(group, has_majority ? "FORCE" : "TAKEOVER");
        thread_sleep_ms(1000);
    }
    node_insist(survivor, "REPLGROUP ACCEPT-DATA");
    for (unsigned i = 0; i < GROUP_NODES_MAX; i++)
        if (group->nodes[i] != survivor && group->nodes[i]->id[0] != '\0')
            group_remove(group->nodes[i]);
    for (group->primary = survivor; group_size(group) < GROUP_NODES_MAX - 1;)
        group_add(group, find_spare(group));
}

/* An impatient operator does not wait for the election after all nodes have crashed. */
static void accept_after_crashes(struct round *round) {
    const struct node *primary = round->group->primary;
    for (unsigned i = 0; i < GROUP_NODES_MAX; i++)
        node_lose(round->group->nodes[i]);
    round_linger();
    for (unsigned i = 0; i < GROUP_NODES_MAX; i++)
        node_release(round->group->nodes[i]);
    thread_sleep_ms(POLL_MS);
    round_linger();
    if (reply_has(ask(primary->machine, "INFO"), "health_status:superseded"))
        (void)order(primary->machine, "REPLGROUP ACCEPT-DATA");
}

/* ---- restarts ---- */

/* Like node_stop, for a node that stays down for a while. If it remains the primary of running sentinels, they may
 * replace it just after its return. Without acks, that loses the writes that it has accepted by then, as in Redis. */
static void stop_for_a_while(struct node *node) {
    node_stop(node);
    if (deployment_has(TRAIT_SENTINEL) && !deployment_has(TRAIT_ACKS) && node->group != NULL &&
        group_announced_port(node->group) == node->machine->port)
        writers_expect_recent_loss();
}

static void restart_node(struct node *node, bool keeps_files) {
    stop_for_a_while(node);
    if (!keeps_files) {
        node->is_amnesic = true;
        machine_delete_files(node->machine, "/");
    }
    round_linger();
    node_release(node);
}

static bool await_link(struct node *node) {
    bool is_up;
    POLL(is_up, PATIENCE_S,
         group_find_primary(node->group) == node ? group_is_whole(node->group)
                                                 : node_follows(node, node->group->primary));
    return is_up;
}

/* A node that has lost its state file has a link before it has replaced the member that it was. */
static void await_possible_failover(const struct node *node) {
    bool is_possible;
    POLL(is_possible, PATIENCE_S, reply_has(ask(node->machine, "INFO replication"), "failover_possible:1"));
    if (!is_possible)
        deployment_fail("%d has synced, but shows no possible failover", node->machine->port);
}

/* "Upgrading one node at a time" in PERSISTENCE.md. The operator awaits a possible failover only before a lost state
 * file stops counting as a loss. In all other cases the group must also cope with one who waits only for the link. */
static void restart_each(struct round *round, bool keeps_files) {
    struct node *primary = round->group->primary;
    EACH_NODE(node) {
        if (node->group != round->group || node == primary)
            continue;
        restart_node(node, keeps_files);
        if (!await_link(node))
            return;
        if (round->faults != NULL)
            continue;
        if (!keeps_files)
            await_possible_failover(node);
        node->is_amnesic = node->has_lost_data = false;
    }
    if (deployment_has(TRAIT_CLUSTER) && group_fail_over(round->group, ""))
        thread_sleep_ms(1000);
    restart_node(primary, keeps_files);
    for (unsigned i = 0; i < deployment.sentinel_count && await_link(primary); i++)
        restart_node(deployment.sentinels[i], true);
}

static void upgrade(struct round *round) {
    restart_each(round, true);
}

static void upgrade_without_files(struct round *round) {
    restart_each(round, false);
}

static void restart_one_without_files(struct round *round) {
    restart_node(random_one_in(2) ? round->group->primary : group_pick_replica(round->group), false);
}

/* With NOW, the primary neither waits for its replicas nor hands over. SIGTERM follows if it refuses an option. */
static void shut_primary_down(struct round *round) {
    static const char *const options[] = {"", "NOW", "NOSAVE", "FORCE", "FAILOVER", "SAFE"};
    const char *option = options[random_below(COUNT_OF(options))];
    struct node *primary = round->group->primary;
    primary->is_held = true;
    primary->has_lost_data |= strcmp(option, "NOSAVE") == 0 && !deployment_has(TRAIT_AOF);
    (void)order(primary->machine, "SHUTDOWN %s", option);
    restart_node(primary, true);
}

static void abort_shutdown(struct round *round) {
    struct node *primary = round->group->primary;
    machine_terminate(primary->machine);
    thread_sleep_ns(random_scale(10000, 100000000));
    /* If it is held, a fault has sent SIGTERM too, and waits for the exit. */
    if (!order(primary->machine, "SHUTDOWN ABORT") || primary->is_held)
        restart_node(primary, true);
}

/* A change of `shards`, as in "Sizing" of CACHE.md. */
static void change_shard_count(struct round *round) {
    struct node *node = random_one_in(2) ? round->group->primary : group_pick_replica(round->group);
    struct buf text = {0};
    node_stop(node);
    must(machine_read_file(node->machine, MACHINE_CONFIG_FILE, &text));
    buf_printf(&text, "shards %u\n", 1 + random_below(4));
    machine_install_file(node->machine, MACHINE_CONFIG_FILE, buf_bytes(&text));
    buf_deinit(&text);
    node_release(node);
}

/* The replicas stop last, so that the primary can wait for them. The operator may forget to stop the sentinels. */
static void restart_all(struct round *round) {
    unsigned sentinel_count = random_one_in(2) ? deployment.sentinel_count : 0;
    for (unsigned i = 0; i < sentinel_count; i++)
        node_stop(deployment.sentinels[i]);
    node_stop(round->group->primary);
    EACH_NODE(node) {
        if (node->group == round->group)
            stop_for_a_while(node);
    }
    round_linger();
    EACH_NODE(node) {
        if (node->group == round->group)
            node_release(node);
    }
    for (unsigned i = 0; i < sentinel_count; i++)
        node_release(deployment.sentinels[i]);
}

/* A node that restarts meanwhile loads an old AOF. */
static void turn_aof_off_and_on(struct round *round) {
    struct node *node = random_one_in(2) ? round->group->primary : group_pick_replica(round->group);
    node->has_lost_data = true;
    (void)order(node->machine, "CONFIG SET appendonly no");
    round_linger();
    group_configure(round->group, "appendonly yes");
}

static void save_and_rewrite(struct round *round) {
    EACH_NODE(node) {
        if (node->group == round->group)
            (void)order(node->machine, deployment_has(TRAIT_AOF) ? "BGREWRITEAOF" : "BGSAVE");
    }
}

/* ---- resharding ---- */

/* Returns false if the import does not end by itself. */
static bool run_import(const struct node *target, unsigned slot) {
    int64_t until_ms = simulation_now_ms() + PATIENCE_S * 1000;
    if (!order(target->machine, "CLUSTER MIGRATION IMPORT %u %u", slot, slot))
        return false;
    for (int64_t pause_ms = 10; simulation_now_ms() < until_ms; pause_ms = MIN_OF(2 * pause_ms, POLL_MS)) {
        thread_sleep_ms(pause_ms);
        if (reply_number(ask(target->machine, "CLUSTER INFO"), "active_tasks:") == 0)
            return true;
    }
    (void)order(target->machine, "CLUSTER MIGRATION CANCEL ALL");
    return false;
}

/* Returns true if the group has the slot, and otherwise tries to import it. */
static bool fetch_slot(struct group *group, unsigned slot) {
    if (node_owns_slot(group_find_primary(group), slot))
        return true;
    (void)run_import(group->primary, slot);
    return false;
}

/* See slot_pause.c: a replaced destination has returned, and has only this slot. */
static void take_slot_back(struct round *round) {
    unsigned slot = writers_slot(round->tag);
    bool is_done;
    round_await_faults(round);
    POLL(is_done, DISCOVERY_S, deployment_is_whole());
    EACH_NODE(node) {
        if (!is_done && node->group != NULL && node != node->group->primary && node_owns_slot(node, slot) &&
            !node_owns_slot(node, 0) && !node_owns_slot(node, 8192))
            POLL(is_done, PATIENCE_S,
                 fetch_slot(node->group == round->group ? round->other : round->group, slot));
    }
}

/* An import takes only milliseconds, so the slot moves back and forth until a fault begins. */
static void import_slot(struct round *round) {
    for (unsigned i = 0; i < (round->faults != NULL ? IMPORTS_MAX : 1) && !round->has_had_fault; i++)
        if (!run_import((i % 2 == 0 ? round->other : round->group)->primary, writers_slot(round->tag)))
            break;
    if (!deployment_has(TRAIT_ACKS) && round->faults != NULL)
        take_slot_back(round);
}

static void import_and_cancel(struct round *round) {
    const struct node *target = round->other->primary;
    unsigned slot = writers_slot(round->tag);
    (void)order(target->machine, "CLUSTER MIGRATION IMPORT %u %u", slot, slot);
    thread_sleep_ns(random_scale(100000, 200000000));
    (void)order((random_one_in(2) ? target : round->group->primary)->machine, "CLUSTER MIGRATION CANCEL ALL");
}

static bool migrate_keys(const struct node *source, const struct node *target, unsigned slot) {
    for (char key[32];; thread_sleep_ms(random_scale(1, 1000))) {
        const char *reply = ask(source->machine, "CLUSTER GETKEYSINSLOT %u 1", slot);
        if (sscanf(reply, "*1 $%*d %31s", key) != 1)
            return reply[0] == '*';
        if (!order(source->machine, "MIGRATE 127.0.0.1 %d %s 0 800 REPLACE", target->machine->port, key))
            return false;
    }
}

static bool open_slot(const struct node *source, const struct node *target, unsigned slot) {
    return order(target->machine, "CLUSTER SETSLOT %u IMPORTING %s", slot, source->id) &&
           order(source->machine, "CLUSTER SETSLOT %u MIGRATING %s", slot, target->id);
}

/* Does what redis-cli --cluster reshard does. Repeating it does what --cluster fix does. */
static bool try_to_move_slot(struct round *round) {
    const struct node *source = round->group->primary, *target = round->other->primary;
    unsigned slot = writers_slot(round->tag);
    if (ask(target->machine, "PING")[0] != '+')
        return false;
    if (!node_owns_slot(target, slot) &&
        !(open_slot(source, target, slot) && migrate_keys(source, target, slot)))
        return false;
    return order(target->machine, "CLUSTER SETSLOT %u NODE %s", slot, target->id) &&
           order(source->machine, "CLUSTER SETSLOT %u NODE %s", slot, target->id);
}

static void move_slot_key_by_key(struct round *round) {
    bool is_done = try_to_move_slot(round);
    if (!is_done)
        POLL(is_done, PATIENCE_S,
             group_is_whole(round->group) && group_is_whole(round->other) && try_to_move_slot(round));
}

/* The operator changes its mind before a key has moved. The slot's keys exist, so no client is sent to the target. */
static void open_and_close_slot(struct round *round) {
    unsigned slot = writers_slot(round->tag);
    const struct node *source = round->group->primary, *target = round->other->primary;
    bool is_done;
    if (reply_number(ask(source->machine, "CLUSTER COUNTKEYSINSLOT %u", slot), ":") != LISTS_PER_TAG)
        return;
    (void)open_slot(source, target, slot);
    round_linger();
    POLL(is_done, PATIENCE_S,
         order(group_find_primary(round->group)->machine, "CLUSTER SETSLOT %u STABLE", slot) &&
             order(group_find_primary(round->other)->machine, "CLUSTER SETSLOT %u STABLE", slot));
    (void)order(round->other->primary->machine, "TRIMSLOTS RANGES 1 %u %u", slot, slot);
}

/* "Grow" and "Shrink" in CLUSTER.md. The new nodes stay if the cluster is down. */
static void grow_and_shrink(struct round *round) {
    terms_note_new_group(&deployment.groups[deployment.group_count]);
    struct group *added = group_add_to_cluster();
    unsigned slot = writers_slot(round->tag);
    bool is_done;
    if (group_await_whole(added))
        (void)fetch_slot(added, slot);
    round_linger();
    (void)fetch_slot(round->group, slot);
    round_await_faults(round);
    POLL(is_done, PATIENCE_S,
         deployment_is_whole() && group_is_whole(added) && fetch_slot(round->group, slot) &&
             !node_owns_slot(added->primary, slot));
    EACH_NODE(node) {
        if (is_done && node->group == added && node != added->primary)
            group_remove(node);
    }
    if (is_done)
        group_remove(added->primary);
}

/* clang-format off */
const struct step steps[] = {
    /* name                    run                        needs             gives_up     without_acks */
    {"nothing",                do_nothing,                0,                NEVER,       KEEPS_ALL},
    {"failover",               fail_over,                 0,                NEVER,       KEEPS_OLD},
    {"exclude-replica",        exclude_replica,           0,                NEVER,       NEEDS_ACKS},
    {"pause-clients",          pause_clients,             0,                NEVER,       KEEPS_OLD},
    {"forced-failover",        force_failover,            0,                ALWAYS,      NEEDS_ACKS},
    {"exchange-roles",         exchange_roles,            TRAIT_SENTINEL,   NEVER,       NEEDS_ACKS},
    {"abort-exchange",         abort_exchange,            TRAIT_SENTINEL,   ALWAYS,      NEEDS_ACKS},
    {"detach-replica",         detach_replica,            TRAIT_SENTINEL,   NEVER,       NEEDS_ACKS},
    {"chain-replica",          chain_replica,             TRAIT_SENTINEL,   NEVER,       NEEDS_ACKS},
    {"promote-by-hand",        promote_by_hand,           TRAIT_SENTINEL,   ALWAYS,      NEEDS_ACKS},
    {"visit-other-group",      visit_other_group,         TRAIT_TWO_GROUPS, NEVER,       NEEDS_ACKS},
    {"reset-sentinels",        reset_sentinels,           TRAIT_SENTINEL,   NEVER,       NEEDS_ACKS},
    {"replace-sentinel",       replace_sentinel,          TRAIT_SENTINEL,   NEVER,       KEEPS_ALL},
    {"set-sentinel-options",   set_sentinel_options,      TRAIT_SENTINEL,   NEVER,       NEEDS_ACKS},
    {"configure-sentinels",    configure_sentinels,       TRAIT_SENTINEL,   NEVER,       NEEDS_ACKS},
    {"monitor-again",          monitor_again,             TRAIT_SENTINEL,   NEVER,       NEEDS_ACKS},
    {"raise-setting",          setting_raise_and_lower,   0,                NEVER,       NEEDS_ACKS},
    {"toggle-setting",         setting_toggle,            0,                NEVER,       KEEPS_ALL},
    {"last-node-without-acks", setting_off_with_one_node, 0,                NEVER,       NEEDS_ACKS},
    {"miss-setting",           setting_missed_by_replica, TRAIT_AOF,        NEVER,       KEEPS_ALL},
    {"add-or-remove-replica",  add_or_remove_replica,     0,                NEVER,       KEEPS_ALL},
    {"replace-replica",        replace_replica,           0,                NEVER,       KEEPS_ALL},
    {"retire-replica",         retire_replica,            0,                NEVER,       NEEDS_ACKS},
    {"replace-all-replicas",   replace_all_replicas,      0,                NEVER,       NEEDS_ACKS},
    {"replace-primary",        replace_primary,           0,                NEVER,       KEEPS_OLD},
    {"take-replica-out",       take_replica_out,          TRAIT_SENTINEL,   NEVER,       NEEDS_ACKS},
    {"leave",                  make_replica_leave,        0,                NEVER,       NEEDS_ACKS},
    {"accept-data",            accept_data,               0,                WITH_FAULTS, NEEDS_ACKS},
    {"rebuild-from-replica",   rebuild_from_replica,      0,                ALWAYS,      NEEDS_ACKS},
    {"accept-after-crashes",   accept_after_crashes,      TRAIT_FILES,      ALWAYS,      NEEDS_ACKS},
    {"upgrade",                upgrade,                   0,                NEVER,       KEEPS_ALL},
    {"upgrade-without-files",  upgrade_without_files,     TRAIT_SENTINEL,   NEVER,       NEEDS_ACKS},
    {"restart-without-files",  restart_one_without_files, TRAIT_SENTINEL,   NEVER,       KEEPS_OLD},
    {"shutdown",               shut_primary_down,         0,                NEVER,       KEEPS_OLD},
    {"abort-shutdown",         abort_shutdown,            0,                NEVER,       KEEPS_ALL},
    {"change-shards",          change_shard_count,        0,                NEVER,       KEEPS_ALL},
    {"restart-all",            restart_all,               0,                NEVER,       KEEPS_ALL},
    {"restore-snapshot",       restore_snapshot,          0,                NEVER,       NEEDS_ACKS},
    {"restore-aof",            restore_aof,               TRAIT_AOF,        NEVER,       NEEDS_ACKS},
    {"go-back-in-time",        restore_earlier_time,      TRAIT_AOF,        NEVER,       NEEDS_ACKS},
    {"undo-flushall",          restore_before_flushall,   TRAIT_AOF,        NEVER,       NEEDS_ACKS},
    {"aof-off-and-on",         turn_aof_off_and_on,       TRAIT_AOF,        NEVER,       NEEDS_ACKS},
    {"save",                   save_and_rewrite,          TRAIT_FILES,      NEVER,       KEEPS_ALL},
    {"import-slot",            import_slot,               TRAIT_CLUSTER,    NEVER,       KEEPS_ALL},
    {"import-and-cancel",      import_and_cancel,         TRAIT_CLUSTER,    NEVER,       NEEDS_ACKS},
    {"move-slot-key-by-key",   move_slot_key_by_key,      TRAIT_CLUSTER,    NEVER,       NEEDS_ACKS},
    {"open-and-close-slot",    open_and_close_slot,       TRAIT_CLUSTER,    NEVER,       NEEDS_ACKS},
    {"grow-and-shrink",        grow_and_shrink,           TRAIT_CLUSTER,    NEVER,       NEEDS_ACKS},
    {0},
};
/* clang-format on */
