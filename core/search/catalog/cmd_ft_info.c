/* cmd_ft_info.c: FT._LIST and FT.INFO.
 *
 * FT.INFO runs with all shards stopped (TRAIT_FINDS_KEYS), and adds up their figures. Some clients read the reply by
 * position, so its first fields are those of RediSearch 2.2, in their order. Structures that Basalt lacks have size
 * 0.
 *
 * It does not wait for indexing, but num_docs already includes what has been written; after loading it gets LOADING
 * with the percentage. Unlike in Redis, num_terms counts a word once for each shard, no count includes deleted
 * documents, total_indexing_time is 0, dialect_stats and the field statistics are absent, and a line break in a name is
 * not escaped. The cursors of a dropped index count until the next tick frees them. While moved keys are on two nodes,
 * num_docs counts them once, but the sizes and failures twice. Cursors and number_of_uses are the asked node's.
 *
 * Apart from num_docs, the figures lag while the reply shows `indexing 1`. */
#include "core/search/catalog/cmd_ft_info.h"

#include "core/base/mem.h"
#include "core/config/sections/search.h"
#include "core/handlers/cmd.h"
#include "core/rdb/rdb_reader.h"
#include "core/rdb/rdb_writer.h"
#include "core/search/catalog/search_catalog_internal.h"
#include "core/search/catalog/search_definitions.h"
#include "core/search/schema/search_args.h"
#include "core/search/schema/search_describe.h"

#include <math.h>

void cmd_ft_info_reply_names(const struct engine *engine, struct resp_out *out) {
    resp_set(out, engine->indexes.count);
    for (const struct search_definition *d = NULL; (d = search_definitions_next(engine, d)) != NULL;) {
        struct bytes name = d->handle->schema->name;
        bool has_line_break =
            name.len != 0 && (memchr(name.ptr, '\r', name.len) || memchr(name.ptr, '\n', name.len));
        (has_line_break ? resp_bulk : resp_simple)(out, name);
    }
}

/* FT._LIST */
void cmd_ft_list(struct exec *x) {
    cmd_ft_info_reply_names(x->engine, x->out);
}

enum {
    CATCH_UP_STEPS = 16,      /* allowances that FT.INFO spends on catching up, on all shards together */
    CHANGES_WORK = 1000000,   /* further nanoseconds on each shard that has changed keys to read */
    WHOLE_PROGRESS = 1000000, /* see search_totals.progress */
};

/* The share of the scans that is done, from 0 to 1. */
static double mean_progress(const struct search_totals *t) {
    return (double)t->progress / ((double)t->shards * WHOLE_PROGRESS);
}

static void add_shard(struct search_totals *t, struct search_handle *handle) {
    if (search_changes__are_pending(handle))
        (void)search_changes__catch_up(handle, BUDGET_FIXED(CHANGES_WORK));
    const struct engine *engine = handle->catalog->engine;
    struct budget budget = budget_fixed(engine->allowance * CATCH_UP_STEPS / engine->shard_count);
    t->shards++;
    t->paused += search_catalog_catch_up(handle, &budget) == SEARCH_CATALOG_NO_MEMORY;
    struct search_index_info info = search_index_info(handle->index);
    t->sum.documents += search_catalog__count_documents(handle);
    t->sum.terms += info.terms;
    t->sum.postings += info.postings;
    t->sum.failures += info.failures;
    t->sum.document_bytes += info.document_bytes;
    t->sum.posting_bytes += info.posting_bytes;
    t->sum.sort_bytes += info.sort_bytes;
    t->sum.vector_bytes += info.vector_bytes;
    t->sum.unlinked_vectors += info.unlinked_vectors;
    if (info.failures != 0) {
        t->sum.last_error = info.last_error;
        t->sum.last_error_key = info.last_error_key;
    }
    t->changed += search_changes__are_pending(handle);
    t->numbers += search_index_number_end(handle->index);
    t->bytes += handle->bytes;
    t->progress += (uint64_t)(search_catalog_progress(handle) * WHOLE_PROGRESS);
}

/* FT.INFO needs read access to all prefixes, because its counts and its last error describe the values of all keys. */
static bool check_read_access(const struct exec *x, struct buf *why) {
    const struct search_definition *definition = search_definitions_resolve(x->engine, x->argv[1]);
    return definition == NULL || search_definitions_may_use(x, definition->handle->schema, false) ||
           search_fail(why, SEARCH_NOPERM_PREFIXES);
}

