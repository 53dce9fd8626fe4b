/* steps.c: the operator's procedures, as the guides describe them. To add one, write a function and add a row to the
 * table at the end.
 *
 * Any command of a step may fail, because faults run meanwhile. A step then repeats it or gives up, as an operator
 * would. It need not wait for the result: the round does that, and then checks the data. A step that takes data from a
 * node sets its is_amnesic. */
#include "test/sim/group/round.h"

#include "core/base/min_max.h"

#include <stdio.h>

enum { PATIENCE_S = 30, IMPORTS_MAX = 8 };

static void linger(void) {
    thread_sleep_ms(random_scale(50, 4000));
}

static bool await_whole(struct group *group) {
    bool is_whole;
    POLL(is_whole, PATIENCE_S, group_is_whole(group));
    return is_whole;
}

/* Repeats the command until the node accepts it. */
static void insist(const struct node *node, const char *command) {
    bool is_done;
    POLL(is_done, PATIENCE_S, order(node->machine, "%s", command));
}

static void set_needed_replicas(const struct group *group, unsigned count) {
    char command[64];
    unsigned first = random_below(GROUP_NODES_MAX);
    snprintf(command, sizeof command, "CONFIG SET min-replicas-to-ack %u", count);
    for (unsigned i = 0; i < GROUP_NODES_MAX; i++) {
        const struct node *node = group->nodes[(first + i) % GROUP_NODES_MAX];
        if (!node->is_deployed)
            continue;
        insist(node, command);
        insist(node, "CONFIG REWRITE");
        thread_sleep_ms(random_scale(1, 300));
    }
}

static void do_nothing(ATTR_UNUSED struct round *round) {
}

/* ---- roles ---- */

static void fail_over(struct round *round) {
    (void)group_fail_over(round->group, "");
}

static void force_failover(struct round *round) {
    (void)group_fail_over(round->group,
                          deployment_has(TRAIT_CLUSTER) && random_one_in(2) ? "TAKEOVER" : "FORCE");
}

/* After a change of roles by hand, a restart would return to the roles in the configuration files. */
static void save_roles(struct group *group) {
    (void)await_whole(group);
    EACH_NODE(node) {
        if (node->group == group)
            insist(node, "CONFIG REWRITE");
    }
}

/* The guide recommends this only without sentinels. The other replicas stay chained until a sentinel moves them. */
static void exchange_roles(struct round *round) {
    round->may_stay_down = round->faults != NULL;
    (void)order(round->group->primary->machine, "FAILOVER TIMEOUT 2000");
    thread_sleep_ms(POLL_MS);
    save_roles(round->group);
}

static void abort_exchange(struct round *round) {
    (void)order(round->group->primary->machine, "FAILOVER TIMEOUT 2000");
    thread_sleep_ns(random_scale(10000, 10000000));
    (void)order(round->group->primary->machine, "FAILOVER ABORT");
    save_roles(round->group);
}

static void point_at_primary(struct node *node) {
    bool is_done;
    POLL(is_done, PATIENCE_S, node_replicate(node, group_find_primary(node->group)));
    insist(node, "CONFIG REWRITE");
}

/* Either the operator or a sentinel corrects the mistake. */
static void detach_replica(struct round *round) {
    struct node *replica = group_pick_replica(round->group);
    replica->is_amnesic = true;
    (void)order(replica->machine, "REPLICAOF NO ONE");
    linger();
    if (random_one_in(2))
        point_at_primary(replica);
}

static void chain_replica(struct round *round) {
    struct node *replica = group_pick_replica(round->group), *upstream = group_pick_replica(round->group);
    if (replica == upstream)
        return;
    replica->is_amnesic = true;
    (void)order(replica->machine, "REPLICAOF 127.0.0.1 %d", upstream->machine->port);
    linger();
    point_at_primary(replica);
}

static void promote_by_hand(struct round *round) {
    struct node *chosen = group_pick_replica(round->group);
    insist(chosen, "REPLICAOF NO ONE");
    EACH_NODE(node) {
        if (node->group == round->group && node != chosen)
            (void)order(node->machine, "REPLICAOF 127.0.0.1 %d", chosen->machine->port);
    }
    save_roles(round->group);
}

static void order_sentinels(const char *verb, const struct group *group) {
    for (unsigned i = 0; i < deployment.sentinel_count; i++)
        (void)order(deployment.sentinels[i]->machine, "SENTINEL %s %s", verb, group->name);
}

/* The sentinels of the visited group must forget the replica. Returns false if they have taken it back before. */
static bool bring_back(struct node *replica, const struct group *visited) {
    point_at_primary(replica);
    thread_sleep_ms(1500);
    order_sentinels("RESET", visited);
    int64_t port = reply_number(ask(replica->machine, "INFO replication"), "master_port:");
    return replica == group_find_primary(replica->group) || port == replica->group->primary->machine->port;
}

