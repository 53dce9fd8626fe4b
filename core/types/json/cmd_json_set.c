/* cmd_json_set.c: JSON.SET, JSON.MERGE, JSON.MSET, JSON.DEL and JSON.CLEAR, which replace or remove whole values.
 *
 * MSET resolves all paths before its first change. MERGE gives a new key or member the patch as it is. DEL also removes
 * the key if its root is then empty. Unlike in RedisJSON 8.8:
 *
 *   - MERGE and CLEAR work on an element of an array of only numbers, and are propagated as SET.
 *   - Matches that are repeated, or inside each other, are cleared or removed once.
 *   - A value that would nest too deeply is an error. Of two values for one new member in MSET, the last stays. */
#include "core/base/min_max.h"
#include "core/types/json/cmd_json.h"

#include "core/types/json/errors.def"

#include <math.h>

struct set_options {
    bool is_nx, is_xx;
    const struct json_float_type *floats;
};

static bool read_input_format(struct exec *x, struct bytes word) {
    if (bytes_equal(word, BYTES_LIT("JSON")) || bytes_equal(word, BYTES_LIT("STRING")))
        return true;
    return json_reply_error(x, bytes_equal(word, BYTES_LIT("BSON")) ? REPLY_ERR_JSON_BSON
                                                                    : REPLY_ERR_JSON_FORMAT);
}

static bool read_options(struct exec *x, bool is_merge, struct set_options *options) {
    for (int i = 4; i < x->argc; i++) {
        struct bytes word = x->argv[i];
        bool is_format = bytes_is_word(word, "format");
        bool is_nx = bytes_is_word(word, "nx");
        if (!is_merge && !options->is_nx && !options->is_xx && (is_nx || bytes_is_word(word, "xx"))) {
            options->is_nx = is_nx;
            options->is_xx = !is_nx;
        } else if (!is_format && (is_merge || !bytes_is_word(word, "fpha"))) {
            return json_reply_error(x, REPLY_ERR_SYNTAX);
        } else if (++i == x->argc) {
            cmd_reply_arity(x);
            return false;
        } else if (is_format) {
            if (!read_input_format(x, x->argv[i]))
                return false;
        } else if ((options->floats = json_float_find(x->argv[i])) == NULL) {
            return json_reply_error(x, REPLY_ERR_JSON_FLOAT_TYPE);
        }
    }
    return true;
}

/* Chooses the places to set, which may be none: the matches, or else a new member. For a missing key, the path must be
 * the root. */
static bool choose_places(struct json_change *change, const struct set_options *options, unsigned flags) {
    struct json_call *call = &change->call;
    struct exec *x = call->x;
    bool is_valid = json_call_parse(call, x->argv[change->path_at]);
    if (call->doc.block == NULL) {
        change->is_new = !options->is_xx;
        return options->is_xx || (is_valid && call->path.is_root) ||
               json_reply_error(x, REPLY_ERR_JSON_WANTS_ROOT);
    }
    if (!is_valid) {
        json_call_refuse_path(call);
        return false;
    }
    if (options->is_nx && !call->path.is_singular)
        return json_reply_error(x, REPLY_ERR_JSON_WANTS_SINGULAR);
    if (!json_call_match(call))
        return false;
    if (call->matches.count != 0 || options->is_xx) {
        json_change_choose(change, options->is_nx ? 0 : JSON_KINDS_ALL, flags);
        return true;
    }
    change->name = json_path_last_name(&call->path);
    if (!call->path.is_singular || change->name.ptr == NULL)
        return json_reply_error(x, call->path.is_singular ? REPLY_ERR_JSON_SET_INDEX
                                                          : REPLY_ERR_JSON_WANTS_SINGULAR);
    call->matches.wants_parents = true;
    if (!json_call_match(call))
        return false;
    json_change_choose(change, JSON_KIND(OBJECT), 0);
    return true;
}

/* Applies a merge patch (RFC 7396) at `place`, which may name a member that is still missing. */
static void merge(struct json_change *change, struct json_place *place, const struct json_value *patch) {
    const struct json_value *target = json_doc_find(change->call.doc, place);
    struct json_iter it;
    if (json_value_kind(patch) != JSON_OBJECT) {
        json_change_put(change, place, patch);
        return;
    }
    if (target == NULL || json_value_kind(target) != JSON_OBJECT)
        json_change_put(change, place, json_value_empty(JSON_OBJECT));
    place->depth++;
    for (json_iter_init(&it, patch, 0, NULL); json_iter_next(&it);) {
        dcheck(it.name != NULL);
        place->steps[place->depth - 1] = (struct json_step){json_value_string(it.name), 0};
        if (json_value_kind(it.value) != JSON_NULL)
            merge(change, place, it.value);
        else if (json_doc_find(change->call.doc, place) != NULL)
            json_doc_remove(&change->call.doc, place);
    }
    place->depth--;
}

/* Adds the work of a merge to change->visits and change->inner_steps: it walks from the root once for each member of
 * the patch. `steps` is the work of going from the match to `patch`. */
