/* cmd_stream_group.c: XGROUP, which manages consumer groups and consumers.
 *
 * Destroying a group wakes the clients blocked on it in XREADGROUP; their retry fails with NOGROUP. */
#include "core/types/stream/cmd_stream.h"

#include "core/types/stream/errors.def"

/* ---- options ---- */

struct group_args {
    bool is_mkstream;
    int64_t entries_read;
};

/* Parses the options of CREATE and SETID that follow the ID. */
static bool read_options(struct exec *x, bool is_create, struct group_args *args) {
    *args = (struct group_args){.entries_read = STREAM_ENTRIES_READ_UNKNOWN};
    for (int i = 5; i < x->argc; i++) {
        if (is_create && bytes_is_word(x->argv[i], "mkstream")) {
            args->is_mkstream = true;
        } else if (bytes_is_word(x->argv[i], "entriesread") && i + 1 < x->argc) {
            if (!cmd_arg_int(x, ++i, &args->entries_read))
                return false;
            bool is_negative = args->entries_read < 0 && args->entries_read != STREAM_ENTRIES_READ_UNKNOWN;
            if (is_negative && exec_is_replay(x)) { /* the counter has overflowed in Basalt 0.1.0 or a peer */
                args->entries_read = STREAM_COUNTER_MAX;
            } else if (is_negative) {
                resp_error(x->out, BYTES_LIT("ERR value for ENTRIESREAD must be positive or -1"));
                return false;
            }
        } else {
            cmd_stream_reply_subcommand(x);
            return false;
        }
    }
    return true;
}

/* Opens the stream argv[2] for writing. A missing key is an error unless allow_missing is set. */
static bool open_stream_to_write(struct exec *x, bool allow_missing, struct key_view *kv) {
    bool exists = key_open_write(x, x->argv[2], kv);
    if (!key_check_type(kv, VALUE_STREAM))
        return false;
    if (!exists && !allow_missing) {
        resp_error(
            x->out,
            BYTES_LIT("ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may "
                      "want to use the MKSTREAM option to create an empty stream automatically."));
        return false;
    }
    kv->is_metadata_only = exists;
    return true;
}

/* Opens argv[2] and returns its group argv[3]. Returns NULL after replying with an error. */
static struct stream_group *open_group(struct exec *x, struct key_view *kv) {
    if (!open_stream_to_write(x, false, kv))
        return NULL;
    struct stream_group *g = stream_find_group(cmd_stream(kv), x->argv[3]);
    if (g == NULL)
        resp_errorf(x->out, "NOGROUP No such consumer group '%.*s' for key name '%.*s'", (int)x->argv[3].len,
                    x->argv[3].ptr, (int)x->argv[2].len, x->argv[2].ptr);
    return g;
}

/* ---- groups ---- */

/* Parses argv[4] as the group's last delivered ID; "$" means the stream's last ID. */
static bool arg_last_id(struct exec *x, const struct key_view *kv, bool is_bound_allowed,
                        struct stream_id *id_out) {
    struct bytes text = x->argv[4];
    if (text.len == 1 && text.ptr[0] == '$') {
        *id_out = kv->entry == NULL ? STREAM_ID_MIN : cmd_stream(kv)->last_id;
        return true;
    }
    if (!is_bound_allowed)
        return cmd_stream_arg_id(x, 4, 0, id_out);
    if (stream_id_parse_bound(text, 0, id_out))
        return true;
    resp_err(x->out, REPLY_ERR_STREAM_ID);
    return false;
}

/* Limits ENTRIESREAD from a client to the number of entries that were ever added. As in Redis, the counter can still
 * exceed that number after further reads. So an effect that Basalt has propagated is not limited: it must
 * restore the counter exactly. */
static int64_t clamp_entries_read(const struct exec *x, const struct stream *s, int64_t entries_read) {
    if (exec_is_basalt_effect(x))
        return entries_read;
    return entries_read > 0 && (uint64_t)entries_read > s->entries_added ? (int64_t)s->entries_added
                                                                         : entries_read;
}

/* Propagates CREATE or SETID. Replay does not clamp ENTRIESREAD, so a clamped value follows explicitly. */
static void effect_group(struct key_view *kv, const struct stream_group *g, const struct group_args *args) {
    effect_put_verbatim(kv);
    if (g->entries_read == args->entries_read)
        return;
    uint64_t changes = *effect_dirty_counter(kv);
    cmd_stream_effect_cursor(kv, g);
    *effect_dirty_counter(kv) = changes;
}

