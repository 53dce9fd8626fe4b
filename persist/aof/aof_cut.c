/* aof_cut.c: decides how much of each segment recovery keeps, by the three rules in aof_cut.h.
 *
 * The problem. Each shard appends to its own segment, and a power loss or a copy takes a different amount from the end
 * of each. Replaying all that is left could apply half of a transaction, or a write without an earlier one on another
 * shard.
 *
 * Example. M7 and M8 are epoch markers, T5 is an MSET with a part on both shards, and +n is a ticket:
 *
 *   segment 0   ... M7 | SET a +21   T5 +23   SET b +25   M8   SET c +26
 *   segment 1   ... M7 | SET x +22   (the rest is missing, with the ticket 24)
 *
 * SET b may have been sent in answer to the missing write, so rule 2 ends segment 0 with T5. T5 lacks its second part,
 * so it goes too (rule 3). After a crash of the process, the write 24 had not ended, and rule 2 keeps all. Rule 3 then
 * drops T5 and all that follows it. No client has seen any of that, because a reply waits for all earlier transactions
 * of its shard (shards/request/commit/commit.c).
 *
 * Rule 3 is repeated until nothing changes: dropping a part drops all later frames of its segment, which may include
 * parts of other transactions. Each step drops only frames that no consistent cut can contain, so the result is the
 * unique greatest cut. Transactions before the last common marker are complete by definition, so only the frames after
 * it, a segment's *tail*, are examined. That is about a second's worth.
 *   I1  Transaction ids are unique within a generation; recovery continues above the highest one seen.
 *   I2  Rule 3 only ever shortens a tail, so the repetition ends.
 *
 * A copy needs --fix-aof if the copier has read a part of a frame and was then overtaken by the writer. Segments from
 * before version 2 have no tickets. They end at the marker, or are kept whole if they are a copy. */
#include "persist/aof/aof_cut.h"

#include "core/base/dynarray.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

uint64_t aof_cut_epoch(const struct segment_scan *scans, unsigned count, uint64_t epoch_max) {
    uint64_t epoch = epoch_max;
    for (unsigned agreed = 0; agreed < count;) {
        agreed = 0;
        for (unsigned k = 0; k < count; k++) {
            const struct segment_marker *marker = segment_scan_find_marker(&scans[k], epoch);
            if (!marker)
                return 0;
            agreed += marker->epoch == epoch;
            epoch = marker->epoch;
        }
    }
    return epoch;
}

/* The highest epoch that any marker declares durable on all shards. */
static uint64_t cut_settled(const struct segment_scan *scans, unsigned count) {
    uint64_t settled = 0;
    for (unsigned k = 0; k < count; k++)
        settled = MAX_OF(scans[k].settled, settled);
    return settled;
}

enum aof_cut_cause aof_cut_cause(const struct segment_scan *scans, unsigned count) {
    bool is_complete = true, is_garbled = false;
    bool is_copy = cut_settled(scans, count) > aof_cut_epoch(scans, count, UINT64_MAX);
    for (unsigned k = 0; k < count; k++) {
        is_complete &= scans[k].is_complete;
        is_copy |= scans[k].is_copy;
        is_garbled |= scans[k].rest == SEGMENT_REST_GARBLED;
    }
    return is_complete ? AOF_CUT_CRASH : is_copy && !is_garbled ? AOF_CUT_COPY : AOF_CUT_POWER_LOSS;
}

/* ---- rule 3 ---- */

struct cut_entry {
    uint64_t txn_id;
    uint64_t seq;
};

/* One segment's parts, sorted by transaction id. */
struct cut_index {
    struct cut_entry *entries;
    size_t count;
};

static int cut_compare(const void *a, const void *b) {
    const struct cut_entry *x = a, *y = b;
    return (x->txn_id > y->txn_id) - (x->txn_id < y->txn_id);
}

static struct cut_index cut_index_of(const struct aof_cut_tail *tail) {
    struct cut_index index = {mem_alloc((tail->part_count + 1) * sizeof *index.entries), 0};
    for (size_t i = 0; i < tail->part_count; i++)
        if (!tail->parts[i].is_begin)
            index.entries[index.count++] = (struct cut_entry){tail->parts[i].txn_id, tail->parts[i].seq};
    qsort(index.entries, index.count, sizeof *index.entries, cut_compare);
    return index;
}

/* True if the part of transaction `txn_id` is among the frames that `tail` still keeps. */
static bool cut_has(const struct cut_index *index, const struct aof_cut_tail *tail, uint64_t txn_id) {
    struct cut_entry key = {txn_id, 0};
    const struct cut_entry *found =
        index->count ? bsearch(&key, index->entries, index->count, sizeof key, cut_compare) : NULL;
    return found && found->seq <= tail->seq;
}

