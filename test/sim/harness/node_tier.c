/* node_tier.c: a small flash file, and a way to read it from outside the shards. */
#include "test/sim/harness/node_tier.h"

#include "core/base/mem.h"
#include "core/config/sections/basalt.h"
#include "core/config/sections/compression.h"
#include "core/config/sections/flash.h"
#include "core/config/sections/memory.h"
#include "core/config/sections/replication.h"
#include "core/exec/cold_decode.h"
#include "shards/storage/compression/compression_counters.h"
#include "shards/storage/compression/dictionaries.h"
#include "shards/storage/flash/tier.h"
#include "shards/storage/flash/tier_counters.h"
#include "shards/storage/flash/tier_status.h"
#include "shards/storage/flash/tier_write.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    NODE_FLASH_MIB_MIN = 2,        /* the data of a run fits after a restart with one shard */
    NODE_MEMORY_BYTES = 470 << 10, /* with one shard, buffers and requests in flight have taken 632 KiB */
    NODE_MEMORY_BYTES_PER_SHARD = 190 << 10, /* about what a busy shard needs besides its values */
    NODE_DICTIONARY_BYTES = 570 << 10,       /* a server may have one dictionary, however low its limit is */
    NODE_BACKLOG_BYTES = 16 << 10,
    NODE_RARE_FAULT_ONE_IN = 5000,
};

void node_tier_configure(struct config *config, const struct node_options *options) {
    struct buf error = {0};
    must(config_put(config, config_id_of("flash-dir"), BYTES_LIT("."), &error));
    config_flash_mut(config)->flash_size = (uint64_t)MAX_OF(options->shards, NODE_FLASH_MIB_MIN) << 20;
    config_flash_mut(config)->flash_spill_all = options->tier == NODE_TIER_SPILL_ALL;
    if (options->tier == NODE_TIER_SPILL_ALL)
        return;
    config_memory_mut(config)->maxmemory = NODE_MEMORY_BYTES + NODE_MEMORY_BYTES_PER_SHARD * options->shards +
                                           (options->has_compression ? NODE_DICTIONARY_BYTES : 0);
    must(config_put(config, config_id_of("maxmemory-policy"), BYTES_LIT("noeviction"), &error));
    config_replication_mut(config)->repl_backlog_size = NODE_BACKLOG_BYTES;
}

void node_tier_open(const struct node *node) {
    struct server *server = node->server;
    must(tier_open(server, NULL));
    node_tier_set_faults(node, 0, 0);
}

void node_tier_set_faults(const struct node *node, unsigned read_one_in, unsigned write_one_in) {
    struct io_sim_faults *faults = io_sim_faults(node->sim, node->disk);
    faults->direct_read_fails_one_in = faults->direct_read_short_one_in = faults->direct_read_flipped_one_in =
        faults->direct_read_misplaced_one_in = faults->direct_read_zeros_one_in =
            read_one_in != 0 ? read_one_in : NODE_RARE_FAULT_ONE_IN;
    faults->direct_write_fails_one_in = write_one_in != 0 ? write_one_in : NODE_RARE_FAULT_ONE_IN;
}

/* Appends the exact form to `form`, without the shard's own buffers. Returns false if `packed` is damaged. */
static bool node_tier_expand(const struct node *node, struct entry_packed packed, struct buf *form) {
    struct compress_zstd zstd = {0};
    bool is_valid =
        compress_zstd_expand(&zstd, dictionaries_codec(node->server->dictionaries, packed.method),
                             packed.stored, buf_room(form, packed.plain_bytes), packed.plain_bytes);
    compress_zstd_deinit(&zstd);
    if (is_valid)
        buf_commit(form, packed.plain_bytes);
    return is_valid;
}

/* Appends the uncompressed value of a record to `form`. Returns false if the record is damaged. */
static bool node_tier_read_record(const struct node *node, const struct tier *tier, uint64_t location,
                                  struct buf *form) {
    const struct tier_file *file = tier->file;
    uint64_t offset = tier_location_offset(location), skipped = offset % file->alignment;
    size_t bytes = tier_location_bytes(location),
           read_bytes = tier_round_up(skipped + bytes, file->alignment);
    char *sectors = mem_zalloc_aligned(read_bytes, file->alignment);
    struct io_sim_faults *faults = io_sim_faults(node->sim, node->disk), saved = *faults;
    *faults = (struct io_sim_faults){0};
    must(io_fs_read(file->fs, file->fd, sectors, read_bytes, TIER_PAGE_BYTES + offset - skipped,
                    &read_bytes) == ERR_OK);
    *faults = saved;
    const char *unwritten = tier_write__find(tier, location);
    struct tier_record record;
    bool is_valid = tier_record_parse(bytes_of(unwritten != NULL ? unwritten : sectors + skipped, bytes),
                                      tier_file_seed(file, offset), &record);
    if (is_valid && record.method != 0)
        is_valid = node_tier_expand(
            node, (struct entry_packed){record.value, record.plain_bytes, record.method}, form);
    else if (is_valid &&
             (is_valid = tier_record_expand(&record, buf_room(form, tier_record_plain_bytes(&record)))))
        buf_commit(form, tier_record_plain_bytes(&record));
    mem_free(sectors);
    return is_valid;
}

