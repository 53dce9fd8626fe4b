/* ts_lookup.c: each shard walks its index of labels, and copies the matching series one after the other.
 *
 * The result shows the *moment* at which the query began. The walk reads only series that have not changed since. The
 * others are *saved*: the shard's listing (core/exec/exec_query.h) has them copied just before their first change.
 *
 * In a *pass*, every shard does its share once. A query needs only PASS_FIND, unless it has LATEST. LATEST adds to the
 * destination of a compaction rule the bucket that its source is still filling, and the source may be on another shard.
 * Such a destination is put aside in the first pass, and two more follow:
 *
 *   PASS_SOURCES        the source's shard notes the bucket that was open at the moment
 *   PASS_DESTINATIONS   the destination is copied, unless it has been saved, and gets that bucket
 *
 *   I1  A shard writes only its own struct part and, in PASS_SOURCES, the `bucket` of the destinations whose source it
 *       owns. Its list of destinations is complete when its PASS_FIND ends. So the shards need no locks.
 *   I2  A series that has been found, and is not copied yet, is still as it was at the moment.
 *
 * A write pays for copying the matching series near its key, once per query. It also evaluates the query on them if
 * BACKLOG_BYTES_MAX of such copies already wait for that. So only destinations under LATEST can pile up as raw
 * samples. */
#include "core/types/timeseries/ts_lookup.h"

#include "core/base/dynarray.h"
#include "core/base/keyhash.h"
#include "core/ds/hashtable.h"
#include "core/exec/key_links.h"
#include "core/keyspace/keyspace_listing.h"
#include "core/types/timeseries/ts_rule.h"

enum { MATCH_WORK = 300, SKIP_WORK = 10, LABEL_COMPARE_WORK = 10, LABEL_BYTES_PER_WORK = 4 };
enum { BACKLOG_BYTES_MAX = 4 << 20, LISTING_STEP_KEYS = 32 };

enum pass { PASS_FIND, PASS_SOURCES, PASS_DESTINATIONS };

/* The bucket that a source had open for a destination. The two names follow it. */
struct note {
    struct hashtable_node node; /* in part.notes, by the hash of `key`, if the source has been saved */
    struct bytes key, source;
    unsigned source_shard;
    struct ts_open_bucket bucket; /* I1 */
};

/* A matching series. */
struct found {
    struct hashtable_node node; /* in part.found, by the hash of its key */
    struct ts_match *match;
    struct note *note; /* of a destination that LATEST has yet to be added to; else NULL */
    size_t copy_bytes; /* what part.bytes includes of its range copy */
    bool is_copied, is_shrunk;
    bool is_in_backlog; /* part.backlog_bytes includes copy_bytes */
    bool is_unchecked;  /* it has been saved, and no step has confirmed that it is visible */
    bool is_complete;   /* part.matches owns the match */
};

struct founds DYNARRAY(struct found *);

/* The state and the results of one shard. */
struct part {
    alignas(CACHE_LINE_BYTES) struct ts_filter_cursor cursor;
    bool has_found_all;
    struct hashtable found;   /* owns each struct found */
    struct founds unfinished; /* those that can be completed in this pass */
    struct founds destinations;
    struct hashtable notes; /* of the saved sources */
    struct ts_matches matches;
    size_t bytes;         /* of all that the containers point to */
    size_t backlog_bytes; /* of the saved copies that have not been shrunk */
    bool has_missed_source;

    unsigned next_part;      /* PASS_SOURCES: the part whose destinations are being searched */
    size_t next_destination; /* the position among the destinations, after PASS_FIND */
};

struct ts_lookup {
    const struct ts_lookup_request *request;
    enum pass pass;
    unsigned part_count;
    struct part parts[];
};

/* One step of one shard, or one call of ts_lookup_save, which must not read lookup->pass. */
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

static uint64_t hash_of(const struct step *s, struct bytes key) {
    return keyhash_hash(key, s->shard->x->engine->hash_seed);
}

/* The keyspace that the query's database had at the moment. */
static const struct keyspace *moment_keyspace(const struct step *s) {
    const struct keyspace_listing *listing = s->shard->listing;
    return listing != NULL ? keyspace_listing_keyspace(listing)
                           : engine_find_db(s->shard->x->engine, s->shard->x->db);
}

/* True if the key may have changed since the moment. ts_lookup_save has then had its entry of the moment. */
static bool is_saved(const struct step *s, uint64_t hash) {
    return s->shard->listing != NULL && keyspace_listing_has_passed(s->shard->listing, hash);
}

static bool is_live_series(const struct step *s, const struct entry *e) {
    return entry_type(e) == VALUE_TIMESERIES && !entry_is_expired(e, s->shard->now_ms);
}

