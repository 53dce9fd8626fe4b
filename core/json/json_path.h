/* json_path.h: JSONPath (RFC 9535) with the extensions of RedisJSON 8.8, evaluated on stored values.
 *
 * The extensions:
 *   - A text that is not "$" and does not begin with "$." or "$[" is a legacy path, with the "$" or "$." left out.
 *   - A name after a dot may begin with a digit and contain - $ / : # % + ~ ^ `. A bracket may follow a dot.
 *   - Strings may contain control characters.
 *   - Spaces may follow a dot and end the path. An index may be -0, or of any size. A literal is a test that holds.
 *   - `a =~ b` searches for a regular expression.
 *   - An operand of a comparison may select several values. The comparison holds if it holds for any of them.
 *
 * Except for legacy paths, an extension cannot be combined in one path with syntax that RedisJSON lacks.
 *
 * A *path segment* is the RFC's term for one step of a path, such as `.name`, `[0,1]` or `..*`.
 *
 * Not thread-safe, not even the evaluation, which caches regular expressions in the path. */
#pragma once

#include "core/base/budget.h"
#include "core/base/dynarray.h"
#include "core/json/json_doc.h"

enum {
    JSON_PATH_PARTS_MAX = 8192, /* path segments, selectors, operators and operands */
    JSON_PATH_NESTING_MAX = 64, /* a parenthesis counts 1, and a filter 8 */
    JSON_PATH_PATTERNS_MAX = 32,
    JSON_PATH_PATTERN_BYTES_MAX = 4096,
};

struct json_path {
    bool is_legacy; /* the text does not begin with "$"; commands reply with one value instead of an array */
    bool is_root;   /* the path has no path segments, so it selects the whole document */
    bool is_singular; /* only single names and indexes, so that it has at most one match */
    /* The path has only single names, indexes and wildcards, and RedisJSON 8.8 reads its text in the same way. No match
     * is repeated or inside another. A write with such a path can be propagated unchanged. */
    bool is_plain;
    bool may_be_newer; /* it is invalid here, but may use the functions and operators of Redis 8.12 */
    /* private */
    uint32_t last_segment; /* the part number of the last path segment; 0 if there is none */
    struct DYNARRAY(struct json_part) parts; /* the syntax tree (json_path_internal.h) */
    struct buf strings;                      /* the decoded names and strings, which the parts point into */
    struct buf literals;                     /* the literals of filters, as stored values */
    struct DYNARRAY(struct json_pattern) patterns;
};

bool json_path_is_legacy(struct bytes text);

/* Copies `text`. If it is invalid or beyond a limit, appends the reason to `why` and returns false. Call
 * json_path_deinit in any case. */
bool json_path_init(struct json_path *path, struct bytes text, struct buf *why) ATTR_MUST_USE;
void json_path_deinit(struct json_path *path);

/* The memory that the path holds. json_path_find can change it, because it compiles regular expressions. */
size_t json_path_bytes(const struct json_path *path);

/* The name that the last path segment selects, borrowed from the path. The pointer is NULL if it selects anything but
 * one name. */
struct bytes json_path_last_name(const struct json_path *path);

struct json_match {
    const struct json_value *value; /* valid until the document changes */
    uint32_t last_step;             /* private */
    /* With wants_places: the work of going from the root to the match. The search has charged it once. */
    uint32_t place_steps;
};

enum { JSON_PATH_STEP_WORK = 6 }; /* estimated nanoseconds */

/* The inputs and results of json_path_find. Zero the struct, and then set the inputs: the fields up to count_max. */
struct json_matches {
    bool wants_places;     /* record where each match is, for json_matches_place */
    bool wants_parents;    /* match the path without its last path segment */
    bool wants_one;        /* stop at the first match */
    struct budget *budget; /* also pays for the steps, and sets steps_left to 0 when it ends; may be NULL */
    uint64_t steps_left;   /* the work allowed; a step is about one value visited */
    uint64_t count_max;    /* the most matches allowed */
    struct json_match *at; /* the `count` matches; valid until the next search */
    size_t count;
    bool has_missing_name; /* outside its filters, the path has named a member that some object lacks */
    /* A `~` that ends a query would have listed some object's keys in RedisJSON 8.12, and no member has had the name
     * with it. With wants_places only filters count, because a write may add that member. */
    bool asks_for_keys;
    /* private */
    struct DYNARRAY(struct json_match) list;
    struct DYNARRAY(struct json_stored_step) steps;
    struct buf names;
};

/* Finds the matches of the path under `root`, in the order of the RFC, and replaces the previous ones. Returns false if
 * it reaches steps_left or count_max. */
bool json_path_find(struct json_path *path, const struct json_value *root,
                    struct json_matches *matches) ATTR_MUST_USE;

/* Charges the caller's own steps, as json_path_find does. Needs a budget. Returns false if no steps are left. */
bool json_matches_spend(struct json_matches *matches, uint64_t steps);

/* The place of match number `nth`; requires wants_places. The names in the place are borrowed from `matches`, so they
 * stay valid when the document changes. */
void json_matches_place(const struct json_matches *matches, size_t nth, struct json_place *place_out);
void json_matches_deinit(struct json_matches *matches);

/* Appends a singular path for the place, which RedisJSON 8.8 also reads. */
void json_path_put_place(struct buf *out, const struct json_place *place);