/* Ends tail k before its first incomplete transaction. Returns true if there was one. */
static bool cut_lower(struct aof_cut_tail *tails, const struct cut_index *indexes, unsigned count,
                      unsigned k) {
    struct aof_cut_tail *tail = &tails[k];
    for (size_t i = 0; i < tail->part_count && tail->parts[i].seq <= tail->seq; i++) {
        const struct aof_cut_part *part = &tail->parts[i];
        for (unsigned q = shard_set_next(&part->participants, 0); q < count;
             q = shard_set_next(&part->participants, q + 1)) {
            if (cut_has(&indexes[q], &tails[q], part->txn_id))
                continue;
            dcheck(part->at < tail->end); /* I2 */
            tail->end = part->at;
            tail->seq = part->seq - 1;
            tail->part_count = i;
            return true;
        }
    }
    return false;
}

void aof_cut_drop_torn(struct aof_cut_tail *tails, unsigned count) {
    struct cut_index *indexes = mem_alloc((count + 1) * sizeof *indexes);
    for (unsigned k = 0; k < count; k++)
        indexes[k] = cut_index_of(&tails[k]);
    for (bool has_changed = true; has_changed;) {
        has_changed = false;
        for (unsigned k = 0; k < count; k++)
            has_changed |= cut_lower(tails, indexes, count, k);
    }
    for (unsigned k = 0; k < count; k++)
        mem_free(indexes[k].entries);
    mem_free(indexes);
}

/* ---- the tails ---- */

static enum err cut_next_frame(struct segment_reader *r) {
    enum err fault;
    enum segment_read found = segment_reader_next(r, false, &fault);
    if (found == SEGMENT_READ_FRAME)
        return ERR_OK;
    return found == SEGMENT_READ_FAULT ? fault : ERR_CORRUPT;
}

static void cut_add_part(struct aof_cut_tail *tail, const struct segment_reader *r) {
    if (tail->part_count == tail->part_cap) {
        tail->part_cap = tail->part_cap ? tail->part_cap * 2 : 64;
        tail->parts = mem_realloc(tail->parts, tail->part_cap * sizeof *tail->parts);
    }
    tail->parts[tail->part_count++] = (struct aof_cut_part){
        .at = r->at,
        .seq = r->frame.seq,
        .txn_id = r->frame.txn_id,
        .participants = r->frame.participants,
        .is_begin = r->frame.kind == SEGMENT_BEGIN,
    };
}

/* Which of a segment's frames after the last common marker rule 2 keeps. */
struct cut_limit {
    uint64_t seq;      /* all up to this one */
    bool keeps_always; /* and those of appendfsync always that follow without a break */
};

/* Rule 2, second half. The scan has already validated the frames. */
static enum err cut_read_tail(struct segment_reader *r, const struct segment_scan *scan, uint64_t epoch,
                              struct cut_limit limit, struct aof_cut_tail *tail) {
    const struct segment_marker *marker = epoch ? segment_scan_find_marker(scan, epoch) : NULL;
    tail->end = marker ? marker->end : scan->first;
    tail->seq = marker ? marker->seq : 0;
    segment_reader_seek(r, tail->end);
    while (r->next < scan->end) {
        enum err e = cut_next_frame(r);
        if (e != ERR_OK)
            return e;
        bool is_kept = r->frame.seq <= limit.seq || (r->frame.is_always && limit.keeps_always);
        if (!is_kept || (r->frame.kind == SEGMENT_MARKER && r->frame.settled > epoch))
            return ERR_OK;
        if (r->frame.kind == SEGMENT_PART || r->frame.kind == SEGMENT_BEGIN)
            cut_add_part(tail, r);
        tail->end = r->next;
        tail->seq = r->frame.seq;
    }
    return ERR_OK;
}

/* ---- tickets ---- */

/* A write to a segment. */
struct cut_write {
    uint64_t ticket;
    uint64_t seq; /* of its last frame, or of the last marker that directly follows it */
    unsigned segment;
};

struct cut_writes {
    struct DYNARRAY(struct cut_write) list;
    struct DYNARRAY(struct segment_ticket_word) durable; /* all that the writes name */
    uint64_t base; /* no write after the last common marker has this ticket or a lower one */
};

/* Returns the `base` of cut_writes, or 0 if the segments have no tickets. A segment without any marker is left out. */
static uint64_t cut_find_base(const struct segment_scan *scans, unsigned count, uint64_t epoch) {
    uint64_t base = UINT64_MAX;
    for (unsigned k = 0; k < count; k++) {
        const struct segment_scan *scan = &scans[k];
        if (scan->marker_count != 0)
            base = MIN_OF(base, (epoch ? segment_scan_find_marker(scan, epoch) : scan->markers)->issued);
    }
    return base == UINT64_MAX ? 0 : base;
}

