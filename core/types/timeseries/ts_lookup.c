/* ts_lookup.c: each shard walks its index of labels, and copies the matching series one after the other.
 *
 * In a *pass*, every shard does its share once. A query needs only PASS_FIND, unless it has LATEST. LATEST adds to the
 * destination of a compaction rule the bucket that its source is still filling, and the source may be on another shard.
 * Such a destination is put aside in the first pass, and two more follow:
 *
 *   PASS_SOURCES        the source's shard notes the open bucket
 *   PASS_DESTINATIONS   the destination is copied
 *
 * The order matters. If the bucket closes between the two passes, the destination has it, and the note is ignored. In
 * the other order the reply would lack that bucket and show the next one.
 *
 *   I1  A shard writes only its own struct part and, in PASS_SOURCES, the notes of the destinations whose source it
 *       owns. So the shards need no locks. */
#include "core/types/timeseries/ts_lookup.h"

#include "core/base/dynarray.h"
#include "core/exec/key_links.h"
#include "core/types/timeseries/ts_rule.h"

enum { MATCH_WORK = 300, SKIP_WORK = 10, LABEL_COMPARE_WORK = 10, LABEL_BYTES_PER_WORK = 4 };

enum pass { PASS_FIND, PASS_SOURCES, PASS_DESTINATIONS };

/* A destination that waits for the open bucket of a source on another shard. The two names follow it. */
struct destination {
    struct bytes key, source;
    unsigned source_shard;
    struct ts_open_bucket bucket; /* I1 */
};

struct destinations DYNARRAY(struct destination *);

/* The state and the results of one shard. */
struct part {
    alignas(CACHE_LINE_BYTES) struct ts_filter_cursor cursor;
    struct ts_matches matches;
    struct destinations destinations;
    size_t bytes; /* of all that `matches` and `destinations` point to */
    bool has_missed_source;

    struct ts_match *unfinished;           /* the match whose range copy is being made, or NULL */
    const struct destination *destination; /* the put-aside destination that `unfinished` is, or NULL */
    bool is_copied;                        /* the range copy of `unfinished` only needs to shrink */

    unsigned next_part;      /* PASS_SOURCES: the part whose destinations are being searched */
    size_t next_destination; /* the position among the destinations, after PASS_FIND */
};

struct ts_lookup {
    const struct ts_lookup_request *request;
    enum pass pass;
    unsigned part_count;
    struct part parts[];
};

/* One step of one shard. */
struct step {
    const struct ts_lookup *lookup;
    const struct ts_lookup_request *request;
    const struct exec_query_shard *shard;
    struct part *part;
    struct budget *budget;
};

/* Gives a block of `size` bytes that is followed by copies of two strings, and points the strings to these copies. */
static void *alloc_with_strings(size_t size, struct bytes *a, struct bytes *b) {
    char *block = mem_alloc(size + a->len + b->len), *second = bytes_copy_short(block + size, *a);
    (void)bytes_copy_short(second, *b);
    *a = bytes_of(block + size, a->len);
    *b = bytes_of(second, b->len);
    return block;
}

static void count_block(const struct step *s, const void *block) {
    size_t bytes = mem_usable(block);
    s->part->bytes += bytes;
    budget_charge(s->budget, MATCH_WORK + (int64_t)bytes / LABEL_BYTES_PER_WORK);
}

struct ts_match *ts_lookup_new_match(struct bytes key, struct bytes group) {
    struct ts_match *match = alloc_with_strings(sizeof *match, &key, &group);
    *match = (struct ts_match){.key = key, .group = group};
    return match;
}

/* ---- copying one series ---- */

