/* Exhaustive model of the inboxes, order locks and baton (the right to run a shard).
 *
 * Three connections each send up to two pipelined commands, which access shard 0, shard 1 or both. Connections 0 and
 * 1 are on those shards; connection 2 is on a thread that owns no keys and never sleeps. The model varies the shards
 * accessed, how a pipeline is split across reads, when owners sleep, and the interleaving of shared memory accesses.
 *
 * Safety: only the baton holder runs a shard, and one serial order agrees with each shard's execution order, each
 * pipeline's order and real time. At quiescence every command has run exactly once on each of its shards and no work
 * for an owner thread remains.
 *
 * Each shard has an MPSC FIFO inbox, an order lock, the baton state `st` and a sticky wake event (an eventfd). The
 * implementation must follow the steps below and cites their numbers.
 *
 * Take (baton holder; the owner does this after reading its sockets and before running their commands):
 *   T1  Wait until this shard's order lock is free. It need not stay free.
 *   T2  Take the inbox up to its current tail. Wait for any claimed but unlinked message, because completed pushes
 *       may follow it.
 *   T3  Run the messages, then the commands read from sockets.
 *
 * T1 must precede T2. It stops a local fast-path command from overtaking a flush that another shard has already
 * partly run. A visitor runs only the inbox and may omit T1 (VISIT_WAITS keeps it).
 *
 * Push:
 *   P1  A connection's flush to several shards, counting its own, acquires all their order locks in ascending order
 *       before the first push and releases them after the last. Releasing each after its own push is also correct
 *       (UNLOCK_EACH).
 *   P2  Any other command batch waits until the destination's order lock is free, then pushes; this need not be
 *       atomic. Such batches go first, so a lock holder only ever waits for a higher order lock.
 *   P3  After unlocking, for each remote destination: full fence; if st == ASLEEP and CAS(st, ASLEEP -> HELD)
 *       succeeds, visit it. Otherwise the baton holder will recheck the inbox.
 *
 * Visit (a sender runs a sleeping shard; it holds the baton and no order lock):
 *   V1  Take and run the inbox, and push the output (P1, P2). Do P3 for those destinations after V4.
 *   V2  st = ASLEEP.
 *   V3  If V1 left work for the owner thread (socket, timer, fsync), send the wake event. Must follow V2.
 *   V4  Full fence; if the inbox is not empty and CAS(st, ASLEEP -> HELD) succeeds, go to V1.
 *
 * Sleep (the owner, with st == AWAKE):
 *   S1  Exchange st = ASLEEP; full fence.
 *   S2  If the inbox is not empty and CAS(st, ASLEEP -> AWAKE) succeeds, start the next iteration. If the CAS fails,
 *       a visitor holds the baton and will recheck.
 *   S3  Block until an I/O event or the wake event.
 *   S4  Retry CAS(st, ASLEEP -> AWAKE) until it succeeds.
 *
 * Emptiness is determined from the tail, not the first link.
 *
 * HAND_OVER is a correct alternative to spinning in S4: the owner does CAS(st, HELD -> WANTED) and blocks until st
 * == AWAKE. V2 becomes CAS(st, HELD -> ASLEEP); if that fails, the visitor sets st = AWAKE, sends the wake event and
 * skips V4.
 *
 * Wake (WAKES), for work too long for a visitor:
 *   W1  Instead of P3: full fence; if st == ASLEEP, set `waking` and send the wake event.
 *   W2  A visitor skips the CAS of P3 and V4 if `waking` is set.
 *   W3  After each return from the kernel the owner clears `waking`, then does a full fence and T1.
 *
 * No lost wake-ups: the producer writes the inbox and reads st; the releasing thread writes st and reads the inbox.
 * With a full fence on both sides, one sees the other. Spin is sequentially consistent, so it does not verify the
 * fences.
 *
 * No deadlock: order locks are held only during pushes. Only an owner waits for a baton, and it holds nothing then.
 * A visitor waits only for order locks. Visits may therefore chain.
 *
 * The macros below inject bugs; run.sh checks that each is detected. */
