/* cmd_suggest.c: the commands of suggestion dictionaries. Writes are deterministic and are propagated verbatim. As in
 * RediSearch, they publish no events of their own.
 *
 * FT.SUGGET ignores case, and FT.SUGADD and FT.SUGDEL do not. A string ends at a NUL. Unlike Redis, Basalt keeps
 * characters above U+FFFF and invalid UTF-8, and saves a suggestion whose score INCR has brought to 0. A sum that is
 * not a number becomes 0.
 *
 * A score is a float, so it has about seven digits.
 *
 * A dictionary may be in any database. It moves to and from a Redis that has the search module, in files, with RESTORE
 * and by replication, but Redis then changes characters above U+FFFF and invalid UTF-8. FT.SUGADD ignores a string of
 * more than 255 characters or 512 bytes. */
#include "core/handlers/cmd.h"
#include "core/types/suggest/suggest_query.h"

#include "core/types/suggest/errors.def"

enum { ADD_ARGC_MAX = 7, GET_ARGC_MAX = 10, QUOTED_BYTES_MAX = 128 };
enum { PREFIX_BYTES_MAX = 199, PREFIX_CHARACTERS_MAX = 99, DEFAULT_COUNT = 5, TRIM_RATIO = 10 };

static bool check_argc(struct exec *x, int argc_max) {
    if (x->argc > argc_max)
        cmd_reply_arity(x);
    return x->argc <= argc_max;
}

static size_t count_of_key(const struct key_view *kv) {
    return kv->entry != NULL ? ((const struct suggest *)entry_object(kv->entry))->ordered.count : 0;
}

static bool parse_add_options(struct exec *x, struct suggest_change *change, struct bytes *payload_out) {
    *payload_out = BYTES_NONE;
    for (int i = 4; i < x->argc; i++) {
        struct bytes word = x->argv[i];
        if (bytes_is_word(word, "incr")) {
            change->is_increment = true;
        } else if (!bytes_is_word(word, "payload")) {
            resp_errorf(x->out, "Unknown argument `%.*s`", (int)MIN_OF(word.len, QUOTED_BYTES_MAX), word.ptr);
            return false;
        } else if (cmd_require(x, ++i < x->argc, REPLY_ERR_SUGGEST_PAYLOAD)) {
            *payload_out = x->argv[i];
        } else {
            return false;
        }
    }
    return true;
}

/* FT.SUGADD key string score [INCR] [PAYLOAD payload]. Redis ignores a score of 0 and a string that is empty or too
 * long, but creates the key and sends the command to its replicas. So those are not errors. */
void cmd_suggest_add(struct exec *x) {
    struct suggest_change change = {0};
    struct suggest_text text;
    struct key_view kv;
    struct bytes payload;
    double score;
    if (!check_argc(x, ADD_ARGC_MAX) || !parse_add_options(x, &change, &payload))
        return;
    bool is_present = key_open_write(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_SUGGEST) ||
        !cmd_require(x, num_parse_double(x->argv[3], &score), REPLY_ERR_SUGGEST_SCORE))
        return;
    change.score = (float)score;
    bool is_stored = change.score != 0 && suggest_text_init(&text, x->argv[2]) && text.given.len != 0;
    if (is_stored && !suggest_try_new_payload(payload, &change.payload)) {
        cmd_reply_no_memory(x);
        return;
    }
    struct suggest *dictionary = is_present ? entry_object(kv.entry) : suggest_new();
    if (is_stored)
        suggest_put(dictionary, &text, change);
    if (is_present)
        key_swap(&kv, kv.entry);
    else
        key_put(&kv, entry_new_object(kv.key, VALUE_SUGGEST, 0, dictionary));
    effect_put_verbatim(&kv);
    resp_int(x->out, (int64_t)count_of_key(&kv));
}

/* FT.SUGDEL key string. It deletes an empty dictionary even if the string was not in it. */
void cmd_suggest_del(struct exec *x) {
    struct suggest_text text;
    struct key_view kv;
    bool is_present = key_open_write(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_SUGGEST))
        return;
    struct suggestion *s = is_present && suggest_text_init(&text, x->argv[2])
                               ? suggest_find(entry_object(kv.entry), &text)
                               : NULL;
    bool is_found = s != NULL;
    if (is_found) {
        suggest_remove(entry_object(kv.entry), s);
        key_swap(&kv, kv.entry);
    }
    bool is_deleted = count_of_key(&kv) == 0 && key_delete(&kv);
    if (is_found || is_deleted)
        effect_put_verbatim(&kv);
    resp_int(x->out, is_found);
}

