/* Exhaustive model of what a promoted replica keeps of shard streams that end at any points.
 *
 * Three shards log the same few requests in the serial order. -DM0 to -DM4 give the shards of each, one bit per shard;
 * a request with several is a multicast with cross-shard writes. Any request may reserve its place and be filled later.
 *
 *   L1  A shard sends its log in order, and nothing from an open reservation on.
 *   C1  A request is acknowledged only when its shard has sent it, and every multicast up to it there has committed.
 *   C2  A multicast commits when all writers have sent it, and the previous multicast of each has committed.
 *   K1  The cut keeps a multicast only if all its writers have it.
 *   K2  It keeps nothing of a stream after a multicast that it drops.
 *
 * In any state the primary may die, and then all that was sent arrives; or the streams may break, and then any prefix of
 * each does. Safety: the cut holds whole requests and a prefix of each log, and in the first case all that was
 * acknowledged. Every macro tested with #ifdef injects a bug; run.sh checks that each is detected.
 *
 * Not modelled: full sockets, rounds and fences. */
#define N 5
#define BIT(i) (1 << (i))
#define BEFORE(i) (BIT(i) - 1)
#define IS_MULTICAST(r) (mask[r] & (mask[r] - 1))
#define WHO_HAS(a, r) (((a[0] >> r) & 1) | (((a[1] >> r) & 1) << 1) | (((a[2] >> r) & 1) << 2))
#define LOGS_OF(r, a) ((mask[r] & 1 -> a[0] : 0) | (mask[r] & 2 -> a[1] : 0) | (mask[r] & 4 -> a[2] : 0))

byte mask[N];
/* Sets of requests. */
byte log[3]; /* all that the shard will log */
byte multicasts;
byte arrived[3], open[3], sent[3], kept[3];
byte committed, acked;

#define LOWEST(set) ((set) & -(set))
#define NEXT_ARRIVAL(s) LOWEST(log[s] & ~arrived[s])
#ifdef SEND_PAST_RESERVATION
#define NEXT_SEND(s) LOWEST(arrived[s] & ~sent[s] & ~open[s])
#else
#define NEXT_SEND(s) (LOWEST(arrived[s] & ~sent[s]) & ~open[s]) /* L1 */
#endif

#ifdef NO_GROUP_CHAIN
#define MAY_COMMIT(r) (WHO_HAS(sent, r) == mask[r])
#else
#define MAY_COMMIT(r) (WHO_HAS(sent, r) == mask[r] && !(LOGS_OF(r, log) & multicasts & BEFORE(r) & ~committed)) /* C2 */
#endif

#if defined(REPLY_BEFORE_SEND)
#define MAY_ACK(r) (!IS_MULTICAST(r) && WHO_HAS(arrived, r) && !(LOGS_OF(r, log) & multicasts & BEFORE(r) & ~committed))
#elif defined(NO_COMMIT_GROUP)
#define MAY_ACK(r) (WHO_HAS(sent, r) == mask[r])
#else
#define MAY_ACK(r) (WHO_HAS(sent, r) == mask[r] && !(LOGS_OF(r, log) & multicasts & BEFORE(r + 1) & ~committed)) /* C1 */
#endif

#define SHARD_STEPS(s) \
    :: d_step { NEXT_ARRIVAL(s) -> arrived[s] = arrived[s] | NEXT_ARRIVAL(s) } \
    :: d_step { NEXT_ARRIVAL(s) && !open[s] -> open[s] = NEXT_ARRIVAL(s); arrived[s] = arrived[s] | open[s] } \
    :: d_step { open[s] -> open[s] = 0 } \
    :: d_step { NEXT_SEND(s) -> sent[s] = sent[s] | NEXT_SEND(s) }

#define REQUEST_STEPS(r) \
    :: d_step { multicasts & ~committed & BIT(r) && MAY_COMMIT(r) -> committed = committed | BIT(r) } \
    :: d_step { !(acked & BIT(r)) && MAY_ACK(r) -> acked = acked | BIT(r) }

/* One pass in the order of the multicasts, as in repl_cut.c. */
inline cut() {
    for (r : 0 .. N - 1) {
#ifndef NO_CUT
        if
        :: IS_MULTICAST(r) && WHO_HAS(kept, r) != mask[r] -> /* K1 */
            for (s : 0 .. 2) {
#ifdef KEEP_AFTER_DROP
                kept[s] = kept[s] & ~BIT(r)
#else
                if :: kept[s] & BIT(r) -> kept[s] = kept[s] & BEFORE(r) :: else fi /* K2 */
#endif
            }
        :: else
        fi
#else
        skip
#endif
    }
    for (r : 0 .. N - 1) {
        assert(WHO_HAS(kept, r) == 0 || WHO_HAS(kept, r) == mask[r]);
        assert(!(acked & BIT(r)) || WHO_HAS(kept, r) == mask[r]);
        for (s : 0 .. 2) {
            assert(!(kept[s] & BIT(r)) || !(log[s] & BEFORE(r) & ~kept[s]))
        }
    }
    skip
}

active proctype primary() {
    byte r, s;
    d_step {
        mask[0] = M0; mask[1] = M1; mask[2] = M2; mask[3] = M3; mask[4] = M4;
        for (r : 0 .. N - 1) {
            multicasts = multicasts | (IS_MULTICAST(r) -> BIT(r) : 0);
            for (s : 0 .. 2) {
                log[s] = log[s] | (((mask[r] >> s) & 1) << r)
            }
        }
        r = 0; s = 0
    };
    do
    SHARD_STEPS(0) SHARD_STEPS(1) SHARD_STEPS(2)
    REQUEST_STEPS(0) REQUEST_STEPS(1) REQUEST_STEPS(2) REQUEST_STEPS(3) REQUEST_STEPS(4)
    :: d_step { /* the primary dies */
            for (s : 0 .. 2) { kept[s] = sent[s]; sent[s] = 0; arrived[s] = 0; open[s] = 0 }
            committed = 0
        };
        break
    od;
    if
    :: skip
    :: acked = 0; /* the streams have broken before */
        for (s : 0 .. 2) {
            select (r : 0 .. N);
            kept[s] = kept[s] & BEFORE(r);
            r = 0
        }
    fi;
    skip; /* a loop may not end in a d_step */
    d_step { cut() }
}