static struct ts_labels *copy_labels(const struct ts_lookup_request *request,
                                     const struct ts_labels *labels) {
    if (labels == NULL || request->reducer != TS_AGGREGATOR_NONE)
        return NULL;
    if (request->has_all_labels)
        return memcpy(mem_alloc(mem_usable(labels)), labels, mem_usable(labels));
    struct bytes strings[2 * TS_LOOKUP_SELECTED_MAX];
    size_t count = 0;
    for (size_t i = 0; i < request->selected_count; i++) {
        struct ts_label label;
        bool is_new = ts_labels_find_nocase(labels, request->selected[i], &label);
        for (size_t k = 0; is_new && k < count; k++)
            is_new = strings[2 * k].ptr != label.name.ptr;
        if (!is_new)
            continue;
        strings[2 * count] = label.name;
        strings[2 * count++ + 1] = label.value;
    }
    return ts_labels_new(strings, count);
}

static bool find_group(const struct ts_lookup_request *request, const struct ts_labels *labels,
                       struct bytes *group_out) {
    *group_out = BYTES_LIT("");
    for (size_t i = 0; request->reducer != TS_AGGREGATOR_NONE && i < ts_labels_count(labels); i++) {
        struct ts_label label = ts_labels_get(labels, i);
        if (bytes_equal(label.name, request->group_name)) {
            *group_out = label.value;
            return true;
        }
    }
    return request->reducer == TS_AGGREGATOR_NONE;
}

/* The shard of the source that LATEST must read for this series; the current shard if no source is needed. */
static unsigned find_source_shard(const struct step *s, const struct ts_series *series) {
    if (!s->request->query.is_latest || !ts_series_has_source(series) || s->lookup->part_count == 1)
        return s->shard->index;
    return placement_owner(&s->shard->x->engine->placement, ts_series_link_key(ts_series_link(series, 0)));
}

/* The open bucket that a source of this shard has for the destination `key`. */
static struct ts_open_bucket read_source(const struct step *s, struct bytes source, struct bytes key) {
    struct key_view kv;
    bool is_series = key_links_can_join(s->shard->x, key, source) &&
                     key_open_no_effects(s->shard->x, source, &kv) &&
                     entry_type(kv.entry) == VALUE_TIMESERIES;
    if (!is_series && s->shard->may_be_elsewhere != NULL && key_links_can_join(s->shard->x, key, source))
        s->part->has_missed_source |= s->shard->may_be_elsewhere(s->shard->ctx, source);
    return ts_rule_find_open(is_series ? entry_object(kv.entry) : NULL, key);
}

/* The sample that LATEST adds to the series; its time is -1 if there is none. `destination` may be NULL. */
static struct ts_sample find_latest(const struct step *s, const struct entry *e,
                                    const struct destination *destination) {
    const struct ts_series *series = entry_object(e);
    if (!s->request->query.is_latest || !ts_series_has_source(series))
        return (struct ts_sample){.time = -1};
    struct bytes source = ts_series_link_key(ts_series_link(series, 0));
    if (destination != NULL && bytes_equal(destination->source, source))
        return ts_rule_add_open(series, destination->bucket);
    /* A source on another shard is not found. */
    return ts_rule_add_open(series, read_source(s, source, entry_key(e)));
}

/* The entry of a series that was found in an earlier step, if it still matches; else NULL. */
static const struct entry *find_again(const struct step *s, struct bytes key) {
    struct key_view kv;
    bool matches = key_open_no_effects(s->shard->x, key, &kv) &&
                   ts_filter_matches(&s->request->filter, kv.entry, s->budget);
    return matches ? kv.entry : NULL;
}

static void keep_match(struct part *part, struct ts_match *match) {
    DYNARRAY_PUSH(&part->matches, match);
    part->bytes += match->range_copy != NULL ? ts_range_copy_bytes(match->range_copy) : 0;
}

