/* deployment.c: configuration files, the first start, and the conditions that an operator waits for.
 *
 * The timeouts are about a quarter of the usual ones, because a run costs CPU time for each simulated second. */
#include "test/sim/group/deployment.h"

#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "test/sim/harness/seeds.h"

#include <stdio.h>
#include <stdlib.h>

enum { FIND_PRIMARY_S = 15, STOP_S = 40, JOIN_S = 20, JOINS_MAX = 8, DIGEST_SIZE = 64 };

struct deployment deployment;

[[noreturn]] void deployment_fail(const char *format, ...) {
    va_list args;
    va_start(args, format);
    printf("seed %llu, at %lld ms: ", (unsigned long long)deployment.seed, (long long)simulation_now_ms());
    vprintf(format, args);
    printf("\n%.*s", (int)deployment.story.len, deployment.story.ptr);
    va_end(args);
    deployment.has_failed = true;
    simulation_stop();
}

void deployment_tell(const char *format, ...) {
    char text[256];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    buf_printf(&deployment.story, "  %6lld %s\n", (long long)simulation_now_ms(), text);
    simulation_log("%s", text);
}

bool deployment_note(const char *format, ...) {
    va_list args;
    va_start(args, format);
    vsnprintf(deployment.problem, sizeof deployment.problem, format, args);
    va_end(args);
    return false;
}

bool deployment_has(unsigned traits) {
    return (deployment.traits & traits) == traits;
}

/* ---- nodes ---- */

/* SENTINEL MASTER would not do: it shows the old primary until a failover has reconfigured all replicas. */
int64_t group_announced_port(const struct group *group) {
    const struct machine *sentinel = deployment.sentinels[0]->machine;
    return reply_number(ask(sentinel, "SENTINEL GET-MASTER-ADDR-BY-NAME %s", group->name), "\r\n$4\r\n");
}

/* Does what the start script of a container does. The last `replicaof` in the file counts. */
static void generate_role(const struct node *node) {
    int64_t port = group_announced_port(node->group);
    struct buf text = {0};
    if (port > 0 && machine_read_file(node->machine, MACHINE_CONFIG_FILE, &text)) {
        if (port == node->machine->port)
            BUF_PUT_LIT(&text, "replicaof no one\n");
        else
            buf_printf(&text, "replicaof 127.0.0.1 %d\n", (int)port);
        (void)machine_write_file(node->machine, MACHINE_CONFIG_FILE, buf_bytes(&text));
    }
    buf_deinit(&text);
}

void node_start(struct node *node) {
    struct machine *machine = node->machine;
    bool is_up;
    if (deployment_has(TRAIT_GENERATED) && !machine->is_running && node->group && deployment.sentinels[0])
        generate_role(node);
    if (machine->is_running || machine->is_off || node->is_held || !node->is_deployed)
        return;
    simulation_log("%d starts", machine->port);
    machine_start(machine);
    if (!machine->is_sentinel)
        return;
    thread_sleep_ms(10);
    POLL(is_up, JOIN_S,
         !machine->is_running ||
             ask(machine, "SENTINEL DEBUG INFO-PERIOD 2500 PING-PERIOD 250 ASK-PERIOD 250 "
                          "PUBLISH-PERIOD 500 TILT-PERIOD 3000")[0] == '+');
}

void node_lose(struct node *node) {
    simulation_log("%d is lost", node->machine->port);
    node->is_held = true;
    machine_kill(node->machine);
}

void node_stop(struct node *node) {
    int64_t until_ns = simulation_now_ns() + STOP_S * INT64_C(1000000000);
    simulation_log("%d gets SIGTERM", node->machine->port);
    node->is_held = true;
    node->has_lost_data |= !deployment_has(TRAIT_FILES);
    unsigned end_count = node->machine->end_count; /* another thread may start the node again at once */
    machine_terminate(node->machine);
    while (node->machine->is_running && node->machine->end_count == end_count &&
           simulation_now_ns() < until_ns) {
        thread_wait_for_event(node->machine, simulation_now_ns() + NS_PER_S);
        if (node->has_had_bad_disk)
            machine_terminate(node->machine);
    }
    if (simulation_now_ns() >= until_ns)
        deployment_fail("%d does not exit after SIGTERM", node->machine->port);
}

