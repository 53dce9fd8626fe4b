/* cmd_json_read.c: the commands that report one fact about each match, or about the first of a legacy path.
 *
 * Their errors differ without any pattern, so each command lists its own in a struct reading. Source: the replies of
 * RedisJSON 8.8.0. */
#include "core/base/min_max.h"
#include "core/types/json/cmd_json.h"

#include "core/types/json/errors.def"

struct reading {
    void (*reply)(const struct reading *how, struct json_call *call, const struct json_value *v);
    unsigned kinds;                 /* the kinds of value (JSON_KIND) that `reply` accepts */
    const struct reply_err *no_key; /* the reply to a missing key, unless the path is a legacy path */
    /* The errors with a legacy path. If `no_match` is JSON_REPLY_NIL, an invalid path also gets nil. */
    const struct reply_err *legacy_no_key, *no_match, *wrong_kind;
    /* JSON.ARRINDEX */
    const struct json_value *wanted;
    int64_t start, stop;
};

static void reply_matches(const struct reading *how, struct json_call *call) {
    struct resp_out *out = call->x->out;
    const struct json_matches *matches = &call->matches;
    bool is_legacy = call->path.is_legacy;
    size_t mark = resp_defer(out);
    if (!is_legacy)
        resp_array(out, matches->count);
    else if (matches->count == 0)
        (void)json_reply_error(call->x, how->no_match);
    for (size_t i = 0; i < matches->count && json_call_reply_fits(call, mark); i++) {
        const struct json_value *v = matches->at[i].value;
        if ((how->kinds >> json_value_kind(v) & 1) != 0)
            how->reply(how, call, v);
        else
            (void)json_reply_error(call->x, is_legacy ? how->wrong_kind : JSON_REPLY_NIL);
        if (matches->steps_left == 0) {
            resp_undo(out, mark);
            resp_err(out, REPLY_ERR_JSON_STEPS);
            return;
        }
    }
}

static void read_key(const struct reading *how, struct json_call *call, struct bytes path) {
    bool is_legacy = call->matches.wants_one = json_path_is_legacy(path);
    if (call->doc.block == NULL) {
        (void)json_reply_error(call->x, is_legacy ? how->legacy_no_key : how->no_key);
    } else if (json_call_parse(call, path)) {
        if (json_call_match(call))
            reply_matches(how, call);
    } else if (is_legacy && how->no_match == JSON_REPLY_NIL && !call->path.may_be_newer) {
        resp_null(call->x->out);
    } else {
        json_call_refuse_path(call);
    }
}

static void run_reading(struct exec *x, const struct reading *how) {
    struct json_call call;
    if (json_call_open(&call, x, x->argv[1], false))
        read_key(how, &call, json_arg_path(x, 2));
    json_call_close(&call);
}

static void reply_length([[maybe_unused]] const struct reading *how, struct json_call *call,
                         const struct json_value *v) {
    resp_int(call->x->out,
             (int64_t)(json_value_is_container(v) ? json_value_count(v) : json_value_string(v).len));
}

/* JSON.STRLEN key [path] */
void cmd_json_strlen(struct exec *x) {
    run_reading(x, &(struct reading){.reply = reply_length,
                                     .kinds = JSON_KIND(STRING),
                                     .no_key = REPLY_ERR_JSON_NO_KEY,
                                     .legacy_no_key = JSON_REPLY_NIL,
                                     .no_match = REPLY_ERR_JSON_NO_PATH,
                                     .wrong_kind = REPLY_ERR_JSON_WANTS_STRING});
}

/* JSON.ARRLEN key [path] */
void cmd_json_arrlen(struct exec *x) {
    run_reading(x, &(struct reading){.reply = reply_length,
                                     .kinds = JSON_KIND(ARRAY),
                                     .no_key = REPLY_ERR_JSON_NO_KEY,
                                     .legacy_no_key = JSON_REPLY_NIL,
                                     .no_match = REPLY_ERR_JSON_NO_PATH,
                                     .wrong_kind = REPLY_ERR_JSON_NO_ARRAY});
}

/* JSON.OBJLEN key [path] */
void cmd_json_objlen(struct exec *x) {
    run_reading(x, &(struct reading){.reply = reply_length,
                                     .kinds = JSON_KIND(OBJECT),
                                     .no_key = REPLY_ERR_JSON_NO_OBJECT,
                                     .legacy_no_key = JSON_REPLY_NIL,
                                     .no_match = JSON_REPLY_NIL,
                                     .wrong_kind = REPLY_ERR_JSON_WANTS_OBJECT});
}

static void reply_names([[maybe_unused]] const struct reading *how, struct json_call *call,
                        const struct json_value *v) {
    struct json_iter it;
    resp_array(call->x->out, json_value_count(v));
    for (json_iter_init(&it, v, 0, NULL); json_iter_next(&it);) {
        must(it.name != NULL);
        resp_bulk(call->x->out, json_value_string(it.name));
    }
}

/* JSON.OBJKEYS key [path] */
void cmd_json_objkeys(struct exec *x) {
    run_reading(x, &(struct reading){.reply = reply_names,
                                     .kinds = JSON_KIND(OBJECT),
                                     .no_key = REPLY_ERR_JSON_NO_KEY,
                                     .legacy_no_key = JSON_REPLY_NIL,
                                     .no_match = JSON_REPLY_NIL,
                                     .wrong_kind = REPLY_ERR_JSON_NO_OBJECT});
}