/* Continues the unfinished match. `e` is its entry, or NULL if that must be looked up. False if it has paused. */
static bool finish_match(const struct step *s, const struct entry *e) {
    struct part *part = s->part;
    struct ts_match *match = part->unfinished;
    const struct ts_query *query = &s->request->query;
    if (!part->is_copied) {
        if (e == NULL && (e = find_again(s, match->key)) == NULL) {
            ts_lookup_free_match(match);
            part->unfinished = NULL;
            return true;
        }
        struct ts_sample latest = find_latest(s, e, part->destination);
        struct ts_query copied = *query;
        if (s->request->reversed_rows_max != 0) { /* only the newest rows are needed */
            copied.is_reverse = true;
            copied.count_max = s->request->reversed_rows_max;
        }
        part->is_copied = ts_range_copy_fill(match->range_copy, &copied, entry_object(e), latest, s->budget);
    }
    if (!part->is_copied || !ts_range_copy_shrink(match->range_copy, query, s->budget))
        return false;
    keep_match(part, match);
    part->unfinished = NULL;
    return true;
}

/* Copies a series that matches the filter. False if the budget has ended before that was finished. */
static bool begin_match(const struct step *s, const struct entry *e, const struct destination *destination) {
    const struct ts_series *series = entry_object(e);
    struct bytes key = entry_key(e), group;
    if (!find_group(s->request, series->labels, &group))
        return true;
    struct key_view kv;
    if (s->request->kind != TS_LOOKUP_KEYS)
        must(key_open_read(s->shard->x, key, &kv)); /* counts a hit, and a use for eviction */
    struct ts_match *match = ts_lookup_new_match(key, group);
    count_block(s, match);
    match->labels = copy_labels(s->request, series->labels);
    size_t label_bytes = match->labels != NULL ? mem_usable(match->labels) : 0;
    size_t compared = ts_labels_count(series->labels) * (1 + s->request->selected_count);
    s->part->bytes += label_bytes;
    budget_charge(s->budget, (int64_t)(label_bytes / LABEL_BYTES_PER_WORK + compared * LABEL_COMPARE_WORK));
    if (s->request->kind == TS_LOOKUP_RANGES) {
        match->range_copy = ts_range_copy_new();
        s->part->unfinished = match;
        s->part->destination = destination;
        s->part->is_copied = false;
        return finish_match(s, e);
    }
    match->newest = find_latest(s, e, destination);
    if (match->newest.time < 0)
        match->newest = ts_series_last(series);
    keep_match(s->part, match);
    return true;
}

/* ---- the passes; each function returns true when this shard is done ---- */

static void put_aside(const struct step *s, const struct entry *e, unsigned source_shard) {
    struct bytes key = entry_key(e), source = ts_series_link_key(ts_series_link(entry_object(e), 0));
    struct destination *destination = alloc_with_strings(sizeof *destination, &key, &source);
    count_block(s, destination);
    *destination = (struct destination){.key = key, .source = source, .source_shard = source_shard};
    DYNARRAY_PUSH(&s->part->destinations, destination);
}

/* A series that the user may not read is passed over before anything is copied or counted. */
static bool visit_series(void *ctx, const struct entry *e) {
    const struct step *s = ctx;
    if (entry_is_expired(e, exec_local_ms(s->shard->x->engine)) ||
        (s->shard->is_visible != NULL && !s->shard->is_visible(s->shard->ctx, entry_key(e))))
        return true;
    unsigned source_shard = find_source_shard(s, entry_object(e));
    if (source_shard == s->shard->index)
        return begin_match(s, e, NULL);
    put_aside(s, e, source_shard);
    return true;
}

static bool find_series(struct step *s) {
    const struct engine *engine = s->shard->x->engine;
    struct ts_filter_walk walk = {engine_find_db(engine, s->shard->x->db), engine->hash_seed, visit_series,
                                  s};
    return ts_filter_step(&s->request->filter, &s->part->cursor, &walk, s->budget);
}

static bool read_sources(const struct step *s) {
    struct part *part = s->part;
    for (; part->next_part < s->lookup->part_count; part->next_part++, part->next_destination = 0) {
        const struct destinations *destinations = &s->lookup->parts[part->next_part].destinations;
        for (; part->next_destination < destinations->count; part->next_destination++) {
            if (!budget_has_left(s->budget))
                return false;
            struct destination *destination = destinations->items[part->next_destination];
            bool is_here = destination->source_shard == s->shard->index;
            if (is_here)
                destination->bucket = read_source(s, destination->source, destination->key); /* I1 */
            budget_charge(s->budget, is_here ? MATCH_WORK : SKIP_WORK);
        }
    }
    return true;
}

