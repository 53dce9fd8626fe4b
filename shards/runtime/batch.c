/* batch.c: allocates batches and encodes requests into them; batch_run.c decodes and executes them. */
#include "shards/runtime/batch.h"

#include "core/base/mem.h"

struct batch *batch_new(unsigned from) {
    struct batch *batch = mem_zalloc(sizeof *batch);
    batch->from = from;
    return batch;
}

void batch_free(struct batch *batch) {
    mem_free(batch->items);
    mem_free(batch->results);
    buf_deinit(&batch->args);
    buf_deinit(&batch->replies);
    mem_free(batch);
}

void batch_reset(struct batch *batch) {
    batch->count = 0;
    batch->commit_member = NULL;
    buf_clear(&batch->args, BATCH_KEEP_BYTES);
    buf_clear(&batch->replies, BATCH_KEEP_BYTES);
}

static char *batch_put_u32(char *to, size_t value) {
    must(value <= UINT32_MAX);
    uint32_t word = (uint32_t)value;
    memcpy(to, &word, sizeof word);
    return to + sizeof word;
}

static void batch_put_args(struct batch *batch, const struct request *r) {
    size_t need = sizeof(uint32_t);
    for (int i = 0; i < r->argc; i++)
        need += sizeof(uint32_t) + r->argv[i].len;
    char *to = batch_put_u32(buf_room(&batch->args, need), (size_t)r->argc);
    for (int i = 0; i < r->argc; i++)
        to = bytes_copy_short(batch_put_u32(to, r->argv[i].len), r->argv[i]);
    buf_commit(&batch->args, need);
}

ATTR_COLD static void batch_grow(struct batch *batch) {
    batch->cap = batch->cap ? batch->cap * 2 : 16;
    batch->items = mem_realloc(batch->items, batch->cap * sizeof *batch->items);
    batch->results = mem_realloc(batch->results, batch->cap * sizeof *batch->results);
}

ATTR_LINK_INLINE void batch_add(struct batch *batch, const struct request *r) {
    if (UNLIKELY(batch->count == batch->cap))
        batch_grow(batch);
    struct batch_item *item = &batch->items[batch->count++];
    *item = (struct batch_item){
        /* Copy field by field, as just written: a load that spans two recent stores stalls the CPU. */
        .to.conn = r->to.conn,
        .to.slot = r->to.slot,
        .to.fanout = r->to.fanout,
        .to.part = r->to.part,
        .to.coordinator = r->to.coordinator,
        .hash = r->hash,
        .db = r->db,
        .user = r->user,
        .command = r->command->id,
        .proto = r->proto,
        .flags = r->flags,
    };
    batch_put_args(batch, r);
}
