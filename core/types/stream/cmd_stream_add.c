/* cmd_stream_add.c: XADD, XTRIM, XDEL, XDELEX, XLEN and XSETID.
 *
 * XADD is propagated with the ID it assigned. Approximate and ACKED trimming depend on the node layout, which may
 * differ on a replica. So they are propagated as an exact trim that deletes the same entries.
 *
 * Unlike in Redis, XSETID to an ID below that of a deleted entry removes that entry from its node. So a later
 * approximate trim may stop at another entry, but never past its threshold. */
#include "core/base/mem.h"
#include "core/types/stream/cmd_stream.h"
#include "core/types/stream/config.h"
#include "core/types/stream/stream_idmp.h"

#include "core/types/stream/errors.def"

enum {
    LIMIT_NODES = 100, /* default LIMIT of approximate trimming, in full nodes */
    LIMIT_DEFAULT = 10000,
    LIMIT_MAX = 1000000,
    EFFECT_ARGS_INLINE = 32,
};

/* Parsed options of XADD and XTRIM. */
struct add_args {
    struct stream_trim trim;
    struct stream_id id;
    int id_at;    /* argv index of the ID */
    bool has_id;  /* false for "*" */
    bool has_seq; /* false for "ms-*" */
    bool has_refs;
    bool is_no_mkstream;
    bool is_limit_given;
    int producer_at; /* argv index of the IDMP or IDMPAUTO producer; 0: none */
    int iid_at;      /* argv index of the IDMP iid; 0: derived from the content */
};

/* ---- argument parsing ---- */

/* Parses MAXLEN or MINID at argv[*i] and leaves *i at its last argument. */
static bool read_trim(struct exec *x, int *i, struct add_args *args) {
    struct stream_trim *trim = &args->trim;
    bool is_maxlen = bytes_is_word(x->argv[*i], "maxlen");
    if (trim->by != STREAM_TRIM_NONE)
        return cmd_stream_fail(
            x, "ERR syntax error, MAXLEN and MINID options at the same time are not compatible");
    trim->by = is_maxlen ? STREAM_TRIM_MAXLEN : STREAM_TRIM_MINID;
    ++*i;
    if (*i + 1 < x->argc && x->argv[*i].len == 1 &&
        (x->argv[*i].ptr[0] == '~' || x->argv[*i].ptr[0] == '=')) {
        trim->is_approx = x->argv[*i].ptr[0] == '~';
        ++*i;
    }
    if (!is_maxlen)
        return cmd_stream_arg_id(x, *i, 0, &trim->min_id);
    int64_t length;
    if (!cmd_arg_int(x, *i, &length))
        return false;
    if (length < 0)
        return cmd_stream_fail(x, "ERR The MAXLEN argument must be >= 0.");
    trim->max_length = (uint64_t)length;
    return true;
}

static bool read_trim_limit(struct exec *x, int i, struct add_args *args) {
    int64_t limit;
    if (!cmd_arg_int(x, i, &limit))
        return false;
    if (limit < 0)
        return cmd_stream_fail(x, "ERR The LIMIT argument must be >= 0.");
    args->trim.limit = (uint64_t)limit;
    args->is_limit_given = true;
    return true;
}

/* Parses IDMP or IDMPAUTO at argv[*i] and leaves *i at its last argument. */
static bool read_idmp(struct exec *x, int *i, struct add_args *args) {
    bool is_auto = bytes_is_word(x->argv[*i], "idmpauto");
    if (args->producer_at != 0)
        return cmd_stream_fail(x, "ERR syntax error, IDMP/IDMPAUTO specified multiple times");
    args->producer_at = ++*i;
    args->iid_at = is_auto ? 0 : ++*i;
    if (x->argv[args->producer_at].len == 0) {
        resp_errorf(x->out, "ERR syntax error, %s requires a non-empty producer ID",
                    is_auto ? "IDMPAUTO" : "IDMP");
        return false;
    }
    return x->argv[*i].len != 0 ||
           cmd_stream_fail(x, "ERR syntax error, IDMP requires a non-empty idempotent ID");
}