/* The own primary must go on accepting writes, and the replica must become its member again. */
static void visit_other_group(struct round *round) {
    struct node *replica = group_pick_replica(round->group);
    bool is_done;
    replica->is_amnesic = round->other->has_had_visitor = true;
    if (random_one_in(2) && group_fail_over(round->other, "")) { /* so that it has had more elections */
        thread_sleep_ms(1000);
        (void)await_whole(round->other);
    }
    (void)node_replicate(replica, round->other->primary);
    linger();
    POLL(is_done, PATIENCE_S, bring_back(replica, round->other));
    round_await_faults(round);
    EACH_NODE(node) { /* they have also forgotten any node that a failover has left behind */
        if (node->group == round->other && deployment_has(TRAIT_SENTINEL) &&
            !node_follows(node, group_find_primary(round->other)))
            point_at_primary(node);
    }
    int64_t since_ms = simulation_now_ms();
    POLL(is_done, PATIENCE_S, writers_have_written(since_ms));
    if (!is_done && !round_may_stay_down(round))
        deployment_fail("a replica that has visited another group stops the writes: %s", deployment.problem);
}

/* ---- the setting ---- */

static void raise_and_lower_setting(struct round *round) {
    set_needed_replicas(round->group, 2);
    linger();
    set_needed_replicas(round->group, 1);
}

static void turn_setting_off_and_on(struct round *round) {
    set_needed_replicas(round->group, 0);
    linger();
    set_needed_replicas(round->group, 1);
}

/* ---- members ---- */

static struct node *find_spare(const struct group *group) {
    for (unsigned i = 0; i < GROUP_NODES_MAX; i++)
        if (!group->nodes[i]->is_deployed)
            return group->nodes[i];
    return NULL;
}

static void remove_replica(struct group *group) {
    (void)group_find_primary(group);
    struct node *replica = group_pick_replica(group);
    replica->is_amnesic = true;
    group_remove(replica);
}

static void add_or_remove_replica(struct round *round) {
    struct node *spare = find_spare(round->group);
    if (spare != NULL)
        group_add(round->group, spare);
    else
        remove_replica(round->group);
}

/* The new replica has another address, or the same one. */
static void replace_replica(struct round *round) {
    struct node *spare = find_spare(round->group);
    remove_replica(round->group);
    group_add(round->group, spare != NULL && random_one_in(2) ? spare : find_spare(round->group));
}