/* A series that the user may not read is passed over before anything is copied or counted. */
static bool is_visible(const struct step *s, struct bytes key) {
    return s->shard->is_visible == NULL || s->shard->is_visible(s->shard->ctx, key);
}

static struct note *new_note(const struct step *s, struct bytes key, struct bytes source,
                             unsigned source_shard) {
    struct note *note = alloc_with_strings(sizeof *note, &key, &source);
    count_block(s, note);
    *note = (struct note){.key = key, .source = source, .source_shard = source_shard};
    return note;
}

/* Keeps the open buckets of a source that may change now. */
static void save_source(const struct step *s, const struct entry *e) {
    const struct ts_series *series = entry_object(e);
    for (size_t i = 0; i < ts_series_rule_count(series); i++) {
        struct bytes key = ts_series_link_key(ts_series_link(series, i));
        struct note *note = new_note(s, key, entry_key(e), s->shard->index);
        note->bucket = ts_rule_find_open(series, key);
        note->node.hash = hash_of(s, key);
        hashtable_add(&s->part->notes, &note->node);
    }
}

static const struct note *find_note(const struct step *s, struct bytes source, struct bytes key) {
    for (struct hashtable_node *n = hashtable_find(&s->part->notes, hash_of(s, key)); n != NULL;
         n = hashtable_find_next(n)) {
        const struct note *note = CONTAINER_OF(n, struct note, node);
        if (bytes_equal(note->key, key) && bytes_equal(note->source, source))
            return note;
    }
    return NULL;
}

/* The bucket that a source of this shard had open for the destination `key` at the moment. Only in a step. */
static struct ts_open_bucket read_source(const struct step *s, struct bytes source, struct bytes key) {
    if (!key_links_can_join(s->shard->x, key, source))
        return ts_rule_find_open(NULL, key);
    const struct note *note = find_note(s, source, key);
    if (note != NULL)
        return note->bucket;
    uint64_t hash = hash_of(s, source);
    const struct keyspace *ks = is_saved(s, hash) ? NULL : moment_keyspace(s);
    const struct entry *e = ks != NULL ? keyspace_find(ks, source, hash) : NULL;
    bool is_series = e != NULL && is_live_series(s, e);
    if (!is_series && s->shard->may_be_elsewhere != NULL)
        s->part->has_missed_source |= s->shard->may_be_elsewhere(s->shard->ctx, source);
    return ts_rule_find_open(is_series ? entry_object(e) : NULL, key);
}

static struct found *find_found(const struct step *s, struct bytes key, uint64_t hash) {
    for (struct hashtable_node *n = hashtable_find(&s->part->found, hash); n != NULL;
         n = hashtable_find_next(n)) {
        struct found *found = CONTAINER_OF(n, struct found, node);
        if (bytes_equal(found->match->key, key))
            return found;
    }
    return NULL;
}

/* Adds a matching series to `unfinished` or `destinations`, with all but its samples. NULL if it is in no group. */
static struct found *add_found(const struct step *s, const struct entry *e, uint64_t hash) {
    const struct ts_series *series = entry_object(e);
    struct bytes key = entry_key(e), group;
    if (!find_group(s->request, series->labels, &group))
        return NULL;
    struct ts_match *match = ts_lookup_new_match(key, group);
    count_block(s, match);
    match->labels = copy_labels(s->request, series->labels);
    match->newest = ts_series_last(series);
    match->range_copy = s->request->kind == TS_LOOKUP_RANGES ? ts_range_copy_new() : NULL;
    size_t label_bytes = match->labels != NULL ? mem_usable(match->labels) : 0;
    size_t compared = ts_labels_count(series->labels) * (1 + s->request->selected_count);
    budget_charge(s->budget, (int64_t)(label_bytes / LABEL_BYTES_PER_WORK + compared * LABEL_COMPARE_WORK));
    struct found *found = mem_alloc(sizeof *found);
    *found = (struct found){.match = match, .is_copied = match->range_copy == NULL, .node.hash = hash};
    s->part->bytes += label_bytes + mem_usable(found);
    hashtable_add(&s->part->found, &found->node);
    if (s->request->query.is_latest && ts_series_has_source(series)) {
        struct bytes source = ts_series_link_key(ts_series_link(series, 0));
        unsigned owner =
            s->lookup->part_count == 1 ? 0 : placement_owner(&s->shard->x->engine->placement, source);
        found->note = new_note(s, key, source, owner);
    }
    bool is_put_aside = found->note != NULL && found->note->source_shard != s->shard->index;
    DYNARRAY_PUSH(is_put_aside ? &s->part->destinations : &s->part->unfinished, found);
    return found;
}

