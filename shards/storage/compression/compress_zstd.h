/* compress_zstd.h: compression of single values with zstd (RFC 8878), and the training of its dictionaries.
 *
 * A compressed value is one frame without its magic number, content size, dictionary ID and checksum. Those would be a
 * fifth of a short value. The memory of libzstd is not counted; the functions that end in _bytes tell its size. */
#pragma once

#include "core/base/buf.h"

/* Working memory, for one thread at a time. Zero it to begin. Fields are private. */
struct compress_zstd {
    struct ZSTD_CCtx_s *packer;
    struct ZSTD_DCtx_s *expander;
    struct buf frame;
};

/* Immutable, so any number of threads may use it. */
struct compress_dictionary;

/* Frees the memory. The struct can be used again. */
void compress_zstd_deinit(struct compress_zstd *zstd);
size_t compress_zstd_bytes(const struct compress_zstd *zstd);

/* Returns the compressed form, which is borrowed until the next call. It is empty if memory is lacking. Without a
 * dictionary, a faster level is used. */
struct bytes compress_zstd(struct compress_zstd *zstd, const struct compress_dictionary *dictionary,
                           struct bytes plain);

/* Expands `packed`, which may be any bytes, and writes at most plain_bytes to `to`. Returns true only if it expands to
 * exactly that size. Another dictionary than that of compress_zstd may go unnoticed, and yield other bytes. */
bool compress_zstd_expand(struct compress_zstd *zstd, const struct compress_dictionary *dictionary,
                          struct bytes packed, void *to, size_t plain_bytes) ATTR_MUST_USE;

/* Values that lie one after the other at `data`. */
struct compress_samples {
    const char *data;
    const size_t *sizes;
    unsigned count;
};

/* Gives a dictionary of up to `bytes_max`, or NULL if the samples yield none. Takes about 70 ms for each MB. */
struct compress_dictionary *compress_dictionary_train(struct compress_samples samples, size_t bytes_max);

/* Gives a dictionary with a copy of an earlier compress_dictionary_content, or NULL if that is invalid. */
struct compress_dictionary *compress_dictionary_new(struct bytes content);

/* NULL is allowed. */
void compress_dictionary_free(struct compress_dictionary *dictionary);

/* Borrowed from the dictionary. It has pieces of the samples. */
struct bytes compress_dictionary_content(const struct compress_dictionary *dictionary);
size_t compress_dictionary_bytes(const struct compress_dictionary *dictionary);
