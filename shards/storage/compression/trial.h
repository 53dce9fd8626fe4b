/* trial.h: a sample of values, and a test of how well it compresses. Each trial belongs to one thread at a time. */
#pragma once

#include "core/base/dynarray.h"
#include "shards/storage/compression/compress_zstd.h"

enum {
    TRIAL_VALUE_BYTES_MAX = 8 << 10, /* a dictionary helps only with the start of a value */
    TRIAL_BYTES = 1280 << 10,
    TRIAL_VALUES_MAX = 16 << 10,
    TRIAL_BYTES_MIN = 256 << 10, /* a smaller sample gives a poor dictionary */
};

/* Zero it to begin. Its memory is not counted, so that a training evicts no keys. */
struct trial {
    char *data;
    size_t *sizes;
    size_t bytes;
    unsigned count;
};

void trial_deinit(struct trial *trial);

/* Copies the start of a value's exact form, unless the trial is full. */
void trial_add(struct trial *trial, struct bytes form);
bool trial_is_full(const struct trial *trial);

/* Gives a dictionary for the sample, or NULL. It does not see the values that trial_ratio tests. Takes about 80 ms. */
struct compress_dictionary *trial_train(const struct trial *trial);

struct trial_ratio {
    double of_bytes;  /* the compressed bytes divided by the plain bytes */
    double of_values; /* the mean of that ratio over the values */
};

/* The ratio of one value. It is 1 if compression does not shrink it. `dictionary` may be NULL. */
double trial_probe(struct compress_zstd *zstd, const struct compress_dictionary *dictionary,
                   struct bytes form);

/* Compresses the last eighth of the sample. `dictionary` may be NULL. */
struct trial_ratio trial_ratio(const struct trial *trial, const struct compress_dictionary *dictionary);

/* Overwrites the sample with a copy of the content of its dictionary, and returns that copy. It allocates nothing. */
struct bytes trial_keep(struct trial *trial, struct bytes content);
