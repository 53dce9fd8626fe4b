/* tier_read.c: queues, submits, verifies and repeats reads.
 *
 * A thread itself waits for a read only if nobody could know or hold the key in advance. `flash_unexpected_reads`
 * counts such *blocking* reads outside these cases:
 *
 *   - A script or SORT has stopped all shards, and then names a cold key.
 *   - A query in MULTI or a script needs cold documents, or FT.DROPINDEX DD meets some that its index has not read.
 *   - A transaction or script has more cold values than a quarter of maxmemory, and than 32 MiB. It then moves those
 *     that it has changed back as it goes, unless its declared keys are on several shards.
 *   - DEBUG DIGEST reads all values, or a load replays a command on a cold key or writes a new AOF.
 *
 * Up to 32 of them are read together, which needs Linux AIO. A blocking read cannot be given up: if it hangs, so
 * does its shard.
 *
 *   I1  A read is done at most once. One that a stall has ended may still be in flight, and its result is then ignored.
 *   I2  The limit counts only the bytes in flight. A finished read may wait for another shard's part of a transaction,
 *       and must not keep that shard's older requests from reading.
 *
 * A script that has stopped all shards waits once for each call, so the keys of one MGET are read together. Beyond the
 * limit on its cold values, a request waits once for each further value. DEBUG DIGEST reads large pieces in the order
 * of the file. FT.DROPINDEX DD blocks only in its last step or in MULTI, and deletes the documents that its index has
 * read without reading them again. The keys that a request declares are read before it stops all shards, while other
 * clients are still served. */
#include "shards/storage/flash/tier_read.h"

#include "core/base/histogram.h"
#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/os/syscall_probe.h"
#include "shards/runtime/server.h"
#include "shards/storage/flash/tier_counters.h"
#include "shards/storage/flash/tier_decode.h"
#include "shards/storage/flash/tier_health.h"
#include "shards/storage/flash/tier_write.h"

enum {
    READ_IN_FLIGHT_BYTES_MAX = 1 << 20,
    READ_OVERHEAD_BYTES = 6 << 10, /* counted for each read, so that about 128 small ones are in flight */
    READ_TRIES = 3,
    READ_PIECES_MAX = 8, /* of one value, at the same time */
    READ_LATENCY_PRECISION = 3,
};

/* The state of reading a split value. */
struct tier_join {
    struct tier_decoding decoding;
    const struct tier_split *split;
    struct tier_read *pieces[READ_PIECES_MAX]; /* those that are being read, or NULL */
    uint32_t started, joined;                  /* counts of pieces */
    bool is_decoding;
    struct tier_read *read;
};

void tier_read__init(struct tier *tier) {
    for (unsigned i = 0; i < TIER_QUEUE_COUNT; i++)
        link_init_head(&tier->read.queues[i]);
    link_init_head(&tier->read.in_flight);
    link_init_head(&tier->read.done);
    tier->read.latencies = histogram_new(READ_LATENCY_PRECISION);
}

void tier_read__deinit(struct tier *tier) {
    mem_free(tier->read.latencies);
    io_read_batch_deinit(&tier->read.batch);
}

struct tier_read *tier_read__new(struct tier *tier, uint64_t location) {
    struct tier_read *read = mem_zalloc_uncounted(sizeof *read);
    read->tier = tier;
    read->location = location;
    tier__pin(tier, location);
    if (tier_location_is_split(location)) {
        read->join = mem_alloc_uncounted(sizeof *read->join);
        *read->join = (struct tier_join){.split = tier_split_find(tier->file, location), .read = read};
    }
    return read;
}

static void join_free_pieces(struct tier_join *join) {
    for (unsigned i = 0; i < READ_PIECES_MAX; i++) {
        tier_read__free(join->pieces[i]);
        join->pieces[i] = NULL;
    }
}

void tier_read__free(struct tier_read *read) {
    if (read == NULL)
        return;
    struct tier_join *join = read->join;
    if (link_is_linked(&read->link))
        link_remove(&read->link);
    read->is_abandoned = read->is_done = true;
    if (join != NULL) {
        join_free_pieces(join);
        join->decoding.is_cancelled = true;
    }
    if (link_is_linked(&read->in_flight) || (join != NULL && join->is_decoding))
        return;
    if (join != NULL)
        tier_decode__end(&join->decoding);
    tier__unpin(read->tier, read->location);
    if (read->buffer != NULL)
        mem_free(read->buffer);
    mem_free(join);
    mem_free(read);
}

