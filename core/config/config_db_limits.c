/* config_db_limits.c: parses, prints and checks db-maxmemory.
 *
 * The value is a list of `database size policy`. As with client-output-buffer-limit, a line or CONFIG SET changes only
 * the databases that it names. The size 0, which needs no policy, removes one limit, and the empty value all. */
#include "core/config/config_db_limits.h"

#include "core/base/mem.h"
#include "core/base/num.h"
#include "core/config/config_internal.h"
#include "core/config/sections/process.h"

#include <ctype.h>
#include <inttypes.h>

#define DB_LIMIT_BYTES_MAX (UINT64_C(1) << 50) /* keeps the sum from overflowing */

static const struct config__row *policy_row(void) {
    return &config__rows[config_id_of("maxmemory-policy")];
}

/* Parses the limit at args[*at], and moves *at behind it. */
static bool limit_parse(const struct bytes *args, size_t count, size_t *at, struct config_db_limit *limit_out,
                        struct buf *error_out) {
    int64_t db;
    *limit_out = (struct config_db_limit){0};
    if (!num_parse_int(args[*at], &db) || db < 0 || db >= CONFIG_DB_LIMIT_END) {
        buf_printf(error_out, "a limit must begin with a database number from 0 to %d",
                   CONFIG_DB_LIMIT_END - 1);
        return false;
    }
    limit_out->db = (int)db;
    if (++*at == count || !num_parse_memory(args[*at], &limit_out->bytes) ||
        limit_out->bytes > DB_LIMIT_BYTES_MAX)
        return config__reject(error_out, "the database number must be followed by a memory value");
    bool has_policy = ++*at != count && args[*at].len != 0 && isalpha((unsigned char)args[*at].ptr[0]);
    if (!has_policy)
        return limit_out->bytes == 0 ||
               config__reject(error_out, "the size must be followed by a policy, such as noeviction");
    return config__set_enum(policy_row(), &limit_out->policy, args[(*at)++], error_out);
}

static bool limits_set([[maybe_unused]] struct config *cfg, void *field, const struct bytes *args,
                       size_t count, enum config__source source, struct buf *error_out) {
    struct config_db_limits *limits = field;
    struct config_db_limit *by_db = mem_zalloc(CONFIG_DB_LIMIT_END * sizeof *by_db), limit;
    count = count == 1 && args[0].len == 0 ? 0 : count;
    for (size_t i = 0; count != 0 && source != CONFIG__RESTORE && i < limits->count; i++)
        by_db[limits->items[i].db] = limits->items[i];
    for (size_t at = 0; at < count; by_db[limit.db] = limit) {
        if (!limit_parse(args, count, &at, &limit, error_out)) {
            mem_free(by_db);
            return false;
        }
    }
    size_t kept = 0;
    for (size_t db = 0; db < CONFIG_DB_LIMIT_END; db++)
        if (by_db[db].bytes != 0)
            by_db[kept++] = by_db[db];
    mem_free(limits->items);
    size_t bytes = kept * sizeof *by_db;
    *limits = (struct config_db_limits){kept != 0 ? memcpy(mem_alloc(bytes), by_db, bytes) : NULL, kept};
    mem_free(by_db);
    return true;
}

static void limits_print(const void *field, struct buf *out) {
    const struct config_db_limits *limits = field;
    for (size_t i = 0; i < limits->count; i++)
        buf_printf(out, "%s%d %" PRIu64 " %s", i != 0 ? " " : "", limits->items[i].db, limits->items[i].bytes,
                   config_policy_name(limits->items[i].policy));
}

static void limits_deinit(void *field) {
    struct config_db_limits *limits = field;
    mem_free(limits->items);
    *limits = (struct config_db_limits){0};
}

const struct config__special config__special_db_maxmemory = {limits_set, limits_print, limits_deinit};

bool config_db_limits_check(const struct config *cfg, struct buf *error_out) {
    const struct config_db_limits *limits = &config_memory(cfg)->db_maxmemory;
    uint64_t sum = 0, maxmemory = config_memory(cfg)->maxmemory;
    for (size_t i = 0; i < limits->count; i++)
        sum += limits->items[i].bytes;
    int last = limits->count != 0 ? limits->items[limits->count - 1].db : 0;
    if (last >= config_process(cfg)->databases) {
        buf_printf(
            error_out,
            "db-maxmemory names database %d, but the last one is %d: choose another, or raise `databases` on "
            "a server that is not in cluster mode",
            last, config_process(cfg)->databases - 1);
        return false;
    }
    if (maxmemory == 0 || sum <= maxmemory)
        return true;
    BUF_PUT_LIT(error_out, "the limits of db-maxmemory add up to ");
    config__put_memory(error_out, sum);
    BUF_PUT_LIT(error_out, ", but maxmemory is ");
    config__put_memory(error_out, maxmemory);
    BUF_PUT_LIT(error_out, ": lower some of them, or raise maxmemory");
    return false;
}

unsigned config_memory_policies(const struct config *cfg) {
    const struct config_db_limits *limits = &config_memory(cfg)->db_maxmemory;
    unsigned policies = 1u << config_memory(cfg)->maxmemory_policy;
    for (size_t i = 0; i < limits->count; i++)
        policies |= 1u << limits->items[i].policy;
    return policies;
}

const char *config_policy_name(int policy) {
    return config__enum_name(policy_row(), policy);
}
