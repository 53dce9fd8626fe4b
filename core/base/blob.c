/* blob.c: allocates and releases blobs, and keeps lists of them.
 *
 * Only strings in keys, requests and replies are shared. The elements of collections, the values that scripts handle
 * and the effects for the AOF are copied. */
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

static size_t list_capacity(const struct blob_list *list) {
    return (size_t)1 << (63 - __builtin_clzll(2 * list->count - 1)); /* the next power of two */
}

/* Returns the slot of the index that has the blob, or else a free one. The index is a hash table by address. */
static struct blob **find_index_slot(const struct blob_list *list, const char *data) {
    size_t capacity = list_capacity(list), mask = 2 * capacity - 1;
    struct blob **index = list->items + capacity;
    size_t slot = (size_t)((uintptr_t)data * UINT64_C(0x9e3779b97f4a7c15) >> 32) & mask;
    while (index[slot] != NULL && index[slot]->data != data)
        slot = (slot + 1) & mask;
    return &index[slot];
}

void blob_list_add(struct blob_list *list, struct blob *blob) {
    size_t indexed = list->count++;
    if ((indexed & (indexed - 1)) == 0) { /* the list was full */
        size_t capacity = list_capacity(list);
        list->items = mem_realloc(list->items, 3 * capacity * sizeof(struct blob *));
        memset(list->items + capacity, 0, 2 * capacity * sizeof(struct blob *));
        indexed = 0;
    }
    list->items[list->count - 1] = blob;
    for (size_t i = indexed; i < list->count; i++)
        *find_index_slot(list, list->items[i]->data) = list->items[i];
}

struct blob *blob_list_find(const struct blob_list *list, const char *data) {
    return list != NULL && list->count != 0 ? *find_index_slot(list, data) : NULL;
}

struct bytes blob_list_keep(struct blob_list *list, const struct blob_list *from, struct bytes data) {
    struct blob *blob = blob_list_find(from, data.ptr);
    blob = blob ? blob_retain(blob) : blob_new_copy(data);
    blob_list_add(list, blob);
    return bytes_of(blob->data, data.len);
}
