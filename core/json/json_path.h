/* json_path.h: JSONPath (RFC 9535) with the extensions of RedisJSON 8.8, evaluated on stored values.
 *
 * The extensions:
 *   - A text that is not "$" and does not begin with "$." or "$[" is a legacy path, with the "$" or "$." left out.
 *   - A name after a dot may begin with a digit and contain - $ / : # % + ~ ^ `. A bracket may follow a dot.
 *   - Strings may contain control characters.
 *   - Spaces may follow a dot and end the path. An index may be -0, or of any size. A literal is a test that holds.
 *   - `a =~ b` searches for a regular expression.
 *   - An operand of a comparison may select several values. It holds if it does for any of them.
 *
 * Except for the first, they cannot be combined with syntax that RedisJSON lacks.
 *
 * Not thread-safe, not even the evaluation, which caches regular expressions in the path. */
#pragma once

#include "core/base/dynarray.h"
#include "core/json/json_doc.h"

enum {
    JSON_PATH_PARTS_MAX = 8192, /* segments, selectors, operators and operands */
    JSON_PATH_NESTING_MAX = 64, /* a parenthesis counts 1, and a filter 8 */
    JSON_PATH_PATTERNS_MAX = 32,
    JSON_PATH_PATTERN_BYTES_MAX = 4096,
};

struct json_path {
    bool is_legacy;
    bool is_root;
    bool is_singular; /* only single names and indexes, so that it has at most one match */
    /* Also wildcards. No match is inside another or repeated, and RedisJSON 8.8 reads the text in the same way. */
    bool is_plain;
    /* private */
    uint32_t last_segment;
    struct DYNARRAY(struct json_part) parts;
    struct buf strings;
    struct buf literals;
    struct DYNARRAY(struct json_pattern) patterns;
};

bool json_path_is_legacy(struct bytes text);

/* Copies `text`. If it is invalid or beyond a limit, appends the reason to `why` and returns false. Call
 * json_path_deinit in any case. */
bool json_path_init(struct json_path *path, struct bytes text, struct buf *why) ATTR_MUST_USE;
void json_path_deinit(struct json_path *path);

/* The name that the last segment selects, borrowed from the path. A NULL pointer if it selects anything else. */
struct bytes json_path_last_name(const struct json_path *path);

struct json_match {
    const struct json_value *value; /* valid until the document changes */
    uint32_t last_step;             /* private */
    uint32_t place_steps; /* with wants_places: the work of going to its place, which has been spent once */
};

/* Zero it, and set the inputs. */
struct json_matches {
    bool wants_places;  /* for json_matches_place */
    bool wants_parents; /* leave out the last segment */
    bool wants_one;     /* stop at the first */
    /* Where RedisJSON 8.8 contradicts the RFC, follow it: an index before the start selects the first element, absent
     * values are unequal, false is less than true, and containers have no order. */
    bool is_like_redis;
    uint64_t steps_left; /* a step is about one value visited */
    uint64_t count_max;
    struct json_match *at;
    size_t count;
    /* private */
    struct DYNARRAY(struct json_match) list;
    struct DYNARRAY(struct json_stored_step) steps;
    struct buf names;
};

/* Replaces the matches, which are in the order of the RFC. Returns false if it reaches a limit. */
bool json_path_find(struct json_path *path, const struct json_value *root,
                    struct json_matches *matches) ATTR_MUST_USE;

/* The names in the place are borrowed from the matches, and outlive changes to the document. */
void json_matches_place(const struct json_matches *matches, size_t nth, struct json_place *place_out);
void json_matches_deinit(struct json_matches *matches);

/* Appends a singular path for the place, which RedisJSON 8.8 also reads. */
void json_path_put_place(struct buf *out, const struct json_place *place);
