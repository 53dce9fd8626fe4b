/* batch.c: allocates batches and encodes requests into them; batch_run.c decodes and executes them. */
#include "shards/runtime/batch.h"

#include "core/base/buf_ref.h"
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
    batch->args.len = 0;
    buf_truncate(&batch->replies, 0);
    if (LIKELY(batch->args.cap + batch->replies.cap <= BATCH_KEEP_BYTES))
        return;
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
ATTR_LINK_INLINE void batch_add_args(struct batch *batch, const struct bytes *args, size_t count,
                                     const struct blob_list *blobs) {
    const struct bytes *arg = args, *end = args + count;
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

ATTR_LINK_INLINE struct batch_item *batch_add_item(struct batch *batch) {
    uint32_t at = batch->count++;
    if (UNLIKELY(at == batch->cap))
        batch_grow(batch);
    return &batch->items[at];
}

/* Copies field by field, as the request was just written: a load that spans two recent stores stalls the CPU. */
ATTR_LINK_INLINE void batch_item_init(struct batch_item *item, const struct request *r) {
    *item = (struct batch_item){
        .to = {r->to.conn, r->to.position, r->to.fanout, r->to.part, r->to.coordinator, 0},
        .hash = r->hash,
        .argc = r->argc,
        .db = r->db,
        .user = r->user,
        .charged_user = r->charged_user,
        .slot_check = r->slot_check,
        .flags = r->flags,
        .proto = r->proto,
        .kind = BATCH_COMMAND,
        .command = r->command->id,
    };
    if (UNLIKELY(r->multi != NULL)) {
        item->kind = BATCH_EXEC;
        item->multi = r->multi;
    }
}
