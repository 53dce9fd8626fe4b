/* timeseries.c: the value_ops of a series. It has no digest, like Redis's. */
#include "core/command/command.h"
#include "core/command/command_id.h"
#include "core/types/timeseries/config.h"
#include "core/types/timeseries/ts_series.h"

static bool free_blocks(struct ts_blocks *list, struct budget *budget) {
    for (; list->count != 0 && budget_has_left(budget); budget_charge(budget, BUDGET_BLOCK_WORK))
        mem_free(list->at[--list->count]);
    return list->count == 0;
}

static bool ops_free_step(void *object, [[maybe_unused]] uint8_t encoding, struct budget *budget) {
    struct ts_series *series = object;
    if (cow_abandon(&series->cow))
        return true;
    if (!free_blocks(&series->chunks, budget) || !free_blocks(&series->links, budget))
        return false;
    mem_free(series->chunks.at);
    mem_free(series->links.at);
    mem_free(series->labels);
    mem_free(series);
    return true;
}

static void ops_free(void *object, uint8_t encoding) {
    (void)ops_free_step(object, encoding, BUDGET_UNLIMITED);
}

static size_t ops_bytes(const void *object, [[maybe_unused]] uint8_t encoding) {
    return ((const struct ts_series *)object)->bytes;
}

static size_t ops_free_effort(const void *object, [[maybe_unused]] uint8_t encoding) {
    const struct ts_series *series = object;
    return 1 + series->chunks.count + series->links.count;
}

static bool defrag_blocks(struct ts_blocks *list, uint64_t *at, struct mem_defrag *defrag) {
    if (*at == 0)
        list->at = mem_defrag(defrag, list->at);
    for (bool is_first = true; *at < list->count && (is_first || budget_has_left(defrag->budget));
         ++*at, is_first = false)
        list->at[*at] = mem_defrag(defrag, list->at[*at]);
    return *at >= list->count;
}

static bool ops_defrag(void **object, [[maybe_unused]] uint8_t encoding, struct value_cursor *cursor,
                       struct mem_defrag *defrag) {
    struct ts_series *series = *object;
    if (cursor->at[0]++ == 0) {
        series = *object = mem_defrag(defrag, series);
        series->labels = mem_defrag(defrag, series->labels);
    }
    return defrag_blocks(&series->chunks, &cursor->at[1], defrag) &&
           defrag_blocks(&series->links, &cursor->at[2], defrag);
}

static void *dup_block(const void *block, size_t *bytes) {
    if (block == NULL)
        return NULL;
    void *copy = memcpy(mem_alloc(mem_usable(block)), block, mem_usable(block));
    *bytes += mem_usable(copy);
    return copy;
}

static void dup_blocks(struct ts_blocks *list, size_t *bytes) {
    list->at = dup_block(list->at, bytes);
    for (size_t i = 0; i < list->count; i++)
        list->at[i] = dup_block(list->at[i], bytes);
}

static void *ops_dup(const void *object, [[maybe_unused]] uint8_t encoding) {
    size_t bytes = 0;
    struct ts_series *series = dup_block(object, &bytes);
    series->cow = NULL;
    series->labels = dup_block(series->labels, &bytes);
    dup_blocks(&series->chunks, &bytes);
    dup_blocks(&series->links, &bytes);
    series->bytes = bytes;
    return series;
}

static struct cow **ops_cow(void *object, [[maybe_unused]] uint8_t encoding) {
    return &((struct ts_series *)object)->cow;
}

static size_t count_bytes(const struct ts_blocks *list) {
    must((list->at == NULL) == (list->count == 0));
    size_t bytes = list->at != NULL ? mem_usable(list->at) : 0;
    for (size_t i = 0; i < list->count; i++)
        bytes += mem_usable(list->at[i]);
    return bytes;
}

static void ops_check(const void *object, uint8_t encoding) {
    const struct ts_series *series = object;
    must(encoding == 0);
    must(ts_series_is_chunk_size(series->options.chunk_size));
    must(series->links.count <= (ts_series_has_source(series) ? 1 : TS_RULES_MAX));
    size_t label_bytes = series->labels != NULL ? mem_usable(series->labels) : 0;
    must(series->bytes ==
         mem_usable(series) + label_bytes + count_bytes(&series->chunks) + count_bytes(&series->links));
    for (size_t i = 0; i < series->chunks.count; i++) {
        ts_chunk_check(ts_series_chunk(series, i));
        must(ts_series_chunk(series, i)->size <= TS_CHUNK_GROWN_MAX);
        must(i == 0 || ts_series_chunk(series, i - 1)->last.time < ts_series_chunk(series, i)->first.time);
    }
}

static bool ops_term(const void *object, size_t nth, uint64_t seed, uint64_t *hash_out) {
    const struct ts_labels *labels = ((const struct ts_series *)object)->labels;
    bool exists = nth < ts_labels_count(labels);
    *hash_out = exists ? ts_labels_hash(ts_labels_get(labels, nth), seed) : 0;
    return exists;
}

static bool link_get(const void *object, size_t nth, struct bytes *key_out) {
    const struct ts_series *series = object;
    *key_out = nth < series->links.count ? ts_series_link_key(ts_series_link(series, nth)) : BYTES_NONE;
    return nth < series->links.count;
}

static bool link_is_target(const void *object) {
    return ts_series_has_source(object);
}

static void link_replace(void *object, size_t nth, const struct bytes *key) {
    if (key != NULL)
        ts_series_put_link(object, nth, *key, &ts_series_link(object, nth)->rule);
    else
        ts_series_remove_link(object, nth);
}

static bool link_has_defaults(const struct config *config) {
    return config_timeseries(config)->ts_compaction_policy != NULL;
}

static bool link_is_read_followed(const struct command *command, int argc, const struct bytes *argv) {
    for (int at = 2; at < argc; at++)
        if (bytes_is_word(argv[at], "latest"))
            return true;
    return command->id == COMMAND_TS_INFO;
}

static const struct value_link_ops link_ops = {
    .get = link_get,
    .is_target = link_is_target,
    .replace = link_replace,
    .has_defaults = link_has_defaults,
    .is_read_followed = link_is_read_followed,
    .effect_name = "TS.ALTER",
};

const struct value_ops timeseries_value_ops = {
    .free = ops_free,
    .free_step = ops_free_step,
    .bytes = ops_bytes,
    .free_effort = ops_free_effort,
    .defrag = ops_defrag,
    .dup = ops_dup,
    .cow = ops_cow,
    .check = ops_check,
    .term = ops_term,
    .links = &link_ops,
};
