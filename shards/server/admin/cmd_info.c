/* cmd_info.c: INFO [section ...]. */
#include "core/base/mem.h"
#include "core/handlers/cmd.h"
#include "shards/replication/role/replication.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/runtime/shard.h"
#include "shards/server/admin/info.h"

static unsigned info_sections_wanted(int argc, const struct bytes *argv) {
    if (argc < 2)
        return info_sections_named(BYTES_LIT("default"));
    unsigned sections = 0;
    for (int i = 1; i < argc; i++)
        sections |= info_sections_named(argv[i]);
    return sections;
}

static void info_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    const struct request *r = scatter_gather_request(gather);
    struct info info;
    struct buf text;
    buf_init(&text);
    info_collect(shard, gather, &info);
    info_put_sections(&info, info_sections_wanted(r->argc, r->argv), &text);
    resp_verbatim(out, "txt", buf_bytes(&text));
    info_release(&info, gather);
    buf_deinit(&text);
}

static const struct scatter_gather_ops info_ops = {
    .result_bytes = sizeof(struct info_shard),
    .collect = info_query_shard,
    .finish = info_finish,
    .is_report = true,
    .is_barrier = true,
    .only_counts = true,
    .free_input = mem_free,
};

static const struct scatter_gather_ops info_first_ops = {
    .result_bytes = sizeof(struct info_shard),
    .collect = info_query_shard,
    .finish = info_finish,
    .is_report = true,
    .is_first_only = true,
    .free_input = mem_free,
};

/* Returns the sections that shard 0 can answer without asking the other shards. The Replication section is not among
 * them if there is a backlog, because the offset is current only once all shards have answered. */
static unsigned info_sections_of_first(const struct server *server) {
    return 1u << INFO_SERVER | 1u << INFO_CPU | 1u << INFO_MODULES | 1u << INFO_CLUSTER |
           1u << INFO_SENTINEL | (replication_info(server).has_backlog ? 0 : 1u << INFO_REPLICATION);
}

void cmd_info(struct exec *x) {
    unsigned sections = info_sections_wanted(x->argc, x->argv);
    struct info_query *input = mem_zalloc_uncounted(sizeof *input);
    input->wants_times = (sections & (1u << INFO_LATENCYSTATS)) != 0;
    input->wants_commands = input->wants_times || (sections & (1u << INFO_COMMANDSTATS)) != 0;
    input->omits_lengths = !(sections & 1u << INFO_KEYSIZES);
    input->omits_ttls = !(sections & (1u << INFO_KEYSPACE | 1u << INFO_STATS));
    input->omits_databases =
        input->omits_lengths && input->omits_ttls && !(sections & (1u << INFO_MEMORY | 1u << INFO_THREADS));
    if ((sections & (1u << INFO_REPLICATION)) && !x->is_nested)
        replication_collect(x->host);
    const struct shard *shard = x->host;
    scatter_gather_start(x, sections & ~info_sections_of_first(shard->server) ? &info_ops : &info_first_ops,
                         input);
}