/* Validates LIMIT or sets its default, after all options are parsed. */
static bool resolve_limit(struct exec *x, struct add_args *args) {
    struct stream_trim *trim = &args->trim;
    if (trim->limit != 0 && trim->by == STREAM_TRIM_NONE)
        return cmd_stream_fail(
            x, "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy");
    if (exec_is_replay(x)) { /* propagated trims are exact */
        trim->limit = 0;
        return true;
    }
    if (args->is_limit_given)
        return trim->is_approx ||
               cmd_stream_fail(x, "ERR syntax error, LIMIT cannot be used without the special ~ option");
    if (trim->is_approx) {
        int64_t entries = config_stream(x->engine->config)->stream_node_max_entries;
        bool is_small = entries > 0 && entries <= LIMIT_MAX / LIMIT_NODES;
        trim->limit = is_small ? (uint64_t)entries * LIMIT_NODES : entries <= 0 ? LIMIT_DEFAULT : LIMIT_MAX;
    }
    return true;
}

static bool read_add_args(struct exec *x, bool is_add, struct add_args *args) {
    int i = 2;
    *args = (struct add_args){.has_seq = true};
    for (; i < x->argc; i++) {
        struct bytes arg = x->argv[i];
        bool has_more = i + 1 < x->argc;
        if (is_add && arg.len == 1 && arg.ptr[0] == '*')
            break;
        if (has_more && (bytes_is_word(arg, "maxlen") || bytes_is_word(arg, "minid"))) {
            if (!read_trim(x, &i, args))
                return false;
        } else if (has_more && bytes_is_word(arg, "limit")) {
            if (!read_trim_limit(x, ++i, args))
                return false;
        } else if (!args->has_refs && cmd_stream_is_refs(x, i, &args->trim.refs)) {
            args->has_refs = true;
        } else if (is_add && has_more &&
                   ((i + 2 < x->argc && bytes_is_word(arg, "idmp")) || bytes_is_word(arg, "idmpauto"))) {
            if (!read_idmp(x, &i, args))
                return false;
        } else if (is_add && bytes_is_word(arg, "nomkstream")) {
            args->is_no_mkstream = true;
        } else if (is_add) {
            if (!stream_id_parse_new(arg, &args->id, &args->has_seq)) {
                resp_err(x->out, REPLY_ERR_STREAM_ID);
                return false;
            }
            args->has_id = true;
            break;
        } else {
            resp_err(x->out, REPLY_ERR_SYNTAX);
            return false;
        }
    }
    args->id_at = i;
    if (args->producer_at != 0 && args->has_id && !exec_is_replay(x)) /* valid in a Redis AOF */
        return cmd_stream_fail(x, "ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs");
    if (!is_add && args->trim.by == STREAM_TRIM_NONE && args->trim.limit == 0)
        return cmd_stream_fail(x, "ERR syntax error, XTRIM must be called with a trimming strategy");
    return resolve_limit(x, args);
}

/* ---- XADD ---- */

/* Computes the ID of the new entry. Returns false if it is not greater than the stream's last ID. */
static bool next_id(const struct exec *x, const struct stream *s, const struct add_args *args,
                    struct stream_id *id_out) {
    struct stream_id last = s == NULL ? STREAM_ID_MIN : s->last_id;
    struct stream_id id = args->id;
    if (!args->has_id) {
        id = (struct stream_id){(uint64_t)exec_now_ms(x), 0};
        if (id.ms <= last.ms) {
            id = last;
            stream_id_increment(&id);
        }
    } else if (!args->has_seq && id.ms == last.ms) {
        id.seq = last.seq + 1; /* on overflow it wraps to 0, which the comparison rejects */
    }
    *id_out = id;
    return stream_id_compare(id, last) > 0;
}

static bool append(struct exec *x, struct stream *s, struct stream_id id, int first) {
    const struct config *config = x->engine->config;
    struct stream_node_limits limits = {(uint64_t)config_stream(config)->stream_node_max_bytes,
                                        (uint64_t)config_stream(config)->stream_node_max_entries};
    switch (stream_append(s, id, x->argv + first, (size_t)(x->argc - first) / 2, limits)) {
    case STREAM_APPENDED: return true;
    case STREAM_APPEND_TOO_BIG: return cmd_stream_fail(x, "ERR Elements are too large to be stored");
    case STREAM_APPEND_NO_MEMORY: cmd_reply_no_memory(x); return false;
    }
    return false;
}