static bool node_tier_read_form(const struct node *node, const struct tier *tier, uint64_t location,
                                struct buf *form) {
    const struct tier_split *split =
        tier_location_is_split(location) ? tier_split_find(tier->file, location) : NULL;
    bool is_valid = split != NULL || node_tier_read_record(node, tier, location, form);
    for (uint32_t i = 0; split != NULL && i < split->head.piece_count && is_valid; i++)
        is_valid = node_tier_read_record(node, tier, split->pieces[i].location, form);
    return is_valid;
}

struct entry *node_tier_load(const struct node *node, const struct entry **entry) {
    const struct entry *e = *entry;
    if (!entry_is_stub(e))
        return NULL;
    const struct shard *shard = node->server->shards[shard_of_key(node->server, entry_key(e))];
    struct buf form = {0};
    bool is_valid = entry_is_compressed(e) ? node_tier_expand(node, entry_packed(e), &form)
                                           : node_tier_read_form(node, shard->tier, entry_location(e), &form);
    struct rdb_reader r;
    enum rdb_loaded result;
    rdb_reader_init(&r, buf_bytes(&form));
    struct entry *copy = is_valid ? cold_decode(&shard->engine, e, &r, &result) : NULL;
    buf_deinit(&form);
    *entry = copy != NULL ? copy : e;
    return copy;
}

uint64_t node_tier_count(const struct node *node, unsigned counter) {
    uint64_t sum = 0;
    for (unsigned i = 0; i < node->server->shard_count; i++)
        sum += node->server->shards[i]->engine.counters[counter];
    return sum;
}

unsigned node_tier_full_percent(const struct node *node) {
    uint64_t live_bytes = 0;
    for (unsigned i = 0; i < node->server->shard_count; i++)
        live_bytes += tier_status_get(node->server->shards[i]).live_bytes;
    return (unsigned)(100 * live_bytes / tier_status_get(node->server->shards[0]).capacity_bytes);
}

uint64_t node_tier_movable_bytes(const struct node *node) {
    uint64_t bytes = 0;
    for (unsigned i = 0; i < node->server->shard_count; i++)
        bytes += tier_status_get(node->server->shards[i]).movable_bytes;
    return bytes;
}

void node_tier_report(const struct node *node, const char *end) {
    must(node_tier_count(node, COUNTER_flash_unexpected_reads) == 0);
    if (getenv("SIM_COUNTERS") != NULL && config_compression(&node->config)->compression_enabled)
        printf("compression: %s 1 compressed %" PRIu64 " expanded %" PRIu64 " dictionaries %u\n", end,
               node_tier_count(node, COUNTER_compression_compressed),
               node_tier_count(node, COUNTER_compression_expanded),
               atomic_load(&node->server->dictionaries->count));
    if (!node->has_tier || getenv("SIM_COUNTERS") == NULL)
        return;
    printf("tier: %s 1 spills %" PRIu64 " hits %" PRIu64 " reads %" PRIu64 " blocking_reads %" PRIu64
           " collections %" PRIu64 " read_errors %" PRIu64 " write_errors %" PRIu64 "\n",
           end, node_tier_count(node, COUNTER_flash_spills), node_tier_count(node, COUNTER_flash_hits),
           node_tier_count(node, COUNTER_flash_reads), node_tier_count(node, COUNTER_flash_blocking_reads),
           node_tier_count(node, COUNTER_flash_collections), node_tier_count(node, COUNTER_flash_read_errors),
           node_tier_count(node, COUNTER_flash_write_errors));
}

void node_tier_ignore_stalls(struct shard *shard) {
    config_basalt_mut(shard->server->snapshot)->disk_stall_timeout = 0;
    shard->tier->is_stalled = false;
}