static void read_finish(struct tier_read *read, enum err result) {
    dcheck(!read->is_done); /* I1 */
    read->is_done = true;
    read->result = result;
    if (read->on_done != NULL)
        link_push_back(&read->tier->read.done, &read->link);
}

static enum err read_verify(struct tier_read *read) {
    uint64_t seed = tier_file_seed(read->tier->file, tier_location_offset(read->location));
    struct bytes whole = bytes_of(read->data, tier_location_bytes(read->location));
    return read->is_range || tier_record_parse(whole, seed, &read->record) ? ERR_OK : ERR_CORRUPT;
}

/* Takes the outcome of one attempt. Returns false if there must be another. */
static bool read_end_attempt(struct tier_read *read, enum err result, size_t bytes) {
    read->tier->shard->engine.counters[COUNTER_flash_reads]++;
    read->tier->shard->engine.counters[COUNTER_flash_read_bytes] += bytes;
    if (result == ERR_OK)
        result = bytes == read->op.data.len ? read_verify(read) : ERR_TRUNCATED;
    if (result != ERR_OK && ++read->tries < READ_TRIES)
        return false;
    if (result == ERR_OK && !read->is_range) /* a range has not been verified */
        tier_health__note_readable(read->tier);
    read_finish(read, result);
    return true;
}

static void read_on_done(struct io_file_op *op, enum err result, size_t bytes) {
    struct tier_read *read = CONTAINER_OF(op, struct tier_read, op);
    struct tier *tier = read->tier;
    if (!read->is_done && !read_end_attempt(read, result, bytes)) { /* I1 */
        io_file_submit(tier->shard->io, op);
        return;
    }
    if (!read->is_range) {
        uint64_t elapsed_us = (uint64_t)(io_now_ns(tier->shard->io) - read->started_ns) / NS_PER_US;
        histogram_add(tier->read.latencies, elapsed_us, 1);
        tier->shard->engine.counters[COUNTER_flash_fetches]++;
        tier->shard->engine.counters[COUNTER_flash_fetch_time_us] += elapsed_us;
    }
    link_remove(&read->in_flight);
    tier->read.in_flight_bytes -= op->data.len + READ_OVERHEAD_BYTES;
    if (read->is_abandoned)
        tier_read__free(read);
}

/* Allocates the buffer and fills in the operation. Returns false if the read has ended without the device. */
static bool read_prepare(struct tier_read *read) {
    const struct tier_file *file = read->tier->file;
    const char *unwritten = read->is_range ? NULL : tier_write__find(read->tier, read->location);
    uint64_t offset = tier_location_offset(read->location), skipped = offset & (file->alignment - 1);
    size_t bytes = tier_round_up(skipped + tier_location_bytes(read->location), file->alignment);
    if (unwritten == NULL && read->tier->is_stalled) {
        read_finish(read, ERR_STALLED);
        return false;
    }
    if ((read->buffer = mem_try_alloc_aligned_uncounted(bytes, file->alignment)) == NULL) {
        read_finish(read, ERR_NOMEM);
        return false;
    }
    read->data = read->buffer + skipped;
    if (unwritten != NULL) {
        memcpy(read->buffer + skipped, unwritten, tier_location_bytes(read->location));
        read_finish(read, read_verify(read));
        return false;
    }
    read->op.kind = IO_FILE_READ;
    read->op.queue = IO_QUEUE_DIRECT;
    read->op.fd = file->fd;
    read->op.offset = TIER_PAGE_BYTES + offset - skipped;
    read->op.data = bytes_of(read->buffer, bytes);
    read->op.on_done = read_on_done;
    return true;
}

/* True in a global or a serving transaction. Only these write under a shard lock that no waiting request holds. */
static bool read_is_in_stop(const struct shard *shard) {
    bool is_serving = key_locks_has_shard_lock(&shard->locks) && shard->run->holder == NULL &&
                      shard->run->reservation != NULL;
    return is_serving || shard_stops_all(shard);
}

static void read_count_blocking(const struct tier_read *read, bool is_first) {
    const struct tier *tier = read->tier;
    uint64_t *counters = tier->shard->engine.counters;
    counters[COUNTER_flash_blocking_reads]++;
    if (gate_is_loading(tier->shard->server))
        return;
    counters[COUNTER_flash_stalling_reads]++;
    counters[COUNTER_flash_stalls] += is_first;
    counters[COUNTER_flash_unexpected_reads] +=
        !read->is_expected && !read_is_in_stop(tier->shard) && !tier->is_in_blocking_pass;
}