void node_release(struct node *node) {
    node->is_held = false;
    node_start(node);
}

void node_insist(const struct node *node, const char *command) {
    bool is_done;
    POLL(is_done, PATIENCE_S, order(node->machine, "%s", command));
}

static bool info_follows(const char *info, const struct node *primary) {
    return reply_number(info, "master_port:") == primary->machine->port &&
           reply_has(info, "master_link_status:up");
}

bool node_follows(const struct node *node, const struct node *primary) {
    return info_follows(ask(node->machine, "INFO replication"), primary);
}

static bool node_read_id(struct node *node) {
    return sscanf(ask(node->machine, "CLUSTER MYID"), "$40 %40s", node->id) == 1;
}

bool node_replicate(const struct node *node, const struct node *primary) {
    if (node == primary)
        return true;
    if (deployment_has(TRAIT_SENTINEL))
        return order(node->machine, "REPLICAOF 127.0.0.1 %d", primary->machine->port);
    return order(node->machine, "CLUSTER REPLICATE %s", primary->id);
}

bool node_owns_slot(const struct node *node, unsigned slot) {
    const char *line = strstr(ask(node->machine, "CLUSTER NODES"), "myself");
    char *at = line != NULL ? strstr(line, "connected") + strlen("connected") : NULL;
    while (at != NULL && at[0] == ' ' && at[1] != '[') {
        unsigned long first = strtoul(at, &at, 10), last = at[0] == '-' ? strtoul(at + 1, &at, 10) : first;
        if (slot >= first && slot <= last)
            return true;
    }
    return false;
}

static struct node *node_new(struct group *group) {
    struct node *node = &deployment.nodes[deployment.node_count++];
    *node = (struct node){.machine = machine_new(), .group = group};
    return node;
}

/* Writes the configuration file, which ends with `lines`, and starts the node. Takes `lines`. */
static void node_deploy(struct node *node, struct buf *lines) {
    struct buf text = {0};
    buf_printf(&text, "port %d\nbind 127.0.0.1\ndir /\nlog-timestamp-format milliseconds\n",
               node->machine->port);
    if (!node->machine->is_sentinel) {
        buf_printf(&text, "shards %u\n", 1 + random_below(2));
        buf_put_bytes(&text, buf_bytes(&deployment.settings));
    }
    buf_put_bytes(&text, buf_bytes(lines));
    machine_install_file(node->machine, MACHINE_CONFIG_FILE, buf_bytes(&text));
    buf_deinit(&text);
    buf_deinit(lines);
    node->is_deployed = true;
    node_release(node);
}

/* ---- groups ---- */

unsigned group_size(const struct group *group) {
    unsigned size = 0;
    for (unsigned i = 0; i < GROUP_NODES_MAX; i++)
        size += group->nodes[i]->is_deployed;
    return size;
}

static bool group_see_primary(struct group *group) {
    EACH_NODE(node) {
        const char *info = node->group == group ? ask(node->machine, "INFO replication") : "";
        if (reply_has(info, "role:master") && reply_number(info, "repl_acking_replicas:") > 0) {
            group->primary = node;
            return true;
        }
    }
    return deployment_note("group %s has no primary with a replica", group->name);
}

struct node *group_find_primary(struct group *group) {
    bool is_found;
    POLL(is_found, FIND_PRIMARY_S, group_see_primary(group));
    return group->primary;
}

struct node *group_pick_replica(const struct group *group) {
    while (group_size(group) > group->primary->is_deployed) {
        struct node *node = group->nodes[random_below(GROUP_NODES_MAX)];
        if (node->is_deployed && node != group->primary)
            return node;
    }
    return group->primary;
}

bool group_is_whole(struct group *group) {
    if (!group_see_primary(group))
        return false;
    EACH_NODE(node) {
        if (node->group != group)
            continue;
        const char *info = ask(node->machine, "INFO replication");
        int64_t members = reply_number(info, "member_replicas:");
        if (node != group->primary && !info_follows(info, group->primary))
            return deployment_note("%d does not follow %d", node->machine->port,
                                   group->primary->machine->port);
        if (deployment_has(TRAIT_ACKS) && members != group_size(group) - 1)
            return deployment_note("%d has %d member replicas", node->machine->port, (int)members);
    }
    return true;
}