static bool copy_destinations(const struct step *s) {
    struct part *part = s->part;
    while (part->next_destination < part->destinations.count) {
        if (!budget_has_left(s->budget))
            return false;
        const struct destination *destination = part->destinations.items[part->next_destination++];
        const struct entry *e = find_again(s, destination->key);
        budget_charge(s->budget, MATCH_WORK);
        if (e != NULL && !begin_match(s, e, destination))
            return false;
    }
    return true;
}

bool ts_lookup_step(struct ts_lookup *lookup, const struct exec_query_shard *shard, struct budget *budget) {
    struct step s = {lookup, lookup->request, shard, &lookup->parts[shard->index], budget};
    if (s.part->unfinished != NULL && !finish_match(&s, NULL))
        return false;
    switch (lookup->pass) {
    case PASS_FIND: return find_series(&s);
    case PASS_SOURCES: return read_sources(&s);
    case PASS_DESTINATIONS: break;
    }
    return copy_destinations(&s);
}

bool ts_lookup_end_pass(struct ts_lookup *lookup) {
    bool has_destinations = false;
    for (unsigned i = 0; i < lookup->part_count; i++)
        has_destinations |= lookup->parts[i].destinations.count != 0;
    if (!has_destinations || lookup->pass == PASS_DESTINATIONS)
        return false;
    lookup->pass++;
    return true;
}

/* ---- the lookup ---- */

struct ts_lookup *ts_lookup_new(const struct ts_lookup_request *request, unsigned shard_count) {
    struct ts_lookup *lookup =
        mem_zalloc_aligned(sizeof *lookup + shard_count * sizeof lookup->parts[0], CACHE_LINE_BYTES);
    lookup->request = request;
    lookup->part_count = shard_count;
    return lookup;
}

size_t ts_lookup_bytes(const struct ts_lookup *lookup, unsigned index) {
    const struct part *part = &lookup->parts[index];
    return part->bytes + (part->matches.capacity + part->destinations.capacity) * sizeof(void *) +
           (part->unfinished != NULL ? ts_range_copy_bytes(part->unfinished->range_copy) : 0);
}

bool ts_lookup_has_missed_source(const struct ts_lookup *lookup) {
    for (unsigned i = 0; i < lookup->part_count; i++)
        if (lookup->parts[i].has_missed_source)
            return true;
    return false;
}

void ts_lookup_take_matches(struct ts_lookup *lookup, struct ts_matches *matches) {
    for (struct part *part = lookup->parts; part < lookup->parts + lookup->part_count; part++) {
        if (part->matches.count != 0)
            memcpy(DYNARRAY_EXTEND(matches, part->matches.count), part->matches.items,
                   part->matches.count * sizeof *part->matches.items);
        DYNARRAY_DEINIT(&part->matches);
    }
}

void ts_lookup_free_match(struct ts_match *match) {
    if (match == NULL)
        return;
    ts_range_copy_free(match->range_copy);
    mem_free(match->labels);
    mem_free(match);
}

void ts_lookup_free(struct ts_lookup *lookup) {
    for (struct part *part = lookup->parts; part < lookup->parts + lookup->part_count; part++) {
        for (size_t i = 0; i < part->matches.count; i++)
            ts_lookup_free_match(part->matches.items[i]);
        for (size_t i = 0; i < part->destinations.count; i++)
            mem_free(part->destinations.items[i]);
        ts_lookup_free_match(part->unfinished);
        DYNARRAY_DEINIT(&part->matches);
        DYNARRAY_DEINIT(&part->destinations);
        ts_filter_cursor_deinit(&part->cursor);
    }
    mem_free(lookup);
}
