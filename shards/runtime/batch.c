/* batch.c: allocates batches and encodes requests into them; batch_run.c decodes and executes them. */
#include "shards/runtime/batch.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"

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

ATTR_LINK_INLINE void batch_reset(struct batch *batch) {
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

/* Appends the arguments [arg, end), of any size, and makes room for them. */
ATTR_NOINLINE static void batch_put_any_args(struct batch *batch, const struct bytes *arg,
                                             const struct bytes *end, const struct blob_list *blobs) {
    for (; arg != end; arg++) {
        must(arg->len <= UINT32_MAX);
        uint32_t len = (uint32_t)arg->len;
        buf_put(&batch->args, &len, sizeof len);
        if (len < BLOB_SHARE_MIN_BYTES) {
            buf_put_bytes(&batch->args, *arg);
            continue;
        }
        const char *data = blob_list_keep(&batch->blobs, blobs, *arg).ptr;
        buf_put(&batch->args, &data, sizeof data);
    }
}

/* One comparison per argument shows both that it fits, and that it is too short for a blob. */
ATTR_HOT_INLINE void batch_put_args(struct batch *batch, const struct request *r,
                                    const struct blob_list *blobs) {
    const struct bytes *arg = r->argv, *end = arg + r->argc;
    char *text = batch->args.ptr;
    size_t at = batch->args.len, limit = MIN_OF(batch->args.cap, at + BLOB_SHARE_MIN_BYTES);
    for (; arg != end; arg++) {
        uint32_t len = (uint32_t)arg->len;
        size_t next = at + sizeof len + arg->len;
        if (UNLIKELY(next > limit))
            break;
        bytes_copy_short(text + at + sizeof len, *arg);
        memcpy(text + at, &len, sizeof len);
        at = next;
    }
    batch->args.len = at;
    if (UNLIKELY(arg != end))
        batch_put_any_args(batch, arg, end, blobs);
}

ATTR_COLD static void batch_grow(struct batch *batch) {
    batch->cap = batch->cap ? batch->cap * 2 : 16;
    batch->items = mem_realloc_uncounted(batch->items, batch->cap * sizeof *batch->items);
    batch->results = mem_realloc_uncounted(batch->results, batch->cap * sizeof *batch->results);
}

ATTR_LINK_INLINE void batch_add(struct batch *batch, const struct request *r, uint32_t sequence,
                                const struct blob_list *blobs) {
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
        .to.sequence = sequence,
        .hash = r->hash,
        .argc = r->argc,
        .db = r->db,
        .user = r->user,
        .command = r->command->id,
        .proto = r->proto,
        .flags = r->flags,
        .slot_check = r->slot_check,
        .kind = BATCH_COMMAND,
    };
    if (UNLIKELY(r->multi != NULL)) {
        item->kind = BATCH_EXEC;
        item->multi = r->multi;
    }
    batch_put_args(batch, r, blobs);
}

void batch_add_callback(struct batch *batch, struct callback *callback, uint32_t sequence) {
    if (UNLIKELY(batch->count == batch->cap))
        batch_grow(batch);
    batch->items[batch->count++] =
        (struct batch_item){.to.sequence = sequence, .kind = BATCH_CALLBACK, .callback = callback};
}