bool group_await_whole(struct group *group) {
    bool is_whole;
    POLL(is_whole, PATIENCE_S, group_is_whole(group));
    return is_whole;
}

void group_configure(const struct group *group, const char *setting) {
    char command[64];
    unsigned first = random_below(GROUP_NODES_MAX);
    snprintf(command, sizeof command, "CONFIG SET %s", setting);
    deployment.is_configuring = true;
    for (unsigned i = 0; i < GROUP_NODES_MAX; i++) {
        const struct node *node = group->nodes[(first + i) % GROUP_NODES_MAX];
        for (bool is_saved = !node->is_deployed; !is_saved; thread_sleep_ms(random_scale(1, 300))) {
            unsigned end_count = node->machine->end_count;
            node_insist(node, command);
            node_insist(node, "CONFIG REWRITE");
            is_saved = node->machine->end_count == end_count;
        }
    }
}

static void cluster_meet_all(struct node *node) {
    bool is_up;
    POLL(is_up, JOIN_S, node_read_id(node));
    EACH_NODE(other) {
        if (other != node)
            (void)ask(node->machine, "CLUSTER MEET 127.0.0.1 %d", other->machine->port);
    }
}

static bool join_cluster(struct group *group, struct node *node) {
    bool is_done;
    cluster_meet_all(node);
    POLL(is_done, 2,
         node_replicate(node, group_size(group) > 2 ? group_find_primary(group) : group->primary));
    return is_done;
}

void group_add(struct group *group, struct node *node) {
    struct buf lines = {0};
    bool is_done;
    machine_delete_files(node->machine, "/");
    if (deployment_has(TRAIT_SENTINEL))
        buf_printf(&lines, "replicaof 127.0.0.1 %d\n", group->primary->machine->port);
    if (group ==
        &deployment.groups[deployment.group_count]) /* it stays a group when it loses its last slot */
        BUF_PUT_LIT(&lines, "cluster-allow-replica-migration no\n");
    node_deploy(node, &lines);
    is_done = deployment_has(TRAIT_SENTINEL);
    for (unsigned i = 0; i < JOINS_MAX && !is_done; i++)
        is_done = join_cluster(group, node);
}

static struct group *group_init(unsigned index) {
    struct group *group = &deployment.groups[index];
    snprintf(group->name, sizeof group->name, "%c", 'a' + index % GROUPS_MAX);
    for (unsigned i = 0; i < GROUP_NODES_MAX; i++)
        if (group->nodes[i] == NULL)
            group->nodes[i] = node_new(group);
    group->primary = group->nodes[0];
    return group;
}

struct group *group_add_to_cluster(void) {
    struct group *group = group_init(deployment.group_count);
    for (unsigned i = 0; i < GROUP_NODES_MAX - 1; i++)
        group_add(group, group->nodes[i]);
    return group;
}

void group_remove(struct node *node) {
    const char *id = node->id;
    bool is_done;
    node_stop(node);
    node->is_deployed = false;
    EACH_NODE(other) {
        if (deployment_has(TRAIT_CLUSTER))
            POLL(is_done, JOIN_S,
                 order(other->machine, "CLUSTER FORGET %s", id) ||
                     reply_has(ask(other->machine, "CLUSTER FORGET %s", id), "Unknown node"));
    }
}

/* The removal stands once a replica has it. */
static bool try_to_retire(struct group *group, const struct node *node) {
    char address[32];
    bool is_listed = !group_see_primary(group);
    snprintf(address, sizeof address, "127.0.0.1:%d", node->machine->port);
    EACH_NODE(other) {
        if (other->group != group)
            continue;
        (void)ask(other->machine, "REPLGROUP REMOVE %s", address);
        const char *members = ask(other->machine, "REPLGROUP MEMBERS");
        is_listed |= members[0] != '*' || reply_has(members, address);
    }
    return !is_listed;
}

void group_retire(struct group *group, const struct node *node) {
    bool is_done;
    if (deployment_has(TRAIT_SENTINEL | TRAIT_ACKS))
        POLL(is_done, PATIENCE_S, try_to_retire(group, node));
}

