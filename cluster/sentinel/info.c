/* info.c: extracts the replication fields of INFO. Unknown lines and malformed values are skipped. */
#include "cluster/sentinel/info.h"

#include "cluster/sentinel/address.h"
#include "cluster/sentinel/election.h"
#include "cluster/sentinel/event.h"
#include "cluster/sentinel/group.h"
#include "cluster/sentinel/parse.h"
#include "cluster/sentinel/replicas.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"

enum { LATE_DISCOVERY_MS = 30000 };

static struct bytes next_line(struct bytes *text) {
    struct bytes line = bytes_take_field(text, '\n');
    return bytes_take_field(&line, '\r');
}

/* Returns the rest of the first line that begins with `prefix`, or an empty text. */
static struct bytes find_field(struct bytes text, const char *prefix) {
    for (const char *at = text.ptr, *end = at + text.len;
         (at = memmem(at, (size_t)(end - at), prefix, strlen(prefix))) != NULL; at++)
        if (at == text.ptr || at[-1] == '\n')
            return bytes_after(next_line(&(struct bytes){at, (size_t)(end - at)}), strlen(prefix));
    return BYTES_NONE;
}

/* Returns `fallback` unless the field is a number from 0 to `max`. */
static int64_t find_number(struct bytes text, const char *prefix, int64_t max, int64_t fallback) {
    (void)num_parse_range(find_field(text, prefix), 0, max, &fallback);
    return fallback;
}

/* Handles a line of the form "slave0:ip=10.0.0.2,port=6379,...". */
static void discover_replica(struct sentinel_group *group, struct bytes line) {
    struct bytes host = BYTES_NONE, port = BYTES_NONE;
    struct sentinel_address address;
    uint64_t index;
    if (!bytes_take_prefix(&line, "slave") || !num_parse_uint(bytes_take_field(&line, ':'), &index))
        return;
    while (line.len) {
        struct bytes field = bytes_take_field(&line, ',');
        if (bytes_take_prefix(&field, "ip="))
            host = field;
        else if (bytes_take_prefix(&field, "port="))
            port = field;
    }
    if (sentinel_address_parse(group->sentinel, host, port, &address) &&
        !sentinel_group_discover(group, &address) && !address.ip[0] && address.port != 0 &&
        !sentinel_group_find_data_node(group, &address))
        group->primary->report.has_unresolved_replica = group->sentinel->resolve_hostnames;
}

/* A new replica may still name a primary that has been replaced, and can connect only once that node has synced. Under
 * min-replicas-to-ack it would never become a member there. Other chains are left alone, as in Redis. */
static void discover_replicas(struct sentinel_node *node, struct bytes text) {
    int64_t now = node->group->sentinel->now;
    if (node->role != SENTINEL_PRIMARY) {
        if (now >= node->discovery_until)
            return;
        bool has_synced = node->report.is_link_up && sentinel_replica_follows(node, node->group->primary);
        node->discovery_until =
            has_synced ? MIN_OF(node->discovery_until, now + LATE_DISCOVERY_MS) : INT64_MAX;
        if (!has_synced || !acceptor_record_needs_proof(&node->report.acceptor))
            return;
    }
    while (text.len)
        discover_replica(node->group, next_line(&text));
}

static void read_run_id(struct sentinel_node *node, struct bytes run_id) {
    bool has_changed = node->id[0] && !bytes_equal(bytes_cstr(node->id), run_id);
    if (!sentinel_parse_id(run_id, node->id) || !has_changed)
        return;
    node->rebooted_at = node->group->sentinel->now;
    if (node->report.is_basalt && node->report.acceptor.id == 0 &&
        sentinel_election_is_informed(node->group) && node->group->vote.epoch <= node->group->config_epoch)
        node->stray_at = node->rebooted_at;
    sentinel_event_notice(node, "+reboot");
}

static void read_role(struct sentinel_node *node, bool is_primary) {
    if (node->report.is_primary == is_primary)
        return;
    node->report.is_primary = is_primary;
    node->report.role_at = node->report.upstream_at = node->group->sentinel->now;
    bool is_expected = is_primary == (node->role == SENTINEL_PRIMARY);
    sentinel_event_detail(node, LOGLEVEL_VERBOSE, is_expected ? "+role-change" : "-role-change",
                          " new reported role is %s", is_primary ? "master" : "slave");
}

static void read_replica_fields(const struct sentinel *s, struct sentinel_report *report, struct bytes text) {
    struct sentinel_address upstream;
    int64_t down_s;
    if (sentinel_address_parse(s, find_field(text, "master_host:"), find_field(text, "master_port:"),
                               &upstream)) {
        if (!sentinel_address_equal(&upstream, &report->upstream))
            report->upstream_at = s->now;
        report->upstream = upstream;
    }
    if (num_parse_range(find_field(text, "master_link_down_since_seconds:"), -1, INT64_MAX / MS_PER_S,
                        &down_s))
        report->link_down_ms = down_s * MS_PER_S;
    report->priority = find_number(text, "slave_priority:", INT64_MAX, report->priority);
    report->offset = find_number(text, "slave_repl_offset:", INT64_MAX, report->offset);
    report->written_at_ms =
        report->has_keys ? find_number(text, "repl_loaded_aof_time_ms:", INT64_MAX, 0) : 0;
    report->is_announced = !bytes_is_word(find_field(text, "replica_announced:"), "0");
}

bool sentinel_info_read(struct sentinel_node *node, struct bytes reply) {
    const struct sentinel *s = node->group->sentinel;
    struct sentinel_report *report = &node->report;
    struct bytes text;
    if (!sentinel_parse_resp(&reply, RESP_BULK, &text))
        return false;
    struct bytes role = find_field(text, "role:"), health = find_field(text, "health_status:");
    bool is_primary = bytes_is_word(role, "master");
    if (!is_primary && !bytes_is_word(role, "slave"))
        return false;
    report->text.len = 0;
    buf_put_bytes(&report->text, text);
    report->received_at = s->now;
    report->is_link_up = bytes_is_word(find_field(text, "master_link_status:"), "up");
    report->is_superseded = bytes_is_word(health, "superseded");
    report->lacks_replicas = bytes_is_word(health, "too-few-replicas");
    report->link_down_ms = 0;
    report->has_unresolved_replica = false;
    report->is_stopping = bytes_is_word(health, "shutting-down");
    report->is_basalt = health.len != 0;
    report->is_volatile = bytes_is_word(find_field(text, "repl_persistent:"), "0");
    report->has_keys = find_field(text, "db").len != 0; /* an empty database has no line */
    report->has_save_error = bytes_is_word(find_field(text, "group_state_save_status:"), "err");
    report->is_setting_off = find_field(text, "group_setting_off:").len != 0;
    report->good_replicas_needed = find_number(text, "good_replicas_needed:", INT32_MAX, 0);
    report->handover_offset = find_number(text, "handover_offset:", INT64_MAX, -1);
    (void)acceptor_record_parse(find_field(text, "acceptor:"), &report->acceptor);
    report->has_other_primary = !is_primary && find_field(text, "replicaof_overridden:").len != 0;
    read_run_id(node, find_field(text, "run_id:"));
    read_role(node, is_primary);
    if (!is_primary)
        read_replica_fields(s, report, text);
    discover_replicas(node, text);
    return true;
}