/* Trims and returns the number of deleted entries. *exact_out receives the trim to propagate, which deletes the same
 * entries with any node layout. Such a trim exists because trimming always removes the oldest eligible entries. */
static uint64_t apply_trim(struct stream *s, struct stream_trim trim, struct stream_trim *exact_out) {
    struct stream_id last = STREAM_ID_MIN;
    *exact_out = trim;
    if (trim.by == STREAM_TRIM_NONE)
        return 0;
    trim.last_deleted_out = &last;
    uint64_t trimmed = stream_trim(s, &trim);
    if (trim.refs == STREAM_ACKED) {
        bool has_next = stream_id_increment(&last); /* after the greatest ID, MAXLEN 0 is used instead */
        *exact_out = (struct stream_trim){
            .by = has_next ? STREAM_TRIM_MINID : STREAM_TRIM_MAXLEN, .min_id = last, .refs = trim.refs};
    } else if (trim.is_approx) {
        *exact_out =
            (struct stream_trim){.by = STREAM_TRIM_MAXLEN, .max_length = s->length, .refs = trim.refs};
    }
    return trimmed;
}

/* Writes the arguments of an exact trim and returns their number, at most 4. */
static int format_trim_args(const struct stream_trim *trim, char text[STREAM_ID_TEXT_MAX],
                            struct bytes *words) {
    int count = 0;
    if (trim->by == STREAM_TRIM_NONE)
        return 0;
    bool is_minid = trim->by == STREAM_TRIM_MINID;
    words[count++] = is_minid ? BYTES_LIT("MINID") : BYTES_LIT("MAXLEN");
    words[count++] = BYTES_LIT("=");
    words[count++] =
        bytes_of(text, is_minid ? stream_id_text(trim->min_id, text) : num_from_uint(text, trim->max_length));
    if (trim->refs != STREAM_KEEPREF)
        words[count++] = trim->refs == STREAM_DELREF ? BYTES_LIT("DELREF") : BYTES_LIT("ACKED");
    return count;
}

static void effect_trim(struct key_view *kv, const struct stream_trim *trim) {
    char text[STREAM_ID_TEXT_MAX];
    struct bytes argv[6] = {BYTES_LIT("XTRIM"), kv->key};
    int count = format_trim_args(trim, text, argv + 2);
    effect_put(kv, 2 + count, argv);
}

/* Propagates XADD key [exact trim] id field value ..., with the ID that was assigned. */
static void effect_add(struct key_view *kv, const struct add_args *args, const struct stream_trim *trim,
                       struct stream_id id) {
    struct exec *x = kv->x;
    struct bytes inline_items[EFFECT_ARGS_INLINE];
    char trim_text[STREAM_ID_TEXT_MAX];
    char id_text[STREAM_ID_TEXT_MAX];
    size_t pairs = (size_t)(x->argc - args->id_at - 1);
    if (!cmd_effect_is_recorded(kv)) {
        effect_put_verbatim(kv); /* only count the change */
        return;
    }
    struct bytes *argv =
        pairs + 7 <= EFFECT_ARGS_INLINE ? inline_items : mem_alloc((pairs + 7) * sizeof(*argv));
    int argc = 2 + format_trim_args(trim, trim_text, argv + 2);
    argv[0] = BYTES_LIT("XADD");
    argv[1] = kv->key;
    argv[argc++] = bytes_of(id_text, stream_id_text(id, id_text));
    memcpy(argv + argc, x->argv + args->id_at + 1, pairs * sizeof(*argv));
    effect_put(kv, argc + (int)pairs, argv);
    if (argv != inline_items)
        mem_free(argv);
}

/* Returns the message's idempotent ID, explicit or derived from its content. */
static struct bytes iid_of(const struct exec *x, const struct add_args *args,
                           char scratch[CMD_STREAM_IID_BYTES]) {
    int first = args->id_at + 1;
    if (args->iid_at != 0)
        return x->argv[args->iid_at];
    return cmd_stream_content_iid(x->argv + first, (size_t)(x->argc - first), scratch);
}

