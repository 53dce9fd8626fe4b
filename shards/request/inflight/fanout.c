/* fanout.c: splits a command into parts and collects their replies.
 *
 * The coordinator's own part also goes through its inbox. If it ran immediately, it would overtake queued commands
 * that the other parts run after.
 *
 * With many shards, nearly every key of a command has its own owner. So a fan-out allocates once and not for each
 * owner, and a split command is read once: each key goes straight into its owner's batch.
 *
 * Every fan-out copies up to slowlog-entry-max-argc truncated arguments, because it is known to be slow only after they
 * have left. */
#include "shards/request/inflight/fanout.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/resp/resp_read.h"
#include "shards/request/inflight/fanout_merge.h"
#include "shards/request/inflight/reply.h"
#include "shards/request/stats/stats.h"
#include "shards/request/waiting/cold_budget.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/server.h"

/* The sizes of fanout.spare: the room per part for its header and a TTL, the room per key for a short value, and the
 * most in total. */
enum { SPARE_PART_BYTES = 32, SPARE_KEY_BYTES = 64, SPARE_BYTES_MAX = 16 * 1024 };

/* Makes one allocation for the fan-out, `part_max` parts, the arguments to log, a part index for each key, and spare
 * room. */
struct fanout *fanout_new(struct shard *shard, const struct request *request, unsigned part_max,
                          int key_count) {
    struct commandlog_args args = commandlog_args_of(shard->engine.config, request);
    size_t args_bytes = (commandlog_args_bytes(&args) + 1) & ~(size_t)1; /* aligns key_part */
    size_t value_count =
        request->command->merge == MERGE_KEYS || request->multi != NULL ? (size_t)key_count : 0;
    size_t spare_bytes = (size_t)part_max * SPARE_PART_BYTES + value_count * SPARE_KEY_BYTES;
    spare_bytes = MIN_OF(spare_bytes, SPARE_BYTES_MAX);
    struct fanout *f = mem_alloc_uncounted(sizeof *f + part_max * sizeof *f->parts + args_bytes +
                                           (size_t)key_count * sizeof *f->key_part + spare_bytes);
    *f = (struct fanout){
        .conn = request->to.conn,
        .position = request->to.position,
        .command = request->command,
        .charged_user = request->charged_user,
        .proto = request->proto,
        .txn_id = shard_next_txn_id(shard),
        .claims.unfinished = &f->pending,
        .args = args,
        .key_count = key_count,
        .spare_bytes = spare_bytes,
    };
    f->parts = (struct fanout_part *)(f + 1);
    commandlog_args_move(&f->args, f->parts + part_max);
    f->key_part = (void *)((char *)(f->parts + part_max) + args_bytes);
    f->spare = (char *)(f->key_part + key_count);
    return f;
}

/* Returns the new fanout.pending. With one writer, this needs no locked instruction. */
static inline unsigned fanout_add_pending(struct fanout *f, int count) {
    unsigned pending = atomic_load_explicit(&f->pending, memory_order_relaxed) + (unsigned)count;
    atomic_store_explicit(&f->pending, pending, memory_order_relaxed);
    return pending;
}

unsigned fanout_add_part(struct fanout *f, unsigned owner) {
    unsigned part = f->part_count++;
    f->parts[part] = (struct fanout_part){.shard = owner};
    (void)fanout_add_pending(f, 1);
    shard_set_add(&f->participants, owner);
    return part;
}

static void fanout_free(struct fanout *f) {
    for (unsigned i = 0; f->has_copies && i < f->part_count; i++) {
        if (f->parts[i].copy != NULL)
            buf_deinit(f->parts[i].copy);
        mem_free(f->parts[i].copy);
    }
    mem_free(f);
}

/* Returns a copy of the request whose reply goes to part 0 of the fan-out. */
static struct request fanout_request_of(const struct shard *shard, struct fanout *f,
                                        const struct request *request) {
    struct request r = *request;
    r.flags |= REQUEST_IS_PART;
    r.to = (struct reply_to){
        .conn = f->conn, .position = f->position, .fanout = f, .coordinator = (uint16_t)shard->index};
    return r;
}

void fanout_send(struct shard *shard, struct fanout *f, unsigned part, const struct request *request) {
    struct request r = fanout_request_of(shard, f, request);
    r.to.part = (uint16_t)part;
    outbox_add_part(shard, f->parts[part].shard, &r);
}

void fanout_split(struct shard *shard, const struct request *request, int key_count) {
    must(request->command->keys[0].first + key_count * request->command->keys[0].step == request->argc);
    struct fanout *f =
        fanout_new(shard, request, MIN_OF((unsigned)key_count, shard->server->shard_count), key_count);
    struct request r = fanout_request_of(shard, f, request);
    struct outbox_split split;
    split.key_part = f->key_part;
    outbox_add_split(shard, &r, &split);
    f->participants = split.owners;
    f->part_count = fanout_add_pending(f, (int)split.part_count);
    struct fanout_part *to = f->parts;
    for (const struct outbox_part *part = split.parts, *end = part + split.part_count; part != end; part++)
        *to++ = (struct fanout_part){.shard = part->owner, .key_count = part->key_count};
}

