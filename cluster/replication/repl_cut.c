/* repl_cut.c: step 2 is one pass over the multicasts with writers, which all shards have in one order. */
#include "cluster/replication/repl_cut.h"

#include "cluster/replication/repl_deps.h"
#include "cluster/replication/repl_record.h"
#include "core/base/min_max.h"
#include "core/base/shard_set.h"

/* ---- step 1 ---- */

/* One pass is enough: a frame that depends on a dropped one has that one's dependencies too (I3 of repl_deps.h). */
void repl_cut_to_prefix(struct buf_span *records, unsigned count, const uint64_t *starts,
                        const struct bytes *deps) {
    uint64_t ends[SHARDS_MAX];
    must(count <= SHARDS_MAX);
    for (unsigned i = 0; i < count; i++)
        ends[i] = starts[i] + records[i].text.len;
    for (unsigned i = 0; i < count; i++) {
        uint64_t unmet = repl_deps_find_unmet(deps[i], starts[i], ends, count);
        records[i].text.len = MIN_OF(records[i].text.len, unmet - starts[i]);
    }
}

/* ---- step 2 ---- */

struct cut_source {
    struct repl_cursor cursor;
    bool is_at_group;  /* the record begins a multicast with writers; false: the sequence has ended */
    size_t kept_bytes; /* before that record */
};

static void advance_to_group(struct cut_source *source, struct bytes all) {
    const struct repl_position *position = &source->cursor.record.position;
    uint64_t passed = position->number;
    bool has_passed = source->is_at_group;
    do {
        source->kept_bytes = all.len - source->cursor.rest.len;
        source->is_at_group = repl_cursor_next(&source->cursor);
    } while (source->is_at_group && (position->writers == 0 || (has_passed && position->number == passed)));
}

/* The earliest multicast that any sequence is at; NULL if all have ended. */
static const struct repl_position *find_earliest(const struct cut_source *sources, unsigned count) {
    const struct repl_position *earliest = NULL;
    for (const struct cut_source *s = sources; s < sources + count; s++)
        if (s->is_at_group && (earliest == NULL || s->cursor.record.position.number < earliest->number))
            earliest = &s->cursor.record.position;
    return earliest;
}

static bool is_at(const struct cut_source *source, const struct repl_position *group) {
    return source->is_at_group && source->cursor.record.position.number == group->number;
}

void repl_cut(struct buf_span *records, unsigned count) {
    struct cut_source sources[SHARDS_MAX];
    const struct repl_position *earliest;
    must(count <= SHARDS_MAX);
    for (unsigned i = 0; i < count; i++) {
        sources[i] = (struct cut_source){.cursor.rest = records[i].text};
        advance_to_group(&sources[i], records[i].text);
    }
    while ((earliest = find_earliest(sources, count)) != NULL) {
        struct repl_position group = *earliest;
        unsigned present = 0;
        for (unsigned i = 0; i < count; i++)
            present += is_at(&sources[i], &group);
        for (unsigned i = 0; i < count; i++) {
            if (is_at(&sources[i], &group) && present == group.writers)
                advance_to_group(&sources[i], records[i].text);
            else if (is_at(&sources[i], &group))
                sources[i].is_at_group = false;
        }
    }
    for (unsigned i = 0; i < count; i++)
        records[i].text.len = sources[i].kept_bytes;
}