/* If the producer has already added this message, replies with the existing ID and returns true. */
static bool is_duplicate(struct key_view *kv, const struct add_args *args) {
    struct exec *x = kv->x;
    struct stream *s = cmd_stream(kv);
    struct stream_id id;
    char scratch[CMD_STREAM_IID_BYTES];
    if (args->producer_at != 0 && !args->has_id && exec_is_replay(x)) {
        /* Redis 8.8 propagates XADD IDMP with "*" only if it was a duplicate. So nothing is added, even if the
         * original's iid has expired by now. */
        resp_null(x->out);
        return true;
    }
    if (args->producer_at == 0 || s->idmp == NULL || args->has_id) /* an explicit ID means AOF replay */
        return false;
    bool is_known =
        stream_idmp_find(s, x->argv[args->producer_at], iid_of(x, args, scratch), exec_now_ms(x), &id);
    if (is_known) {
        s->idmp->duplicates++;
        cmd_stream_reply_id(x, id);
    }
    cmd_stream_changed(kv);
    return is_known;
}

/* Appends the entry, creating the stream if needed. */
static void add_entry(struct key_view *kv, const struct add_args *args, struct stream_id id) {
    struct exec *x = kv->x;
    bool is_new = kv->entry == NULL;
    struct stream *s = is_new ? cmd_stream_new(x) : cmd_stream(kv);
    if (!append(x, s, id, args->id_at + 1)) {
        if (is_new)
            stream_free(s);
        return;
    }
    struct stream_trim exact;
    uint64_t trimmed = apply_trim(s, args->trim, &exact);
    char scratch[CMD_STREAM_IID_BYTES];
    struct bytes iid = args->producer_at == 0 ? BYTES_NONE : iid_of(x, args, scratch);
    if (args->producer_at != 0)
        stream_idmp_put(s, x->argv[args->producer_at], iid, id, exec_now_ms(x));
    if (is_new)
        key_put(kv, entry_new_object(kv->key, VALUE_STREAM, stream_idmp_encoding(s), s));
    else
        cmd_stream_changed(kv);
    /* Redis rejects XIDMPRECORD for a deleted entry, so a trim that deletes the new entry must follow it. */
    bool is_trim_last = args->producer_at != 0 && trimmed != 0 && !stream_has(s, id);
    effect_add(kv, args, is_trim_last ? &(struct stream_trim){.by = STREAM_TRIM_NONE} : &exact, id);
    if (args->producer_at != 0)
        cmd_stream_effect_record(kv, x->argv[args->producer_at], iid, id);
    if (is_trim_last)
        effect_trim(kv, &exact);
    cmd_stream_reply_id(x, id);
    exec_event(kv, EVENT_STREAM, "xadd");
    if (trimmed != 0)
        exec_event(kv, EVENT_STREAM, "xtrim");
    if (!is_new)
        exec_ready(kv);
}

/* XADD key [NOMKSTREAM] [KEEPREF|DELREF|ACKED] [IDMPAUTO producer|IDMP producer iid] [MAXLEN|MINID [=|~] threshold
 * [LIMIT count]] *|id field value ... */
void cmd_xadd(struct exec *x) {
    struct add_args args;
    struct key_view kv;
    struct stream_id id;
    if (!read_add_args(x, true, &args))
        return;
    int pairs = x->argc - args.id_at - 1;
    if (pairs < 2 || pairs % 2 != 0) {
        cmd_reply_arity(x);
        return;
    }
    if (args.has_id && args.has_seq && stream_id_is_zero(args.id)) {
        resp_err(x->out, REPLY_ERR_STREAM_ID_ZERO);
        return;
    }
    bool exists = key_open_write(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_STREAM))
        return;
    if (!exists && args.is_no_mkstream) {
        resp_null(x->out);
        return;
    }
    if (exists && is_duplicate(&kv, &args))
        return;
    const struct stream *s = exists ? cmd_stream(&kv) : NULL;
    if (s != NULL && stream_id_compare(s->last_id, STREAM_ID_MAX) == 0)
        resp_err(x->out, REPLY_ERR_STREAM_EXHAUSTED);
    else if (!next_id(x, s, &args, &id))
        resp_err(x->out, REPLY_ERR_STREAM_ID_SMALL);
    else
        add_entry(&kv, &args, id);
}

/* ---- XTRIM ---- */