#define AWAKE  0
#define ASLEEP 1
#define HELD   2
#define WANTED 3

#define NC 6 /* commands: connection i sends 2i and then 2i+1; the second one may be missing (mask 0) */
#define MORE (nx < 2 && mask[2 * me + nx] != 0)
#define TWO_MORE (nx == 0 && mask[2 * me + 1] != 0)
#define NEEDS_OWNER(c) ((c) == 5 || (c) == 4)

bool ol[2];
byte st[2];
bool wake[2];
bool waking[2];
bool need[2];    /* work left for the owner's thread */
byte holder[2];     /* ghost: thread acting as the shard, plus one */

byte q[10];      /* inbox of shard s: 5s .. 5s+ql[s]-1; a message is sender * 4 + command bits + 1 */
byte ql[2];
#define UNLINKED 128
#define GAP_IN(s) ((q[5 * (s)] | q[5 * (s) + 1] | q[5 * (s) + 2] | q[5 * (s) + 3] | q[5 * (s) + 4]) & UNLINKED)

byte mask[NC];   /* shards of a command, one bit each */
byte done[NC];   /* shards that have run it */

/* Precedence graph for cycle detection. New edges always end in unfinished commands, so only those need a successor
 * set. Bits 0..5 are commands. RAN(s) stands for any command that shard s has run and precedes whatever s runs next.
 * FINISHED stands for any finished command and precedes whatever is next read from a socket (real time). */
short after[NC];
#define RAN(s) (64 << (s))
#define FINISHED 256

/* Each rule is a macro that an injected bug can override. */
#define FREE(s) (!ol[s])
#define T1(s) FREE(s)
#define T1_LATE(s) true
#define VISIT_T1(s) true
#define TAKEABLE(s) (!GAP_IN(s))
#define P2_WAIT(s) FREE(s)
#define LOCKABLE(s) FREE(s)
#define LOCKED true
#define UNLOCK_AFTER_FIRST(first, last) skip
#define UNLOCK_AFTER_LAST(first, last) ol[first] = false; ol[last] = false
#define MAY_RUN_AT_ONCE (!b0 && !b1)
#define VISITOR_RECHECKS (ql[d] > 0)
#define SLEEPER_RECHECKS (ql[me] > 0)
#define WAKES_OWNER true
#define HANDS_OVER (st[d] == WANTED)
#if defined(HAND_OVER) || defined(NO_HANDOVER)
#define REQUESTS_BATON (st[me] == HELD)
#define TAKES_WHEN_RELEASED false
#else
#define REQUESTS_BATON false
#define TAKES_WHEN_RELEASED (st[me] == ASLEEP)
#endif

/* W1 to W3 */
#if defined(WAKES) || defined(NO_CLEAR_WAKING)
#define MAY_WAKE true
#else
#define MAY_WAKE false
#endif
#if defined(NO_CLEAR_WAKING)
#define CLEAR_WAKING skip
#else
#define CLEAR_WAKING waking[me] = false
#endif

