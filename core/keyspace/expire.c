/* expire.c: active expiry, subtable by subtable.
 *
 * An expiry index (table, heap or timer wheel) would cost about 24 bytes per key, and random sampling uses CPU even
 * when nothing has expired.
 *
 * Instead, each subtable stores its next scan time (scan_ms), and each table and the directory store the minimum below
 * them. A step descends only where that time has passed. A scan reads the entries flagged as expiring in their bucket,
 * removes the expired ones and computes the next time from the rest.
 *
 * A scan reads every expiring entry in the subtable, so it should remove more than one. It is therefore delayed by 2 ms
 * per entry, up to EXPIRE_LATENESS_MS. With ten keys expiry is at most 20 ms late; with ten million it takes at most a
 * few percent of the CPU.
 *
 * Hashes with field TTLs are flagged and scanned in the same way. That needs no extra memory, and no index to update
 * when a key is renamed, copied or lent to another shard. The same goes for timed records (value_ops.drop_records).
 *
 * I1  A subtable's scan_ms is at most any of its entries' expiry plus the delay.
 * I2  An interrupted scan leaves scan_ms unchanged, so the next step repeats it. */
#include "core/keyspace/expire.h"

#include "core/keyspace/keyspace_internal.h"

#include "core/value/lazyfree.h"

enum { EXPIRE_POLL_INTERVAL = 32 /* entries examined between budget checks */ };

/* The state of one expire_step. */
struct expire_scan {
    const struct expire_job *job;
    size_t removed;
    uint32_t examined; /* entries since the last budget check */
    bool is_over;      /* the budget has ended */
};

static bool expire_scan_is_over(struct expire_scan *v) {
    if (!v->is_over && v->job->budget && v->examined >= EXPIRE_POLL_INTERVAL) {
        v->examined = 0;
        v->is_over = !budget_spend(v->job->budget, BUDGET_ALLOWANCE); /* the callbacks' cost is unknown */
    }
    return v->is_over;
}

/* Lowers *earliest_ms to `due_ms`, unless that is later or ENTRY_NO_EXPIRE. */
static void lower(int64_t *earliest_ms, int64_t due_ms) {
    if (due_ms != ENTRY_NO_EXPIRE && due_ms < *earliest_ms)
        *earliest_ms = due_ms;
}

static bool has_expired_fields(const struct entry *e, int64_t now_ms) {
    int64_t due_ms = entry_field_expire_ms(e);
    return due_ms != ENTRY_NO_EXPIRE && due_ms <= now_ms;
}

/* Drops an entry's timed records within the budget. The entry stays in its slot. */
static void expire_scan_records(struct keyspace *ks, struct expire_scan *v, struct entry *e, uint64_t hash) {
    struct keyspace_edit edit;
    keyspace_edit_begin(ks, e, hash, &edit);
    void *object = entry_object(e);
    while (has_expired_fields(e, v->job->now_ms) && !expire_scan_is_over(v)) {
        entry_set_object(e, value_ops(entry_type(e))->drop_records(object, v->job->now_ms), object);
        v->examined += EXPIRE_POLL_INTERVAL;
    }
    keyspace_edit_end(ks, &edit, e);
}

/* Removes an entry's expired fields within the budget. Returns true if the value became empty. */
static bool expire_scan_fields(struct keyspace *ks, struct expire_scan *v, struct directory_handle *handle,
                               struct subtable_pos pos, struct entry *e, uint64_t hash) {
    if (entry_may_have_records(e)) {
        expire_scan_records(ks, v, e, hash);
        return false;
    }
    if (!v->job->expire_fields)
        return false;
    keyspace__before_change(ks, e);
    size_t bytes = entry_bytes(e);
    unsigned length_bin = entry_length_known_bin(e);
    bool is_empty = false;
    while (!is_empty && has_expired_fields(e, v->job->now_ms) && !expire_scan_is_over(v)) {
        is_empty = v->job->expire_fields(v->job->ctx, e, hash);
        v->examined += EXPIRE_POLL_INTERVAL;
    }
    keyspace__add_bytes(ks, e, entry_bytes(e) - bytes);
    if (UNLIKELY(ks->is_classified))
        keyspace_tier__expire_fields(ks, e, bytes);
    keyspace__move_length(ks, length_bin, entry_length_update_bin(e));
    if (entry_field_expire_ms(e) == ENTRY_NO_EXPIRE) {
        ks->subexpiring--;
        keyspace__note_change(ks);
        subtable_replace(&handle->subtable, pos, e);
    }
    return is_empty;
}

/* Removes what is due in the entry at `pos`. Returns true if that was the entry itself. */
static bool expire_scan_due(struct keyspace *ks, struct expire_scan *v, struct directory_handle *handle,
                            struct subtable_pos pos, struct entry *e, uint64_t hash) {
    if (v->job->may_remove && !v->job->may_remove(v->job->ctx, e, hash))
        return false;
    if (!entry_is_expired(e, v->job->now_ms)) {
        if (!expire_scan_fields(ks, v, handle, pos, e, hash))
            return false;
    } else if (v->job->on_expired) {
        v->job->on_expired(v->job->ctx, e, hash);
    }
    lazyfree_put(ks->lazyfree, keyspace__remove(ks, handle, pos));
    v->removed++;
    return true;
}