/* XTRIM key MAXLEN|MINID [=|~] threshold [LIMIT count] [KEEPREF|DELREF|ACKED] */
void cmd_xtrim(struct exec *x) {
    struct add_args args;
    struct key_view kv;
    if (!read_add_args(x, false, &args))
        return;
    if (!key_open_write(x, x->argv[1], &kv)) {
        resp_int(x->out, 0);
        return;
    }
    if (!key_check_type(&kv, VALUE_STREAM))
        return;
    struct stream_trim exact;
    uint64_t trimmed = apply_trim(cmd_stream(&kv), args.trim, &exact);
    cmd_stream_changed(&kv);
    if (trimmed != 0) {
        effect_trim(&kv, &exact);
        *effect_dirty_counter(&kv) += trimmed - 1;
        exec_event(&kv, EVENT_STREAM, "xtrim");
    }
    resp_int(x->out, (int64_t)trimmed);
}

/* ---- deleting ---- */

/* XDEL key id [id ...] */
void cmd_xdel(struct exec *x) {
    struct stream_ids ids;
    struct key_view kv;
    if (!key_open_write(x, x->argv[1], &kv)) {
        resp_int(x->out, 0);
        return;
    }
    if (!key_check_type(&kv, VALUE_STREAM))
        return;
    cmd_stream_ids_init(&ids);
    if (cmd_stream_arg_ids(x, 2, x->argc, &ids)) {
        int64_t deleted = 0;
        for (size_t i = 0; i < ids.count; i++) {
            cmd_stream_spend_lookup(&kv);
            deleted += stream_delete(cmd_stream(&kv), ids.ids[i]) ? 1 : 0;
        }
        cmd_stream_changed(&kv);
        if (deleted != 0) {
            effect_put_verbatim(&kv);
            *effect_dirty_counter(&kv) += (uint64_t)deleted - 1;
            exec_event(&kv, EVENT_STREAM, "xdel");
        }
        resp_int(x->out, deleted);
    }
    cmd_stream_ids_deinit(&ids);
}

enum {
    DELEX_NONE = -1, /* there is no such entry */
    DELEX_DELETED = 1,
    DELEX_REFERENCED = 2, /* still referenced by a consumer group */
};

static int64_t delete_one(struct key_view *kv, struct stream_id id, enum stream_refs refs, bool *has_acked) {
    struct stream *s = cmd_stream(kv);
    cmd_stream_spend_lookup(kv);
    if (refs == STREAM_DELREF && stream_ack_all_groups(s, id))
        *has_acked = true;
    if (refs == STREAM_ACKED && stream_is_referenced(s, id))
        return DELEX_REFERENCED;
    return stream_delete(s, id) ? DELEX_DELETED : DELEX_NONE;
}

/* XDELEX key [KEEPREF|DELREF|ACKED] IDS numids id [id ...] */
void cmd_xdelex(struct exec *x) {
    struct stream_ids ids;
    struct stream_ids removed;
    struct key_view kv;
    enum stream_refs refs;
    bool has_acked = false;
    cmd_stream_ids_init(&ids);
    cmd_stream_ids_init(&removed);
    bool exists = key_open_write(x, x->argv[1], &kv);
    if (key_check_type(&kv, VALUE_STREAM) && cmd_stream_arg_refs_ids(x, 2, exists, &refs, &ids)) {
        resp_array(x->out, ids.count);
        for (size_t i = 0; i < ids.count; i++) {
            int64_t result = exists ? delete_one(&kv, ids.ids[i], refs, &has_acked) : DELEX_NONE;
            resp_int(x->out, result);
            if (result == DELEX_DELETED)
                cmd_stream_ids_put(&removed, ids.ids[i]);
        }
        if (exists) {
            cmd_stream_changed(&kv);
            kv.is_metadata_only = removed.count == 0;
            if (refs == STREAM_DELREF && (has_acked || removed.count > 0))
                effect_put_verbatim(&kv);
            else
                cmd_stream_effect_ids(&kv, "XDEL", NULL, &removed);
            if (removed.count > 0)
                exec_event(&kv, EVENT_STREAM, "xdel");
        }
    }
    cmd_stream_ids_deinit(&removed);
    cmd_stream_ids_deinit(&ids);
}

