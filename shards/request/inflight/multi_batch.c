/* multi_batch.c: collecting commands for EXEC. */
#include "shards/request/inflight/multi_batch.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "shards/request/inflight/key_list.h"
#include "shards/runtime/key_locks.h"
#include "shards/runtime/request.h"

struct multi_batch *multi_batch_new(void) {
    return mem_zalloc_uncounted(sizeof(struct multi_batch));
}

void multi_batch_free(struct multi_batch *batch) {
    for (unsigned i = 0; i < batch->count; i++)
        mem_free(batch->items[i].argv);
    for (unsigned i = 0; i < batch->watched.count; i++)
        mem_free((void *)(uintptr_t)batch->watched.items[i].name.ptr);
    key_list_deinit(&batch->watched);
    key_list_deinit(&batch->keys);
    blob_list_deinit(&batch->blobs);
    mem_free(batch->items);
    mem_free(batch);
}

void multi_batch_add(struct multi_batch *batch, const struct command *command, int argc,
                     const struct bytes *argv, const struct blob_list *blobs) {
    if (batch->count == batch->cap) {
        batch->cap = batch->cap ? batch->cap * 2 : 8;
        batch->items = mem_realloc_uncounted(batch->items, batch->cap * sizeof *batch->items);
    }
    size_t first_blob = batch->blobs.count;
    struct bytes *copy = request_share_args(argc, argv, blobs, &batch->blobs);
    for (size_t i = first_blob; i < batch->blobs.count; i++)
        batch->bytes += blob_capacity(batch->blobs.items[i]);
    batch->items[batch->count++] = (struct multi_batch_item){.command = command, .argc = argc, .argv = copy};
    batch->bytes += mem_usable(copy) + sizeof *batch->items;
    batch->flags |= command->flags;
    batch->uses_conn |= command->scope == SCOPE_CONN;
    batch->is_ordered |= command_is_ordered(command);
    batch->publishes |= command->scope == SCOPE_SUBSCRIBERS;
    batch->subscribes |= command->scope == SCOPE_CONN && command->group == GROUP_PUBSUB;
}

unsigned multi_batch_key_hashes(const struct multi_batch *batch, uint64_t seed, uint64_t *hashes,
                                unsigned max) {
    for (unsigned i = 0; i < batch->keys.count && i < max; i++)
        hashes[i] = keyhash_hash(batch->keys.items[i].name, seed);
    bool needs_subscribers = batch->publishes || batch->subscribes;
    if (needs_subscribers && batch->keys.count < max)
        hashes[batch->keys.count] = KEY_LOCKS_SUBSCRIBERS;
    return batch->keys.count + needs_subscribers;
}
