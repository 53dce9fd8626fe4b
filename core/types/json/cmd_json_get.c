/* cmd_json_get.c: JSON.GET and JSON.MGET. */
#include "core/base/min_max.h"
#include "core/config/sections/clients.h"
#include "core/json/json_string.h"
#include "core/types/json/cmd_json.h"

#include "core/types/json/errors.def"

enum {
    FEW_ARGUMENTS = 16, /* a command with no more keeps its paths on the stack */
    BRACKET_BYTES = 2,
};

struct get {
    struct json_call call;
    enum json_reply_format as;
    struct json_format format;
    bool has_format;
    size_t path_count;
    struct bytes *paths; /* has room for all arguments */
};

/* Writes the matches as an array or, for a legacy path, only the first, which must exist. Returns false if the text
 * grows too long. */
static bool write_matches(struct json_writer *w, const struct json_matches *matches, bool is_legacy) {
    if (w->out->len >= w->len_max) /* paths without matches also add their indentation */
        return false;
    return is_legacy ? json_write(w, matches->at[0].value) : json_write_matches(w, matches);
}

static bool write_path(struct json_call *call, struct json_writer *w, struct bytes path, bool is_legacy) {
    call->matches.wants_one = is_legacy;
    if (!json_call_find(call, path))
        return false;
    if (is_legacy && call->matches.count == 0)
        return json_reply_error(call->x, REPLY_ERR_JSON_NO_PATH);
    return write_matches(w, &call->matches, is_legacy) ||
           json_reply_error(call->x, REPLY_ERR_JSON_REPLY_SIZE);
}

/* Writes the result of one path as it is, and the results of several as an object. Unless all paths are legacy paths,
 * every result is an array. */
static bool write_paths(struct get *get, struct json_writer *w) {
    bool is_legacy = true;
    for (size_t i = 0; i < get->path_count; i++)
        is_legacy = is_legacy && json_path_is_legacy(get->paths[i]);
    if (get->path_count == 1)
        return write_path(&get->call, w, get->paths[0], is_legacy);
    json_write_open(w, '{');
    uint32_t *firsts = cmd_find_repeats(get->paths, get->path_count);
    bool is_ok = true;
    for (size_t i = 0; is_ok && i < get->path_count; i++) {
        if (firsts[i] != i)
            continue;
        json_write_item(w, i == 0, &get->paths[i]);
        is_ok = write_path(&get->call, w, get->paths[i], is_legacy);
    }
    mem_free(firsts);
    if (is_ok)
        json_write_close(w, '}', false);
    return is_ok;
}

static void reply_expanded(struct get *get) {
    struct json_call *call = &get->call;
    struct resp_out *out = call->x->out;
    size_t mark = resp_defer(out);
    const struct reply_err *error = REPLY_ERR_JSON_STEPS;
    bool is_ok = true;
    resp_array(out, get->path_count);
    for (size_t i = 0; is_ok && i < get->path_count; i++) {
        if (!json_call_parse(call, get->paths[i])) {
            resp_undo(out, mark);
            json_call_refuse_path(call);
            return;
        }
        is_ok = json_path_find(&call->path, json_doc_root(call->doc), &call->matches);
        if (is_ok && call->matches.asks_for_keys) {
            is_ok = false;
            error = REPLY_ERR_JSON_KEYS_OPERATOR;
        }
        resp_array(out, call->matches.count);
        for (size_t m = 0; is_ok && m < call->matches.count; m++) {
            is_ok = !resp_is_dropped(out) && resp_defer(out) - mark <= json_call_reply_max(call) &&
                    json_reply_value(out, call->matches.at[m].value, get->as,
                                     get->has_format ? &get->format : NULL, json_call_reply_max(call));
            error = is_ok ? error : REPLY_ERR_JSON_REPLY_SIZE;
        }
    }
    if (!is_ok) {
        resp_undo(out, mark);
        resp_err(out, error);
    }
}

/* Reads the option at argv[i], whose value goes to *text unless it is FORMAT. As in Redis, RESP2 refuses FORMAT
 * before the first path, and ignores it afterwards. */
static bool read_option(struct exec *x, int i, struct bytes *text, struct get *get) {
    if (text == NULL && x->out->proto < 3 && get->path_count == 0)
        return json_reply_error(x, REPLY_ERR_JSON_FORMAT_RESP2);
    if (i + 1 == x->argc) {
        cmd_reply_arity(x);
        return false;
    }
    if (text == NULL)
        return json_arg_format(x, i + 1, "STRING", &get->as);
    *text = x->argv[i + 1];
    get->has_format = true;
    return json_string_valid_len(*text) == text->len || json_reply_error(x, REPLY_ERR_JSON_WANTS_UTF8);
}

