/* tier_write.c: fills blocks, and writes each to the next pages of its stream's region.
 *
 * A write counts as a fault of the device after three failures. Its records stay in RAM, maxmemory-policy applies as
 * without a tier, and the fault ends when a repetition succeeds. Over flash-write-limit, keys that the policy may
 * evict are evicted instead of moved, and count in flash_dropped. An hour's share of that limit may be used in one
 * burst.
 *
 *   I1  A block starts on a page, and ends with zeros up to the next one. No page is written twice in a generation.
 *   I2  The stream and each of its blocks count as a worker of their region, so it is not collected before it is whole.
 *   I3  A stream has at most WRITE_BLOCKS_MAX blocks' worth of unwritten bytes, plus one record. Only
 *       tier_write__append_now and write.is_blocking pass that limit. */
#include "shards/storage/flash/tier_write.h"

#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/config/memory_policy.h"
#include "core/config/sections/flash.h"
#include "core/config/sections/memory.h"
#include "core/io/failpoint.h"
#include "shards/runtime/server.h"
#include "shards/runtime/turn.h"
#include "shards/storage/flash/tier_counters.h"

enum {
    WRITE_BLOCK_BYTES_MIN = 32 << 10,
    WRITE_BLOCK_BYTES_MAX = 256 << 10,
    WRITE_BLOCKS_MAX = 4,
    WRITE_TRIES = 3, /* before a failure counts as a fault of the device */
    WRITE_DAY_S = 86400,
    WRITE_BURSTS_PER_DAY = 24, /* flash-write-limit lets the credit of one hour gather */
};

struct tier_block {
    struct link link;     /* in write.blocks */
    struct link in_queue; /* in write.queue or write.failed */
    struct io_file_op op;
    struct tier *tier;
    struct tier_stream *stream;
    char *data;
    uint64_t offset;
    size_t bytes, capacity;
    unsigned failures;
};

void tier_write__init(struct tier *tier) {
    link_init_head(&tier->write.blocks);
    link_init_head(&tier->write.queue);
    link_init_head(&tier->write.failed);
}

void tier_write__deinit(struct tier *tier) {
    LINK_POP_EACH (struct tier_block, block, &tier->write.blocks, link) {
        mem_free(block->data);
        mem_free(block);
    }
}

static size_t write_block_bytes(const struct tier *tier) {
    uint64_t bytes = config_memory(tier->shard->engine.config)->maxmemory / MEMORY_FLASH_WRITE_DIVISOR /
                     tier->shard->engine.shard_count;
    return CLAMP(bytes, WRITE_BLOCK_BYTES_MIN, WRITE_BLOCK_BYTES_MAX);
}

static void write_leave_region(struct tier *tier, struct tier_region *region) {
    atomic_fetch_sub(&region->workers, 1); /* I2 */
    tier_file_release(tier->file, region, TIER_PIN);
}

/* ---- filling ---- */

static void write_seal(struct tier *tier, struct tier_stream *stream) {
    struct tier_block *block = stream->open;
    if (block == NULL)
        return;
    size_t bytes = tier_round_up(block->bytes, TIER_PAGE_BYTES);
    memset(block->data + block->bytes, 0, bytes - block->bytes); /* I1 */
    atomic_fetch_add(&stream->region->record_bytes, (uint32_t)block->bytes);
    atomic_fetch_add(&stream->region->end_bytes, (uint32_t)bytes);
    if (!tier__is_loading(tier)) /* or the keys after a load would pay for it */
        atomic_fetch_sub_explicit(&tier->file->credit_bytes, (int64_t)bytes, memory_order_relaxed);
    block->bytes = bytes;
    stream->unwritten_bytes += bytes;
    stream->open = NULL;
    link_push_back(&tier->write.queue, &block->in_queue);
}

static void write_seal_if_full(struct tier *tier, struct tier_stream *stream, size_t record_bytes) {
    if (stream->open != NULL && stream->open->bytes + record_bytes > stream->open->capacity)
        write_seal(tier, stream);
}

void tier_write__flush(struct tier *tier) {
    for (unsigned id = 0; id < TIER_STREAM_COUNT; id++)
        write_seal(tier, &tier->write.streams[id]);
}

void tier_write__share_region(struct tier *tier) {
    struct tier_stream *stream = &tier->write.streams[TIER_STREAM_SURVIVORS];
    write_seal(tier, stream);
    if (stream->region != NULL && tier_file_put_spare(tier->file, stream->region))
        stream->region = NULL;
}