bool group_fail_over(struct group *group, const char *option) {
    if (deployment_has(TRAIT_CLUSTER))
        return order(group_pick_replica(group)->machine, "CLUSTER FAILOVER %s", option);
    return order(deployment.sentinels[random_below(deployment.sentinel_count)]->machine,
                 "SENTINEL FAILOVER %s %s", group->name, option);
}

/* ---- the whole deployment ---- */

static bool sentinel_knows(const struct node *sentinel, const struct group *group) {
    char text[64];
    const struct machine *machine = sentinel->machine;
    const char *reply = ask(machine, "SENTINEL MASTER %s", group->name);
    if (reply_number(reply, "port\r\n$4\r\n") != group->primary->machine->port ||
        !reply_has(reply, "flags\r\n$6\r\nmaster\r\n") ||
        reply_number(reply, "num-other-sentinels\r\n$1\r\n") != deployment.sentinel_count - 1)
        return deployment_note("sentinel %d does not see %d as a healthy primary", machine->port,
                               group->primary->machine->port);
    reply = ask(machine, "SENTINEL REPLICAS %s", group->name);
    EACH_NODE(node) {
        snprintf(text, sizeof text, "127.0.0.1:%d", node->machine->port);
        if (node->group == group && node != group->primary && !reply_has(reply, text))
            return deployment_note("sentinel %d does not know %d", machine->port, node->machine->port);
    }
    return true;
}

static bool cluster_is_whole(void) {
    unsigned count = 0;
    EACH_NODE(node) {
        count++;
    }
    EACH_NODE(node) {
        const char *info = ask(node->machine, "CLUSTER INFO");
        if (!reply_has(info, "cluster_state:ok") || reply_number(info, "cluster_known_nodes:") < count ||
            reply_number(info, "cluster_slots_ok:") != 16384)
            return deployment_note("%d does not see a whole cluster", node->machine->port);
    }
    return true;
}

bool deployment_is_whole(void) {
    for (struct group *group = deployment.groups; group < deployment.groups + deployment.group_count;
         group++) {
        if (!group_is_whole(group))
            return false;
        for (unsigned i = 0; i < deployment.sentinel_count; i++)
            if (!sentinel_knows(deployment.sentinels[i], group))
                return false;
    }
    return !deployment_has(TRAIT_CLUSTER) || cluster_is_whole();
}

unsigned deployment_count_losses(bool must_be_amnesic) {
    unsigned most = 0;
    for (const struct group *group = deployment.groups; group < deployment.groups + GROUPS_MAX; group++) {
        unsigned count = group->has_had_visitor;
        bool is_amnesic = group->has_had_visitor;
        for (unsigned i = 0; i < GROUP_NODES_MAX && group->nodes[i] != NULL; i++) {
            count += group->nodes[i]->has_lost_data || group->nodes[i]->is_amnesic;
            is_amnesic |= group->nodes[i]->is_amnesic;
        }
        most = is_amnesic || !must_be_amnesic ? MAX_OF(count, most) : most;
    }
    return most;
}

bool deployment_has_converged(void) {
    char digests[GROUPS_MAX][DIGEST_SIZE] = {""};
    EACH_NODE(node) {
        if (node->group == NULL)
            continue;
        char *first = digests[node->group - deployment.groups];
        const char *digest = ask(node->machine, "DEBUG DIGEST");
        if (first[0] == '\0')
            snprintf(first, DIGEST_SIZE, "%s", digest);
        if (digest[0] == '-' || strcmp(first, digest) != 0)
            return deployment_note("the data of %d differs from that of its group", node->machine->port);
    }
    return true;
}

/* ---- the first start ---- */

