/* cmd_json.c: keys, paths, arguments and replies of the JSON handlers.
 *
 * Almost every JSON command has a key and a path, and does one thing to each value that the path matches. The handlers
 * share the work before and after that. For `JSON.NUMINCRBY k $..n 1` on {"n":1,"a":{"n":"x"}} they are:
 *
 *   1. json_call_open opens the key and grants a work limit, counted in steps: about one for each value visited.
 *   2. json_call_find parses the path and finds the matches, 1 and "x".
 *   3. A write chooses the matches of the right kind, here only the number, and checks its limits (cmd_json_change.c).
 *   4. The handler changes each chosen value, and replies for every match: [2,null].
 *   5. json_change_end stores the document and propagates `JSON.NUMINCRBY k $["n"] 1`.
 *
 * A short path can ask for work or a reply that is far larger than the document, as `$..*..*` does. So both are limited
 * to a fixed allowance plus an amount in proportion to the document. The steps are also spent from the command's budget
 * (exec_spend), so a killed command fails as if it had no steps left.
 *
 * Paths are evaluated as in RedisJSON, for clients and in a replay alike.
 *
 * Unlike in RedisJSON 8.8:
 *
 *   - Errors for invalid JSON and paths have other words. An invalid path among several, or one that is not UTF-8, is
 *     an error, not left out.
 *   - Doubles are parsed and printed exactly, also in an array whose numbers would all fit a narrower type. One in a
 *     thousand has a digit more than needed. FPHA stores the shortest decimal that identifies the rounded number.
 *   - Several paths of GET, and members under FORMAT EXPAND, keep their order. FORMAT BSON and DEBUG DEFRAG_INFO are
 *     errors, and DEBUG MEMORY counts Basalt's own form.
 *   - A write that fails or changes nothing does not abort WATCH. Each key is checked for reading or for writing.
 *   - In cluster mode, MGET and DEBUG MEMORY redirect to a key's node, instead of treating that key as missing.
 *
 *   I1  A write checks everything that can fail before its first change, so an error leaves the document unchanged.
 *   I2  A replayed command has no limit on steps. It has passed the limits of the server that first ran it.
 *   I3  A path that can have several matches is one that command_path_is_query recognizes. ACL checks rely on that. */
#include "core/types/json/cmd_json.h"

#include "core/base/min_max.h"
#include "core/config/sections/clients.h"
#include "core/handlers/cmd_memory.h"
#include "core/json/json_string.h"

#include "core/types/json/errors.def"

enum { STEPS_PER_MATCH = 32 }; /* a command may have one match for this many of its steps */

bool json_reply_error(struct exec *x, const struct reply_err *error) {
    if (error == JSON_REPLY_NIL)
        resp_null(x->out);
    else
        resp_err(x->out, error);
    return false;
}

/* The text of a small document is not measured; its stored size stands for it. */
uint64_t json_call_size(const struct json_call *call) {
    if (call->doc.block == NULL)
        return 0;
    return call->doc.is_large ? json_doc_text_bound(call->doc) : json_value_bytes(call->doc.block);
}

void json_call_grant_steps(struct json_call *call, uint64_t base) {
    call->matches.steps_left =
        exec_is_replay(call->x) ? UINT64_MAX : base + JSON_STEPS_PER_BYTE * json_call_size(call); /* I2 */
    call->matches.count_max = call->matches.steps_left / STEPS_PER_MATCH;
}

bool json_call_spend(struct json_call *call, uint64_t steps) {
    return json_matches_spend(&call->matches, steps);
}

bool json_call_try_open(struct json_call *call, struct exec *x, struct bytes key, bool is_write) {
    *call = (struct json_call){.x = x,
                               .doc.seed = x->engine->hash_seed,
                               .matches = {.wants_places = is_write, .budget = exec_budget(x)}};
    if (!(is_write ? key_open_write(x, key, &call->kv) : key_open_read(x, key, &call->kv)))
        return true;
    if (entry_type(call->kv.entry) != VALUE_JSON)
        return false;
    call->doc = json_doc_of(call->kv.entry, call->doc.seed);
    json_call_grant_steps(call, json_base_steps(x));
    return true;
}

bool json_call_open(struct json_call *call, struct exec *x, struct bytes key, bool is_write) {
    return json_call_try_open(call, x, key, is_write) || json_reply_error(x, REPLY_ERR_JSON_KEY_TYPE);
}

void json_call_close(struct json_call *call) {
    json_path_deinit(&call->path);
    json_matches_deinit(&call->matches);
    mem_free(call->why.ptr);
}

bool json_call_parse(struct json_call *call, struct bytes path) {
    json_path_deinit(&call->path);
    call->why.len = 0;
    bool is_valid = json_path_init(&call->path, path, &call->why);
    dcheck(!is_valid || call->path.is_singular || command_path_is_query(path)); /* I3 */
    return is_valid;
}

void json_call_refuse_path(struct json_call *call) {
    resp_errorf(call->x->out, "ERR invalid path: %.*s", (int)call->why.len, call->why.ptr);
}

bool json_call_match(struct json_call *call) {
    if (!json_path_find(&call->path, json_doc_root(call->doc), &call->matches))
        return json_reply_error(call->x, REPLY_ERR_JSON_STEPS);
    return !call->matches.asks_for_keys || exec_is_replay(call->x) ||
           json_reply_error(call->x, REPLY_ERR_JSON_KEYS_OPERATOR);
}

bool json_call_find(struct json_call *call, struct bytes path) {
    if (json_call_parse(call, path))
        return json_call_match(call);
    json_call_refuse_path(call);
    return false;
}