#if defined(VISIT_WAITS) /* not a bug: visitors may do T1 like owners */
#undef VISIT_T1
#define VISIT_T1(s) FREE(s)
#elif defined(NO_ORDER_LOCK)
#undef LOCKABLE
#define LOCKABLE(s) true
#undef LOCKED
#define LOCKED false
#elif defined(PUSH_NO_WAIT)
#undef P2_WAIT
#define P2_WAIT(s) true
#elif defined(EARLY_UNLOCK)
#undef UNLOCK_AFTER_FIRST
#define UNLOCK_AFTER_FIRST(first, last) ol[first] = false; ol[last] = false
#undef UNLOCK_AFTER_LAST
#define UNLOCK_AFTER_LAST(first, last) skip
#elif defined(UNLOCK_EACH) /* not a bug: see P1 */
#undef UNLOCK_AFTER_FIRST
#define UNLOCK_AFTER_FIRST(first, last) ol[first] = false
#undef UNLOCK_AFTER_LAST
#define UNLOCK_AFTER_LAST(first, last) ol[last] = false
#elif defined(LOCAL_OVERTAKES)
#undef MAY_RUN_AT_ONCE
#define MAY_RUN_AT_ONCE true
#elif defined(TAKE_NO_WAIT)
#undef T1
#define T1(s) true
#elif defined(TAKE_WAITS_LATE)
#undef T1
#define T1(s) true
#undef T1_LATE
#define T1_LATE(s) FREE(s)
#elif defined(TAKE_STOPS_AT_GAP)
#undef TAKEABLE
#define TAKEABLE(s) true
#elif defined(BATON_NO_RECHECK)
#undef VISITOR_RECHECKS
#define VISITOR_RECHECKS false
#elif defined(SLEEP_NO_RECHECK)
#undef SLEEPER_RECHECKS
#define SLEEPER_RECHECKS false
#elif defined(NO_OWNER_WAKE)
#undef WAKES_OWNER
#define WAKES_OWNER false
#elif defined(NO_HANDOVER)
#undef HANDS_OVER
#define HANDS_OVER false
#endif

/* Everything that reaches a member of the set `from` now reaches the set `to` as well. */
inline extend(from, to) {
    do
    :: x < NC -> if :: after[x] & (from) -> after[x] = after[x] | (to) :: else fi; x++
    :: else -> break
    od;
    x = 0
}

inline forget(c) {
    do
    :: x < NC -> after[x] = after[x] & ~(1 << c); x++
    :: else -> break
    od;
    x = 0
}

inline execute(s, c) {
    assert(holder[s] == me + 1);
    assert(!(done[c] & (1 << s)));
    extend(RAN(s), after[c] | (1 << c));
    after[c] = after[c] | RAN(s);
    extend(1 << c, after[c]);
    assert(!(after[c] & (1 << c))); /* a cycle: not serializable */
    done[c] = done[c] | (1 << s);
    if
    :: done[c] == mask[c] -> extend(1 << c, FINISHED); after[c] = 0; forget(c)
    :: else
    fi;
    if
    :: NEEDS_OWNER(c) && me != s -> need[s] = true; must_wake = WAKES_OWNER
    :: else
    fi
}

/* T2 and T3 for the inbox as one step. This hides no anomaly: an observer in the middle gets fewer constraints than
 * one at the end. Steps that commute with all other threads are merged elsewhere too: private work, the second lock
 * with the first push, and the last push with the unlocks. */
inline take_and_run(s) {
    d_step {
        do
        :: ql[s] > 0 && !(q[5 * s] & UNLINKED) ->
            m = q[5 * s];
            q[5 * s] = q[5 * s + 1];
            q[5 * s + 1] = q[5 * s + 2];
            q[5 * s + 2] = q[5 * s + 3];
            q[5 * s + 3] = q[5 * s + 4];
            q[5 * s + 4] = 0;
            ql[s]--;
            m--;
            c = (m >> 2) * 2;
            if :: (m & 1) -> execute(s, c) :: else fi;
            c = c + 1;
            if :: (m & 2) -> execute(s, c) :: else fi
        :: else -> break
        od;
        m = 0; c = 0
    }
}

/* A push claims its place in the queue and then links its message into it. */
inline claim(s, bits) {
    assert(ql[s] < 5);
    q[5 * s + ql[s]] = (me * 4 + bits + 1) | UNLINKED;
    ql[s]++
}

inline link(s) {
    d_step {
        do
        :: (q[5 * s + x] & UNLINKED) && (((q[5 * s + x] & ~UNLINKED) - 1) >> 2) == me ->
            q[5 * s + x] = q[5 * s + x] & ~UNLINKED; break
        :: else -> x++
        od;
        x = 0
    }
}