/* Brings the part's counts up to date with a range copy. */
static void count_copy(struct part *part, struct found *found, bool is_in_backlog) {
    size_t bytes = ts_range_copy_bytes(found->match->range_copy);
    part->bytes += bytes - found->copy_bytes;
    part->backlog_bytes += (is_in_backlog ? bytes : 0) - (found->is_in_backlog ? found->copy_bytes : 0);
    found->copy_bytes = bytes;
    found->is_in_backlog = is_in_backlog;
}

static void copy_samples(const struct step *s, struct found *found, const struct entry *e) {
    struct ts_query copied = s->request->query;
    if (s->request->reversed_rows_max != 0) { /* only the newest rows are needed */
        copied.is_reverse = true;
        copied.count_max = s->request->reversed_rows_max;
    }
    found->is_copied = ts_range_copy_fill(found->match->range_copy, &copied, entry_object(e),
                                          (struct ts_sample){.time = -1}, s->budget);
}

/* Adds the open bucket to a destination that has been copied. */
static void add_latest(const struct step *s, struct found *found) {
    struct ts_match *match = found->match;
    struct note *note = found->note;
    bool is_here = note->source_shard == s->shard->index;
    struct ts_sample latest =
        ts_rule_add_open(match->newest, is_here ? read_source(s, note->source, note->key) : note->bucket);
    if (match->range_copy != NULL)
        ts_range_copy_set_latest(match->range_copy, latest);
    else if (latest.time >= 0)
        match->newest = latest;
    mem_free(note);
    found->note = NULL;
}

/* Continues the match of a series, and moves it to `matches`. False if the budget has ended first. */
static bool complete_match(const struct step *s, struct found *found) {
    struct ts_match *match = found->match;
    if (!found->is_copied) /* I2 */
        copy_samples(s, found, keyspace_find(moment_keyspace(s), match->key, found->node.hash));
    if (found->is_copied && found->note != NULL)
        add_latest(s, found);
    if (found->is_copied && !found->is_shrunk)
        found->is_shrunk = match->range_copy == NULL ||
                           ts_range_copy_shrink(match->range_copy, &s->request->query, s->budget);
    if (match->range_copy != NULL)
        count_copy(s->part, found, false);
    if (found->is_shrunk)
        DYNARRAY_PUSH(&s->part->matches, match);
    found->is_complete = found->is_shrunk;
    return found->is_complete;
}

static bool complete_unfinished(const struct step *s) {
    struct founds *unfinished = &s->part->unfinished;
    while (unfinished->count != 0) {
        struct found *found = DYNARRAY_LAST(unfinished);
        bool is_hidden = found->is_unchecked && !is_visible(s, found->match->key);
        found->is_unchecked = false;
        if (!is_hidden && !complete_match(s, found))
            return false;
        unfinished->count--;
        if (!budget_spend(s->budget, SKIP_WORK) && unfinished->count != 0)
            return false;
    }
    return true;
}

void ts_lookup_save(struct ts_lookup *lookup, const struct exec_query_shard *shard, const struct entry *e) {
    struct step s = {lookup, lookup->request, shard, &lookup->parts[shard->index], BUDGET_UNLIMITED};
    if (!is_live_series(&s, e))
        return;
    if (s.request->query.is_latest)
        save_source(&s, e);
    uint64_t hash = hash_of(&s, entry_key(e));
    struct found *found = find_found(&s, entry_key(e), hash);
    if (found == NULL && !s.part->has_found_all && ts_filter_matches(&s.request->filter, e, s.budget) &&
        is_visible(&s, entry_key(e)) && (found = add_found(&s, e, hash)) != NULL)
        found->is_unchecked = true;
    if (found == NULL || found->is_copied)
        return;
    copy_samples(&s, found, e); /* I2 */
    if (s.part->backlog_bytes > BACKLOG_BYTES_MAX && found->note == NULL)
        found->is_shrunk = ts_range_copy_shrink(found->match->range_copy, &s.request->query, s.budget);
    count_copy(s.part, found, !found->is_shrunk);
}

/* ---- the passes; each function returns true when this shard is done ---- */

static bool visit_series(void *ctx, const struct entry *e) {
    const struct step *s = ctx;
    struct bytes key = entry_key(e);
    uint64_t hash = hash_of(s, key);
    if (is_saved(s, hash) || !is_live_series(s, e) || !is_visible(s, key) ||
        find_found(s, key, hash) != NULL || add_found(s, e, hash) == NULL)
        return true;
    struct key_view kv;
    if (s->request->kind != TS_LOOKUP_KEYS && !entry_is_expired(e, exec_local_ms(s->shard->x->engine)))
        must(key_open_read(s->shard->x, key, &kv)); /* counts a hit, and a use for eviction */
    return complete_unfinished(s);
}