struct bytes json_arg_path(const struct exec *x, int i) {
    return i != 0 && i < x->argc ? x->argv[i] : BYTES_LIT(".");
}

bool json_arg_int(struct exec *x, int i, int64_t *value_out) {
    return cmd_arg_int_or(x, i, value_out, REPLY_ERR_JSON_WANTS_INTEGER);
}

bool json_arg_value(struct exec *x, int i, const struct json_float_type *floats, struct json_build *build) {
    struct bytes text = x->argv[i];
    struct buf why = {0};
    json_build_init(build, x->engine->hash_seed, text.len);
    if (text.len > JSON_DOC_TEXT_MAX / JSON_TEXT_GROWTH_MAX && !exec_is_replay(x))
        return json_reply_error(x, REPLY_ERR_JSON_SIZE);
    if (!cmd_memory_probe(x, text.len))
        return false;
    enum json_parsed result =
        floats == NULL
            ? json_parse(text, json_build_add, build, &why)
            : json_parse(text, json_float_add, &(struct json_float_filter){floats, build, false}, &why);
    if (LIKELY(result == JSON_PARSED))
        return build->depth_max <= JSON_WRITE_DEPTH_MAX || exec_is_replay(x) ||
               json_reply_error(x, REPLY_ERR_JSON_DEPTH);
    if (result == JSON_STOPPED)
        resp_err(x->out, REPLY_ERR_JSON_FLOAT_RANGE);
    else if (json_string_valid_len(text) != text.len)
        resp_err(x->out, REPLY_ERR_JSON_WANTS_UTF8);
    else
        resp_errorf(x->out, "ERR invalid JSON: %.*s", (int)why.len, why.ptr);
    buf_deinit(&why);
    return false;
}

/* ---- replies ---- */

bool json_arg_format(struct exec *x, int i, const char *text_word, enum json_reply_format *format_out) {
    const char *const words[] = {
        [JSON_AS_TEXT] = text_word, [JSON_AS_EXPAND1] = "EXPAND1", [JSON_AS_EXPAND] = "EXPAND"};
    for (*format_out = 0; *format_out < COUNT_OF(words); ++*format_out)
        if (bytes_equal(x->argv[i], bytes_cstr(words[*format_out])))
            return true;
    return json_reply_error(x, REPLY_ERR_JSON_REPLY_FORMAT);
}

struct json_writer json_reply_writer(const struct resp_out *out, struct buf *text, size_t len_max,
                                     const struct json_format *format) {
    size_t left = resp_bytes_left(out);
    return (struct json_writer){text, MIN_OF(left, len_max), format, 0};
}

void json_reply_check_text(struct resp_out *out, const struct json_writer *w) {
    if (UNLIKELY(w->out->len >= w->len_max) && w->out->len >= resp_bytes_left(out))
        resp_drop(out, w->out->len + 1);
}

static bool reply_text(struct resp_out *out, const struct json_value *v, const struct json_format *format,
                       size_t len_max) {
    struct buf text = {0};
    struct json_writer w = json_reply_writer(out, &text, len_max, format);
    bool fits = json_write(&w, v);
    json_reply_check_text(out, &w);
    if (fits)
        resp_bulk(out, buf_bytes(&text));
    buf_deinit(&text);
    return fits;
}

static void reply_items(struct resp_out *out, const struct json_value *v, enum json_reply_format as) {
    size_t count = json_value_count(v);
    struct json_iter it;
    json_iter_init(&it, v, 0, NULL);
    if (as == JSON_AS_RESP) {
        resp_array(out, 1 + (count << it.is_object));
        resp_simple(out, it.is_object ? BYTES_LIT("{") : BYTES_LIT("["));
    } else if (it.is_object) {
        resp_map(out, count);
    } else {
        resp_array(out, count);
    }
    while (!resp_is_dropped(out) && json_iter_next(&it)) {
        if (it.name != NULL)
            resp_bulk(out, json_value_string(it.name));
        (void)json_reply_value(out, it.value, as, NULL, 0);
    }
}

bool json_reply_value(struct resp_out *out, const struct json_value *v, enum json_reply_format as,
                      const struct json_format *format, size_t len_max) {
    enum json_kind kind = json_value_kind(v);
    if (as == JSON_AS_TEXT || (as == JSON_AS_EXPAND1 && kind >= JSON_STRING))
        return reply_text(out, v, format, len_max);
    if (kind >= JSON_ARRAY)
        reply_items(out, v, as);
    else if (kind == JSON_STRING)
        resp_bulk(out, json_value_string(v));
    else if (kind == JSON_DOUBLE || v->tag == JSON_TAG_UINT64)
        resp_double(out, json_value_double(v));
    else if (kind == JSON_INTEGER)
        resp_int(out, json_value_int(v));
    else if (kind == JSON_NULL)
        resp_null(out);
    else if (as == JSON_AS_RESP)
        resp_simple(out, v->tag == JSON_TAG_TRUE ? BYTES_LIT("true") : BYTES_LIT("false"));
    else
        resp_bool(out, v->tag == JSON_TAG_TRUE);
    return true;
}

size_t json_call_reply_max(const struct json_call *call) {
    return json_call_size(call) + config_clients(call->x->engine->config)->proto_max_bulk_len;
}

bool json_call_reply_fits(struct json_call *call, size_t mark) {
    if (resp_is_dropped(call->x->out))
        return false;
    if (resp_defer(call->x->out) - mark <= json_call_reply_max(call))
        return true;
    resp_undo(call->x->out, mark);
    return json_reply_error(call->x, REPLY_ERR_JSON_REPLY_SIZE);
}
