/* compress_zstd.c: keeps to the stable interface of libzstd, with one exception. A context takes its memory from the
 * shard's heap, which returns freed pages to the system; malloc would keep over a megabyte for each shard.
 *
 * The stable interface has no frames without a magic number, so the number is cut off here, and put back in a
 * buffer. */
#include "shards/storage/compression/compress_zstd.h"

#include "core/base/mem.h"

#define ZSTD_STATIC_LINKING_ONLY /* for ZSTD_customMem, which has not changed since libzstd 1.0 */
#include <zdict.h>
#include <zstd.h>

#define ZSTD_FRAME_MAGIC BYTES_LIT("\x28\xb5\x2f\xfd")

enum {
    ZSTD_DICTIONARY_LEVEL = 3, /* level 5 saves 2 % more of JSON, in twice the time */
    ZSTD_PLAIN_LEVEL = 1,
    ZSTD_KEPT_BYTES = 64 << 10, /* of the buffer */
};

struct compress_dictionary {
    ZSTD_CDict *for_packing;
    ZSTD_DDict *for_expanding;
    size_t content_bytes;
    char content[];
};

static void *zstd_alloc([[maybe_unused]] void *ctx, size_t bytes) {
    return mem_try_alloc_uncounted(bytes);
}

static void zstd_free([[maybe_unused]] void *ctx, void *block) {
    mem_free(block);
}

static const ZSTD_customMem ZSTD_HEAP = {zstd_alloc, zstd_free, NULL};

void compress_zstd_deinit(struct compress_zstd *zstd) {
    (void)ZSTD_freeCCtx(zstd->packer);
    (void)ZSTD_freeDCtx(zstd->expander);
    buf_deinit(&zstd->frame);
    *zstd = (struct compress_zstd){0};
}

size_t compress_zstd_bytes(const struct compress_zstd *zstd) {
    return ZSTD_sizeof_CCtx(zstd->packer) + ZSTD_sizeof_DCtx(zstd->expander);
}

static bool zstd_has_packer(struct compress_zstd *zstd) {
    if (zstd->packer != NULL)
        return true;
    if ((zstd->packer = ZSTD_createCCtx_advanced(ZSTD_HEAP)) == NULL)
        return false;
    (void)ZSTD_CCtx_setParameter(zstd->packer, ZSTD_c_compressionLevel, ZSTD_PLAIN_LEVEL);
    (void)ZSTD_CCtx_setParameter(zstd->packer, ZSTD_c_contentSizeFlag, 0);
    (void)ZSTD_CCtx_setParameter(zstd->packer, ZSTD_c_dictIDFlag, 0);
    return true;
}

struct bytes compress_zstd(struct compress_zstd *zstd, const struct compress_dictionary *dictionary,
                           struct bytes plain) {
    if (!zstd_has_packer(zstd))
        return BYTES_NONE;
    size_t capacity = ZSTD_compressBound(plain.len), magic_bytes = ZSTD_FRAME_MAGIC.len;
    buf_clear(&zstd->frame, ZSTD_KEPT_BYTES);
    char *frame = buf_room(&zstd->frame, capacity);
    (void)ZSTD_CCtx_reset(zstd->packer, ZSTD_reset_session_only);
    (void)ZSTD_CCtx_refCDict(zstd->packer, dictionary != NULL ? dictionary->for_packing : NULL);
    size_t bytes = ZSTD_compress2(zstd->packer, frame, capacity, plain.ptr, plain.len);
    return ZSTD_isError(bytes) ? BYTES_NONE : bytes_of(frame + magic_bytes, bytes - magic_bytes);
}

bool compress_zstd_expand(struct compress_zstd *zstd, const struct compress_dictionary *dictionary,
                          struct bytes packed, void *to, size_t plain_bytes) {
    if (zstd->expander == NULL && (zstd->expander = ZSTD_createDCtx_advanced(ZSTD_HEAP)) == NULL)
        return false;
    buf_clear(&zstd->frame, ZSTD_KEPT_BYTES);
    buf_put_bytes(&zstd->frame, ZSTD_FRAME_MAGIC);
    buf_put_bytes(&zstd->frame, packed);
    return ZSTD_decompress_usingDDict(zstd->expander, to, plain_bytes, zstd->frame.ptr, zstd->frame.len,
                                      dictionary != NULL ? dictionary->for_expanding : NULL) == plain_bytes;
}

struct compress_dictionary *compress_dictionary_train(struct compress_samples samples, size_t bytes_max) {
    char *content = mem_alloc(bytes_max);
    size_t bytes = ZDICT_trainFromBuffer(content, bytes_max, samples.data, samples.sizes, samples.count);
    struct compress_dictionary *dictionary =
        ZDICT_isError(bytes) ? NULL : compress_dictionary_new(bytes_of(content, bytes));
    mem_free(content);
    return dictionary;
}

struct compress_dictionary *compress_dictionary_new(struct bytes content) {
    if (ZDICT_getDictID(content.ptr, content.len) == 0)
        return NULL;
    struct compress_dictionary *dictionary = mem_alloc_uncounted(sizeof *dictionary + content.len);
    *dictionary =
        (struct compress_dictionary){ZSTD_createCDict(content.ptr, content.len, ZSTD_DICTIONARY_LEVEL),
                                     ZSTD_createDDict(content.ptr, content.len), content.len};
    memcpy(dictionary->content, content.ptr, content.len);
    if (dictionary->for_packing != NULL && dictionary->for_expanding != NULL)
        return dictionary;
    compress_dictionary_free(dictionary);
    return NULL;
}

void compress_dictionary_free(struct compress_dictionary *dictionary) {
    if (dictionary == NULL)
        return;
    (void)ZSTD_freeCDict(dictionary->for_packing);
    (void)ZSTD_freeDDict(dictionary->for_expanding);
    mem_free(dictionary);
}

struct bytes compress_dictionary_content(const struct compress_dictionary *dictionary) {
    return bytes_of(dictionary->content, dictionary->content_bytes);
}

size_t compress_dictionary_bytes(const struct compress_dictionary *dictionary) {
    return ZSTD_sizeof_CDict(dictionary->for_packing) + ZSTD_sizeof_DDict(dictionary->for_expanding) +
           dictionary->content_bytes;
}