static bool add_shards(struct exec *x, struct search_totals *t, struct buf *why) {
    unsigned count = x->engines != NULL ? x->engine->shard_count : 1;
    bool is_loaded = false;
    for (unsigned i = 0; i < count; i++) {
        struct engine *engine = x->engines != NULL ? x->engines[i] : x->engine;
        struct search_handle *handle = search_catalog_find(engine, x->db, x->argv[1], why);
        if (handle == NULL)
            return false;
        mem_use_heap(engine->heap);
        is_loaded |= handle->is_loaded;
        add_shard(t, handle);
        mem_use_heap(x->engine->heap);
    }
    /* Redis would still be loading at this point, so the reply is LOADING too. LangChain derives the names of new
     * keys from num_docs, and would overwrite existing keys if that were too low. */
    if (is_loaded && mean_progress(t) < 1 && t->paused == 0)
        return search_fail(why, "LOADING The existing keys are being indexed (%d%% done)",
                           (int)(100 * mean_progress(t)));
    return true;
}

/* The encoded figures are these numbers as RDB lengths, and then the last error and its key, each after its length. */
#define FIGURES_OF(t)                                                                                        \
    {&(t)->sum.documents,                                                                                    \
     &(t)->sum.terms,                                                                                        \
     &(t)->sum.postings,                                                                                     \
     &(t)->sum.failures,                                                                                     \
     &(t)->sum.document_bytes,                                                                               \
     &(t)->sum.posting_bytes,                                                                                \
     &(t)->sum.sort_bytes,                                                                                   \
     &(t)->sum.vector_bytes,                                                                                 \
     &(t)->sum.unlinked_vectors,                                                                             \
     &(t)->numbers,                                                                                          \
     &(t)->bytes,                                                                                            \
     &(t)->shards,                                                                                           \
     &(t)->progress,                                                                                         \
     &(t)->paused,                                                                                           \
     &(t)->changed}

bool cmd_ft_info_encode(struct exec *x, struct buf *figures, struct buf *why) {
    struct search_totals t = {0};
    if (!check_read_access(x, why) || !add_shards(x, &t, why))
        return false;
    const uint64_t *numbers[] = FIGURES_OF(&t);
    struct bytes texts[] = {t.sum.last_error, t.sum.last_error_key};
    struct rdb_writer w;
    rdb_writer_init(&w, figures, false);
    for (size_t i = 0; i < COUNT_OF(numbers); i++)
        rdb_writer_length(&w, *numbers[i]);
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        rdb_writer_length(&w, texts[i].len);
        buf_put_bytes(figures, texts[i]);
    }
    return true;
}

bool cmd_ft_info_add(struct search_totals *t, struct bytes figures) {
    uint64_t *numbers[] = FIGURES_OF(t), former_failures = t->sum.failures;
    struct bytes *texts[] = {&t->sum.last_error, &t->sum.last_error_key};
    struct rdb_reader r;
    rdb_reader_init(&r, figures);
    for (size_t i = 0; i < COUNT_OF(numbers); i++)
        *numbers[i] += rdb_reader_length(&r);
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        size_t len = rdb_reader_count(&r, 1);
        const unsigned char *text = rdb_reader_raw(&r, len);
        if (t->sum.failures != former_failures)
            *texts[i] = bytes_of(text, len);
    }
    return !rdb_reader_has_failed(&r) && rdb_reader_left(&r) == 0 && t->shards != 0;
}

/* A map that counts its pairs. */
struct map {
    struct resp_out *out;
    size_t mark, pairs;
};

/* Writes the key of a pair and counts it. Returns the output, to which the caller writes the value. */
static struct resp_out *put_name(struct map *map, const char *name) {
    resp_simple(map->out, bytes_cstr(name));
    map->pairs++;
    return map->out;
}

static struct map begin_map(struct resp_out *out) {
    return (struct map){out, resp_defer(out), 0};
}

static void end_map(const struct map *map) {
    resp_defer_map(map->out, map->mark, map->pairs);
}

static void put_count(struct map *map, const char *name, uint64_t count) {
    resp_int(put_name(map, name), (int64_t)count);
}

static void put_ratio(struct map *map, const char *name, uint64_t total, uint64_t count) {
    resp_double(put_name(map, name), count != 0 ? (double)total / (double)count : (double)NAN);
}

static void put_megabytes(struct map *map, const char *name, uint64_t bytes) {
    put_ratio(map, name, bytes, 1 << 20);
}

