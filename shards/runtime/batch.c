/* batch.c: allocates batches and encodes requests into them; batch_run.c decodes and executes them. */
#include "shards/runtime/batch.h"

#include "core/base/mem.h"

struct batch *batch_new(unsigned from) {
    struct batch *batch = mem_zalloc_aligned_uncounted(sizeof *batch, CACHE_LINE_BYTES);
    batch->from = from;
    return batch;
}

void batch_free(struct batch *batch) {
    mem_free(batch->items);
    mem_free(batch->results);
    buf_deinit(&batch->args);
    buf_deinit(&batch->replies);
    DYNARRAY_DEINIT(&batch->timings);
    blob_list_deinit(&batch->blobs);
    mem_free(batch);
}

void batch_reset(struct batch *batch) {
    batch->count = 0;
    batch->is_prefetched = batch->has_large_replies = false;
    batch->commit_member = NULL;
    if (UNLIKELY(batch->estimated_work != 0)) {
        batch->estimated_work = batch->timings_done = 0;
        batch->timings.count = 0;
        if (batch->timings.capacity * sizeof *batch->timings.items > BATCH_KEEP_BYTES)
            DYNARRAY_DEINIT(&batch->timings);
    }
    buf_clear(&batch->args, BATCH_KEEP_BYTES);
    buf_clear(&batch->replies, BATCH_KEEP_BYTES);
}

static char *batch_put_u32(char *to, size_t value) {
    must(value <= UINT32_MAX);
    uint32_t word = (uint32_t)value;
    memcpy(to, &word, sizeof word);
    return to + sizeof word;
}

ATTR_NOINLINE static void batch_put_long_args(struct batch *batch, int argc, const struct bytes *argv,
                                              const struct blob_list *blobs) {
    char word[sizeof(uint32_t)];
    batch_put_u32(word, (size_t)argc);
    buf_put(&batch->args, word, sizeof word);
    for (int i = 0; i < argc; i++) {
        batch_put_u32(word, argv[i].len);
        buf_put(&batch->args, word, sizeof word);
        if (argv[i].len < BLOB_SHARE_MIN_BYTES) {
            buf_put_bytes(&batch->args, argv[i]);
            continue;
        }
        const char *data = blob_list_keep(&batch->blobs, blobs, argv[i]).ptr;
        buf_put(&batch->args, &data, sizeof data);
    }
}

static void batch_put_args(struct batch *batch, const struct request *r, const struct blob_list *blobs) {
    size_t need = sizeof(uint32_t);
    for (int i = 0; i < r->argc; i++)
        need += sizeof(uint32_t) + r->argv[i].len;
    if (UNLIKELY(need >= BLOB_SHARE_MIN_BYTES)) {
        batch_put_long_args(batch, r->argc, r->argv, blobs);
        return;
    }
    char *to = batch_put_u32(buf_room(&batch->args, need), (size_t)r->argc);
    for (int i = 0; i < r->argc; i++)
        to = bytes_copy_short(batch_put_u32(to, r->argv[i].len), r->argv[i]);
    buf_commit(&batch->args, need);
}

ATTR_COLD static void batch_grow(struct batch *batch) {
    batch->cap = batch->cap ? batch->cap * 2 : 16;
    batch->items = mem_realloc_uncounted(batch->items, batch->cap * sizeof *batch->items);
    batch->results = mem_realloc_uncounted(batch->results, batch->cap * sizeof *batch->results);
}

ATTR_LINK_INLINE void batch_add(struct batch *batch, const struct request *r, const struct blob_list *blobs) {
    if (UNLIKELY(batch->count == batch->cap))
        batch_grow(batch);
    struct batch_item *item = &batch->items[batch->count++];
    *item = (struct batch_item){
        /* Copy field by field, as just written: a load that spans two recent stores stalls the CPU. */
        .to.conn = r->to.conn,
        .to.position = r->to.position,
        .to.fanout = r->to.fanout,
        .to.part = r->to.part,
        .to.coordinator = r->to.coordinator,
        .hash = r->hash,
        .db = r->db,
        .user = r->user,
        .command = r->command->id,
        .proto = r->proto,
        .flags = r->flags,
        .slot_check = r->slot_check,
    };
    if (UNLIKELY(r->multi != NULL)) {
        item->kind = BATCH_EXEC;
        item->multi = r->multi;
    }
    batch_put_args(batch, r, blobs);
}

void batch_add_callback(struct batch *batch, struct callback *callback) {
    if (UNLIKELY(batch->count == batch->cap))
        batch_grow(batch);
    batch->items[batch->count++] = (struct batch_item){.kind = BATCH_CALLBACK, .callback = callback};
}