bool tier_write__has_room(const struct tier *tier, enum tier_stream_id id) {
    const struct tier_stream *stream = &tier->write.streams[id];
    return stream->open != NULL ||
           ((stream->unwritten_bytes < WRITE_BLOCKS_MAX * write_block_bytes(tier) ||
             tier->write.is_blocking) && /* I3 */
            (stream->region != NULL || id == TIER_STREAM_SURVIVORS || tier_file_has_free(tier->file, false)));
}

/* Opens a block with room for a record of `bytes`, in a new region if necessary. */
static bool write_open_block(struct tier *tier, enum tier_stream_id id, size_t bytes) {
    struct tier_stream *stream = &tier->write.streams[id];
    struct tier_file *file = tier->file;
    while (stream->region == NULL || atomic_load(&stream->region->end_bytes) + bytes > file->region_bytes) {
        if (stream->region != NULL)
            write_leave_region(tier, stream->region);
        stream->region = id == TIER_STREAM_SURVIVORS ? tier_file_take_spare(file) : NULL;
        if (stream->region == NULL &&
            (stream->region = tier_file_take(file, id == TIER_STREAM_SURVIVORS)) == NULL)
            return false;
    }
    size_t start = atomic_load(&stream->region->end_bytes);
    size_t capacity = tier_round_up(MAX_OF(bytes, write_block_bytes(tier)), TIER_PAGE_BYTES);
    capacity = MIN_OF(capacity, file->region_bytes - start);
    char *data = mem_try_alloc_aligned_uncounted(capacity, TIER_PAGE_BYTES);
    if (data == NULL)
        return false;
    struct tier_block *block = stream->open = mem_alloc(sizeof *block);
    *block = (struct tier_block){.tier = tier,
                                 .stream = stream,
                                 .data = data,
                                 .offset = tier_file_region_offset(file, stream->region) + start,
                                 .capacity = capacity};
    link_push_back(&tier->write.blocks, &block->link);
    tier_file_retain(stream->region, TIER_PIN);
    atomic_fetch_add(&stream->region->workers, 1); /* I2 */
    return true;
}

uint64_t tier_write__append(struct tier *tier, enum tier_stream_id id, struct bytes record) {
    write_seal_if_full(tier, &tier->write.streams[id], record.len);
    return tier_write__has_room(tier, id) ? tier_write__append_now(tier, id, record) : 0;
}

uint64_t tier_write__append_now(struct tier *tier, enum tier_stream_id id, struct bytes record) {
    struct tier_stream *stream = &tier->write.streams[id];
    must(record.len <= tier->file->record_bytes_max);
    write_seal_if_full(tier, stream, record.len);
    if (stream->open == NULL && !write_open_block(tier, id, record.len))
        return 0;
    struct tier_block *block = stream->open;
    uint64_t offset = block->offset + block->bytes;
    memcpy(block->data + block->bytes, record.ptr, record.len);
    tier_record_seal(block->data + block->bytes, record.len, tier_file_seed(tier->file, offset));
    block->bytes += record.len;
    return tier_location(offset, record.len);
}

const char *tier_write__find(const struct tier *tier, uint64_t location) {
    uint64_t offset = tier_location_offset(location);
    LINK_FOR_EACH (const struct tier_block, block, &tier->write.blocks, link)
        if (offset - block->offset < block->bytes)
            return block->data + (offset - block->offset);
    return NULL;
}

size_t tier_write__buffer_bytes(const struct tier *tier) {
    size_t bytes = 0;
    LINK_FOR_EACH (const struct tier_block, block, &tier->write.blocks, link)
        bytes += block->capacity;
    return bytes;
}

/* ---- writing ---- */

static void write_set_fault(struct tier *tier, enum err fault) {
    struct shard *shard = tier->shard;
    if (fault != ERR_OK && tier->write.fault == ERR_OK)
        logger_log(&shard->server->logger, LOGLEVEL_WARNING,
                   "Shard %u cannot write the flash file: %s. Values stay in RAM, and maxmemory-policy "
                   "applies, until "
                   "a write succeeds",
                   shard->index, err_explain(fault));
    else if (fault == ERR_OK)
        logger_log(&shard->server->logger, LOGLEVEL_NOTICE, "Shard %u can write the flash file again",
                   shard->index);
    tier->write.fault = fault;
}

