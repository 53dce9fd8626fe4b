/* ts_labels.c: packs labels into one block. They change rarely and all at once, so the block is never edited. */
#include "core/types/timeseries/ts_labels.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"

static size_t text_bytes(const struct bytes *strings, size_t count) {
    size_t bytes = 0;
    for (size_t i = 0; i < 2 * count; i++)
        bytes += strings[i].len;
    return bytes;
}

bool ts_labels_fit(const struct bytes *strings, size_t count) {
    return count <= TS_LABELS_MAX && text_bytes(strings, count) <= TS_LABELS_BYTES_MAX;
}

struct ts_labels *ts_labels_new(const struct bytes *strings, size_t count) {
    if (count == 0)
        return NULL;
    struct ts_labels *labels =
        mem_alloc(sizeof *labels + 2 * count * sizeof(uint32_t) + text_bytes(strings, count));
    labels->count = (uint32_t)count;
    char *text = (char *)(labels->ends + 2 * count), *at = text;
    for (size_t i = 0; i < 2 * count; i++) {
        at = bytes_copy_short(at, strings[i]);
        labels->ends[i] = (uint32_t)(at - text);
    }
    return labels;
}

struct ts_label ts_labels_get(const struct ts_labels *labels, size_t nth) {
    const char *text = (const char *)(labels->ends + 2 * (size_t)labels->count);
    const uint32_t *ends = labels->ends + 2 * nth;
    uint32_t begin = nth != 0 ? ends[-1] : 0;
    return (struct ts_label){bytes_of(text + begin, ends[0] - begin),
                             bytes_of(text + ends[0], ends[1] - ends[0])};
}

bool ts_labels_find_nocase(const struct ts_labels *labels, struct bytes name, struct ts_label *label_out) {
    *label_out = (struct ts_label){0};
    for (size_t i = 0; i < ts_labels_count(labels); i++) {
        *label_out = ts_labels_get(labels, i);
        if (bytes_equal_nocase(label_out->name, name))
            return true;
    }
    return false;
}

uint64_t ts_labels_hash(struct ts_label label, uint64_t seed) {
    return keyhash_hash(label.value, keyhash_hash(label.name, seed));
}
