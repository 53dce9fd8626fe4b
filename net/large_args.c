/* large_args.c: grows the blob of an argument as its bytes arrive.
 *
 * The sizes are the final size divided by powers of LARGE_ARGS_GROWTH, so about 3% of the bytes are copied. */
#include "net/large_args.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"

void large_args_free(struct large_args *args) {
    if (args == NULL)
        return;
    blob_list_deinit(&args->blobs);
    DYNARRAY_DEINIT(&args->places);
    blob_release(args->partial);
    mem_free(args);
}

void large_args_begin(struct large_args **args, struct resp_pending_arg place) {
    if (*args == NULL)
        *args = mem_zalloc(sizeof **args);
    DYNARRAY_PUSH(&(*args)->places, place);
    (*args)->partial_bytes = 0;
    (*args)->missing_bytes = place.len + 2;
}

/* Grows the blob to the largest size that `received_bytes` allow, which is more than `received_bytes` or else the final
 * size. Returns false when out of memory. */
static bool grow(struct large_args *args, size_t received_bytes) {
    size_t bytes = args->partial_bytes + args->missing_bytes;
    while (bytes > received_bytes * LARGE_ARGS_GROWTH)
        bytes = (bytes + LARGE_ARGS_GROWTH - 1) / LARGE_ARGS_GROWTH;
    if (args->partial != NULL && blob_capacity(args->partial) >= bytes)
        return true;
    struct blob *grown = args->partial ? blob_try_resize(args->partial, bytes) : blob_try_new(bytes);
    if (grown != NULL)
        args->partial = grown;
    return grown != NULL;
}

static void advance(struct large_args *args, size_t len) {
    args->partial_bytes += len;
    args->missing_bytes -= len;
    args->bytes += len;
}

bool large_args_feed(struct large_args *args, struct bytes *data) {
    size_t len = MIN_OF(data->len, args->missing_bytes);
    if (len == 0)
        return true;
    size_t copy_bytes = args->partial && data->ptr == args->partial->data + args->partial_bytes ? 0 : len;
    advance(args, len - copy_bytes);
    if (!grow(args, args->partial_bytes + copy_bytes))
        return false;
    if (copy_bytes != 0)
        memcpy(args->partial->data + args->partial_bytes, data->ptr, copy_bytes);
    advance(args, copy_bytes);
    *data = len == data->len ? BYTES_NONE : bytes_of(data->ptr + len, data->len - len);
    if (args->missing_bytes == 0) {
        blob_list_add(&args->blobs, args->partial);
        args->partial = NULL;
    }
    return true;
}

char *large_args_room(const struct large_args *args, size_t *bytes_out) {
    if (args->partial == NULL)
        return NULL;
    size_t room = blob_capacity(args->partial) - args->partial_bytes;
    *bytes_out = MIN_OF(room, args->missing_bytes);
    return args->partial->data + args->partial_bytes;
}

void large_args_resolve(const struct large_args *args, struct bytes *argv) {
    must(args->missing_bytes == 0);
    for (size_t i = 0; i < args->blobs.count; i++) {
        struct resp_pending_arg place = args->places.items[i];
        argv[place.index] = bytes_of(args->blobs.items[i]->data, place.len);
    }
}
