/* exec_batch.c: collecting commands for EXEC. */
#include "shards/request/exec_batch.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "shards/request/key_list.h"
#include "shards/runtime/request.h"

struct exec_batch *exec_batch_new(void) {
    return mem_zalloc(sizeof(struct exec_batch));
}

void exec_batch_free(struct exec_batch *bundle) {
    for (unsigned i = 0; i < bundle->count; i++)
        mem_free(bundle->items[i].argv);
    for (unsigned i = 0; i < bundle->watched.count; i++)
        mem_free((void *)(uintptr_t)bundle->watched.items[i].name.ptr);
    key_list_deinit(&bundle->watched);
    key_list_deinit(&bundle->keys);
    mem_free(bundle->items);
    mem_free(bundle);
}

void exec_batch_add(struct exec_batch *bundle, const struct command *command, int argc,
                    const struct bytes *argv) {
    if (bundle->count == bundle->cap) {
        bundle->cap = bundle->cap ? bundle->cap * 2 : 8;
        bundle->items = mem_realloc(bundle->items, bundle->cap * sizeof *bundle->items);
    }
    struct bytes *copy = request_copy_args(argc, argv);
    bundle->items[bundle->count++] = (struct exec_batch_item){command, argc, copy};
    bundle->bytes += mem_usable(copy);
    bundle->flags |= command->flags;
}

struct exec_batch *exec_batch_of(int argc, const struct bytes *argv) {
    struct exec_batch *bundle;
    must(argc == 2 && argv[1].len == sizeof bundle);
    memcpy(&bundle, argv[1].ptr, sizeof bundle);
    return bundle;
}

unsigned exec_batch_key_hashes(const struct exec_batch *bundle, uint64_t seed, uint64_t *hashes,
                               unsigned max) {
    for (unsigned i = 0; i < bundle->keys.count && i < max; i++)
        hashes[i] = keyhash_hash(bundle->keys.items[i].name, seed);
    return bundle->keys.count;
}