static void reply_nested([[maybe_unused]] const struct reading *how, struct json_call *call,
                         const struct json_value *v) {
    (void)json_reply_value(call->x->out, v, JSON_AS_RESP, NULL, 0);
}

/* JSON.RESP key [path] */
void cmd_json_resp(struct exec *x) {
    run_reading(x, &(struct reading){.reply = reply_nested,
                                     .kinds = JSON_KINDS_ALL,
                                     .no_key = JSON_REPLY_NIL,
                                     .legacy_no_key = JSON_REPLY_NIL,
                                     .no_match = REPLY_ERR_JSON_NO_PATH});
}

static void reply_type([[maybe_unused]] const struct reading *how, struct json_call *call,
                       const struct json_value *v) {
    static const char *const names[] = {"null", "boolean", "integer", "number", "string", "array", "object"};
    resp_bulk_cstr(call->x->out, names[json_value_kind(v)]);
}

/* JSON.TYPE key [path]. In RESP3 a reply that is not an error is inside one more array. */
void cmd_json_type(struct exec *x) {
    size_t mark = resp_defer(x->out);
    uint64_t errors = x->out->errors;
    run_reading(x, &(struct reading){.reply = reply_type,
                                     .kinds = JSON_KINDS_ALL,
                                     .no_key = JSON_REPLY_NIL,
                                     .legacy_no_key = JSON_REPLY_NIL,
                                     .no_match = JSON_REPLY_NIL});
    if (x->out->proto >= 3 && x->out->errors == errors)
        resp_defer_array(x->out, mark, 1);
}

/* A stop of 0 means the end. As in Redis, a start beyond the end means the last element. */
static void reply_index(const struct reading *how, struct json_call *call, const struct json_value *v) {
    int64_t count = json_value_count(v);
    int64_t start = how->start < 0 ? how->start + count : MIN_OF(how->start, count - 1);
    int64_t stop = how->stop > 0 ? how->stop : how->stop + count;
    int64_t found = -1;
    uint64_t steps = 0;
    struct json_iter it;
    json_iter_init(&it, v, (uint32_t)MAX_OF(start, 0), NULL);
    while (found < 0 && json_iter_next(&it) && it.index < stop)
        found = json_value_equal(it.value, how->wanted, true, &steps) ? (int64_t)it.index : -1;
    (void)json_call_spend(call, steps);
    resp_int(call->x->out, found);
}

/* JSON.ARRINDEX key path value [start [stop]]. No integer equals a double here, so 1 does not find 1.0. */
void cmd_json_arrindex(struct exec *x) {
    struct json_build wanted;
    struct reading how = {.reply = reply_index,
                          .kinds = JSON_KIND(ARRAY),
                          .no_key = REPLY_ERR_JSON_NO_PATH,
                          .legacy_no_key = REPLY_ERR_JSON_NO_PATH,
                          .no_match = REPLY_ERR_JSON_NO_PATH,
                          .wrong_kind = REPLY_ERR_JSON_WANTS_ARRAY};
    if (x->argc > 6) {
        cmd_reply_arity(x);
        return;
    }
    if ((x->argc > 4 && !json_arg_int(x, 4, &how.start)) || (x->argc > 5 && !json_arg_int(x, 5, &how.stop)))
        return;
    if (json_arg_value(x, 3, NULL, &wanted)) {
        how.wanted = json_build_value(&wanted);
        run_reading(x, &how);
    }
    json_build_deinit(&wanted);
}

static void reply_bytes([[maybe_unused]] const struct reading *how, struct json_call *call,
                        const struct json_value *v) {
    bool is_root = v == json_doc_root(call->doc);
    size_t bytes = is_root ? json_doc_bytes(call->doc) : json_doc_value_bytes(v, SIZE_MAX);
    (void)json_call_spend(call, is_root ? 0 : bytes / 2);
    resp_int(call->x->out, (int64_t)bytes);
}

/* JSON.DEBUG MEMORY key [path] */
void cmd_json_debug_memory(struct exec *x) {
    static const struct reading how = {
        .reply = reply_bytes, .kinds = JSON_KINDS_ALL, .no_match = REPLY_ERR_JSON_NO_PATH};
    struct bytes path = json_arg_path(x, 3);
    struct json_call call;
    if (json_call_open(&call, x, x->argv[2], false)) {
        if (call.doc.block != NULL)
            read_key(&how, &call, path);
        else if (json_path_is_legacy(path))
            resp_int(x->out, 0);
        else
            resp_array(x->out, 0);
    }
    json_call_close(&call);
}

/* JSON.DEBUG HELP */
void cmd_json_debug(struct exec *x) {
    if (!bytes_is_word(x->argv[1], "help")) {
        resp_err(x->out, REPLY_ERR_JSON_SUBCOMMAND);
        return;
    }
    resp_array(x->out, 2);
    resp_bulk_cstr(x->out, "MEMORY <key> [path] - reports memory usage");
    resp_bulk_cstr(x->out, "HELP                - this message");
}