/* After a flush or a swap of the database, the listing saves what is left of it. */
static bool save_rest(const struct step *s) {
    if (keyspace_listing_step(s->shard->listing, LISTING_STEP_KEYS))
        return true;
    budget_charge(s->budget, (int64_t)LISTING_STEP_KEYS * MATCH_WORK);
    return false;
}

static bool find_series(struct step *s) {
    const struct engine *engine = s->shard->x->engine;
    struct ts_filter_walk walk = {moment_keyspace(s), engine->hash_seed, visit_series, s};
    bool is_replaced = walk.ks != engine_find_db(engine, s->shard->x->db);
    while (complete_unfinished(s)) {
        if (s->part->has_found_all)
            return true;
        s->part->has_found_all =
            is_replaced ? save_rest(s)
                        : ts_filter_step(&s->request->filter, &s->part->cursor, &walk, s->budget);
        if (!s->part->has_found_all && !budget_has_left(s->budget))
            return false;
    }
    return false;
}

static bool read_sources(const struct step *s) {
    struct part *part = s->part;
    for (; part->next_part < s->lookup->part_count; part->next_part++, part->next_destination = 0) {
        const struct founds *destinations = &s->lookup->parts[part->next_part].destinations;
        for (; part->next_destination < destinations->count; part->next_destination++) {
            if (!budget_has_left(s->budget))
                return false;
            struct note *note = destinations->items[part->next_destination]->note;
            bool is_here = note->source_shard == s->shard->index;
            if (is_here)
                note->bucket = read_source(s, note->source, note->key); /* I1 */
            budget_charge(s->budget, is_here ? MATCH_WORK : SKIP_WORK);
        }
    }
    return true;
}

static bool copy_destinations(const struct step *s) {
    struct part *part = s->part;
    if (part->destinations.count != 0) {
        DYNARRAY_DEINIT(&part->unfinished);
        part->unfinished = part->destinations;
        part->destinations = (struct founds){};
    }
    return complete_unfinished(s);
}

bool ts_lookup_step(struct ts_lookup *lookup, const struct exec_query_shard *shard, struct budget *budget) {
    struct step s = {lookup, lookup->request, shard, &lookup->parts[shard->index], budget};
    switch (lookup->pass) {
    case PASS_FIND: return find_series(&s);
    case PASS_SOURCES: return read_sources(&s);
    case PASS_DESTINATIONS: break;
    }
    return copy_destinations(&s);
}

/* In the first pass, a shard cannot know whether another will ask for one of its sources. */
bool ts_lookup_needs_listing(const struct ts_lookup *lookup, unsigned index) {
    if (lookup->pass == PASS_FIND)
        return lookup->request->query.is_latest && lookup->part_count > 1;
    return lookup->parts[index].destinations.count != 0;
}

bool ts_lookup_end_pass(struct ts_lookup *lookup) {
    bool has_next = false;
    for (unsigned i = 0; i < lookup->part_count; i++)
        has_next |= ts_lookup_needs_listing(lookup, i);
    if (has_next && lookup->pass != PASS_DESTINATIONS)
        lookup->pass++;
    return has_next;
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
    size_t pointers = part->matches.capacity + part->unfinished.capacity + part->destinations.capacity;
    return part->bytes + pointers * sizeof(void *) + hashtable_bytes(&part->found) +
           hashtable_bytes(&part->notes);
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

static bool free_found([[maybe_unused]] void *ctx, struct hashtable_node *node) {
    struct found *found = CONTAINER_OF(node, struct found, node);
    if (!found->is_complete)
        ts_lookup_free_match(found->match);
    mem_free(found->note);
    mem_free(found);
    return true;
}

static bool free_note([[maybe_unused]] void *ctx, struct hashtable_node *node) {
    mem_free(CONTAINER_OF(node, struct note, node));
    return true;
}

void ts_lookup_free(struct ts_lookup *lookup) {
    for (struct part *part = lookup->parts; part < lookup->parts + lookup->part_count; part++) {
        for (size_t i = 0; i < part->matches.count; i++)
            ts_lookup_free_match(part->matches.items[i]);
        hashtable_remove_if(&part->found, free_found, NULL);
        hashtable_remove_if(&part->notes, free_note, NULL);
        hashtable_deinit(&part->found);
        hashtable_deinit(&part->notes);
        DYNARRAY_DEINIT(&part->unfinished);
        DYNARRAY_DEINIT(&part->matches);
        DYNARRAY_DEINIT(&part->destinations);
        ts_filter_cursor_deinit(&part->cursor);
    }
    mem_free(lookup);
}