static void cut_add_durable(struct cut_writes *writes, const struct segment_reader *r) {
    size_t line_bytes = r->next - r->at - r->payload.len;
    struct bytes line = bytes_of(r->payload.ptr - line_bytes, line_bytes);
    for (struct segment_ticket_word word;
         r->frame.durable_ticket != 0 && segment_take_ticket_word(&line, &word);)
        DYNARRAY_PUSH(&writes->durable, word);
}

/* Adds the writes of segment k whose ticket is above the base. Some may precede the common marker. */
static enum err cut_read_writes(struct segment_reader *r, const struct segment_scan *scan, unsigned k,
                                struct cut_writes *writes) {
    size_t passed = scan->marker_count;
    while (passed != 0 && scan->markers[passed - 1].issued > writes->base)
        passed--;
    segment_reader_seek(r, passed != 0 ? scan->markers[passed - 1].at : scan->first);
    for (bool is_at_end_of_write = false; r->next < scan->end;) {
        enum err e = cut_next_frame(r);
        if (e != ERR_OK)
            return e;
        cut_add_durable(writes, r);
        if (r->frame.ticket > writes->base)
            DYNARRAY_PUSH(&writes->list, (struct cut_write){r->frame.ticket, r->frame.seq, k});
        else if (is_at_end_of_write && r->frame.kind == SEGMENT_MARKER)
            writes->list.items[writes->list.count - 1].seq = r->frame.seq;
        is_at_end_of_write =
            r->frame.ticket > writes->base || (is_at_end_of_write && r->frame.kind == SEGMENT_MARKER);
    }
    return ERR_OK;
}

static int cut_compare_writes(const void *a, const void *b) {
    const struct cut_write *x = a, *y = b;
    return (x->ticket > y->ticket) - (x->ticket < y->ticket);
}

/* Ends each limit with the segment's last write before the first missing ticket, and returns that ticket. */
static uint64_t cut_at_gap(struct cut_writes *writes, struct cut_limit *limits) {
    uint64_t gap = writes->base + 1;
    if (writes->list.count > 1)
        qsort(writes->list.items, writes->list.count, sizeof *writes->list.items, cut_compare_writes);
    for (size_t i = 0; i < writes->list.count && writes->list.items[i].ticket == gap; i++, gap++)
        limits[writes->list.items[i].segment].seq = writes->list.items[i].seq;
    return gap;
}

/* True if a write names a ticket as durable that is missing. The list must be sorted. */
static bool cut_lacks_named(const struct cut_writes *writes, uint64_t gap) {
    for (size_t i = 0; i < writes->durable.count; i++) {
        struct segment_ticket_word word = writes->durable.items[i];
        for (; word.bits != 0; word.bits &= word.bits - 1) {
            struct cut_write key = {.ticket = word.index * 64 + (unsigned)__builtin_ctzll(word.bits)};
            if (key.ticket >= gap &&
                (writes->list.count == 0 ||
                 !bsearch(&key, writes->list.items, writes->list.count, sizeof key, cut_compare_writes)))
                return true;
        }
    }
    return false;
}

/* True if the tail table says for each segment where it ends. */
static bool cut_is_given(const struct segment_scan *scans, unsigned count) {
    for (unsigned k = 0; k < count; k++)
        if (!scans[k].is_cut && !scans[k].is_complete)
            return false;
    return true;
}

/* Fills `limits`, which are zero. After a read error, *segment_out is the affected segment. */
static enum err cut_find_limits(struct segment_reader *readers, const struct segment_scan *scans,
                                unsigned count, uint64_t epoch, struct cut_limit *limits,
                                unsigned *segment_out) {
    struct cut_writes writes = {.base = cut_find_base(scans, count, epoch)};
    bool is_given = cut_is_given(scans, count);
    bool is_old_copy = writes.base == 0 && aof_cut_cause(scans, count) == AOF_CUT_COPY;
    if (count == 1 || is_given || is_old_copy) {
        for (unsigned k = 0; k < count; k++)
            limits[k].seq = is_given && scans[k].is_cut ? scans[k].cut_seq : scans[k].seq;
        return ERR_OK;
    }
    enum err e = ERR_OK;
    uint64_t durable = 0;
    for (unsigned k = 0; k < count && e == ERR_OK && writes.base != 0; k++) {
        *segment_out = k;
        e = cut_read_writes(&readers[k], &scans[k], k, &writes);
        durable = MAX_OF(scans[k].durable_ticket, durable);
    }
    uint64_t gap = cut_at_gap(&writes, limits);
    bool has_all_durable = durable < gap && !cut_lacks_named(&writes, gap);
    for (unsigned k = 0; k < count; k++) {
        limits[k].keeps_always = has_all_durable;
        if (epoch == 0) /* a segment without a marker may lack lower tickets than the base */
            limits[k].seq = 0;
    }
    DYNARRAY_DEINIT(&writes.list);
    DYNARRAY_DEINIT(&writes.durable);
    return e;
}

