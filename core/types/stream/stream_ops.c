/* stream_ops.c: the value_ops of streams, and their consistency check. */
#include "core/types/stream/stream_ops.h"

#include "core/base/mem.h"
#include "core/types/stream/stream_group.h"
#include "core/types/stream/stream_idmp.h"
#include "core/types/stream/stream_iter.h"
#include "core/types/stream/stream_node.h"
#include "core/value/digest.h"

static bool stream_free_step(void *object, uint8_t encoding, struct budget *budget) {
    struct stream *s = object;
    struct stream_node node;
    (void)encoding;
    if (cow_abandon(&s->cow))
        return true;
    for (; budget_has_left(budget) && ordset_pop_last(&s->log, &node);
         budget_charge(budget, BUDGET_BLOCK_WORK))
        listpack_free(node.lp);
    if (s->log.count > 0 || !stream_groups_free_step(s, budget) || !stream_idmp_free_step(s, budget))
        return false;
    mem_free(s);
    return true;
}

void stream_free(struct stream *s) {
    bool is_freed = stream_free_step(s, STREAM_ENCODING, BUDGET_UNLIMITED);
    must(is_freed);
}

static void ops_free(void *object, uint8_t encoding) {
    (void)encoding;
    stream_free(object);
}

static size_t ops_bytes(const void *object, uint8_t encoding) {
    const struct stream *s = object;
    (void)encoding;
    return s->bytes;
}

static size_t ops_free_effort(const void *object, uint8_t encoding) {
    const struct stream *s = object;
    (void)encoding;
    /* Estimate the groups' allocations from the total size. */
    return 1 + s->log.count + s->bytes / 2048;
}

static void *ops_dup(const void *object, uint8_t encoding) {
    const struct stream *from = object;
    struct stream *to = stream_new();
    struct ordset_iter pos;
    (void)encoding;
    for (struct stream_node *node = ordset_seek_first(&from->log, &pos); node != NULL;
         node = ordset_next(&pos))
        stream_put_node(to, node->first, listpack_dup(node->lp), 0);
    to->length = from->length;
    to->entries_added = from->entries_added;
    to->last_id = from->last_id;
    to->first_id = from->first_id;
    to->max_deleted_id = from->max_deleted_id;
    stream_groups_dup(from, to);
    stream_idmp_dup(from, to);
    return to;
}

static const char *ops_encoding_name(const void *object, uint8_t encoding) {
    (void)object, (void)encoding;
    return "stream";
}

/* Digests the entries in order, with IDs formatted as "ms.seq". Groups are not included. */
static void ops_digest(const void *object, uint8_t encoding, struct digest *digest) {
    struct stream_iter it;
    struct bytes field;
    struct bytes value;
    (void)encoding;
    stream_iter_init(&it, object, STREAM_ID_MIN, STREAM_ID_MAX, false);
    while (stream_iter_next(&it)) {
        char text[STREAM_ID_TEXT_MAX];
        size_t len = stream_id_text(it.id, text);
        *(char *)memchr(text, '-', len) = '.';
        digest_mix(digest, bytes_of(text, len));
        for (size_t i = 0; i < it.pair_count; i++) {
            stream_iter_pair(&it, &field, &value);
            digest_mix(digest, field);
            digest_mix(digest, value);
        }
    }
}

static void ops_check(const void *object, uint8_t encoding) {
    (void)encoding;
    stream_check(object);
}

static struct cow **ops_cow(void *object, uint8_t encoding) {
    (void)encoding;
    return &((struct stream *)object)->cow;
}

const struct value_ops stream_value_ops = {
    .free = ops_free,
    .free_step = stream_free_step,
    .bytes = ops_bytes,
    .free_effort = ops_free_effort,
    .due_ms = stream_idmp_due_ms,
    .drop_records = stream_idmp_drop_expired,
    .defrag = stream_defrag,
    .dup = ops_dup,
    .cow = ops_cow,
    .encoding_name = ops_encoding_name,
    .digest = ops_digest,
    .check = ops_check,
};

/* ---- inspection ---- */

void stream_check(const struct stream *s) {
    struct ordset_iter pos;
    struct stream_iter it;
    struct stream_id before = STREAM_ID_MIN;
    size_t bytes = mem_usable(s) + ordset_check(&s->log) + stream_groups_check(s) + stream_idmp_check(s);
    uint64_t length = 0;
    bool is_first = true;
    for (struct stream_node *node = ordset_seek_first(&s->log, &pos); node != NULL;
         node = ordset_next(&pos)) {
        struct stream_node_summary found;
        listpack_check(node->lp);
        must(stream_node_is_valid(node->lp, node->first, &found));
        must(found.live > 0);                                         /* I1 */
        must(found.is_ordered);                                       /* I2 */
        must(is_first || stream_id_compare(before, node->first) < 0); /* I2 */
        must(!listpack_has_ambiguous(node->lp) || stream_may_be_ambiguous(s));
        bytes += mem_usable(node->lp);
        length += found.live;
        before = found.last;
        is_first = false;
    }
    must(stream_id_compare(before, s->last_id) <= 0); /* I2 */
    must(length == s->length);                        /* I1 */
    must(bytes == s->bytes);                          /* I4 */
    stream_iter_init(&it, s, STREAM_ID_MIN, STREAM_ID_MAX, false);
    struct stream_id first = stream_iter_next(&it) ? it.id : STREAM_ID_MIN;
    must(stream_id_compare(first, s->first_id) == 0); /* I3 */
}
