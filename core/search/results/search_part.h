/* search_part.h: one shard's share of a query command, run in steps.
 *
 * Each shard parses the command itself, against its own copy of the schema. Keys may change between steps. During a
 * step, the index must agree with the keys, and no key may be lent to a transaction on another shard. The step reads
 * the content of the rows that it keeps, so each row shows its document in a state in which it matched.
 *
 * A function that fails appends the text of an error reply to `why`. Thread: the one that runs the shard. */
#pragma once

#include "core/search/index/search_match.h"
#include "core/search/results/search_rows.h"

enum search_command {
    SEARCH_COMMAND_SEARCH,
    SEARCH_COMMAND_AGGREGATE,
    SEARCH_COMMAND_TAGVALS,
    SEARCH_COMMAND_HYBRID,
    SEARCH_COMMAND_PROFILE,
};

struct search_limits {
    uint64_t search_rows_max;    /* FT.SEARCH, FT.HYBRID: the limit for the offset and the count of LIMIT */
    uint64_t aggregate_rows_max; /* FT.AGGREGATE: the limit for LIMIT, and for the rows of a result */
    uint64_t bytes_max;          /* the memory of one part, and of the merged result */
    uint64_t plan_bytes_max;     /* the memory of the parsed command in one part; 0: no limit but bytes_max */
    int64_t timeout_ms;          /* for a command without TIMEOUT; 0: none */
    unsigned default_dialect;
    unsigned default_scorer;  /* see search_scorer_at */
    uint64_t affix_bytes_min; /* see search_query_options */
};

struct search_part_options {
    enum search_command command;
    const struct bytes *argv; /* the whole command; borrowed until the part is freed */
    int argc;
    struct search_index *index; /* borrowed until the part is freed */
    struct search_key_filter filter;
    /* Returns what an indexed key holds, without side effects such as expiry. The entry is valid until the next
     * call or the end of the step. It is NULL if the value cannot be read. */
    struct search_document (*find)(void *ctx, struct bytes key);
    /* Optional, for a caller that can pause while `find` would block. is_ready is true if it would not block in this
     * step. Otherwise the step ends, and read_ahead gets the keys that are needed next, of which the first has
     * `is_first`. It returns false if it wants no more. */
    bool (*is_ready)(void *ctx, struct bytes key);
    bool (*read_ahead)(void *ctx, struct bytes key, bool is_first);
    void *ctx;
    struct search_limits limits;
    struct search_clock clock; /* must outlive the rows; only FT.HYBRID and FT.PROFILE read it */
    int64_t begun_ns;          /* when the command has arrived, by that clock */
    uint64_t random_seed;      /* secret, and new for each part */
    bool is_alone;             /* there is no other shard */
    bool is_profiled;          /* private: `command` and `argv` have been taken from within FT.PROFILE */
};

struct search_part;

/* Parses the command and gives its part for this shard. Fails with NULL; it then fails on every shard. */
struct search_part *search_part_new(const struct search_part_options *options, struct buf *why);
void search_part_free(struct search_part *part);

/* FT.EXPLAIN: appends the description of a query (search_explain.h) to the empty buffer `text`. The arguments may be
 * those of FT.SEARCH or of FT.AGGREGATE. It needs only `argv`, `argc`, `index` and `limits`. Fails with false. */
bool search_part_explain(const struct search_part_options *options, struct buf *text, struct buf *why);

/* The command's time limit, which the caller enforces; 0: none. */
int64_t search_part_timeout_ms(const struct search_part *part);

/* The bytes that the part has allocated. */
size_t search_part_bytes(const struct search_part *part);

/* Finds rows until the budget ends. Call it again after SEARCH_PAUSED. It returns SEARCH_NEEDS_STATISTICS at most
 * once, and then on every shard. A part with is_alone never does. */
enum search_progress search_part_step(struct search_part *part, struct budget *budget, struct buf *why);

/* Borrows the matcher of the next step. After SEARCH_NEEDS_STATISTICS, call search_match_statistics and
 * search_match_use_statistics on it. */
struct search_match *search_part_match(struct search_part *part);

/* Gives this shard's result. Call it after SEARCH_DONE. */
struct search_rows *search_part_take_rows(struct search_part *part);
