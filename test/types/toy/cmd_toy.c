/* cmd_toy.c: the commands of the toy type. All writes are deterministic and are propagated verbatim. */
#include "core/handlers/cmd.h"
#include "test/types/toy/config.h"
#include "test/types/toy/toy.h"

#include "test/types/toy/errors.def"

/* Returns the open key's value if argv[2] is one of its indexes. Otherwise replies with an error. */
static struct toy *find_counter(struct key_view *kv, uint64_t *index_out) {
    *index_out = 0;
    if (!key_check_type(kv, VALUE_TOY))
        return NULL;
    struct toy *toy = kv->entry != NULL ? entry_object(kv->entry) : NULL;
    if (toy != NULL && num_parse_uint(kv->x->argv[2], index_out) && *index_out < toy->counters->len)
        return toy;
    resp_err(kv->x->out, REPLY_ERR_TOY_INDEX);
    return NULL;
}

/* TOY.GET key index */
void cmd_toy_get(struct exec *x) {
    struct key_view kv;
    uint64_t index;
    (void)key_open_read(x, x->argv[1], &kv);
    const struct toy *toy = find_counter(&kv, &index);
    if (toy != NULL)
        resp_int(x->out, toy->counters->data[index]);
}

/* TOY.INCR key index */
void cmd_toy_incr(struct exec *x) {
    struct key_view kv;
    uint64_t index;
    (void)key_open_write(x, x->argv[1], &kv);
    struct toy *toy = find_counter(&kv, &index);
    if (toy == NULL)
        return;
    unsigned char *counter = flat_edit(&toy->cow, toy->counters, index, 1);
    resp_int(x->out, ++*counter);
    toy->total++;
    key_swap(&kv, kv.entry);
    effect_put_verbatim(&kv);
    exec_event(&kv, EVENT_MODULE, "toy.incr");
}

static void replace_counters(struct toy *toy, struct flat *counters) {
    memcpy(counters->data, toy->counters->data,
           counters->len < toy->counters->len ? counters->len : toy->counters->len);
    cow_note_new(&toy->cow, counters);
    cow_free(&toy->cow, toy->counters);
    toy->counters = counters;
}

/* TOY.RESIZE key count. It publishes no event. */
void cmd_toy_resize(struct exec *x) {
    struct key_view kv;
    uint64_t count;
    (void)key_open_write(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_TOY))
        return;
    struct toy *toy = kv.entry != NULL ? entry_object(kv.entry) : NULL;
    bool may_shrink = config_toy(x->engine->config)->toy_resize == TOY_RESIZE_ANY || exec_is_replay(x);
    uint64_t count_min = toy == NULL || may_shrink ? 1 : toy->counters->len;
    if (!num_parse_uint(x->argv[2], &count) || count < count_min || count > TOY_COUNTERS_MAX) {
        resp_err(x->out, REPLY_ERR_TOY_COUNT);
        return;
    }
    struct flat *counters = flat_try_new(count);
    if (counters == NULL) {
        cmd_reply_no_memory(x);
        return;
    }
    if (toy == NULL) {
        key_put(&kv, toy_new(kv.key, counters, 0));
    } else {
        replace_counters(toy, counters);
        key_swap(&kv, kv.entry);
    }
    effect_put_verbatim(&kv);
    resp_ok(x->out);
}
