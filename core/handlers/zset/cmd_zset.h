/* cmd_zset.h: helpers shared by the sorted set commands: key access, ranges and replies.
 *
 * A command can name a range by rank, by score or by member name. cmd_zset_range_ranks turns each kind into a first
 * rank and a count, and the commands work only with those. For a set with a=1, b=2 and c=3, the score range `(1 +inf`
 * becomes the 2 members from rank 1. */
#pragma once

#include "core/handlers/cmd.h"
#include "core/value/zset.h"

/* Result of opening a key. */
enum cmd_zset_found {
    CMD_ZSET_NONE,      /* the key is missing; no reply was written */
    CMD_ZSET_OPEN,      /* *z_out is the sorted set */
    CMD_ZSET_WRONGTYPE, /* a WRONGTYPE reply was written */
};

/* Like key_open_read and key_open_write, with a type check. *z_out borrows the value from the entry. */
enum cmd_zset_found cmd_zset_open_read(struct exec *x, struct bytes key, struct key_view *kv_out,
                                       struct zset *z_out);
enum cmd_zset_found cmd_zset_open_write(struct exec *x, struct bytes key, struct key_view *kv_out,
                                        struct zset *z_out);

/* Returns the configured listpack thresholds and the hash seed. */
struct zset_limits cmd_zset_limits(const struct exec *x);

/* Commits a modification: stores `z` back in the key's entry. If it is empty, deletes the key and returns true; the
 * caller then publishes "del" after its own event. */
bool cmd_zset_close(struct key_view *kv, const struct zset *z);

/* Takes `z` and stores it in an open key, replacing any value, or deletes the key if `z` is empty. Emits the effect and
 * event, and replies with the cardinality. For `is_reproducible` see cmd_effect_store. Returns false after replying
 * with the OOM error if the result does not fit into maxmemory. */
bool cmd_zset_store(struct key_view *kv, struct zset *z, const char *event, bool is_reproducible);

/* Parses argv[i] as a score. Returns false after replying with an error. */
bool cmd_zset_arg_score(struct exec *x, int i, double *score_out) ATTR_MUST_USE;

/* ---- ranges ---- */

enum cmd_zset_by { CMD_ZSET_BY_RANK, CMD_ZSET_BY_SCORE, CMD_ZSET_BY_LEX };

/* A parsed range argument. */
struct cmd_zset_range {
    enum cmd_zset_by by;
    int64_t first; /* BY_RANK: inclusive; negative ranks count from the end */
    int64_t last;
    struct rank_probe from; /* BY_SCORE and BY_LEX: lower and upper bound */
    struct rank_probe to;
    bool is_from_start; /* BY_LEX "-" */
    bool is_to_end;     /* BY_LEX "+" */
    bool is_empty;      /* BY_LEX "+" at the low end or "-" at the high end */
};

/* Parses the bounds argv[low] and argv[high]. Returns false after replying with an error. */
bool cmd_zset_arg_range(struct exec *x, enum cmd_zset_by by, int low, int high,
                        struct cmd_zset_range *range_out) ATTR_MUST_USE;

/* Returns the number of members in the range and sets *from_out to the lowest of their ranks. With `is_reverse`,
 * BY_RANK bounds count from the highest score; *from_out always counts from the lowest. */
size_t cmd_zset_range_ranks(const struct zset *z, const struct cmd_zset_range *range, bool is_reverse,
                            size_t *from_out);

/* True if all members of `z`, which is not empty, have the same score. If they do not, the members in a BYLEX range
 * depend on the encoding, so a write that uses such a range cannot be propagated unchanged. */
bool cmd_zset_has_one_score(const struct zset *z);

/* ---- replies ---- */

/* Writes the array header for `count` members. Member-score pairs are flattened in RESP2 and nested in RESP3. */
void cmd_zset_reply_header(struct exec *x, size_t count, bool has_scores);

/* Writes the iterator's current member and its score, as one pair of the array that cmd_zset_reply_header has begun.
 * The member may come from zset_iter_next_name. */
void cmd_zset_reply_current_pair(struct exec *x, const struct zset_iter *it);

static inline void cmd_zset_reply_element(struct exec *x, const struct zset_iter *it, bool has_scores) {
    if (has_scores)
        cmd_zset_reply_current_pair(x, it);
    else
        resp_bulk(x->out, it->name);
}