/* ---- the cut ---- */

/* Returns true and describes it if the cut lacks something of segment k that is known to have been durable. */
static bool cut_find_loss(const struct segment_scan *scan, const struct aof_cut_tail *tail, uint64_t settled,
                          char *why, size_t why_size) {
    const struct segment_marker *last = segment_scan_find_marker(scan, UINT64_MAX);
    if (scan->rest == SEGMENT_REST_OVERTAKEN)
        snprintf(why, why_size,
                 "the frame at offset %" PRIu64 " (number %" PRIu64 ") is zeroed, but it had been fsynced",
                 scan->end, scan->seq + 1);
    else if (settled > (last ? last->epoch : 0))
        snprintf(why, why_size,
                 "%s at offset %" PRIu64 ", after frame %" PRIu64 ": epoch marker %" PRIu64
                 " is missing although it was durable in all segments",
                 scan->rest == SEGMENT_REST_GARBLED ? "is damaged" : "ends", scan->end, scan->seq, settled);
    else if (scan->seq < scan->acknowledged)
        snprintf(why, why_size,
                 "ends after frame %" PRIu64
                 ", but the commit journal shows that frames up to number %" PRIu64 " were acknowledged",
                 scan->seq, scan->acknowledged);
    else if (tail->seq < scan->acknowledged)
        snprintf(why, why_size,
                 "frames up to number %" PRIu64
                 " were acknowledged, but frames they depend on in other segments are missing: only %" PRIu64
                 " frames can be kept",
                 scan->acknowledged, tail->seq);
    else
        return false;
    return true;
}

/* Reports whether the cut lacks durable writes. A loss is blamed on a damaged segment if there is one, and otherwise on
 * the segment that ends first. */
static enum err cut_check_loss(const struct segment_scan *scans, const struct aof_cut_tail *tails,
                               unsigned count, unsigned *segment_out, char *why, size_t why_size) {
    uint64_t settled = cut_settled(scans, count);
    unsigned lost = count, damaged = count, shortest = count;
    for (unsigned k = 0; k < count; k++) {
        const struct segment_scan *s = &scans[k];
        if (s->rest == SEGMENT_REST_GARBLED || (s->rest == SEGMENT_REST_OVERTAKEN && !s->is_copy))
            damaged = k;
        if (!cut_find_loss(s, &tails[k], settled, why, why_size))
            continue;
        lost = k;
        if (tails[k].seq >= s->acknowledged &&
            (shortest == count || s->marker_count < scans[shortest].marker_count))
            shortest = k;
    }
    if (lost == count)
        return ERR_OK;
    *segment_out = damaged < count ? damaged : shortest < count ? shortest : lost;
    if (!cut_find_loss(&scans[*segment_out], &tails[*segment_out], settled, why, why_size))
        snprintf(why, why_size, "the frame at offset %" PRIu64 " is damaged, and durable writes are missing",
                 scans[*segment_out].end);
    return damaged < count ? ERR_CORRUPT : ERR_TRUNCATED;
}

enum err aof_cut(struct segment_reader *readers, const struct segment_scan *scans, unsigned count,
                 struct aof_cut_tail *tails, unsigned *segment_out, char *why, size_t why_size) {
    for (unsigned k = 0; k < count; k++)
        tails[k] = (struct aof_cut_tail){0};
    uint64_t epoch = aof_cut_epoch(scans, count, UINT64_MAX);
    struct cut_limit limits[SHARDS_MAX] = {};
    *segment_out = 0;
    enum err e = cut_find_limits(readers, scans, count, epoch, limits, segment_out);
    for (unsigned k = 0; k < count && e == ERR_OK; k++) {
        *segment_out = k;
        e = cut_read_tail(&readers[k], &scans[k], epoch, limits[k], &tails[k]);
    }
    if (e != ERR_OK) {
        snprintf(why, why_size, "cannot be read again at offset %" PRIu64 ": %s", readers[*segment_out].next,
                 err_explain(e));
        return e;
    }
    *segment_out = 0;
    aof_cut_drop_torn(tails, count);
    return cut_check_loss(scans, tails, count, segment_out, why, why_size);
}

void aof_cut_tail_deinit(struct aof_cut_tail *tail) {
    mem_free(tail->parts);
    *tail = (struct aof_cut_tail){0};
}
