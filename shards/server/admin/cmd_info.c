/* cmd_info.c: INFO [section ...].
 *
 * Unlike in Redis, the cow fields report the memory that a snapshot holds, and removing an expired key never counts in
 * rdb_changes_since_last_save. slave_expires_tracked_keys is absent, because a writable replica expires its clients'
 * keys without a list of them. CONFIG RESETSTAT also resets the acl_access_denied counters. */
#include "core/config/config_db_limits.h"
#include "core/handlers/cmd.h"
#include "shards/request/inflight/port_request.h"
#include "shards/runtime/shard.h"
#include "shards/server/admin/info_request.h"

enum { INFO_USUAL_BYTES = 8192 };

static unsigned info_sections_wanted(int argc, const struct bytes *argv) {
    if (argc < 2)
        return info_sections_named(BYTES_LIT("default"));
    unsigned sections = 0;
    for (int i = 1; i < argc; i++)
        sections |= info_sections_named(argv[i]);
    return sections;
}

static void info_reply(struct info *info, const struct request *r, struct resp_out *out) {
    struct buf text;
    buf_init(&text);
    buf_reserve(&text, INFO_USUAL_BYTES);
    info_put_sections(info, info_sections_wanted(r->argc, r->argv), &text);
    resp_verbatim(out, "txt", buf_bytes(&text));
    buf_deinit(&text);
}

/* Queues and caches check maxmemory_policy before they write, so it must be the one that applies to their keys. */
static const char *info_policy_of_db(const struct config *config, int db) {
    const struct config_db_limits *limits = &config_memory(config)->db_maxmemory;
    for (size_t i = 0; i < limits->count && limits->items[i].db <= db; i++)
        if (limits->items[i].db == db)
            return config_policy_name(limits->items[i].policy);
    return NULL;
}

void cmd_info(struct exec *x) {
    const struct shard *shard = x->host;
    struct info_query query = {.sections = info_sections_wanted(x->argc, x->argv),
                               .db_policy = info_policy_of_db(shard->engine.config, x->db),
                               .may_reuse_process = x->argc == 1};
    if (port_request_is(shard->run->request))
        query.port = shard->server->shards[shard->run->request->to.coordinator];
    info_request_run(x, query, info_reply);
}
