/* cmd_ft_info.h: FT.INFO in two halves, so that a cluster can add up the figures of its nodes.
 *
 * Thread: the one that runs the engine. */
#pragma once

#include "core/search/catalog/search_definitions.h"

/* The figures of one index, summed over shards. Start with all zero. */
struct search_totals {
    struct search_index_info sum; /* borrows the last error from an index or from encoded figures */
    uint64_t numbers, bytes;      /* the sums of search_index_number_end and of the handles' bytes */
    uint64_t shards;
    uint64_t progress; /* of the scans, in millionths for each shard */
    uint64_t paused;   /* shards whose scan lacks memory */
    uint64_t changed;  /* shards with changed keys that the index has not read yet */
};

/* Appends this node's figures of the index that x->argv[1] names. All shards must be stopped. Fails with false, as
 * FT.INFO would. */
bool cmd_ft_info_encode(struct exec *x, struct buf *figures, struct buf *why);

/* Adds untrusted figures from cmd_ft_info_encode. Returns false if they are invalid; `totals` is then unusable. */
bool cmd_ft_info_add(struct search_totals *totals, struct bytes figures);

/* Writes the reply of FT.INFO. */
void cmd_ft_info_reply(const struct search_definition *definition, const struct search_totals *totals,
                       struct resp_out *out);

/* Writes the reply of FT._LIST. */
void cmd_ft_info_reply_names(const struct engine *engine, struct resp_out *out);