/* Removes the entry in `slot` and returns true if it expired; otherwise lowers *earliest_ms to its due time. */
static bool expire_scan_entry(struct keyspace *ks, struct expire_scan *v, struct directory_handle *handle,
                              uint32_t slot, int64_t *earliest_ms) {
    uint64_t word = subtable_slot_word(&handle->subtable, slot);
    if (!bucket_word_expiring(word))
        return false;
    struct entry *e = bucket_word_entry(word);
    int64_t due_ms = entry_due_ms(e);
    v->examined++;
    if (due_ms > v->job->now_ms) {
        lower(earliest_ms, due_ms);
        return false;
    }
    uint64_t hash = keyspace_hash(ks, entry_key(e));
    if (expire_scan_due(ks, v, handle, subtable_pos_of_slot(&handle->subtable, slot), e, hash))
        return true;
    lower(earliest_ms, entry_due_ms(e));
    return false;
}

/* Scans one due subtable. Returns false if the budget ran out first. */
static bool expire_scan_subtable(struct keyspace *ks, struct expire_scan *v, uint64_t hash) {
    struct directory_handle handle = directory_open(&ks->directory, hash);
    struct subtable *s = &handle.subtable;
    int64_t earliest_ms = INT64_MAX;
    uint32_t removed = 0;
    subtable_prefetch(s, true);
    for (uint32_t i = 0; i < subtable_slot_count(s) && !expire_scan_is_over(v);) {
        /* A removal refills this slot only with an entry already examined, or with the last entry of the stash. */
        bool is_removed = expire_scan_entry(ks, v, &handle, i, &earliest_ms);
        removed += is_removed;
        if (!is_removed || i < s->bucket_count * BUCKET_SLOTS)
            i++;
    }
    if (!v->is_over) {
        s->info->scan_ms = INT64_MAX;
        if (s->info->expiring > 0)
            keyspace__schedule_expiry(ks, &handle, earliest_ms); /* I1 */
    } else if (s->info->expiring == 0) {
        s->info->scan_ms = INT64_MAX;
    }
    if (removed > 0)
        keyspace__compact(ks, &handle, hash);
    return !v->is_over;
}

size_t expire_step(struct keyspace *ks, const struct expire_job *job) {
    struct directory *d = &ks->directory;
    struct expire_scan v = {job, 0, 0, false};
    if (d->scan_ms > job->now_ms) {
        expire_schedule__update(ks);
        return 0;
    }

    uint64_t start = ks->expire_hash;
    uint64_t hash = start;
    bool wrapped = false;
    while (!v.is_over) {
        const struct directory_root *r = directory_root(d, hash);
        uint64_t next;
        if (r->table->scan_ms > job->now_ms) {
            next = directory_table_end(r, hash);
        } else {
            struct directory_handle handle = directory_open(d, hash);
            bool is_due = handle.subtable.info->scan_ms <= job->now_ms;
            next = directory_next_hash(&handle, hash);
            uint64_t end = directory_table_end(r, hash);
            if (is_due && !expire_scan_subtable(ks, &v, hash))
                break; /* I2 */
            if (next == end)
                directory_refresh_table(d, hash);
        }
        bool wraps = next <= hash;
        hash = next;
        if ((wrapped && wraps) || ((wrapped || wraps) && hash >= start))
            break;
        wrapped = wrapped || wraps;
    }
    ks->expire_hash = hash;
    if (!v.is_over)
        directory_refresh(d);
    expire_schedule__update(ks);
    return v.removed;
}

/* A removal only makes the times of the next scans early, which I1 allows. */
bool expire_key(struct keyspace *ks, struct bytes key, uint64_t hash, const struct expire_job *job) {
    struct directory_handle handle = directory_open(&ks->directory, hash);
    struct subtable_pos pos = subtable_locate(&handle.subtable, hash, key, NULL);
    if (!pos.found)
        return false;
    struct entry *e = bucket_word_entry(subtable_pos_word(&handle.subtable, pos));
    if (!entry_is_expired(e, job->now_ms) && !has_expired_fields(e, job->now_ms))
        return false;
    struct expire_scan v = {.job = job};
    if (expire_scan_due(ks, &v, &handle, pos, e, hash))
        keyspace__compact(ks, &handle, hash);
    return v.is_over;
}

bool expire_has_due_times(const struct keyspace *ks) {
    return ks->expiring + ks->subexpiring + ks->with_records > 0;
}

int64_t expire_next_ms(const struct keyspace *ks) {
    return expire_has_due_times(ks) ? ks->directory.scan_ms : INT64_MAX;
}
