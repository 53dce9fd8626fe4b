/* command_absent.c: the names of the commands that Redis or Valkey has and Basalt lacks. */
#include "core/command/command_absent.h"

#include "core/base/attr.h"

/* clang-format off */
static const char *const absent_names[] = {
    "clusterscan", "cluster|flushslot",
    "cluster|migrateslots", "cluster|getslotmigrations", "cluster|cancelslotmigrations",
    "timeseries.clusterset", "timeseries.refreshcluster",
    "ts.nrange", "ts.nrevrange", "ts.read", "ts.querylabels", "config|info", "@pathhash",
    "search.clusterinfo", "search.clusterrefresh", "search.clusterset",
    "sentinel|get-primary-addr-by-name", "sentinel|is-primary-down-by-addr", "sentinel|primaries", "sentinel|primary",
};

static const char *const search_names[] = {
    "ft.spellcheck",
    "ft.dictadd", "ft.dictdel", "ft.dictdump", "ft.synadd", "ft.syndump",
    "ft.add", "ft.del", "ft.get", "ft.mget",
    /* not listed by docs/tools/gen_peer_docs.py among the commands of Redis 8.8 */
    "ft.aliaslist", "ft.cursor|profile", "ft.debug", "ft.safeadd",
    "ft._createifnx", "ft._alterifnx", "ft._dropifx", "ft._dropindexifx",
    "ft._aliasaddifnx", "ft._aliasdelifx",
};

static const char *const path_hash_names[] = {
    "phset", "phmset", "phdel", "phpathdel", "phget", "phmget", "phgetall",
    "phpathcount", "phpathexists", "phpathscan", "phprefixes", "phscan",
};

static const char *const rate_limiter_names[] = {"gcra", "gcrasetvalue"};
/* clang-format on */

static bool is_listed(struct bytes name, const char *const *list, size_t count) {
    for (size_t i = 0; i < count; i++)
        if (bytes_is_word(name, list[i]))
            return true;
    return false;
}

bool command_absent_is_search(struct bytes name) {
    return is_listed(name, search_names, COUNT_OF(search_names));
}

const char *command_absent_find_type(struct bytes name) {
    if (is_listed(name, path_hash_names, COUNT_OF(path_hash_names)))
        return "path hash";
    return is_listed(name, rate_limiter_names, COUNT_OF(rate_limiter_names)) ? "GCRA rate limiter" : NULL;
}

bool command_absent_has(struct bytes name) {
    return is_listed(name, absent_names, COUNT_OF(absent_names)) || command_absent_is_search(name) ||
           command_absent_find_type(name) != NULL;
}
