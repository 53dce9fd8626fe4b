/* info_dbs.c: sorted arrays, so that memory and the reader's work depend only on the databases and bins in use.
 *
 * A change is a struct info_db of differences, in which a decrease wraps around.
 *
 * CONFIG RESETSTAT resets a database's hits, misses and evictions. Of INFO memory, only maxmemory_policy follows the
 * selected database. Its other fields, and CONFIG GET, describe the whole server. */
#include "shards/server/admin/info_dbs.h"

#include "core/base/mem.h"
#include "core/exec/databases.h"
#include "core/value/entry_length.h"

#include <string.h>

void info_dbs_deinit(struct info_dbs *dbs) {
    for (size_t i = 0; i < dbs->sorted.count; i++)
        mem_free(dbs->sorted.items[i].lengths);
    DYNARRAY_DEINIT(&dbs->sorted);
    DYNARRAY_DEINIT(&dbs->usage);
}

/* The index of the first database whose number is at least `number`. */
static size_t info_dbs_position(const struct info_dbs *dbs, int number) {
    size_t low = 0, high = dbs->sorted.count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (dbs->sorted.items[middle].number < number)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

const struct info_db *info_dbs_find(const struct info_dbs *dbs, int number) {
    size_t at = info_dbs_position(dbs, number);
    return at < dbs->sorted.count && dbs->sorted.items[at].number == number ? &dbs->sorted.items[at] : NULL;
}

static void info_dbs_add_length(struct info_db *db, struct info_length change) {
    size_t at = 0;
    while (at < db->length_count && db->lengths[at].bin < change.bin)
        at++;
    if (at == db->length_count || db->lengths[at].bin != change.bin) {
        db->lengths = mem_realloc(db->lengths, (db->length_count + 1) * sizeof change);
        memmove(db->lengths + at + 1, db->lengths + at, (db->length_count++ - at) * sizeof change);
        db->lengths[at] = change;
    } else if ((db->lengths[at].count += change.count) == 0) {
        memmove(db->lengths + at, db->lengths + at + 1, (--db->length_count - at) * sizeof change);
    }
}

static void info_dbs_add(struct info_dbs *dbs, const struct info_db *change) {
    size_t at = info_dbs_position(dbs, change->number);
    if (info_dbs_find(dbs, change->number) == NULL) {
        DYNARRAY_PUSH(&dbs->sorted, *change);
        memmove(dbs->sorted.items + at + 1, dbs->sorted.items + at,
                (dbs->sorted.count - 1 - at) * sizeof *change);
        dbs->sorted.items[at] = (struct info_db){.number = change->number};
    }
    struct info_db *db = &dbs->sorted.items[at];
    db->keys += change->keys;
    db->expires += change->expires;
    db->subexpiry += change->subexpiry;
    db->entry_bytes += change->entry_bytes;
    db->table_bytes += change->table_bytes;
    db->deadline_sum += change->deadline_sum;
    dbs->keys += change->keys;
    dbs->entry_bytes += change->entry_bytes;
    dbs->table_bytes += change->table_bytes;
    for (size_t i = 0; i < change->length_count; i++)
        info_dbs_add_length(db, change->lengths[i]);
    if (db->table_bytes != 0)
        return;
    mem_free(db->lengths);
    memmove(db, db + 1, (--dbs->sorted.count - at) * sizeof *db);
}

void info_dbs_update(struct info_dbs *own, struct info_dbs *sum, int number, const struct keyspace *ks) {
    const struct info_db *found = info_dbs_find(own, number);
    struct info_db old = found != NULL ? *found : (struct info_db){0};
    struct info_length lengths[ENTRY_LENGTH_NO_BIN];
    struct keyspace_lent lent = ks ? keyspace_count_lent(ks) : (struct keyspace_lent){0};
    struct info_db change = {
        .number = number,
        .keys = (ks ? keyspace_count(ks) : 0) + lent.count - old.keys,
        .expires = (ks ? keyspace_expiring_count(ks) : 0) + lent.expiring - old.expires,
        .subexpiry = (ks ? keyspace_subexpiring_count(ks) : 0) + lent.subexpiring - old.subexpiry,
        .entry_bytes = (ks ? keyspace_bytes(ks) : 0) - old.entry_bytes,
        .table_bytes = (ks ? keyspace_table_bytes(ks) : 0) - old.table_bytes,
        .deadline_sum = (ks ? keyspace_deadline_sum(ks) : 0) - old.deadline_sum,
        .lengths = lengths,
    };
    uint32_t counts[ENTRY_LENGTH_NO_BIN + 1] = {0};
    if (ks != NULL)
        keyspace_length_counts(ks, counts);
    for (size_t bin = 0, at = 0; bin < ENTRY_LENGTH_NO_BIN; bin++) {
        uint64_t before = at < old.length_count && old.lengths[at].bin == bin ? old.lengths[at++].count : 0;
        if (counts[bin] != before)
            lengths[change.length_count++] = (struct info_length){bin, counts[bin] - before};
    }
    info_dbs_add(own, &change);
    info_dbs_add(sum, &change);
}

static struct info_db_usage *info_dbs_get_usage(struct info_dbs *dbs, int number) {
    while (dbs->usage.count <= (size_t)number)
        DYNARRAY_PUSH(&dbs->usage, (struct info_db_usage){0});
    return &dbs->usage.items[number];
}

void info_dbs_update_usage(struct info_dbs *own, struct info_dbs *sum, int number,
                           const struct engine *engine) {
    struct keyspace_totals totals = {0};
    if (engine_find_db(engine, number) != NULL)
        keyspace_own_totals(engine_find_db(engine, number), &totals);
    struct info_db_usage now = {.bytes = databases_used_bytes(engine, number),
                                .flash_bytes = totals.flash_bytes};
    memcpy(now.counters, engine->databases->of[number].counters, sizeof now.counters);
    if (own->usage.count <= (size_t)number && memcmp(&now, &(struct info_db_usage){0}, sizeof now) == 0)
        return;
    struct info_db_usage *old = info_dbs_get_usage(own, number), *total = info_dbs_get_usage(sum, number);
    total->bytes += now.bytes - old->bytes;
    total->flash_bytes += now.flash_bytes - old->flash_bytes;
    for (size_t i = 0; i < COUNT_OF(now.counters); i++)
        total->counters[i] += now.counters[i] - old->counters[i];
    *old = now;
}

struct info_dbs info_dbs_copy(const struct info_dbs *dbs, bool with_usage) {
    struct info_dbs copy = {0};
    for (size_t i = 0; with_usage && i < dbs->usage.count; i++)
        DYNARRAY_PUSH(&copy.usage, dbs->usage.items[i]);
    for (size_t i = 0; i < dbs->sorted.count; i++) {
        struct info_db db = dbs->sorted.items[i];
        if (db.keys == 0)
            continue;
        size_t bytes = db.length_count * sizeof *db.lengths;
        db.lengths = bytes != 0 ? memcpy(mem_alloc(bytes), db.lengths, bytes) : NULL;
        DYNARRAY_PUSH(&copy.sorted, db);
    }
    return copy;
}