/* The only place where a thread waits for reads. Does those that are not split, at most IO_READ_BATCH_MAX. */
static void read_records_now(struct tier_read *const *reads, unsigned count) {
    struct tier_read *due[IO_READ_BATCH_MAX];
    struct io_read_range ranges[IO_READ_BATCH_MAX];
    unsigned left = 0;
    for (unsigned i = 0; i < count; i++) {
        if (reads[i]->join != NULL || !read_prepare(reads[i]))
            continue;
        read_count_blocking(reads[i], left == 0);
        due[left++] = reads[i];
    }
    if (left == 0)
        return;
    struct tier *tier = due[0]->tier;
    tier->read.batch.is_serial |= tier->shard->server->syscalls->kills_aio;
    atomic_fetch_add_explicit(&tier->read.blocking_edges, 1, memory_order_relaxed);
    while ((count = left) != 0) {
        for (unsigned i = 0; i < count; i++)
            ranges[i] = (struct io_read_range){
                .to = due[i]->buffer, .len = due[i]->op.data.len, .offset = due[i]->op.offset};
        io_read_batch_run(&tier->read.batch, tier->file->fs, tier->file->fd, ranges, count);
        left = 0;
        for (unsigned i = 0; i < count; i++)
            if (!read_end_attempt(due[i], ranges[i].result, ranges[i].read_bytes))
                due[left++] = due[i];
    }
    atomic_fetch_add_explicit(&tier->read.blocking_edges, 1, memory_order_relaxed);
}

/* ---- split values ---- */

/* Gives a read of the next piece, from where that is now. */
static struct tier_read *join_next_piece(struct tier_read *read) {
    struct tier_join *join = read->join;
    struct tier_read *piece = tier_read__new(read->tier, join->split->pieces[join->started].location);
    piece->whole = read;
    piece->is_expected = read->is_expected;
    piece->index = join->started++;
    return piece;
}

/* Copies a piece that is done to its place in the value. The buffer has the key, and then the value. */
static enum err join_add_piece(struct tier_read *read, const struct tier_read *piece) {
    const struct tier_split_head *head = &read->join->split->head;
    const struct tier_record *part = &piece->record;
    uint64_t at = (uint64_t)piece->index * head->piece_bytes;
    if (piece->result != ERR_OK)
        return piece->result;
    if (read->buffer == NULL) {
        if ((read->buffer =
                 mem_try_alloc_aligned_uncounted(part->key.len + head->plain_bytes, TIER_UNIT_BYTES)) == NULL)
            return ERR_NOMEM;
        memcpy(read->buffer, part->key.ptr, part->key.len);
        read->record = (struct tier_record){.key = {read->buffer, part->key.len},
                                            .value = {read->buffer + part->key.len, head->plain_bytes},
                                            .db = part->db};
    }
    read->join->joined++;
    return bytes_equal(part->key, read->record.key) &&
                   tier_record_plain_bytes(part) == MIN_OF(head->piece_bytes, head->plain_bytes - at) &&
                   tier_record_expand(part, read->buffer + part->key.len + at)
               ? ERR_OK
               : ERR_CORRUPT;
}

static void join_on_decoded(struct tier_decoding *decoding) {
    struct tier_join *join = CONTAINER_OF(decoding, struct tier_join, decoding);
    join->is_decoding = false;
    if (join->read->is_abandoned)
        tier_read__free(join->read);
    else
        read_finish(join->read, ERR_OK);
}

static void join_on_piece(struct tier *tier, void *ctx);

static void join_start_pieces(struct tier_read *read) {
    struct tier_join *join = read->join;
    while (join->started < join->split->head.piece_count &&
           join->pieces[join->started % READ_PIECES_MAX] == NULL) {
        struct tier_read *piece = join_next_piece(read);
        join->pieces[piece->index % READ_PIECES_MAX] = piece;
        tier_read__start(piece, TIER_QUEUE_LARGE, join_on_piece, piece);
    }
}

static void join_on_piece(struct tier *tier, void *ctx) {
    struct tier_read *piece = ctx, *read = piece->whole;
    struct tier_join *join = read->join;
    enum err result = join_add_piece(read, piece);
    join->pieces[piece->index % READ_PIECES_MAX] = NULL;
    tier_read__free(piece);
    if (result != ERR_OK) {
        join_free_pieces(join);
        read_finish(read, result);
    } else if (join->joined < join->split->head.piece_count) {
        join_start_pieces(read);
    } else {
        join->is_decoding = true;
        tier_decode__begin(&join->decoding, tier, &read->record, &join->split->head, join_on_decoded);
    }
}