/* The operator does not wait for repl-timeout. */
static void retire_replica(struct round *round) {
    struct node *replica = group_pick_replica(round->group);
    bool is_done;
    replica->is_amnesic = true;
    group_remove(replica);
    POLL(is_done, 3,
         order(group_find_primary(round->group)->machine, "REPLGROUP REMOVE 127.0.0.1:%d",
               replica->machine->port));
    linger();
    group_add(round->group, replica);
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

/* ---- restarts ---- */

static void restart_node(struct node *node, bool keeps_files) {
    node_stop(node);
    if (!keeps_files) {
        node->is_amnesic = true;
        machine_delete_files(node->machine, "/");
    }
    linger();
    node_release(node);
}

static bool await_link(struct node *node) {
    bool is_up;
    POLL(is_up, PATIENCE_S,
         group_find_primary(node->group) == node || node_follows(node, node->group->primary));
    return is_up;
}

/* "Upgrading one node at a time" in OPERATIONS.md. */
static void restart_each(struct round *round, bool keeps_files) {
    struct node *primary = round->group->primary;
    EACH_NODE(node) {
        if (node->group != round->group || node == primary)
            continue;
        restart_node(node, keeps_files);
        if (!await_link(node))
            return;
        node->is_amnesic &= round->faults != NULL;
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

/* With NOW, the primary neither waits for its replicas nor hands over. */
static void shut_primary_down(struct round *round) {
    struct node *primary = round->group->primary;
    primary->is_held = true;
    (void)order(primary->machine, random_one_in(2) ? "SHUTDOWN" : "SHUTDOWN NOW");
    restart_node(primary, true);
}

/* The replicas stop last, so that the primary can wait for them. */
static void restart_all(struct round *round) {
    node_stop(round->group->primary);
    EACH_NODE(node) {
        if (node->group == round->group)
            node_stop(node);
    }
    linger();
    EACH_NODE(node) {
        if (node->group == round->group)
            node_release(node);
    }
}

/* "Backing up a snapshot" and "Restoring a snapshot" in OPERATIONS.md. */
static void restore_backup(struct round *round) {
    struct node *primary = round->group->primary;
    struct buf backup = {0};
    writers_pause();
    writers_mark();
    bool has_backup =
        order(primary->machine, "SAVE") && machine_read_file(primary->machine, "dump.rdb", &backup);
    writers_resume();
    if (!has_backup)
        return;
    linger();
    writers_pause();
    for (unsigned i = 0; i < deployment.sentinel_count; i++)
        node_stop(deployment.sentinels[i]);
    node_stop(primary);
    machine_delete_files(primary->machine, "/appendonlydir/");
    must(machine_write_file(primary->machine, "dump.rdb", buf_bytes(&backup)) == ERR_OK);
    buf_deinit(&backup);
    writers_roll_back();
    node_release(primary);
    round_await_faults(round);
    insist(primary, "REPLGROUP ACCEPT-DATA");
    (void)await_whole(round->group);
    for (unsigned i = 0; i < deployment.sentinel_count; i++)
        node_release(deployment.sentinels[i]);
    (void)await_whole(round->group);
    writers_resume();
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

/* An import takes only milliseconds, so the slot moves back and forth until a fault begins. */
static void import_slot(struct round *round) {
    for (unsigned i = 0; i < (round->faults != NULL ? IMPORTS_MAX : 1) && !round->has_had_fault; i++)
        if (!run_import((i % 2 == 0 ? round->other : round->group)->primary, writers_slot(round->tag)))
            return;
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

/* Does what redis-cli --cluster reshard does. Repeating it does what --cluster fix does. */
static bool try_to_move_slot(struct round *round) {
    const struct node *source = round->group->primary, *target = round->other->primary;
    unsigned slot = writers_slot(round->tag);
    char source_id[NODE_ID_SIZE], target_id[NODE_ID_SIZE];
    if (!node_read_id(source, source_id) || !node_read_id(target, target_id))
        return false;
    if (!node_owns_slot(target, slot) &&
        !(order(target->machine, "CLUSTER SETSLOT %u IMPORTING %s", slot, source_id) &&
          order(source->machine, "CLUSTER SETSLOT %u MIGRATING %s", slot, target_id) &&
          migrate_keys(source, target, slot)))
        return false;
    return order(target->machine, "CLUSTER SETSLOT %u NODE %s", slot, target_id) &&
           order(source->machine, "CLUSTER SETSLOT %u NODE %s", slot, target_id);
}

static void move_slot_key_by_key(struct round *round) {
    bool is_done = try_to_move_slot(round);
    if (!is_done)
        POLL(is_done, PATIENCE_S,
             group_is_whole(round->group) && group_is_whole(round->other) && try_to_move_slot(round));
}

/* clang-format off */
const struct step steps[] = {
    /* name                    run                        needs            excludes          gives_up     known_bug */
    {"nothing",                do_nothing,                0,               0,                NEVER,       NEVER},
    {"failover",               fail_over,                 0,               0,                NEVER,       NEVER},
    {"forced-failover",        force_failover,            0,               0,                ALWAYS,      NEVER},
    {"exchange-roles",         exchange_roles,            TRAIT_SENTINEL,  0,                NEVER,       NEVER},
    {"abort-exchange",         abort_exchange,            TRAIT_SENTINEL,  0,                ALWAYS,      NEVER},
    {"detach-replica",         detach_replica,            TRAIT_SENTINEL,  0,                NEVER,       NEVER},
    {"chain-replica",          chain_replica,             TRAIT_SENTINEL,  0,                NEVER,       NEVER},
    {"promote-by-hand",        promote_by_hand,           TRAIT_SENTINEL,  0,                ALWAYS,      NEVER},
    {"visit-other-group",      visit_other_group,         TRAIT_TWO_GROUPS, 0,               NEVER,       NEVER},
    {"raise-setting",          raise_and_lower_setting,   0,               0,                WITH_FAULTS, NEVER},
    {"setting-off-and-on",     turn_setting_off_and_on,   0,               0,                WITH_FAULTS, NEVER},
    {"add-or-remove-replica",  add_or_remove_replica,     0,               0,                NEVER,       NEVER},
    {"replace-replica",        replace_replica,           0,               0,                NEVER,       NEVER},
    {"retire-replica",         retire_replica,            0,               0,                NEVER,       NEVER},
    {"leave",                  make_replica_leave,        0,               0,                NEVER,       NEVER},
    {"accept-data",            accept_data,               0,               0,                WITH_FAULTS, NEVER},
    {"upgrade",                upgrade,                   0,               0,                NEVER,       NEVER},
    {"upgrade-without-files",  upgrade_without_files,     TRAIT_SENTINEL,  0,                NEVER,       NEVER},
    {"restart-without-files",  restart_one_without_files, TRAIT_SENTINEL,  0,                NEVER,       NEVER},
    {"shutdown",               shut_primary_down,         0,               0,                NEVER,       NEVER},
    {"restart-all",            restart_all,               TRAIT_FILES,     0,                NEVER,       NEVER},
    {"restore",                restore_backup,            TRAIT_SENTINEL,  TRAIT_TWO_GROUPS, NEVER,       WITH_FAULTS},
    {"save",                   save_and_rewrite,          TRAIT_FILES,     0,                NEVER,       NEVER},
    {"import-slot",            import_slot,               TRAIT_CLUSTER,   0,                NEVER,       NEVER},
    {"import-and-cancel",      import_and_cancel,         TRAIT_CLUSTER,   0,                NEVER,       NEVER},
    {"move-slot-key-by-key",   move_slot_key_by_key,      TRAIT_CLUSTER,   0,                NEVER,       NEVER},
    {0},
};
/* clang-format on */