static void measure_merge(struct json_change *change, const struct json_value *patch, uint64_t steps) {
    struct json_iter it;
    if (json_value_kind(patch) != JSON_OBJECT)
        return;
    for (json_iter_init(&it, patch, 0, NULL); json_iter_next(&it); change->visits++) {
        dcheck(it.name != NULL);
        uint64_t deeper = steps + json_value_find_steps(patch, json_value_string(it.name).len);
        change->inner_steps += deeper;
        measure_merge(change, it.value, deeper);
    }
}

static bool value_fits(struct json_change *change, int value_at, const struct json_build *value,
                       bool is_merge) {
    change->replacement = json_build_value(value);
    change->is_merge = is_merge;
    if (is_merge && change->name.ptr == NULL) {
        measure_merge(change, json_build_value(value), 0);
        json_change_note_numbers(change);
    }
    return (change->call.path.is_root && !is_merge) ||
           json_change_fits(change, value_at, value_at, value->depth_max);
}

/* Stores or merges the value at each chosen place. As in Redis, a merge into a new key or member stores the patch as it
 * is, including its nulls. */
static void set_places(struct json_change *change, struct json_build *value, bool is_merge) {
    struct json_place place;
    if (change->is_new || (change->call.path.is_root && !is_merge)) {
        json_change_replace(change, json_build_take(value));
        return;
    }
    for (size_t i = 0; i < change->count; i++) {
        json_change_place(change, i, &place);
        if (is_merge && change->name.ptr == NULL)
            merge(change, &place, json_build_value(value));
        else
            json_change_put(change, &place, json_build_value(value));
    }
}

static void set_key(struct json_change *change, const struct set_options *options, bool is_merge) {
    struct exec *x = change->call.x;
    struct json_build value;
    if (json_arg_value(x, 3, options->floats, &value) &&
        choose_places(change, options, is_merge ? 0 : JSON_CHANGE_OUTERMOST) &&
        (options->is_xx || json_change_check_replay(change)) && value_fits(change, 3, &value, is_merge)) {
        if (!options->is_xx)
            json_change_note_missing(change);
        if (change->count == 0 && !change->is_new) {
            resp_null(x->out);
        } else {
            set_places(change, &value, is_merge);
            json_change_store(change);
            json_change_publish(change, is_merge ? "json.merge" : "json.set");
            resp_ok(x->out);
        }
    }
    json_build_deinit(&value);
}

static void set_or_merge(struct exec *x, bool is_merge) {
    struct set_options options = {0};
    struct json_change change;
    if (!read_options(x, is_merge, &options))
        return;
    if (json_change_open(&change, x, x->argv[1], 2))
        set_key(&change, &options, is_merge);
    json_change_close(&change);
}

/* JSON.SET key path value [NX | XX] [FPHA type] [FORMAT JSON | STRING] */
void cmd_json_set(struct exec *x) {
    set_or_merge(x, false);
}

/* JSON.MERGE key path patch [FORMAT JSON | STRING] */
void cmd_json_merge(struct exec *x) {
    set_or_merge(x, true);
}

/* ---- JSON.MSET ---- */

/* One key, path and value of JSON.MSET. */
struct triple {
    struct json_change change;
    struct json_doc value;
    uint64_t steps; /* used by this and the earlier triples for paths that are not singular */
};

/* Resolves the path, parses the value and checks the limits, without changing anything. All triples are kept until the
 * end of the command, so they share the limits. `before` is the previous triple, or zeroed. */
static bool prepare_triple(struct exec *x, int key_at, const struct triple *before, struct triple *t) {
    struct json_change *change = &t->change;
    uint64_t *steps_left = &change->call.matches.steps_left;
    struct json_build value;
    t->value = (struct json_doc){0};
    if (!json_change_open(change, x, x->argv[key_at], key_at + 1) || !exec_spend(x, JSON_PLACE_WORK))
        return false;
    uint64_t steps = *steps_left -= MIN_OF(before->steps, *steps_left);
    if (!choose_places(change, &(struct set_options){0}, JSON_CHANGE_OUTERMOST))
        return false;
    t->steps = before->steps + (change->call.path.is_singular ? 0 : steps - *steps_left);
    change->added = before->change.added + (change->call.path.is_root ? x->argv[key_at + 2].len : 0);
    change->repeated = before->change.repeated;
    if (json_arg_value(x, key_at + 2, NULL, &value) && value_fits(change, key_at + 2, &value, false))
        t->value = json_build_take(&value);
    json_build_deinit(&value);
    return t->value.block != NULL;
}

/* An earlier triple may have removed the place, or the object that was to get a member. */
static bool can_still_set(const struct json_change *change, struct json_place *place) {
    bool is_member = change->name.ptr != NULL;
    place->depth -= is_member;
    const struct json_value *found = json_doc_find(change->call.doc, place);
    place->depth += is_member;
    return found != NULL && (!is_member || json_value_kind(found) == JSON_OBJECT);
}

/* Applies a prepared triple. Each place is propagated as a command of its own, because the keys may be on different
 * shards. */
