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
    JSON_STEP_WORK = 6, /* estimated nanoseconds */
    JSON_STEPS_PER_MS =
        167773, /* the same rate, rounded so that the default command-work-limit is 2^25 steps */
    JSON_STEPS_PER_BYTE = 16,   /* of the document, and of what is added to it */
    JSON_WRITE_DEPTH_MAX = 127, /* what Redis accepts */
    JSON_TEXT_GROWTH_MAX = 6,   /* of written text over the input: "1e15", or a control character in a name */
};

/* In place of an enum reply_err: the reply is nil. */
#define JSON_REPLY_NIL REPLY_ERR_COUNT

#define JSON_KIND(name) (1u << JSON_##name)
#define JSON_KINDS_ALL  (~0u)

struct json_call {
    struct exec *x;
    struct key_view kv;
    struct json_doc doc; /* its block is NULL if the key is missing */
    struct json_path path;
    struct json_matches matches;
    struct buf why;
};

/* Opens a key, which may be missing. Call json_call_close in any case. */
bool json_call_open(struct json_call *call, struct exec *x, struct bytes key, bool is_write) ATTR_MUST_USE;

/* The same, but does not reply if the key has another type. */
bool json_call_try_open(struct json_call *call, struct exec *x, struct bytes key,
                        bool is_write) ATTR_MUST_USE;
void json_call_close(struct json_call *call);

/* Parses a path, in place of the previous one. Returns false without a reply if it is invalid. */
bool json_call_parse(struct json_call *call, struct bytes path) ATTR_MUST_USE;

/* Replies why json_call_parse has failed. */
void json_call_refuse_path(struct json_call *call);

/* Finds the matches of the parsed path in the existing key. All paths of a call share one budget of steps. */
bool json_call_match(struct json_call *call) ATTR_MUST_USE;

/* For work that follows. Returns false, without a reply, if no steps are left. */
bool json_call_spend(struct json_call *call, uint64_t steps);

/* About the length of the document's text; 0 if the key is missing. */
uint64_t json_call_size(const struct json_call *call);

/* The limit on a command's work (exec_work_max), in steps. */
static inline uint64_t json_base_steps(const struct exec *x) {
    return (uint64_t)exec_work_max(x) / NS_PER_MS * JSON_STEPS_PER_MS;
}

/* Grants the steps that this size allows, and `base` more. Opening an existing key does so with json_base_steps. */
void json_call_grant_steps(struct json_call *call, uint64_t base);

/* Parses a path and finds its matches. */
bool json_call_find(struct json_call *call, struct bytes path) ATTR_MUST_USE;

/* argv[i], or the legacy path of the root. */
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

/* Always returns false. */
bool json_reply_error(struct exec *x, enum reply_err error);

/* `format` may be NULL. Returns false, without a reply, if a text is longer than `len_max`. */
bool json_reply_value(struct resp_out *out, const struct json_value *v, enum json_reply_format as,
                      const struct json_format *format, size_t len_max);

/* The most bytes that the reply about this key may have. */
size_t json_call_reply_max(const struct json_call *call);

/* A writer for a text that will be one string of the reply. It stops at `len_max`, or at the client's output limit. */
struct json_writer json_reply_writer(const struct resp_out *out, struct buf *text, size_t len_max,
                                     const struct json_format *format);

/* Call after writing with it, whatever the result. Drops the reply if the text has reached the client's limit. */
void json_reply_check_text(struct resp_out *out, const struct json_writer *w);

/* Returns true if the reply since `mark` is within that. Otherwise replaces it by an error. */
bool json_call_reply_fits(struct json_call *call, size_t mark) ATTR_MUST_USE;

/* ---- changes (cmd_json_change.c) ---- */

/* The matches that a command changes, in an order in which no change moves a later one. */
struct json_change {
    struct json_call call;
    int path_at;       /* in argv; 0 if there is none */
    struct bytes name; /* if set, the places are this member of each match */
    bool is_new;       /* it creates the key, and has no matches */
    bool is_by_value;  /* it is propagated as JSON.SET of the results */
    uint64_t added;    /* bytes of input that the command adds, so far */
    uint64_t repeated; /* those for several matches, with their places */
    uint64_t widened;  /* the most by which the text of the changed numbers or booleans grows, all together */
    uint64_t visits;   /* how often it goes to each place after the first time */
    uint64_t inner_steps; /* its work below each place */
    uint32_t *order;      /* numbers of matches */
    size_t count;
    /* Borrowed: what follows the path in the effect for one place. At first, the arguments after the client's path. */
    const struct bytes *operands;
    size_t operand_count;
};

enum json_change_flag {
    JSON_CHANGE_OUTERMOST = 1, /* leaves out repeated matches, and those inside others */
    JSON_CHANGE_SORTED = 2,    /* even those of a plain path, which matters if they are removed */
};

bool json_change_open(struct json_change *change, struct exec *x, struct bytes key,
                      int path_at) ATTR_MUST_USE;
void json_change_close(struct json_change *change);

/* Finds the matches of its path. The key must exist. */
bool json_change_find(struct json_change *change) ATTR_MUST_USE;

/* Chooses the matches of these kinds (JSON_KIND). */
void json_change_choose(struct json_change *change, unsigned kinds, unsigned flags);

/* Redis refuses MERGE and CLEAR of an element in an array of numbers. If one may have been chosen, this sets
 * `is_by_value`. Call it before json_change_fits. */
void json_change_note_numbers(struct json_change *change);

/* The place of the nth in that order. */
void json_change_place(const struct json_change *change, size_t nth, struct json_place *place_out);

/* True if the nth has the same place as the one before. */
bool json_change_is_repeated(const struct json_change *change, size_t nth);

/* Checks all limits for adding the arguments `first` to `last`, with this nesting, to each chosen place. */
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