void fanout_multicast(struct shard *shard, const struct request *request, const struct shard_set *shards) {
    struct fanout *f = fanout_new(shard, request, shard_set_count(shards), 0);
    for (unsigned to = shard_set_next(shards, 0); to < SHARDS_MAX; to = shard_set_next(shards, to + 1))
        fanout_add_part(f, to);
    for (unsigned part = 0; part < f->part_count; part++)
        fanout_send(shard, f, part, request);
}

ATTR_LINK_INLINE void fanout_note_reply(struct fanout *f, struct fanout_part *part, struct bytes reply) {
    struct fanout_clock clock = fanout_clock_read(reply);
    if (UNLIKELY(resp_reply_is_error(reply)))
        f->has_error = true;
    if (clock.now_ms > f->now_ms)
        f->now_ms = clock.now_ms;
    if (LIKELY(clock.ticks != FANOUT_CLOCK_NOT_RUN))
        f->ticks += clock.ticks;
    else if (part == f->parts)
        f->is_rejected = true;
    part->text = bytes_of(reply.ptr, clock.text_bytes);
    part->expiring_count = clock.expiring_count;
}

/* Merges the replies, and records the command as a whole. */
static void fanout_finish(struct shard *shard, struct fanout *f, struct resp_out *out) {
    struct request r = {.command = f->command,
                        .charged_user = f->charged_user,
                        .to = {.conn = f->conn, .coordinator = (uint16_t)shard->index}};
    uint64_t begun = cycles_now();
    if (UNLIKELY(f->merge != NULL))
        f->merge(f, out);
    else
        fanout_merge(f, out, &shard->engine.rng);
    if (LIKELY(!f->is_rejected))
        stats_record_merged(shard, &r,
                            (struct stats_merged){f->ticks, cycles_now() - begun, &f->args, false});
    if (UNLIKELY(buf_size(out->buf) >= shard->large_output_bytes))
        commandlog_record(shard, COMMANDLOG_LARGE_REPLY, &r, buf_size(out->buf), &f->args);
}

/* Copies a reply that has references, or for which `spare` has no room. */
ATTR_NOINLINE static void fanout_copy(struct fanout *f, struct fanout_part *part, struct buf_span reply) {
    part->copy = mem_zalloc_uncounted(sizeof *part->copy);
    buf_put_span(part->copy, reply);
    part->text.ptr = buf_span_all(part->copy).text.ptr;
    f->has_copies = true;
}

/* Replies, unless the command is repeated, and frees the fan-out. */
ATTR_NOINLINE static void fanout_end(struct shard *shard, struct fanout *f) {
    cold_budget_end_parts(shard, &f->claims);
    if (UNLIKELY(f->repeat != NULL) && f->repeat(shard, f)) {
        fanout_free(f);
        return;
    }
    struct reply_source sources[SHARDS_MAX];
    unsigned source_count = 0;
    for (const struct fanout_part *p = f->parts, *end = p + f->part_count; f->has_lsns && p < end; p++)
        if (p->lsn != 0)
            sources[source_count++] = (struct reply_source){p->shard, p->lsn};
    struct resp_out out;
    buf_clear(&shard->scratch, REPLY_SCRATCH_KEEP_BYTES);
    resp_out_init(&out, &shard->scratch, f->proto);
    fanout_finish(shard, f, &out);
    reply_deliver_merged(shard, f->conn, f->position, buf_span_all(&shard->scratch), sources, source_count);
    buf_clear(&shard->scratch, REPLY_SCRATCH_KEEP_BYTES);
    fanout_free(f);
}

/* Each reply but the last must outlast its batch, and so is copied. */
ATTR_LINK_INLINE void fanout_collect(struct shard *shard, struct fanout *f, unsigned index,
                                     struct buf_span reply, unsigned from, uint64_t lsn) {
    must(index < f->part_count);
    struct fanout_part *part = &f->parts[index];
    dcheck(f->pending > 0);
    dcheck(part->shard == from);
    if (lsn != 0) {
        part->lsn = lsn;
        f->has_lsns = true;
    }
    fanout_note_reply(f, part, reply.text);
    size_t bytes = part->text.len + part->expiring_count * sizeof(struct exec_expiring_key);
    if (UNLIKELY(f->extend != NULL))
        f->extend(shard, f);
    bool is_last = fanout_add_pending(f, -1) == 0;
    if (UNLIKELY(reply.source != NULL || (!is_last && bytes > f->spare_bytes))) {
        fanout_copy(f, part, reply);
    } else if (!is_last) {
        f->spare_bytes -= bytes;
        char *to = f->spare + f->spare_bytes;
        part->text.ptr = to;
        bytes_copy_short(to, bytes_of(reply.text.ptr, bytes));
    }
    if (is_last)
        fanout_end(shard, f);
}