/* ---- XLEN, XSETID ---- */

/* XLEN key */
void cmd_xlen(struct exec *x) {
    struct key_view kv;
    if (!key_open_read(x, x->argv[1], &kv))
        resp_int(x->out, 0);
    else if (key_check_type(&kv, VALUE_STREAM))
        resp_int(x->out, (int64_t)cmd_stream(&kv)->length);
}

struct setid_args {
    struct stream_id id;
    struct stream_id max_deleted;
    int64_t added; /* -1: not given */
};

static bool read_setid(struct exec *x, struct setid_args *args) {
    *args = (struct setid_args){.added = -1};
    if (!cmd_stream_arg_id(x, 2, 0, &args->id))
        return false;
    for (int i = 3; i < x->argc; i += 2) {
        bool has_value = i + 1 < x->argc;
        if (has_value && bytes_is_word(x->argv[i], "entriesadded")) {
            if (!cmd_arg_int(x, i + 1, &args->added))
                return false;
            if (args->added < 0)
                return cmd_stream_fail(x, "ERR entries_added must be positive");
        } else if (has_value && bytes_is_word(x->argv[i], "maxdeletedid")) {
            if (!cmd_stream_arg_id(x, i + 1, 0, &args->max_deleted))
                return false;
            if (stream_id_compare(args->id, args->max_deleted) < 0)
                return cmd_stream_fail(
                    x, "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id");
        } else {
            resp_err(x->out, REPLY_ERR_SYNTAX);
            return false;
        }
    }
    return true;
}

static bool check_setid(struct exec *x, const struct stream *s, const struct setid_args *args) {
    if (stream_id_compare(args->id, s->max_deleted_id) < 0)
        return cmd_stream_fail(x,
                               "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id");
    if (s->length == 0)
        return true;
    if (stream_id_compare(args->id, stream_last_entry_id(s)) < 0)
        return cmd_stream_fail(x,
                               "ERR The ID specified in XSETID is smaller than the target stream top item");
    if (args->added != -1 && s->length > (uint64_t)args->added)
        return cmd_stream_fail(
            x, "ERR The entries_added specified in XSETID is smaller than the target stream length");
    return true;
}

/* Lowers each group's entries_read to the stream's entries_added. Servers before Redis 8.12 do not, so each change has
 * an effect of its own, and the replay of Basalt's XSETID changes no group. */
static void clamp_groups(struct key_view *kv) {
    const struct stream *s = cmd_stream(kv);
    uint64_t changes = *effect_dirty_counter(kv);
    struct ordset_iter pos;
    for (void *item = ordset_seek_first(&s->groups, &pos); item != NULL; item = ordset_next(&pos)) {
        if (stream_group_at(item)->entries_read <= (int64_t)s->entries_added)
            continue;
        struct stream_group *g = stream_find_group(s, stream_group_at(item)->name);
        g->entries_read = (int64_t)s->entries_added;
        cmd_stream_effect_cursor(kv, g);
    }
    *effect_dirty_counter(kv) = changes;
}

/* XSETID key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id] */
void cmd_xsetid(struct exec *x) {
    struct setid_args args;
    struct key_view kv;
    if (!read_setid(x, &args))
        return;
    if (!key_open_write(x, x->argv[1], &kv)) {
        resp_err(x->out, REPLY_ERR_NO_KEY);
        return;
    }
    if (!key_check_type(&kv, VALUE_STREAM) || !check_setid(x, cmd_stream(&kv), &args))
        return;
    struct stream *s = cmd_stream(&kv);
    stream_drop_tombstones_after(s, args.id);
    bool is_lowered = args.added != -1 && (uint64_t)args.added < s->entries_added;
    s->last_id = args.id;
    if (args.added != -1)
        s->entries_added = (uint64_t)args.added;
    if (!stream_id_is_zero(args.max_deleted))
        s->max_deleted_id = args.max_deleted;
    cmd_stream_changed(&kv);
    kv.is_metadata_only = true;
    effect_put_verbatim(&kv);
    if (is_lowered && !exec_is_basalt_effect(x)) {
        clamp_groups(&kv);
        cmd_stream_changed(&kv);
    }
    exec_event(&kv, EVENT_STREAM, "xsetid");
    resp_ok(x->out);
}
