/* expire.h: active expiry of keys, hash fields and set members, without a separate expires table.
 *
 * Each subtable (a few hundred entries) records when it must next be scanned. A step scans the subtables that are due
 * and reads only their entries with a TTL; if none is due it costs one comparison. To batch the work, a scan is delayed
 * by up to EXPIRE_LATENESS_MS, less for small subtables. Lazy expiry (entry_is_expired) hides the keys meanwhile.
 *
 * Times are Unix milliseconds. Thread: the owning shard. */
#pragma once

#include "core/keyspace/keyspace.h"

enum { EXPIRE_LATENESS_MS = 1000 };

struct expire_job {
    int64_t now_ms;
    /* Optional. Called before an expired key is removed, for propagation, notifications and statistics. Must not modify
     * the keyspace. */
    void (*on_expired)(void *ctx, struct entry *e, uint64_t hash);
    /* Optional. Removes a batch of expired fields (a few dozen; it is called again for more). Returns true if the value
     * became empty; the key is then removed without on_expired. May modify the object, but must not move the entry or
     * modify the keyspace. */
    bool (*expire_fields)(void *ctx, struct entry *e, uint64_t hash);
    /* Optional. Called before the other callbacks for an entry that is due. A false result leaves the entry to a later
     * step. */
    bool (*may_remove)(void *ctx, const struct entry *e, uint64_t hash);
    void *ctx;
    struct budget *budget; /* optional; asked every few dozen entries */
};

/* Removes expired keys until none is due or the budget runs out, and returns how many. The next step resumes where this
 * one stopped. */
size_t expire_step(struct keyspace *ks, const struct expire_job *job);

/* Like expire_step, for one key, and without waiting for the scan of its subtable. Returns true if the budget has
 * run out before all that is due was removed. */
bool expire_key(struct keyspace *ks, struct bytes key, uint64_t hash, const struct expire_job *job);

/* The earliest time at which expire_step may have work; INT64_MAX if nothing has a TTL. */
int64_t expire_next_ms(const struct keyspace *ks);

/* True if some entry has a due time (entry_due_ms). */
bool expire_has_due_times(const struct keyspace *ks);