static void apply_triple(struct exec *x, struct triple *t) {
    struct json_change *change = &t->change;
    struct json_call *call = &change->call;
    struct bytes argv[] = {x->argv[0], call->kv.key, BYTES_LIT("$"), x->argv[change->path_at + 1]};
    struct json_place place;
    exec_spend_unstoppable(x, JSON_PLACE_WORK);
    if (key_open_write(x, argv[1], &call->kv))
        call->doc = json_doc_of(call->kv.entry, call->doc.seed);
    uint64_t dirty = *effect_dirty_counter(&call->kv);
    size_t kept = 0;
    json_change_note_missing(change);
    for (size_t i = 0; !call->path.is_root && i < change->count; i++) {
        json_change_place(change, i, &place);
        if (can_still_set(change, &place)) {
            json_change_put(change, &place, json_doc_root(t->value));
            change->order[kept++] = change->order[i];
        }
    }
    if (call->path.is_root) {
        json_change_replace(change, t->value);
        t->value = (struct json_doc){0};
    }
    json_change_store(change);
    if (call->path.is_root)
        effect_put(&call->kv, COUNT_OF(argv), argv);
    for (size_t i = 0; i < kept; i++) {
        json_change_place(change, i, &place);
        json_change_effect(change, argv[0], &place, change->operands, 1);
    }
    *effect_dirty_counter(&call->kv) = dirty + (change->path_at == 2);
    if (call->path.is_root || kept != 0)
        exec_event(&call->kv, EVENT_MODULE, "json.mset");
}

/* JSON.MSET key path value [key path value ...]. All paths are resolved before the first change. */
void cmd_json_mset(struct exec *x) {
    size_t count = (size_t)x->argc / 3;
    size_t prepared = 0;
    bool is_ok = true;
    if (x->argc % 3 != 1) {
        cmd_reply_arity(x);
        return;
    }
    struct triple *triples = mem_try_alloc(count * sizeof *triples);
    if (triples == NULL) {
        cmd_reply_no_memory(x);
        return;
    }
    for (; is_ok && prepared < count; prepared++)
        is_ok =
            prepare_triple(x, 1 + 3 * (int)prepared,
                           prepared != 0 ? &triples[prepared - 1] : &(struct triple){0}, &triples[prepared]);
    for (size_t i = 0; i < prepared; i++) {
        if (is_ok)
            apply_triple(x, &triples[i]);
        json_doc_free(triples[i].value);
        json_change_close(&triples[i].change);
    }
    mem_free(triples);
    if (is_ok)
        resp_ok(x->out);
}

/* ---- JSON.DEL and JSON.CLEAR ---- */

static void delete_matches(struct json_change *change) {
    struct json_call *call = &change->call;
    struct json_place place;
    json_change_choose(change, JSON_KINDS_ALL, JSON_CHANGE_OUTERMOST | JSON_CHANGE_SORTED);
    if (!json_change_fits(change, 0, -1, 0))
        return;
    for (size_t i = 0; !call->path.is_root && i < change->count; i++) {
        json_change_place(change, i, &place);
        json_doc_remove(&call->doc, &place);
    }
    if (change->count != 0) {
        json_change_store(change);
        if (call->path.is_root || json_value_count(json_doc_root(call->doc)) == 0)
            (void)key_delete(&call->kv);
        json_change_publish(change, "json.del");
    }
    resp_int(call->x->out, (int64_t)change->count);
}

/* JSON.DEL key [path]. Emptying the root deletes the key. */
void cmd_json_del(struct exec *x) {
    struct json_change change;
    if (json_change_open(&change, x, x->argv[1], 2)) {
        if (change.call.doc.block == NULL)
            resp_int(x->out, 0);
        else if (json_call_find(&change.call, json_arg_path(x, 2)))
            delete_matches(&change);
    }
    json_change_close(&change);
}

static void clear_matches(struct json_change *change) {
    struct json_call *call = &change->call;
    struct json_place place;
    size_t kept = 0;
    json_change_choose(change, JSON_KIND(ARRAY) | JSON_KIND(OBJECT) | JSON_KIND(INTEGER) | JSON_KIND(DOUBLE),
                       JSON_CHANGE_OUTERMOST);
    for (size_t i = 0; i < change->count; i++) {
        const struct json_value *v = call->matches.at[change->order[i]].value;
        if (json_value_is_container(v) ? json_value_count(v) != 0 : islessgreater(json_value_double(v), 0))
            change->order[kept++] = change->order[i];
    }
    change->count = kept;
    json_change_note_numbers(change);
    if (!json_change_fits(change, 0, -1, 0))
        return;
    for (size_t i = 0; i < change->count; i++) {
        json_change_place(change, i, &place);
        json_change_put(change, &place, json_value_empty(json_value_kind(json_doc_find(call->doc, &place))));
    }
    json_change_end(change, "json.clear");
    resp_int(call->x->out, (int64_t)change->count);
}

/* JSON.CLEAR key [path] */
void cmd_json_clear(struct exec *x) {
    struct json_change change;
    if (x->argc > 3) {
        cmd_reply_arity(x);
        return;
    }
    if (json_change_open(&change, x, x->argv[1], 2) && json_change_find(&change))
        clear_matches(&change);
    json_change_close(&change);
}