static void choose_settings(const char *persistence) {
    static const char *const loads[] = {"disabled", "disabled", "swapdb", "on-empty-db"};
    struct buf *text = &deployment.settings;
    buf_printf(text, "%s\nmin-replicas-to-ack %d\nenable-debug-command yes\n", persistence,
               deployment_has(TRAIT_ACKS));
    buf_printf(text,
               "repl-timeout 8\nrepl-ping-replica-period 2\nshutdown-timeout 3\naof-timestamp-enabled yes\n");
    buf_printf(text, "repl-diskless-sync-delay 0\nrepl-diskless-sync %s\n", random_one_in(3) ? "no" : "yes");
    buf_printf(text, "repl-diskless-load %s\n", loads[random_below(COUNT_OF(loads))]);
    buf_printf(text, "visiting %s\n", random_one_in(4) ? "no" : "yes");
    if (!deployment_has(TRAIT_ACKS) && random_one_in(2))
        buf_printf(text, "shutdown-on-sigterm failover\n");
    if (seeds_tier_of(deployment.seed) == SEEDS_TIER_USUAL)
        buf_printf(text, "flash-dir .\nflash-size 4mb\nflash-spill-all yes\n");
    if (seeds_has_compression(deployment.seed))
        buf_printf(text,
                   "compression-enabled yes\ncompress-all-values yes\ncompression-min-idle-seconds 0\n");
    if (deployment_has(TRAIT_CLUSTER))
        buf_printf(text, "cluster-enabled yes\ncluster-node-timeout 1500\ncluster-replica-validity-factor 0\n"
                         "cluster-migration-barrier 9\n");
}

void node_deploy_sentinel(struct node *node) {
    struct buf lines = {0};
    for (const struct group *group = deployment.groups; group < deployment.groups + deployment.group_count;
         group++) {
        buf_printf(&lines, "sentinel monitor %s 127.0.0.1 %d %u\n", group->name,
                   group->primary->machine->port, deployment.sentinel_count / 2 + 1);
        buf_printf(&lines, "sentinel down-after-milliseconds %s 1000\n", group->name);
        buf_printf(&lines, "sentinel failover-timeout %s 3000\n", group->name);
    }
    node_deploy(node, &lines);
}

static void start_sentinels(void) {
    deployment.sentinel_count = random_one_in(2) ? 1 : SENTINELS_MAX;
    for (unsigned i = 0; i < deployment.sentinel_count; i++) {
        deployment.sentinels[i] = node_new(NULL);
        deployment.sentinels[i]->machine->is_sentinel = true;
        node_deploy_sentinel(deployment.sentinels[i]);
    }
}

/* Does what redis-cli --cluster create does. The third voter gets the last slot. */
static void create_cluster(void) {
    struct node *voter = deployment_has(TRAIT_THIRD_VOTER) ? node_new(NULL) : NULL;
    struct buf lines = {0};
    bool is_done;
    if (voter != NULL) {
        BUF_PUT_LIT(&lines, "min-replicas-to-ack 0\nshards 1\n");
        node_deploy(voter, &lines);
    }
    thread_sleep_ms(100);
    must(voter == NULL || order(voter->machine, "CLUSTER ADDSLOTS 16383"));
    must(order(deployment.groups[0].primary->machine, "CLUSTER ADDSLOTSRANGE 0 8191"));
    must(order(deployment.groups[1].primary->machine, "CLUSTER ADDSLOTSRANGE 8192 %d",
               16383 - (voter != NULL)));
    EACH_NODE(node) {
        must(node_read_id(node));
        must(order(node->machine, "CLUSTER SET-CONFIG-EPOCH %u", node->machine->host));
    }
    for (const struct node *node = deployment.nodes; node < deployment.nodes + deployment.node_count; node++)
        for (const struct node *other = deployment.nodes; node->is_deployed && other < node; other++)
            must(!other->is_deployed ||
                 order(node->machine, "CLUSTER MEET 127.0.0.1 %d", other->machine->port));
    EACH_NODE(node) {
        if (node->group != NULL && node != node->group->primary)
            POLL(is_done, JOIN_S, node_replicate(node, node->group->primary));
    }
}

void deployment_start(unsigned traits, const char *persistence) {
    deployment.traits = traits;
    deployment.group_count = deployment_has(TRAIT_TWO_GROUPS) ? 2 : 1;
    choose_settings(persistence);
    for (unsigned g = 0; g < deployment.group_count; g++) {
        struct group *group = group_init(g);
        for (unsigned i = 0; i < GROUP_NODES_MAX - 1; i++) {
            struct buf lines = {0};
            if (i != 0 && deployment_has(TRAIT_SENTINEL))
                buf_printf(&lines, "replicaof 127.0.0.1 %d\n", group->primary->machine->port);
            node_deploy(group->nodes[i], &lines);
            thread_sleep_ms(10);
        }
    }
    thread_sleep_ms(100);
    (deployment_has(TRAIT_SENTINEL) ? start_sentinels : create_cluster)();
}