/* P1, P2: b0 and b1 are the command bits for the two shards. */
inline flush() {
    if
    :: b0 && b1 ->
        atomic { LOCKABLE(0) -> ol[0] = LOCKED };
#ifdef LOCKS_ONE_BY_ONE
        atomic { claim(0, b0) };
        atomic { link(0); ol[0] = false };
        atomic { LOCKABLE(1) -> ol[1] = LOCKED; claim(1, b1) };
        atomic { link(1); ol[1] = false }
#else
        if
        :: atomic { LOCKABLE(1) -> ol[1] = LOCKED; claim(0, b0) };
           atomic { link(0); UNLOCK_AFTER_FIRST(0, 1) };
           atomic { claim(1, b1) };
           atomic { link(1); UNLOCK_AFTER_LAST(0, 1) }
        :: atomic { LOCKABLE(1) -> ol[1] = LOCKED; claim(1, b1) };
           atomic { link(1); UNLOCK_AFTER_FIRST(1, 0) };
           atomic { claim(0, b0) };
           atomic { link(0); UNLOCK_AFTER_LAST(1, 0) }
        fi
#endif
    :: b0 && !b1 && P2_WAIT(0) -> atomic { claim(0, b0) }; link(0)
    :: !b0 && b1 && P2_WAIT(1) -> atomic { claim(1, b1) }; link(1)
    fi
}

/* V1 to V4, holding the baton of shard d. */
inline visit() {
    do
    ::
        VISIT_T1(d);
        atomic { TAKEABLE(d) -> take_and_run(d) };
        atomic {
            holder[d] = 0;
            if
            :: HANDS_OVER -> st[d] = AWAKE; holder[d] = d + 1; wake[d] = true; left = false
            :: else -> st[d] = ASLEEP; left = true
            fi;
            if :: must_wake -> wake[d] = true; must_wake = false :: else fi
        };
        atomic {
            if
            :: left && VISITOR_RECHECKS && st[d] == ASLEEP && !waking[d] ->
                left = false; st[d] = HELD; assert(holder[d] == 0); holder[d] = me + 1
            :: else -> left = false; break
            fi
        }
    od
}

/* P3 for each remote destination of the flush. */
inline notify_targets() {
    do
    :: atomic { b0 || b1 ->
            if
            :: b0 -> d = 0; b0 = 0
            :: else -> d = 1; b1 = 0
            fi;
            if
            :: d != me && st[d] == ASLEEP && !waking[d] -> left = true
            :: MAY_WAKE && d != me && st[d] == ASLEEP -> must_wake = true
            :: d != me && st[d] == ASLEEP && waking[d]
            :: else
            fi;
#ifndef BATON_NO_CAS
            if
            :: left -> st[d] = HELD; assert(holder[d] == 0); holder[d] = me + 1
            :: else
            fi
#endif
        };
#ifdef BATON_NO_CAS
        if :: left -> atomic { st[d] = HELD; holder[d] = me + 1 } :: else fi;
#endif
        if
        :: must_wake && !left -> waking[d] = true; atomic { wake[d] = true; must_wake = false }
        :: else
        fi;
        if :: left -> left = false; visit() :: else fi;
        d = 0
    :: else -> break
    od
}

/* Reads `got` commands (one or two) from the socket, starting at nx. */
inline reap() {
    if
    :: got = 1
    :: TWO_MORE -> got = 2
    fi;
    d_step {
        c = 2 * me + nx;
        extend(FINISHED, after[c] | (1 << c));
        c = 0
    }
}

/* Routes the commands read. A local one runs immediately unless an earlier one was queued. */
inline route() {
    d_step {
        do
        :: got ->
            if
            :: mask[2 * me + nx] == (1 << me) && MAY_RUN_AT_ONCE -> c = 2 * me + nx; execute(me, c)
            :: else ->
                if :: mask[2 * me + nx] & 1 -> b0 = b0 | (1 << nx) :: else fi;
                if :: mask[2 * me + nx] & 2 -> b1 = b1 | (1 << nx) :: else fi
            fi;
            nx++; got--
        :: else -> break
        od;
        c = 0
    }
}