static bool read_arguments(struct exec *x, struct get *get) {
    for (int i = 2; i < x->argc; i++) {
        struct bytes word = x->argv[i];
        struct bytes *text = bytes_is_word(word, "indent")    ? &get->format.indent
                             : bytes_is_word(word, "newline") ? &get->format.newline
                             : bytes_is_word(word, "space")   ? &get->format.space
                                                              : NULL;
        if (text != NULL || bytes_is_word(word, "format")) {
            if (!read_option(x, i++, text, get))
                return false;
        } else if (!bytes_is_word(word, "noescape")) {
            get->paths[get->path_count++] = word;
        }
    }
    if (get->path_count == 0)
        get->paths[get->path_count++] = json_arg_path(x, 0);
    return true;
}

static void reply_written(struct get *get, struct json_writer *w) {
    bool is_complete = write_paths(get, w);
    json_reply_check_text(get->call.x->out, w);
    if (is_complete)
        resp_bulk(get->call.x->out, buf_bytes(w->out));
}

static void reply_paths(struct get *get) {
    struct json_call *call = &get->call;
    struct buf text = {0};
    struct json_writer w = json_reply_writer(call->x->out, &text, json_call_reply_max(call),
                                             get->has_format ? &get->format : NULL);
    if (call->doc.block == NULL)
        resp_null(call->x->out);
    else if (get->as != JSON_AS_TEXT && call->x->out->proto >= 3)
        reply_expanded(get);
    else
        reply_written(get, &w);
    mem_free(text.ptr);
}

/* JSON.GET key [INDENT text] [NEWLINE text] [SPACE text] [FORMAT STRING | EXPAND1 | EXPAND] [path ...] */
void cmd_json_get(struct exec *x) {
    struct get get;
    get.as = JSON_AS_TEXT;
    get.format = (struct json_format){0};
    get.has_format = false;
    get.path_count = 0;
    struct bytes few[FEW_ARGUMENTS];
    get.paths = x->argc <= FEW_ARGUMENTS ? few : mem_alloc((size_t)x->argc * sizeof *few);
    if (read_arguments(x, &get)) {
        if (json_call_open(&get.call, x, x->argv[1], false))
            reply_paths(&get);
        json_call_close(&get.call);
    }
    if (get.paths != few)
        mem_free(get.paths);
}

/* What the keys of a command may still use together, beyond what their own sizes allow. */
struct spare {
    uint64_t steps;
    size_t reply_bytes;
};

/* Replies for one key of JSON.MGET. Reaching a limit makes only this key's element an error. */
static void reply_one_key(struct json_call *call, struct json_path *path, struct buf *text,
                          struct spare *spare) {
    size_t own_bytes =
        call->doc.is_large ? json_call_size(call) : JSON_WRITE_EXPANSION_MAX * json_call_size(call);
    size_t len_max = own_bytes + BRACKET_BYTES + spare->reply_bytes;
    struct json_writer w = json_reply_writer(call->x->out, text, len_max, NULL);
    call->matches.wants_one = path->is_legacy;
    text->len = 0;
    json_call_grant_steps(call, spare->steps);
    if (!json_path_find(path, json_doc_root(call->doc), &call->matches))
        resp_err(call->x->out, REPLY_ERR_JSON_STEPS);
    else if (call->matches.asks_for_keys)
        resp_err(call->x->out, REPLY_ERR_JSON_KEYS_OPERATOR);
    else if (path->is_legacy && call->matches.count == 0)
        resp_null(call->x->out);
    else if (!write_matches(&w, &call->matches, path->is_legacy))
        resp_err(call->x->out, REPLY_ERR_JSON_REPLY_SIZE);
    else
        resp_bulk(call->x->out, buf_bytes(text));
    json_reply_check_text(call->x->out, &w);
    size_t unused_bytes = len_max > text->len ? len_max - text->len : 0;
    spare->reply_bytes = MIN_OF(unused_bytes, spare->reply_bytes);
    spare->steps = MIN_OF(call->matches.steps_left, spare->steps);
}

/* JSON.MGET key [key ...] path. Redis gives nil for every key if the path is invalid. That would hide the syntax which
 * only Redis has, so a path that may use it is an error. */
void cmd_json_mget(struct exec *x) {
    struct json_path path;
    struct buf text = {0};
    struct spare spare = {json_base_steps(x), config_clients(x->engine->config)->proto_max_bulk_len};
    bool is_valid = json_path_init(&path, x->argv[x->argc - 1], &text);
    if (path.may_be_newer) {
        resp_errorf(x->out, "ERR invalid path: %.*s", (int)text.len, text.ptr);
        json_path_deinit(&path);
        buf_deinit(&text);
        return;
    }
    int64_t work = 0; /* the work done for the previous key */
    resp_array(x->out, (size_t)x->argc - 2);
    for (int i = 1; i < x->argc - 1 && exec_spend(x, work); i++) {
        struct json_call call;
        if (json_call_try_open(&call, x, x->argv[i], false) && call.doc.block != NULL && is_valid)
            reply_one_key(&call, &path, &text, &spare);
        else
            resp_null(x->out);
        work = CMD_ELEMENT_WORK + JSON_STEP_WORK * (int64_t)json_call_size(&call);
        json_call_close(&call);
    }
    json_path_deinit(&path);
    buf_deinit(&text);
}
