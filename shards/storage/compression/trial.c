/* trial.c: keeps the values in one block, as libzstd's trainer wants them. */
#include "shards/storage/compression/trial.h"

#include "core/base/mem.h"

enum {
    TRIAL_TESTED_DIVISOR = 8,
    TRIAL_DICTIONARY_BYTES = 64 << 10, /* twice this saves only 1 to 3 % more */
    TRIAL_BYTES_PER_DICTIONARY_BYTE = 16,
};

void trial_deinit(struct trial *trial) {
    mem_free(trial->data);
    mem_free(trial->sizes);
    *trial = (struct trial){0};
}

bool trial_is_full(const struct trial *trial) {
    return trial->count == TRIAL_VALUES_MAX || trial->bytes + TRIAL_VALUE_BYTES_MAX > TRIAL_BYTES;
}

void trial_add(struct trial *trial, struct bytes form) {
    size_t bytes = MIN_OF(form.len, TRIAL_VALUE_BYTES_MAX);
    if (trial_is_full(trial))
        return;
    if (trial->data == NULL) {
        trial->data = mem_alloc_uncounted(TRIAL_BYTES);
        trial->sizes = mem_alloc_uncounted(TRIAL_VALUES_MAX * sizeof *trial->sizes);
    }
    memcpy(trial->data + trial->bytes, form.ptr, bytes);
    trial->sizes[trial->count++] = bytes;
    trial->bytes += bytes;
}

static unsigned trained_count(const struct trial *trial) {
    return trial->count - (trial->count + TRIAL_TESTED_DIVISOR - 1) / TRIAL_TESTED_DIVISOR;
}

struct compress_dictionary *trial_train(const struct trial *trial) {
    if (trial->bytes < TRIAL_BYTES_MIN)
        return NULL;
    return compress_dictionary_train(
        (struct compress_samples){trial->data, trial->sizes, trained_count(trial)},
        MIN_OF(trial->bytes / TRIAL_BYTES_PER_DICTIONARY_BYTE, TRIAL_DICTIONARY_BYTES));
}

double trial_probe(struct compress_zstd *zstd, const struct compress_dictionary *dictionary,
                   struct bytes form) {
    form.len = MIN_OF(form.len, TRIAL_VALUE_BYTES_MAX);
    size_t bytes = compress_zstd(zstd, dictionary, form).len;
    return bytes != 0 && bytes < form.len ? (double)bytes / (double)form.len : 1;
}

struct trial_ratio trial_ratio(const struct trial *trial, const struct compress_dictionary *dictionary) {
    struct compress_zstd zstd = {0};
    struct trial_ratio sums = {0};
    size_t at = trial->bytes;
    must(trial->count != 0);
    for (unsigned i = trial->count; i > trained_count(trial); i--) {
        size_t bytes = trial->sizes[i - 1];
        double ratio = trial_probe(&zstd, dictionary, bytes_of(trial->data + (at -= bytes), bytes));
        sums.of_bytes += ratio * (double)bytes;
        sums.of_values += ratio;
    }
    compress_zstd_deinit(&zstd);
    return (struct trial_ratio){sums.of_bytes / (double)(trial->bytes - at),
                                sums.of_values / (trial->count - trained_count(trial))};
}

struct bytes trial_keep(struct trial *trial, struct bytes content) {
    must(content.len <= trial->bytes);
    trial->bytes = trial->count = 0;
    return bytes_of(memcpy(trial->data, content.ptr, content.len), content.len);
}
