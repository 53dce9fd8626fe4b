/* cmd_json.h: what the JSON handlers share: a key with the matches of a path, replies, and changes to all matches.
 *
 * A function that returns false has replied with an error, unless noted. */
#pragma once

#include "core/base/time_units.h"
#include "core/handlers/cmd.h"
#include "core/json/json_path.h"
#include "core/json/json_write.h"
#include "core/types/json/json.h"

enum {
    JSON_STEP_WORK = 6, /* estimated nanoseconds for one step, which is about one value visited */
    /* About 1 ms / JSON_STEP_WORK, rounded so that the default command-work-limit is 2^25 steps. */
    JSON_STEPS_PER_MS = 167773,
    JSON_STEPS_PER_BYTE = 16,   /* steps granted for each byte of the document or of added input */
    JSON_PLACE_WORK = 1000,     /* estimated nanoseconds for finding or changing one place */
    JSON_WRITE_DEPTH_MAX = 127, /* the deepest nesting that Redis accepts */
    /* The most by which written text can exceed its input, as a factor: "1e15", or a control character in a name. */
    JSON_TEXT_GROWTH_MAX = 6,
};

/* In place of an error: the reply is nil. */
#define JSON_REPLY_NIL NULL

#define JSON_KIND(name) (1u << JSON_##name)
#define JSON_KINDS_ALL  (~0u)

/* One key of a JSON command, with its current path and that path's matches. */
struct json_call {
    struct exec *x;
    struct key_view kv;
    struct json_doc doc; /* doc.block is NULL if the key is missing */
    struct json_path path;
    struct json_matches matches;
    struct buf why; /* why the path is invalid */
};

/* Opens a key, which may be missing. Call json_call_close in any case. */
bool json_call_open(struct json_call *call, struct exec *x, struct bytes key, bool is_write) ATTR_MUST_USE;

/* Like json_call_open, but does not reply if the key has another type. */
bool json_call_try_open(struct json_call *call, struct exec *x, struct bytes key,
                        bool is_write) ATTR_MUST_USE;
void json_call_close(struct json_call *call);

/* Parses a path, in place of the previous one. Returns false without a reply if it is invalid. */
bool json_call_parse(struct json_call *call, struct bytes path) ATTR_MUST_USE;

/* Replies why json_call_parse has failed. */
void json_call_refuse_path(struct json_call *call);

/* Finds the matches of the parsed path in the existing key. All paths of a call share one budget of steps. */
bool json_call_match(struct json_call *call) ATTR_MUST_USE;

/* Charges the handler's own work to the call's steps. Returns false, without a reply, if none are left. */
bool json_call_spend(struct json_call *call, uint64_t steps);

/* About the length of the document's text; 0 if the key is missing. */
uint64_t json_call_size(const struct json_call *call);

/* The limit on a command's work (exec_work_max), in steps. */
static inline uint64_t json_base_steps(const struct exec *x) {
    return (uint64_t)exec_work_max(x) / NS_PER_MS * JSON_STEPS_PER_MS;
}

/* Sets the call's limit to `base` steps, plus JSON_STEPS_PER_BYTE for each byte of the document. Opening an existing
 * key does so with json_base_steps. */
void json_call_grant_steps(struct json_call *call, uint64_t base);

/* Parses a path and finds its matches. */
bool json_call_find(struct json_call *call, struct bytes path) ATTR_MUST_USE;

/* argv[i], or "." (the legacy path of the root) if `i` is 0 or there is no such argument. */
struct bytes json_arg_path(const struct exec *x, int i);
bool json_arg_int(struct exec *x, int i, int64_t *value_out) ATTR_MUST_USE;

/* Parses JSON text into `build`, which this initializes in any case. `floats` may be NULL. */
bool json_arg_value(struct exec *x, int i, const struct json_float_type *floats,
                    struct json_build *build) ATTR_MUST_USE;

/* ---- replies ---- */

/* The option FORMAT. */
enum json_reply_format {
    JSON_AS_TEXT,
    JSON_AS_EXPAND1, /* strings and containers as text, others as RESP3 values */
    JSON_AS_EXPAND,
    JSON_AS_RESP, /* of JSON.RESP */
};

/* Reads the word after FORMAT. `text_word` is the command's word for JSON_AS_TEXT. */
bool json_arg_format(struct exec *x, int i, const char *text_word,
                     enum json_reply_format *format_out) ATTR_MUST_USE;

/* Replies with the error, or with nil for JSON_REPLY_NIL. Always returns false. */
bool json_reply_error(struct exec *x, const struct reply_err *error);

/* Replies with a value in the form `as`. `format` is the white space of text, or NULL. Returns false, without a reply,
 * if a text is longer than `len_max`. */
bool json_reply_value(struct resp_out *out, const struct json_value *v, enum json_reply_format as,
                      const struct json_format *format, size_t len_max);