/* S1 to S4; returns holding the baton. */
inline sleep() {
    atomic { holder[me] = 0; st[me] = ASLEEP };
    if
    :: atomic { SLEEPER_RECHECKS && st[me] == ASLEEP -> st[me] = AWAKE; holder[me] = me + 1 }
    :: !SLEEPER_RECHECKS || st[me] != ASLEEP ->
        atomic { wake[me] || MORE ->
            wake[me] = false;
            if
            :: st[me] == ASLEEP -> st[me] = AWAKE; assert(holder[me] == 0); holder[me] = me + 1
            :: REQUESTS_BATON -> st[me] = WANTED
            :: else
            fi
        };
        do
        :: st[me] == AWAKE -> break
        :: atomic { TAKES_WHEN_RELEASED -> st[me] = AWAKE; assert(holder[me] == 0); holder[me] = me + 1 }
        :: atomic { st[me] != AWAKE && wake[me] -> wake[me] = false }
        od
    fi;
    need[me] = false;
    CLEAR_WAKING
}

proctype owner(byte me) {
    byte m, c, d, x, nx, got, b0, b1;
    bool left, must_wake;

    do
    :: ql[me] == 0 -> sleep()
    :: ql[me] > 0 || MORE ->
        CLEAR_WAKING;
#ifdef REAP_LATE
        T1(me);
        atomic { TAKEABLE(me) -> take_and_run(me) };
        atomic { if :: MORE -> reap() :: skip fi; route() };
#else
        atomic { T1(me) -> if :: MORE -> reap() :: ql[me] > 0 fi };
#ifdef TAKE_WAITS_LATE
        atomic { TAKEABLE(me) -> take_and_run(me) };
        atomic { T1_LATE(me) -> route() };
#else
        atomic { TAKEABLE(me) -> take_and_run(me); route() };
#endif
#endif
        if
        :: b0 || b1 -> flush(); notify_targets()
        :: else
        fi
    od
}

/* A thread without keys of its own: it sends, and visits. */
proctype sender(byte me) {
    byte m, c, d, x, nx, got, b0, b1;
    bool left, must_wake;

    do
    :: atomic { MORE -> reap(); route() };
        flush();
        notify_targets()
    :: else -> break
    od
}

/* Assertions at quiescence. */
inline check_final_state() {
    d_step {
        for (i : 0 .. 1) {
            assert(ql[i] == 0);
            assert(!need[i]);
            assert(!ol[i]);
        }
        for (i : 0 .. NC - 1) { assert(done[i] == mask[i]) }
    }
}

/* The shards that each command accesses: set by -DM0 to -DM5, or chosen from the shapes that can form a cycle over
 * two shards (two cross-shard commands, two cross-shard pipelines, or one of each). The shards are symmetric. */
inline shape(i) {
    if
    :: mask[2 * i] = 1; mask[2 * i + 1] = 2
    :: mask[2 * i] = 2; mask[2 * i + 1] = 1
    :: mask[2 * i] = 3
    fi
}

inline shapes() {
#ifdef M0
    mask[0] = M0; mask[1] = M1; mask[2] = M2; mask[3] = M3; mask[4] = M4; mask[5] = M5
#else
    shape(0);
    shape(1);
    if
    :: mask[4] = 1; mask[5] = 2
    :: mask[4] = 3
    :: mask[4] = 1
    fi
#endif
}

init {
    byte i;
    atomic {
        shapes();
        for (i : 0 .. 2) { after[2 * i] = 1 << (2 * i + 1) }
        i = 0;
        holder[0] = 1;
        holder[1] = 2;
        run owner(0);
        run owner(1);
        run sender(2)
    }
    timeout -> check_final_state()
}
