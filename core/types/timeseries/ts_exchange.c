/* ts_exchange.c: encodes and decodes matches.
 *
 * Series travel one by one even with GROUPBY, because the rounding of a reducer depends on the order of their keys. A
 * message has these fields (core/base/pack.h):
 *
 *   u8, u8, u8   EXCHANGE_VERSION, the kind of the query, the number of its aggregators
 *   u8           1 if LATEST has missed a source, and then nothing follows; else 0
 *   u64          the number of matches
 *   each match   the key and the group as texts; a u32 count of labels, and two texts for each;
 *                for TS.MGET a sample, and for a range its copy (ts_range_copy.c) */
#include "core/types/timeseries/ts_exchange.h"

#include "core/types/timeseries/errors.def"

enum { EXCHANGE_VERSION = 1, EXCHANGE_MATCH_WORK = 300 };

void ts_exchange_init(struct ts_exchange *e, const struct ts_lookup_request *request,
                      struct ts_lookup *lookup) {
    *e = (struct ts_exchange){.request = request};
    ts_lookup_take_matches(lookup, &e->matches);
    if (ts_lookup_has_missed_source(lookup))
        e->error = REPLY_ERR_LINK_UNREACHED;
}

void ts_exchange_deinit(struct ts_exchange *e) {
    while (e->matches.count != 0)
        ts_lookup_free_match(DYNARRAY_POP(&e->matches));
    while (e->messages.count != 0)
        buf_deinit(&DYNARRAY_POP(&e->messages));
    DYNARRAY_DEINIT(&e->matches);
    DYNARRAY_DEINIT(&e->messages);
}

/* ---- exporting ---- */

/* Appends all of a match but its range copy. */
static void export_match(const struct ts_exchange *e, const struct ts_match *match, struct buf *out) {
    pack_put_text(out, match->key);
    pack_put_text(out, match->group);
    pack_put_u32(out, (uint32_t)ts_labels_count(match->labels));
    for (size_t i = 0; i < ts_labels_count(match->labels); i++) {
        struct ts_label label = ts_labels_get(match->labels, i);
        pack_put_text(out, label.name);
        pack_put_text(out, label.value);
    }
    if (e->request->kind == TS_LOOKUP_NEWEST)
        ts_range_copy_put_sample(out, match->newest);
}

bool ts_exchange_export_step(struct ts_exchange *e, struct buf *out, struct budget *budget) {
    if (!e->is_in_message) {
        e->is_in_message = true;
        pack_put_u8(out, EXCHANGE_VERSION);
        pack_put_u8(out, (uint8_t)e->request->kind);
        pack_put_u8(out, (uint8_t)e->request->query.aggregator_count);
        pack_put_u8(out, e->error != NULL);
        if (e->error != NULL)
            return true;
        pack_put_u64(out, e->matches.count);
    }
    while (e->matches.count != 0 && budget_has_left(budget)) {
        struct ts_match *match = DYNARRAY_LAST(&e->matches);
        size_t before = out->len;
        if (!e->is_in_range_copy)
            export_match(e, match, out);
        e->is_in_range_copy = match->range_copy != NULL &&
                              !ts_range_copy_export_next(match->range_copy, &e->request->query, out);
        if (!e->is_in_range_copy)
            ts_lookup_free_match(DYNARRAY_POP(&e->matches));
        budget_charge(budget, EXCHANGE_MATCH_WORK + (int64_t)(out->len - before));
    }
    return e->matches.count == 0;
}

/* ---- importing ---- */

void ts_exchange_add(struct ts_exchange *e, struct buf *exported) {
    must(!e->is_in_message);
    DYNARRAY_PUSH(&e->messages, *exported);
    buf_init(exported);
}

static void import_header(struct ts_exchange *e) {
    struct pack_reader *reader = &e->reader;
    *reader = (struct pack_reader){.rest = buf_bytes(&DYNARRAY_LAST(&e->messages))};
    pack_require(reader, pack_take_u8(reader) == EXCHANGE_VERSION);
    pack_require(reader, pack_take_u8(reader) == e->request->kind);
    pack_require(reader, pack_take_u8(reader) == e->request->query.aggregator_count);
    if (pack_take_u8(reader) != 0 && pack_require(reader, reader->rest.len == 0))
        e->error = REPLY_ERR_LINK_UNREACHED;
    else
        e->matches_left = pack_take_u64(reader);
    e->is_in_message = true;
}

static struct ts_labels *import_labels(struct pack_reader *reader) {
    size_t count = pack_take_u32(reader);
    if (!pack_require(reader, count <= TS_LABELS_MAX) || count == 0)
        return NULL;
    struct bytes *strings = mem_alloc(2 * count * sizeof *strings);
    for (size_t i = 0; i < 2 * count; i++)
        strings[i] = pack_take_text(reader);
    struct ts_labels *labels =
        pack_require(reader, ts_labels_fit(strings, count)) ? ts_labels_new(strings, count) : NULL;
    mem_free(strings);
    return labels;
}

/* Reads all of a match but its range copy. */
static void import_match(struct ts_exchange *e, struct budget *budget) {
    struct pack_reader *reader = &e->reader;
    size_t before = reader->rest.len;
    struct bytes key = pack_take_text(reader), group = pack_take_text(reader);
    const struct bytes label[] = {e->request->group_name, group};
    if (!pack_require(reader,
                      e->request->reducer != TS_AGGREGATOR_NONE ? ts_labels_fit(label, 1) : group.len == 0))
        return;
    struct ts_match *match = ts_lookup_new_match(key, group);
    DYNARRAY_PUSH(&e->matches, match);
    match->labels = import_labels(reader);
    if (e->request->kind == TS_LOOKUP_NEWEST)
        match->newest = ts_range_copy_take_sample(reader);
    e->is_in_range_copy = e->request->kind == TS_LOOKUP_RANGES;
    if (e->is_in_range_copy) {
        match->range_copy = ts_range_copy_new();
        e->import = (struct ts_range_copy_import){.copy = match->range_copy, .query = &e->request->query};
    }
    e->imported_bytes += sizeof(void *) + mem_usable(match) +
                         (match->labels != NULL ? mem_usable(match->labels) : 0) +
                         (e->is_in_range_copy ? ts_range_copy_bytes(match->range_copy) : 0);
    e->matches_left--;
    budget_charge(budget, EXCHANGE_MATCH_WORK + (int64_t)(before - reader->rest.len));
}

bool ts_exchange_import_step(struct ts_exchange *e, struct budget *budget) {
    while (e->messages.count != 0 && e->error == NULL) {
        if (!budget_has_left(budget))
            return false;
        if (!e->is_in_message) {
            import_header(e);
        } else if (e->is_in_range_copy) {
            size_t before = ts_range_copy_bytes(e->import.copy);
            e->is_in_range_copy = !ts_range_copy_import_next(&e->import, &e->reader, budget);
            e->imported_bytes += ts_range_copy_bytes(e->import.copy) - before;
        } else if (e->matches_left != 0) {
            import_match(e, budget);
        } else if (pack_require(&e->reader, e->reader.rest.len == 0)) {
            buf_deinit(&DYNARRAY_POP(&e->messages));
            e->is_in_message = false;
        }
        if (e->reader.has_failed)
            e->error = REPLY_ERR_TS_IMPORT;
    }
    return true;
}
