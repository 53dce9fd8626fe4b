/* fanout.c: splits a command into parts and collects their replies.
 *
 * The coordinator's own part also goes through its inbox. If it ran immediately, it would overtake queued commands
 * that the other parts run after. */
#include "shards/request/inflight/fanout.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "shards/request/inflight/fanout_merge.h"
#include "shards/request/inflight/reply.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/server.h"

/* The sizes of fanout.spare: the room per part for its header and trailer, the room per key for a short value, and the
 * most in total. */
enum { SPARE_PART_BYTES = 32, SPARE_KEY_BYTES = 64, SPARE_BYTES_MAX = 16 * 1024 };

enum { SPLIT_STACK_ARGS = 256 }; /* the parts of a command with more arguments are built on the heap */

/* Makes one allocation for the fan-out, `part_max` parts, the arguments to log, a part index for each key, and spare
 * room. */
struct fanout *fanout_new(struct shard *shard, const struct request *request, unsigned part_max,
                          int key_count) {
    struct commandlog_args args = commandlog_args_of(shard->engine.config, request);
    size_t args_bytes = (commandlog_args_bytes(&args) + 1) & ~(size_t)1; /* aligns key_part */
    size_t value_count = request->command->merge == MERGE_KEYS ? (size_t)key_count : 0;
    size_t spare_bytes = (size_t)part_max * SPARE_PART_BYTES + value_count * SPARE_KEY_BYTES;
    spare_bytes = MIN_OF(spare_bytes, SPARE_BYTES_MAX);
    struct fanout *f = mem_alloc_uncounted(sizeof *f + part_max * sizeof *f->parts + args_bytes +
                                           (size_t)key_count * sizeof *f->key_part + spare_bytes);
    *f = (struct fanout){
        .conn = request->to.conn,
        .position = request->to.position,
        .command = request->command,
        .proto = request->proto,
        .txn_id = shard_next_txn_id(shard),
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

unsigned fanout_add_part(struct fanout *f, unsigned owner) {
    unsigned part = f->part_count++;
    f->parts[part] = (struct fanout_part){.shard = owner};
    f->pending++;
    shard_set_add(&f->participants, owner);
    return part;
}

static void fanout_free(struct fanout *f) {
    for (struct fanout_part *part = f->parts, *end = part + f->part_count; part < end; part++)
        if (part->reply.ptr != NULL)
            buf_deinit(&part->reply);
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

/* Makes a part for each owner of keys and notes the part of each key. */
static void fanout_find_parts(struct shard *shard, struct fanout *f, const struct request *request,
                              const struct command_keys *keys) {
    uint16_t part_of[SHARDS_MAX]; /* valid for participants only */
    for (int k = 0; k < keys->count; k++) {
        unsigned owner = shard_of_key(shard->server, request->argv[keys->index[k]]);
        if (!shard_set_has(&f->participants, owner))
            part_of[owner] = (uint16_t)fanout_add_part(f, owner);
        f->key_part[k] = part_of[owner];
        f->parts[part_of[owner]].key_count++;
    }
}

/* The arguments of all parts are written side by side, in one pass over the keys. */
void fanout_split(struct shard *shard, const struct request *request, const struct command_keys *keys) {
    unsigned part_max = MIN_OF((unsigned)keys->count, shard->server->shard_count);
    struct fanout *f = fanout_new(shard, request, part_max, keys->count);
    fanout_find_parts(shard, f, request, keys);
    int first = request->command->keys[0].first;
    int step = request->command->keys[0].step;
    size_t arg_count = (size_t)keys->count * (size_t)step + f->part_count * (size_t)first;
    struct bytes few[SPLIT_STACK_ARGS];
    struct bytes *argv = arg_count <= SPLIT_STACK_ARGS ? few : mem_alloc_uncounted(arg_count * sizeof *argv);
    struct bytes *ends[SHARDS_MAX]; /* end of each part's arguments */
    struct bytes *at = argv;
    for (unsigned part = 0; part < f->part_count; part++) {
        for (int i = 0; i < first; i++)
            at[i] = request->argv[i];
        ends[part] = at + first;
        at += first + (int)f->parts[part].key_count * step;
    }
    for (int k = 0; k < keys->count; k++)
        for (int i = 0; i < step; i++)
            /* NOLINTNEXTLINE(clang-analyzer-core.uninitialized.Assign): each key has a part */
            *ends[f->key_part[k]]++ = request->argv[keys->index[k] + i];
    struct request r = fanout_request_of(shard, f, request);
    uint16_t flags = r.flags, untimed = flags & (uint16_t)~REQUEST_IS_TIMED;
    r.argv = argv;
    for (unsigned part = 0, part_count = f->part_count; part < part_count; part++) {
        unsigned owner = f->parts[part].shard, key_count = f->parts[part].key_count;
        r.to.part = (uint16_t)part;
        r.argc = first + (int)key_count * step;
        r.hash = keyhash_hash(r.argv[first], shard->engine.hash_seed);
        r.flags = turn_is_cheap_part(shard, r.command, key_count, owner) ? untimed : flags;
        outbox_add_part(shard, owner, &r);
        r.argv += r.argc;
    }
    if (argv != few)
        mem_free(argv);
}

void fanout_multicast(struct shard *shard, const struct request *request, const struct shard_set *shards) {
    struct fanout *f = fanout_new(shard, request, shard_set_count(shards), 0);
    for (unsigned to = shard_set_next(shards, 0); to < SHARDS_MAX; to = shard_set_next(shards, to + 1))
        fanout_add_part(f, to);
    for (unsigned part = 0; part < f->part_count; part++)
        fanout_send(shard, f, part, request);
}

uint64_t fanout_part_ticks(const struct fanout *f) {
    uint64_t sum = f->earlier_ticks;
    for (unsigned i = 0, count = f->part_count; i < count; i++) {
        uint64_t ticks = fanout_clock_ticks(f->parts[i].text);
        if (ticks != FANOUT_CLOCK_NOT_RUN)
            sum += ticks;
        else if (i == 0) /* part 0 decides how the call is counted */
            return ticks;
    }
    return sum;
}

/* Merges the replies, and records the command as a whole. */
static void fanout_finish(struct shard *shard, struct fanout *f, struct resp_out *out) {
    struct request r = {.command = f->command,
                        .to = {.conn = f->conn, .coordinator = (uint16_t)shard->index}};
    uint64_t part_ticks = fanout_part_ticks(f);
    uint64_t begun = cycles_now();
    if (UNLIKELY(f->merge != NULL))
        f->merge(f, out);
    else
        fanout_merge(f, out, &shard->engine.rng);
    if (LIKELY(part_ticks != FANOUT_CLOCK_NOT_RUN))
        stats_record_merged(shard, &r, (struct stats_merged){part_ticks, cycles_now() - begun, &f->args});
    if (UNLIKELY(buf_size(out->buf) >= shard->large_output_bytes))
        commandlog_record(shard, COMMANDLOG_LARGE_REPLY, &r, buf_size(out->buf), &f->args);
}

/* Copies a part's reply, which must outlast its batch. */
static void fanout_keep(struct fanout *f, struct fanout_part *part, struct buf_span reply) {
    if (reply.source != NULL || reply.text.len > f->spare_bytes) {
        buf_put_span(&part->reply, reply);
        part->text = buf_span_all(&part->reply).text;
        return;
    }
    part->text = bytes_of(f->spare, reply.text.len);
    f->spare = bytes_copy_short(f->spare, reply.text);
    f->spare_bytes -= reply.text.len;
}

void fanout_collect(struct shard *shard, struct fanout *f, unsigned part, struct buf_span reply,
                    unsigned from, uint64_t lsn) {
    must(part < f->part_count && f->pending > 0);
    dcheck(f->parts[part].shard == from);
    f->parts[part].lsn = lsn;
    f->parts[part].text = reply.text;
    if (UNLIKELY(f->extend != NULL))
        f->extend(shard, f);
    if (--f->pending != 0 || reply.source != NULL)
        fanout_keep(f, &f->parts[part], reply);
    if (f->pending != 0)
        return;
    if (UNLIKELY(f->repeat != NULL) && f->repeat(shard, f)) {
        fanout_free(f);
        return;
    }
    struct reply_source sources[SHARDS_MAX];
    unsigned source_count = 0;
    for (const struct fanout_part *p = f->parts, *end = p + f->part_count; p < end; p++)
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