static void write_on_done(struct io_file_op *op, enum err result, size_t written) {
    struct tier_block *block = CONTAINER_OF(op, struct tier_block, op);
    struct tier *tier = block->tier;
    tier->write.in_flight--;
    tier->shard->engine.counters[COUNTER_flash_written_bytes] += written;
    tier->has_progress = true;
    if (result != ERR_OK) {
        tier->shard->engine.counters[COUNTER_flash_write_errors]++;
        tier->write.failing_count += ++block->failures == WRITE_TRIES;
        if (block->failures >= WRITE_TRIES)
            write_set_fault(tier, result);
        link_push_back(block->failures < WRITE_TRIES ? &tier->write.queue : &tier->write.failed,
                       &block->in_queue);
        return;
    }
    tier__note_progress(tier);
    if (block->failures >= WRITE_TRIES && --tier->write.failing_count == 0)
        write_set_fault(tier, ERR_OK);
    block->stream->unwritten_bytes -= block->bytes;
    link_remove(&block->link);
    write_leave_region(tier, tier_file_region(tier->file, block->offset));
    mem_free(block->data);
    mem_free(block);
}

void tier_write__submit(struct tier *tier) {
    LINK_POP_EACH (struct tier_block, block, &tier->write.queue, in_queue) {
        if (tier->write.is_closed)
            continue;
        block->op = (struct io_file_op){
            .kind = IO_FILE_WRITE,
            .queue = IO_QUEUE_DIRECT,
            .fd = tier->file->fd,
            .offset = TIER_PAGE_BYTES + block->offset,
            .data = bytes_of(block->data, block->bytes),
            .on_done = write_on_done,
        };
        tier->write.in_flight++;
        io_file_submit(tier->shard->io, &block->op);
    }
}

static enum err write_block_now(const struct tier *tier, const struct tier_block *block) {
    enum err e = failpoint_path(FAILPOINT_DIRECT_WRITE, "");
    return e != ERR_OK ? e
                       : io_fs_write(tier->file->fs, tier->file->fd, bytes_of(block->data, block->bytes),
                                     TIER_PAGE_BYTES + block->offset);
}

void tier_write__write_now(struct tier *tier) {
    enum err result = ERR_OK;
    struct tier_block *block;
    while (result == ERR_OK && !tier__is_broken(tier) && !tier->write.is_closed &&
           (block = LINK_POP(struct tier_block, &tier->write.queue, in_queue)) != NULL) {
        atomic_fetch_add_explicit(&tier->read.blocking_edges, 1, memory_order_relaxed);
        int64_t begun_ns = io_fresh_ns(tier->shard->io);
        result = write_block_now(tier, block);
        turn_note_wait(io_fresh_ns(tier->shard->io) - begun_ns);
        atomic_fetch_add_explicit(&tier->read.blocking_edges, 1, memory_order_relaxed);
        tier->write.in_flight++;
        write_on_done(&block->op, result, result == ERR_OK ? block->bytes : 0);
    }
}

enum err tier_write__finish(struct tier *tier) {
    tier_write__flush(tier);
    LINK_FOR_EACH (const struct tier_block, block, &tier->write.blocks, link) {
        enum err e = write_block_now(tier, block);
        if (e != ERR_OK)
            return e;
    }
    return ERR_OK;
}

/* ---- the daily limit: a token bucket ---- */

static void write_renew_credit(struct tier *tier) {
    uint64_t daily_bytes = config_flash(tier->shard->engine.config)->flash_write_limit;
    int64_t now_ns = io_now_ns(tier->shard->io), burst_bytes = (int64_t)(daily_bytes / WRITE_BURSTS_PER_DAY);
    int64_t credit = atomic_load(&tier->file->credit_bytes), renewed = burst_bytes;
    if (daily_bytes == tier->write.daily_bytes) {
        int64_t elapsed_ns = MIN_OF(now_ns - tier->write.credited_ns, (int64_t)WRITE_DAY_S * NS_PER_S);
        double earned = (double)daily_bytes * (double)elapsed_ns / NS_PER_S / WRITE_DAY_S;
        renewed = CLAMP(credit + (int64_t)earned, -(int64_t)daily_bytes, burst_bytes);
    }
    atomic_fetch_add(&tier->file->credit_bytes, renewed - credit);
    tier->write.daily_bytes = daily_bytes;
    tier->write.credited_ns = now_ns;
}

void tier_write__tick(struct tier *tier) {
    link_move_all(&tier->write.queue, &tier->write.failed);
    if (tier->shard->index == 0)
        write_renew_credit(tier);
}

bool tier_write__is_over_limit(const struct tier *tier) {
    return config_flash(tier->shard->engine.config)->flash_write_limit != 0 &&
           atomic_load_explicit(&tier->file->credit_bytes, memory_order_relaxed) < 0;
}