static void put_sizes(struct map *map, const struct search_totals *t) {
    const struct search_index_info *sum = &t->sum;
    put_count(map, "num_docs", sum->documents);
    put_count(map, "max_doc_id", t->numbers);
    put_count(map, "num_terms", sum->terms);
    put_count(map, "num_records", sum->postings);
    put_megabytes(map, "inverted_sz_mb", sum->posting_bytes);
    put_megabytes(map, "vector_index_sz_mb", sum->vector_bytes);
    put_count(map, "total_inverted_index_blocks", 0);
    put_megabytes(map, "offset_vectors_sz_mb", 0);
    put_megabytes(map, "doc_table_size_mb", sum->document_bytes);
    put_megabytes(map, "sortable_values_size_mb", sum->sort_bytes);
    put_megabytes(map, "key_table_size_mb", 0);
    put_ratio(map, "records_per_doc_avg", sum->postings, sum->documents);
    put_ratio(map, "bytes_per_record_avg", sum->posting_bytes, sum->postings);
    put_ratio(map, "offsets_per_term_avg", 0, sum->postings);
    put_ratio(map, "offset_bits_per_record_avg", 0, 0);
}

static void put_garbage_collection(struct resp_out *out) {
    static const char *const names[] = {"bytes_collected",  "total_ms_run",
                                        "total_cycles",     "average_cycle_time_ms",
                                        "last_run_time_ms", "gc_numeric_trees_missed",
                                        "gc_blocks_denied"};
    struct map map = begin_map(out);
    for (size_t i = 0; i < COUNT_OF(names); i++)
        resp_double(put_name(&map, names[i]), 0);
    end_map(&map);
}

static void put_cursors(struct resp_out *out, const struct engine *engine, uint64_t id) {
    struct search_cursor_counts counts = {0};
    if (engine->ops.search != NULL)
        counts = engine->ops.search->count_cursors(engine->ops.ctx, id);
    struct map map = begin_map(out);
    put_count(&map, "global_idle", counts.total);
    put_count(&map, "global_total", counts.total);
    put_count(&map, "index_capacity", (uint64_t)config_search(engine->config)->search_index_cursor_limit);
    put_count(&map, "index_total", counts.of_index);
    end_map(&map);
}

static void put_errors(struct resp_out *out, const struct search_totals *t) {
    bool is_shown = t->sum.failures != 0;
    struct map map = begin_map(out);
    put_count(&map, "indexing failures", t->sum.failures);
    resp_bulk(put_name(&map, "last indexing error"), is_shown ? t->sum.last_error : BYTES_LIT("N/A"));
    resp_bulk(put_name(&map, "last indexing error key"), is_shown ? t->sum.last_error_key : BYTES_LIT("N/A"));
    resp_simple(put_name(&map, "background indexing status"),
                bytes_cstr(t->paused != 0 ? "paused by maxmemory" : "OK"));
    end_map(&map);
}

void cmd_ft_info_reply(const struct search_definition *definition, const struct search_totals *t,
                       struct resp_out *out) {
    const struct search_handle *handle = definition->handle;
    struct map map = begin_map(out);
    map.pairs += search_describe_info(handle->schema, out);
    put_sizes(&map, t);
    put_count(&map, "hash_indexing_failures", t->sum.failures);
    put_count(&map, "indexing", mean_progress(t) < 1 || t->changed != 0);
    resp_double(put_name(&map, "percent_indexed"), mean_progress(t));
    put_garbage_collection(put_name(&map, "gc_stats"));
    put_cursors(put_name(&map, "cursor_stats"), handle->catalog->engine, handle->id);
    map.pairs += search_describe_stop_words(handle->schema, out);
    put_megabytes(&map, "total_index_memory_sz_mb", t->bytes);
    put_megabytes(&map, "tag_overhead_sz_mb", 0);
    put_megabytes(&map, "text_overhead_sz_mb", 0);
    put_megabytes(&map, "geoshapes_sz_mb", 0);
    resp_double(put_name(&map, "total_indexing_time"), 0);
    put_count(&map, "cleaning", 0);
    put_count(&map, "number_of_uses", definition->use_count);
    put_count(&map, "unlinked_vectors", t->sum.unlinked_vectors);
    put_errors(put_name(&map, "Index Errors"), t);
    end_map(&map);
}

/* FT.INFO index */
void cmd_ft_info(struct exec *x) {
    struct search_totals t = {0};
    struct buf why = {0};
    if (search_definitions_check_unshared(x, false, &why) && check_read_access(x, &why) &&
        add_shards(x, &t, &why))
        cmd_ft_info_reply(search_definitions_resolve(x->engine, x->argv[1]), &t, x->out);
    else
        resp_error(x->out, buf_bytes(&why));
    buf_deinit(&why);
}