/* FT.SUGLEN key */
void cmd_suggest_len(struct exec *x) {
    struct key_view kv;
    (void)key_open_read(x, x->argv[1], &kv);
    if (key_check_type(&kv, VALUE_SUGGEST))
        resp_int(x->out, (int64_t)count_of_key(&kv));
}

/* ---- FT.SUGGET ---- */

struct get_reply {
    struct resp_out *out;
    bool has_scores, has_payloads;
    bool is_trimmed; /* TRIM: the reply ends at a rank below 1 / TRIM_RATIO of the best */
    float best_rank; /* 0 before the first result, and if no rank is positive */
    size_t element_count;
};

static bool reply_suggestion(void *ctx, const struct suggestion *s, float rank) {
    struct get_reply *reply = ctx;
    if (reply->is_trimmed && reply->best_rank > 0 && rank < (double)reply->best_rank / TRIM_RATIO)
        return false;
    reply->best_rank = MAX_OF(reply->best_rank, rank);
    resp_bulk(reply->out, suggest_text_of(s));
    if (reply->has_scores)
        resp_double(reply->out, rank);
    if (reply->has_payloads && s->payload != NULL)
        resp_bulk(reply->out, bytes_of(s->payload->data, s->payload->len - 1));
    else if (reply->has_payloads)
        resp_null(reply->out);
    reply->element_count += 1u + reply->has_scores + reply->has_payloads;
    return true;
}

static bool parse_max(struct exec *x, int at, struct suggest_query *query) {
    double count;
    if (!cmd_require(x, at < x->argc, REPLY_ERR_SUGGEST_MAX_MISSING) ||
        !cmd_require(x, num_parse_double(x->argv[at], &count), REPLY_ERR_SUGGEST_MAX_TYPE) ||
        !cmd_require(x, count >= 1 && count <= UINT32_MAX, REPLY_ERR_SUGGEST_MAX_RANGE))
        return false;
    query->count_max = (size_t)count;
    return true;
}

static bool parse_get_options(struct exec *x, struct suggest_query *query, struct get_reply *reply) {
    const struct {
        const char *word;
        bool *is_set;
    } flags[] = {
        {"fuzzy", &query->is_fuzzy},
        {"withscores", &reply->has_scores},
        {"withpayloads", &reply->has_payloads},
        {"trim", &reply->is_trimmed},
        {"optimize", &(bool){false}}, /* it has no effect in Redis either */
    };
    for (int i = 3; i < x->argc; i++) {
        struct bytes word = x->argv[i];
        size_t nth = 0;
        while (nth < COUNT_OF(flags) && !bytes_is_word(word, flags[nth].word))
            nth++;
        if (nth < COUNT_OF(flags)) {
            *flags[nth].is_set = true;
        } else if (!bytes_is_word(word, "max")) {
            resp_errorf(x->out, "SEARCH_PARSE_ARGS Unrecognized argument: %.*s",
                        (int)MIN_OF(word.len, QUOTED_BYTES_MAX), word.ptr);
            return false;
        } else if (!parse_max(x, ++i, query)) {
            return false;
        }
    }
    return true;
}

/* FT.SUGGET key prefix [FUZZY] [WITHSCORES] [WITHPAYLOADS] [MAX max] [TRIM] */
void cmd_suggest_get(struct exec *x) {
    struct get_reply reply = {.out = x->out};
    struct suggest_query query = {.count_max = DEFAULT_COUNT, .visit = reply_suggestion, .ctx = &reply};
    struct key_view kv;
    bool is_short = x->argv[2].len <= PREFIX_BYTES_MAX && suggest_text_init(&query.prefix, x->argv[2]);
    if (!check_argc(x, GET_ARGC_MAX) || !cmd_require(x, is_short, REPLY_ERR_SUGGEST_PREFIX_BYTES) ||
        !parse_get_options(x, &query, &reply))
        return;
    if (!key_open_read(x, x->argv[1], &kv)) {
        resp_array(x->out, 0);
    } else if (key_check_type(&kv, VALUE_SUGGEST) &&
               cmd_require(x, query.prefix.character_count <= PREFIX_CHARACTERS_MAX,
                           REPLY_ERR_SUGGEST_PREFIX_CHARACTERS)) {
        size_t mark = resp_defer(x->out);
        suggest_query_run(entry_object(kv.entry), &query, exec_budget(x));
        resp_defer_array(x->out, mark, reply.element_count);
    }
}
