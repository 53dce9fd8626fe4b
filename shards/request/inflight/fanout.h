/* fanout.h: one-phase multi-shard commands, whose parts are independent.
 *
 * The coordinator splits the command into one part per owner and sends the parts in one multicast (delivery.h), which
 * makes the command atomic without locks. Each owner runs the ordinary handler on its part. The replies are merged
 * according to the merge column of commands.def. For example, if `a` and `c` have one owner and `b` another:
 *
 *                  +--> MGET a c --> [1, 3] --+
 *   MGET a b c ----+                          +--> [1, 2, 3]
 *                  +--> MGET b ----> [2] -----+
 *
 * Owners may read txn_id, participants, repeat and write_step, which are constant while a part runs, and call
 * fanout_agree. They also share agreed_ms. All other fields belong to the coordinator. */
#pragma once

#include "core/base/buf_ref.h"
#include "core/base/shard_set.h"
#include "shards/request/inflight/fanout_clock.h"
#include "shards/request/stats/commandlog.h"
#include "shards/request/waiting/claim_group.h"
#include "shards/runtime/request.h"

#include <stdatomic.h>

struct resp_out;

enum { FANOUT_QUESTIONS_MAX = 4 };
struct shard;

struct fanout_part {
    /* The RESP text of the reply. A merge may consume it from the front. The trailer's keys follow its end. */
    struct bytes text;
    struct buf *copy; /* holds `text`, unless that is plain and arrived last or fits in `spare`; else NULL */
    uint64_t lsn;     /* the LSN of the part's shard that the reply depends on; 0: none */
    uint32_t expiring_count; /* see struct fanout_clock */
    unsigned shard;          /* the shard that runs the part */
    uint32_t merged_keys;    /* keys of this part whose element has been merged */
    uint32_t key_count;      /* set by fanout_split */
};

/* Returns a piece of part->text with the blobs that it references. */
static inline struct buf_span fanout_part_span(const struct fanout_part *part, struct bytes text) {
    return LIKELY(part->copy == NULL) ? buf_span_plain(text) : buf_span_in(part->copy, text);
}

struct fanout {
    struct conn *conn;
    uint64_t position;
    const struct command *command;
    uint64_t txn_id; /* identifies the transaction in the participants' AOFs */
    struct shard_set participants;
    uint32_t charged_user; /* of the request */
    uint8_t proto;
    atomic_schar verdicts[FANOUT_QUESTIONS_MAX]; /* the answers of fanout_agree: 1 or -1; 0: not asked yet */
    struct claim_group claims;                   /* any shard uses it */
    _Atomic int64_t agreed_ms;                   /* for fanout_clock_agree */
    unsigned part_count;
    atomic_uint pending; /* parts whose reply has not arrived; only the coordinator writes it */
    /* A summary of the replies so far, so that the merge need not look at every part for these. */
    bool has_copies, has_lsns, has_error;
    bool is_rejected; /* part 0 has not run, so the command counts as rejected */
    int64_t now_ms;   /* the latest time of a part */
    uint64_t ticks;   /* the sum of the execution times, with those of earlier write steps */
    /* A copy of the arguments for the slow log, since the parts take the originals. */
    struct commandlog_args args;
    int key_count;
    struct fanout_part *parts;
    uint16_t *key_part; /* MERGE_KEYS: which part holds the n-th key */
    char *spare;        /* room for replies in the fan-out's own allocation, used from its end */
    size_t spare_bytes;
    /* If not NULL, writes the reply instead of fanout_merge. */
    void (*merge)(struct fanout *fanout, struct resp_out *out);
    /* If not NULL, called with each reply in the last part's `text`; it may add and send one more part. For fan-outs
     * whose parts run one after the other. */
    void (*extend)(struct shard *shard, struct fanout *fanout);
    /* If not NULL, called when all parts have replied. If it returns true, it has taken over the reply position, and
     * nothing is merged. For a command that runs in write steps. */
    bool (*repeat)(struct shard *shard, struct fanout *fanout);
    struct exec_write_step write_step; /* with `repeat` */
    void *ctx;                         /* for `merge`, `extend` and `repeat` */
};

/* Routes a SCOPE_SPLIT command whose `key_count` keys have several owners. The reply goes to request->to. */
void fanout_split(struct shard *shard, const struct request *request, int key_count);

/* Routes a command to every shard of the set, with all its arguments. The reply goes to request->to. */
void fanout_multicast(struct shard *shard, const struct request *request, const struct shard_set *shards);

/* Build another kind of fan-out: allocate it for at most `part_max` parts and `key_count` entries of key_part, add its
 * parts, then send each, in order. fanout_add_part returns the part's index. The fan-out frees itself after the last
 * reply. */
struct fanout *fanout_new(struct shard *shard, const struct request *request, unsigned part_max,
                          int key_count);
unsigned fanout_add_part(struct fanout *fanout, unsigned owner);
void fanout_send(struct shard *shard, struct fanout *fanout, unsigned part, const struct request *request);

/* Lets the parts share a decision. Returns the `proposal` of the first owner that has asked this `question`, which must
 * be below FANOUT_QUESTIONS_MAX. Any thread. */
static inline bool fanout_agree(struct fanout *fanout, unsigned question, bool proposal) {
    signed char first = 0;
    return atomic_compare_exchange_strong(&fanout->verdicts[question], &first, proposal ? 1 : -1) ? proposal
                                                                                                  : first > 0;
}

/* Sets the text of a part from its reply, which it borrows, and adds the trailer to the fan-out's summary. */
void fanout_note_reply(struct fanout *fanout, struct fanout_part *part, struct bytes reply);

/* Records the reply of one part. The last one sends the merged reply and frees the fan-out. Coordinator only. */
void fanout_collect(struct shard *shard, struct fanout *fanout, unsigned index, struct buf_span reply,
                    unsigned from, uint64_t lsn);

/* What all parts of a split command share, if `r` is such a part; else NULL. `r` may be NULL. */
static inline struct claim_group *fanout_split_claims(const struct request *r) {
    return r != NULL && r->to.fanout != NULL && r->to.fanout->command->scope == SCOPE_SPLIT
               ? &r->to.fanout->claims
               : NULL;
}