/* XGROUP CREATE key group id|$ [MKSTREAM] [ENTRIESREAD entries-read] */
void cmd_xgroup_create(struct exec *x) {
    struct group_args args;
    struct key_view kv;
    struct stream_id id;
    if (!read_options(x, true, &args) || !open_stream_to_write(x, args.is_mkstream, &kv))
        return;
    if (x->argc > 8) {
        cmd_stream_reply_subcommand(x);
        return;
    }
    if (!arg_last_id(x, &kv, false, &id))
        return;
    if (kv.entry != NULL && stream_find_group(cmd_stream(&kv), x->argv[3]) != NULL) {
        resp_err(x->out, REPLY_ERR_BUSYGROUP);
        return;
    }
    bool is_new = kv.entry == NULL;
    struct stream *s = is_new ? cmd_stream_new(x) : cmd_stream(&kv);
    struct stream_group *g = stream_add_group(s, x->argv[3], id, clamp_entries_read(x, s, args.entries_read));
    if (is_new)
        key_put(&kv, entry_new_object(kv.key, VALUE_STREAM, STREAM_ENCODING, s));
    else
        cmd_stream_changed(&kv);
    effect_group(&kv, g, &args);
    exec_event(&kv, EVENT_STREAM, "xgroup-create");
    resp_ok(x->out);
}

/* XGROUP SETID key group id|$ [ENTRIESREAD entries-read] */
void cmd_xgroup_setid(struct exec *x) {
    struct group_args args;
    struct key_view kv;
    struct stream_id id;
    if (!read_options(x, false, &args))
        return;
    struct stream_group *g = open_group(x, &kv);
    if (g == NULL)
        return;
    if (x->argc > 7) {
        cmd_stream_reply_subcommand(x);
        return;
    }
    if (!arg_last_id(x, &kv, true, &id))
        return;
    g->last_id = id;
    g->entries_read = clamp_entries_read(x, cmd_stream(&kv), args.entries_read);
    cmd_stream_changed(&kv);
    effect_group(&kv, g, &args);
    exec_event(&kv, EVENT_STREAM, "xgroup-setid");
    resp_ok(x->out);
}

/* XGROUP DESTROY key group */
void cmd_xgroup_destroy(struct exec *x) {
    struct key_view kv;
    if (!open_stream_to_write(x, false, &kv))
        return;
    struct stream_group *g = stream_find_group(cmd_stream(&kv), x->argv[3]);
    if (g != NULL) {
        stream_remove_group(cmd_stream(&kv), g);
        cmd_stream_changed(&kv);
        effect_put_verbatim(&kv);
        exec_event(&kv, EVENT_STREAM, "xgroup-destroy");
        exec_ready(&kv);
    }
    resp_int(x->out, g != NULL ? 1 : 0);
}

/* ---- consumers ---- */

/* XGROUP CREATECONSUMER key group consumer */
void cmd_xgroup_createconsumer(struct exec *x) {
    struct key_view kv;
    struct stream_group *g = open_group(x, &kv);
    if (g == NULL)
        return;
    bool is_new = stream_find_consumer(g, x->argv[4]) == NULL;
    if (is_new) {
        cmd_stream_touch_consumer(&kv, g, x->argv[4]);
        cmd_stream_changed(&kv);
    }
    resp_int(x->out, is_new ? 1 : 0);
}

/* XGROUP DELCONSUMER key group consumer */
void cmd_xgroup_delconsumer(struct exec *x) {
    struct key_view kv;
    struct stream_group *g = open_group(x, &kv);
    if (g == NULL)
        return;
    struct stream_consumer *c = stream_find_consumer(g, x->argv[4]);
    size_t pending = 0;
    if (c != NULL) {
        pending = stream_remove_consumer(cmd_stream(&kv), g, c);
        cmd_stream_changed(&kv);
        effect_put_verbatim(&kv);
        exec_event(&kv, EVENT_STREAM, "xgroup-delconsumer");
    }
    resp_int(x->out, (int64_t)pending);
}

/* XGROUP HELP */
void cmd_xgroup_help(struct exec *x) {
    static const char *const lines[] = {
        "CREATE <key> <groupname> <id|$> [option]",
        "    Creates a consumer group. The options are:",
        "    * MKSTREAM",
        "      Makes an empty stream if there is none.",
        "    * ENTRIESREAD entries_read",
        "      Sets the count of entries that the group has read.",
        "CREATECONSUMER <key> <groupname> <consumer>",
        "    Creates a consumer in the group.",
        "DELCONSUMER <key> <groupname> <consumer>",
        "    Removes a consumer and its pending messages.",
        "DESTROY <key> <groupname>",
        "    Removes a group.",
        "SETID <key> <groupname> <id|$> [ENTRIESREAD entries_read]",
        "    Moves the group to an ID and sets its count of read entries.",
    };
    cmd_reply_help(x, "XGROUP", lines, COUNT_OF(lines));
}
