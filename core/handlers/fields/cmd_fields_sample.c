/* cmd_fields_sample.c: the reply of HRANDFIELD, and of SRANDMEMBER for a set with TTLs.
 *
 * As in Redis, expired fields are removed first, so that every sample is a live field. A read that may not remove them,
 * as on a replica, discards a reply that contains one and draws again, which keeps the sample uniform. Only after
 * SAMPLE_ATTEMPTS does it pay for a copy of the value without them. */
#include "core/base/min_max.h"
#include "core/handlers/fields/cmd_fields.h"

enum {
    SAMPLE_BATCH = 4096, /* samples per call of hash_sample, each of which reads a small hash once */
    SAMPLE_ATTEMPTS = 8,
};

struct sample_reply {
    struct resp_out *out;
    int64_t live_from_ms; /* see set_is_live */
    bool has_values;
    bool has_expired; /* an expired field was drawn */
};

static void reply_sampled_item(void *ctx, const struct hash_item *item) {
    struct sample_reply *reply = ctx;
    struct resp_out *out = reply->out;
    reply->has_expired |= !set_is_live(item->expire_ms, reply->live_from_ms);
    if (reply->has_expired)
        return;
    if (reply->has_values && out->proto >= 3)
        resp_array(out, 2);
    resp_bulk(out, item->field);
    if (reply->has_values)
        resp_bulk(out, item->value);
}

/* Replies with a sample of `e`, which may be NULL. Returns false, without a reply, if it has drawn an expired field. */
static bool try_sample(struct exec *x, const struct entry *e, struct cmd_fields_sample sample) {
    if (e == NULL || hash_count(e) == 0 || sample.count == 0) {
        if (sample.has_count)
            resp_array(x->out, 0);
        else
            resp_null(x->out);
        return true;
    }
    if (!cmd_check_sample_count(x, sample.count))
        return true;
    size_t wanted = sample.count < 0 ? (size_t)-sample.count : MIN_OF((size_t)sample.count, hash_count(e));
    struct sample_reply reply = {x->out, cmd_fields_live_from_ms(x), sample.has_values, false};
    struct hash_visitor visitor = {reply_sampled_item, &reply};
    size_t mark = resp_defer(x->out);
    if (sample.has_count)
        resp_array(x->out, sample.has_values && x->out->proto < 3 ? 2 * wanted : wanted);
    if (sample.has_count && sample.count > 0) {
        hash_sample_distinct(e, wanted, &x->engine->rng, visitor);
        wanted = 0;
    }
    for (size_t batch; wanted > 0 && !reply.has_expired; wanted -= batch) {
        batch = MIN_OF(wanted, SAMPLE_BATCH);
        if (!exec_spend(x, (int64_t)batch * CMD_ELEMENT_WORK))
            return true;
        hash_sample(e, batch, &x->engine->rng, visitor);
    }
    if (reply.has_expired)
        resp_undo(x->out, mark);
    return !reply.has_expired;
}

void cmd_fields_reply_sample(struct key_view *kv, struct cmd_fields_sample sample) {
    struct exec *x = kv->x;
    if (kv->entry != NULL && field_expiry_is_past(x, entry_field_expire_ms(kv->entry)) &&
        field_expiry_reader_may_delete(kv)) {
        key_edit(kv);
        field_expiry_purge(kv);
        if (exec_is_stopped(x))
            return;
    }
    /* Drawing a large sample again would cost more than the copy. */
    int attempts = sample.count > SAMPLE_BATCH || sample.count < -SAMPLE_BATCH ? 1 : SAMPLE_ATTEMPTS;
    while (attempts-- > 0)
        if (try_sample(x, kv->entry, sample))
            return;
    struct entry *copy = entry_dup(kv->entry, kv->key);
    if (!cmd_require(x, copy != NULL, REPLY_ERR_OOM))
        return;
    field_expiry_purge_copy(x, copy);
    if (!exec_is_stopped(x))
        must(try_sample(x, copy, sample));
    entry_free(copy);
}
