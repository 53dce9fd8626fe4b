/* blob.c: allocates and releases blobs, and keeps lists of them. */
#include "core/base/blob.h"

#include "core/base/mem.h"

static struct blob *blob_init(struct blob *blob) {
    atomic_init(&blob->refs, 1);
    atomic_init(&blob->is_stored, false);
    blob->is_counted = false;
    blob->cow = NULL;
    return blob;
}

struct blob *blob_try_new(size_t bytes) {
    struct blob *blob = mem_try_alloc_uncounted(sizeof *blob + bytes);
    return blob ? blob_init(blob) : NULL;
}

struct blob *blob_new_copy(struct bytes data) {
    struct blob *blob = blob_init(mem_alloc_uncounted(sizeof *blob + data.len));
    memcpy(blob->data, data.ptr, data.len);
    return blob;
}

struct blob *blob_try_resize(struct blob *blob, size_t bytes) {
    dcheck(!blob_is_shared(blob));
    size_t old_bytes = mem_usable(blob);
    blob = mem_try_realloc(blob, sizeof *blob + bytes);
    if (blob != NULL && blob->is_counted)
        mem_adjust_count((int64_t)mem_usable(blob) - (int64_t)old_bytes);
    return blob;
}

void blob_set_stored(struct blob *blob, bool is_stored) {
    atomic_store_explicit(&blob->is_stored, is_stored, memory_order_relaxed);
    if (is_stored == blob->is_counted)
        return;
    int64_t bytes = (int64_t)mem_usable(blob);
    blob->is_counted = mem_adjust_count(is_stored ? bytes : -bytes) && is_stored;
}

size_t blob_capacity(const struct blob *blob) {
    return mem_usable(blob) - sizeof *blob;
}

void blob_release(struct blob *blob) {
    if (blob &&
        (!blob_is_shared(blob) || atomic_fetch_sub_explicit(&blob->refs, 1, memory_order_acq_rel) == 1))
        mem_free(blob);
}

size_t blob_charged_bytes(const struct blob *blob) {
    if (atomic_load_explicit(&blob->is_stored, memory_order_relaxed))
        return 0;
    return mem_usable(blob) / atomic_load_explicit(&blob->refs, memory_order_relaxed);
}

/* ---- lists ---- */

void blob_list_deinit(struct blob_list *list) {
    if (LIKELY(list->count == 0))
        return;
    for (size_t i = 0; i < list->count; i++)
        blob_release(list->items[i]);
    mem_free(list->items);
    *list = (struct blob_list){0};
}

void blob_list_add(struct blob_list *list, struct blob *blob) {
    if ((list->count & (list->count - 1)) == 0) /* the capacity is the next power of two */
        list->items = mem_realloc(list->items, (list->count ? 2 * list->count : 1) * sizeof(struct blob *));
    list->items[list->count++] = blob;
}

struct blob *blob_list_find(const struct blob_list *list, const char *data) {
    for (size_t i = 0; list && i < list->count; i++)
        if (list->items[i]->data == data)
            return list->items[i];
    return NULL;
}

struct bytes blob_list_keep(struct blob_list *list, const struct blob_list *from, struct bytes data) {
    struct blob *blob = blob_list_find(from, data.ptr);
    blob = blob ? blob_retain(blob) : blob_new_copy(data);
    blob_list_add(list, blob);
    return bytes_of(blob->data, data.len);
}