static void join_now(struct tier_read *read) {
    struct tier_join *join = read->join;
    enum err result = ERR_OK;
    while (result == ERR_OK && join->started < join->split->head.piece_count) {
        unsigned count = MIN_OF(join->split->head.piece_count - join->started, READ_PIECES_MAX);
        for (unsigned i = 0; i < count; i++)
            join->pieces[i] = join_next_piece(read);
        read_records_now(join->pieces, count);
        for (unsigned i = 0; i < count && result == ERR_OK; i++)
            result = join_add_piece(read, join->pieces[i]);
        join_free_pieces(join);
    }
    read_finish(read, result);
}

/* ---- starting and completing ---- */

void tier_read__now(struct tier_read *const *reads, unsigned count) {
    must(count <= IO_READ_BATCH_MAX);
    read_records_now(reads, count);
    for (unsigned i = 0; i < count; i++)
        if (reads[i]->join != NULL)
            join_now(reads[i]);
}

void tier_read__start(struct tier_read *read, enum tier_queue queue,
                      void (*on_done)(struct tier *tier, void *ctx), void *ctx) {
    read->on_done = on_done;
    read->ctx = ctx;
    if (read->join == NULL) {
        link_push_back(&read->tier->read.queues[queue], &read->link);
        return;
    }
    join_start_pieces(read);
}

void tier_read__hurry(struct tier_read *read) {
    must(!link_is_linked(&read->in_flight));
    link_remove(&read->link);
    read->on_done = NULL;
    tier_read__now(&read, 1);
}

bool tier_read__is_buffered(const struct tier *tier, uint64_t location) {
    return !tier_location_is_split(location) && tier_write__find(tier, location) != NULL;
}

static bool read_is_due(const struct tier *tier, enum tier_queue queue) {
    return !link_is_empty(&tier->read.queues[queue]);
}

static bool read_can_submit(const struct tier *tier) {
    return (read_is_due(tier, TIER_QUEUE_SMALL) || read_is_due(tier, TIER_QUEUE_LARGE)) &&
           (tier->read.in_flight_bytes < READ_IN_FLIGHT_BYTES_MAX || tier->is_stalled); /* I2 */
}

void tier_read__submit(struct tier *tier) {
    if (UNLIKELY(tier->is_stalled))
        LINK_FOR_EACH (struct tier_read, read, &tier->read.in_flight, in_flight)
            if (!read->is_done)
                read_finish(read, ERR_STALLED);
    while (read_can_submit(tier)) {
        tier->read.turn = (tier->read.turn + 1) % TIER_QUEUE_COUNT;
        if (!read_is_due(tier, tier->read.turn))
            continue;
        struct tier_read *read = LINK_POP(struct tier_read, &tier->read.queues[tier->read.turn], link);
        if (!read_prepare(read))
            continue;
        read->started_ns = io_now_ns(tier->shard->io);
        tier->read.in_flight_bytes += read->op.data.len + READ_OVERHEAD_BYTES;
        link_push_back(&tier->read.in_flight, &read->in_flight);
        io_file_submit(tier->shard->io, &read->op);
    }
}

bool tier_read__complete(struct tier *tier) {
    struct tier_read *read = LINK_POP(struct tier_read, &tier->read.done, link);
    if (read == NULL)
        return false;
    read->on_done(tier, read->ctx);
    return true;
}

bool tier_read__has_work(const struct tier *tier) {
    return !link_is_empty(&tier->read.done) || read_can_submit(tier);
}

enum err tier_read__decode(const struct tier_read *read, const struct entry *stub, struct entry **value_out) {
    enum err result = read->result;
    enum rdb_loaded loaded;
    *value_out =
        read->join != NULL && result == ERR_OK ? tier_decode__take(&read->join->decoding, stub) : NULL;
    if (result == ERR_OK && *value_out == NULL &&
        (*value_out = tier_record_decode(&read->record, stub, &read->tier->shard->engine, &loaded)) == NULL)
        result = loaded == RDB_LOAD_NO_MEMORY ? ERR_NOMEM : ERR_CORRUPT;
    if (result == ERR_OK || result == ERR_STALLED || result == ERR_NOMEM)
        return result;
    read->tier->shard->engine.counters[COUNTER_flash_read_errors]++;
    return ERR_IO;
}