/* The most bytes that the reply about this key may have. */
size_t json_call_reply_max(const struct json_call *call);

/* A writer for a text that will be one string of the reply. It stops at `len_max`, or at the client's output limit. */
struct json_writer json_reply_writer(const struct resp_out *out, struct buf *text, size_t len_max,
                                     const struct json_format *format);

/* Call after using a json_reply_writer, whatever the result. Drops the reply if the text has reached the client's
 * output limit. */
void json_reply_check_text(struct resp_out *out, const struct json_writer *w);

/* Returns true if the reply since `mark` is within json_call_reply_max. Otherwise replaces that reply by an error. */
bool json_call_reply_fits(struct json_call *call, size_t mark) ATTR_MUST_USE;

/* ---- changes (cmd_json_change.c) ---- */

/* The matches that a command changes, in an order in which no change moves a later one. */
struct json_change {
    struct json_call call;
    int path_at;       /* the index of the path in argv; 0 if there is none */
    struct bytes name; /* if set, the places are this member of each match */
    bool is_new;       /* the command creates the key, so there are no matches */
    bool is_by_value;  /* propagate JSON.SET of each result instead of the command */
    uint64_t added;    /* bytes of input that the command adds, so far */
    uint64_t repeated; /* the part of `added` that goes to several matches, plus their paths */
    uint64_t widened;  /* the most by which the text of all changed numbers or booleans can grow together */
    uint64_t visits;   /* extra walks from the root to each place, beyond the first */
    uint64_t inner_steps; /* the steps that the command takes below each place */
    uint32_t *order;      /* the `count` chosen matches, as indexes into call.matches.at */
    size_t count;
    /* Borrowed, for json_change_fits: the value that replaces each match, or with `is_merge` the patch. May be NULL. */
    const struct json_value *replacement;
    bool is_merge;
    /* Borrowed: what follows the path in the effect for one place. At first, the arguments after the client's path. */
    const struct bytes *operands;
    size_t operand_count;
};

enum json_change_flag {
    JSON_CHANGE_OUTERMOST = 1, /* leaves out repeated matches, and those inside others */
    JSON_CHANGE_SORTED = 2,    /* also sorts the matches of a plain path, as removing them requires */
};

/* Opens a key for writing; it may be missing. Call json_change_close in any case. */
bool json_change_open(struct json_change *change, struct exec *x, struct bytes key,
                      int path_at) ATTR_MUST_USE;
void json_change_close(struct json_change *change);

/* Finds the matches of the command's path. A missing key is an error. */
bool json_change_find(struct json_change *change) ATTR_MUST_USE;

/* Redis propagates a write other than JSON.MSET only if it has changed something. So if a replayed one has no match,
 * Redis 8.12 has created its path, and ignoring the write would lose data. This fails in that case. */
bool json_change_check_replay(const struct json_change *change) ATTR_MUST_USE;

/* For a command that can create its path in Redis 8.12: reports a replayed write whose path is missing anywhere. */
void json_change_note_missing(const struct json_change *change);

/* Chooses the matches of these kinds (JSON_KIND). */
void json_change_choose(struct json_change *change, unsigned kinds, unsigned flags);

/* Redis refuses JSON.MERGE and JSON.CLEAR of an element in an array of numbers. If a chosen match is a number in an
 * array, this sets `is_by_value`, so that a Redis replica can apply the effect. Call it before json_change_fits. */
void json_change_note_numbers(struct json_change *change);

/* The place of the chosen match number `nth`. */
void json_change_place(const struct json_change *change, size_t nth, struct json_place *place_out);

/* True if the chosen match number `nth` is the same value as the previous one. */
bool json_change_is_repeated(const struct json_change *change, size_t nth);

/* Checks all limits for adding argv[first] to argv[last], which are nested `depth` deep, at each chosen place. If the
 * command adds nothing, `first` is greater than `last`. */
bool json_change_fits(struct json_change *change, int first, int last, unsigned depth) ATTR_MUST_USE;

/* Like json_doc_put, but also for the root of a large document. */
void json_change_put(struct json_change *change, const struct json_place *place,
                     const struct json_value *value);

/* Takes `doc` in place of the document, if there is one. */
void json_change_replace(struct json_change *change, struct json_doc doc);

/* Commits the document, creating the key if needed. */
void json_change_store(struct json_change *change);

/* Propagates `name key place operands...`. The path of a place begins with $, so no command takes it for an option. */
void json_change_effect(struct json_change *change, struct bytes name, const struct json_place *place,
                        const struct bytes *operands, size_t operand_count);

/* Propagates the command for all chosen places, and publishes the event. */
void json_change_publish(struct json_change *change, const char *event);

/* Commits, propagates and publishes, unless nothing was chosen. */
void json_change_end(struct json_change *change, const char *event);
