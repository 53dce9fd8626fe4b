/* Exhaustive model of ordered delivery (stamps and sequencers) and of the baton (the right to run a shard).
 *
 * Three connections each send up to two pipelined commands, which access shard 0, shard 1 or both. Connections 0 and
 * 1 are on those shards; connection 2 is on a thread that owns no keys and never sleeps. -DM0 to -DM5 give the shards
 * of each command. The model varies how a pipeline is split across reads, when owners sleep, and the interleaving of
 * shared memory accesses.
 *
 * Safety: only the baton holder runs a shard, a stamp is never accessed after it was freed or reused, and one serial
 * order agrees with each shard's execution order, each pipeline's order and real time. At quiescence every command
 * has run exactly once on each of its shards, every stamp is free and no work for an owner thread remains.
 *
 * All threads share a clock. Each shard has a FIFO inbox, the baton state `st` and a sticky wake event (an eventfd).
 * The implementation must follow the steps below and cites their numbers.
 *
 * Send:
 *   P1  A message to one shard is numbered with the value of the clock, and then pushed.
 *   P2  The parts of a multicast share a stamp, which is OPEN while they are pushed and then set to READY.
 *   P3  To number a READY stamp: increment the clock, then CAS(stamp, READY -> the new value).
 *   P4  Afterwards, for each remote destination: full fence; if st == ASLEEP and CAS(st, ASLEEP -> HELD) succeeds,
 *       visit it. Otherwise the baton holder will recheck.
 *   P5  A stamp is freed when its sender and all its receivers have released it.
 *
 * Receive (baton holder; the owner does this after reading its sockets and before running their commands):
 *   T1  Take the inbox. Read the stamp of each part that has no number yet; if it is READY, do P3.
 *   T2  The watermark is the highest number of any message taken so far.
 *   T3  If T1 has raised the watermark, repeat T1.
 *   T4  Run the messages numbered up to the watermark and keep the rest. Parts run in order of number, and other
 *       messages in order of arrival, each after the parts whose number is not higher than its own.
 *
 * Release the baton:
 *   R1  If parts without a number are kept, read the clock, then their stamps.
 *   R2  st = ASLEEP; full fence.
 *   R3  Work remains if a kept message has a number, R1 found a stamp that is not OPEN, the inbox is not empty, or
 *       the clock has changed since R1.
 *
 * Visit (a sender runs a sleeping shard):
 *   V1  Receive, then release the baton.
 *   V2  If V1 left work for the owner thread (socket, timer, fsync), send the wake event.
 *   V3  If work remains and CAS(st, ASLEEP -> HELD) succeeds, go to V1. After a few rounds, do W1 instead.
 *
 * Sleep (the owner, with st == AWAKE):
 *   S1  Release the baton.
 *   S2  If work remains and CAS(st, ASLEEP -> AWAKE) succeeds, start the next iteration. If the CAS fails, a visitor
 *       holds the baton and will recheck.
 *   S3  Block until an I/O event or the wake event.
 *   S4  Retry CAS(st, ASLEEP -> AWAKE) until it succeeds.
 *
 * Wake (WAKES), for work too long for a visitor:
 *   W1  Instead of P4: full fence; if st == ASLEEP, set `waking` and send the wake event.
 *   W2  A visitor skips the CAS of P4 and V3 if `waking` is set.
 *   W3  After each return from the kernel the owner clears `waking`, then does a full fence and T1.
 *
 * Place in the replication stream (KEYS; repl_record_order):
 *   K1  A shard's position is the highest number of the messages it has run, and of the clock as read before T1.
 *   K2  The key of a multicast's command is twice its number. That of any other is twice the position, plus one.
 * Keys never fall along a shard's order, a pipeline or real time. What orders equal keys is not modelled.
 *
 * With -DLANES, parts travel in lanes, and taking the inbox is several steps: the single messages, and then the parts of
 * one sender after the other. Without it, all take the stack. lanes.pml models the inbox itself.
 *
 * Spin is sequentially consistent, so it does not verify the fences; stamp.c and inbox.c justify them.
 *
 * Owners sleep only with -DSLEEPS. Without it the search covers more pipelines, and loses no order of execution: a
 * visit is a receive, which an owner that is awake may do at any time. Every macro tested with #ifdef that is not
 * named here injects a bug; run.sh checks that each is detected.
 *
 * Not modelled: replies, two-phase transactions, more than two shards, and more than two multicasts. The three largest
 * pipelines of `run.sh long` use bitstate hashing, and are not exhaustive. */
#define AWAKE  0
#define ASLEEP 1
#define HELD   2

#define OPEN  0
#define READY 1

#define NC 6 /* commands: connection i sends 2i and then 2i+1; the second one may be missing (mask 0) */
#define NQ 5 /* messages per shard */
#define NS 4 /* stamps */
#define MORE (nx < 2 && mask[2 * me + nx] != 0)
#define TWO_MORE (nx == 0 && mask[2 * me + 1] != 0)
#define NEEDS_OWNER(c) ((c) == 5 || (c) == 4)

byte clock = READY;
byte stamp[NS];
byte refs[NS];

byte st[2];
bool wake[2];
bool waking[2];
bool need[2];   /* work left for the owner's thread */
byte holder[2]; /* ghost: thread acting as the shard, plus one */

/* The messages of shard s in order of arrival, at AT(s, 0) to AT(s, ql[s] - 1). The first taken[s] have left the
 * inbox. */
#define AT(s, i) (NQ * (s) + (i))
byte what[2 * NQ];   /* sender * 4 + command bits */
byte number[2 * NQ]; /* 0: none yet */
byte part[2 * NQ];   /* 0: a single message; else its stamp plus one */
byte ql[2];
byte taken[2];
byte highest[2] = READY; /* the highest number that the shard has taken */

#define IS_OPEN(s, i) ((i) < taken[s] && part[AT(s, i)] && !number[AT(s, i)])
#define IS_NUMBERED(s, i) ((i) < taken[s] && number[AT(s, i)])
#define IS_NUMBERED_PART(s, i) (IS_NUMBERED(s, i) && part[AT(s, i)])
#define IS_DUE(s, i) (IS_NUMBERED(s, i) || (IS_OPEN(s, i) && stamp[part[AT(s, i)] - 1] != OPEN))
#define ANY(p, s) (p(s, 0) || p(s, 1) || p(s, 2) || p(s, 3) || p(s, 4))
#define HAS_WORK(s) (ql[s] > taken[s] || ANY(IS_DUE, s))

byte mask[NC];   /* shards of a command, one bit each */
byte done[NC];   /* shards that have run it */

/* Precedence graph for cycle detection. New edges always end in unfinished commands, so only those need a successor
 * set. Bits 0..5 are commands. RAN(s) stands for any command that shard s has run and precedes whatever s runs next.
 * FINISHED stands for any finished command and precedes whatever is next read from a socket (real time). */
short after[NC];
#define RAN(s) (64 << (s))
#define FINISHED 256

#if defined(WAKES) || defined(NO_CLEAR_WAKING)
#define MAY_WAKE true
#else
#define MAY_WAKE false
#endif
#ifdef NO_CLEAR_WAKING
#define CLEAR_WAKING skip
#else
#define CLEAR_WAKING waking[me] = false
#endif
#ifdef NO_OWNER_WAKE
#define WAKES_OWNER false
#else
#define WAKES_OWNER true
#endif
#ifdef LOCAL_OVERTAKES
#define MAY_RUN_AT_ONCE true
#else
#define MAY_RUN_AT_ONCE (!b0 && !b1)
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

#ifdef KEYS
byte position[2];
byte key[NC];      /* 0: not run yet */
byte key_min[NC];  /* the highest key of the commands that had finished when it was read */
byte finished_key;
byte group;        /* number of the running multicast, or 0 */

#define MAX(a, b) ((a) > (b) -> (a) : (b))

inline observe(s, n, is_part) {
    assert(!(is_part) || n > position[s]);
    position[s] = MAX(position[s], n); /* K1 */
    group = (is_part -> n : 0)
}

inline check_key(s, c) {
    assert(key[c] == 0 || key[c] == 2 * group);
    key[c] = (group -> 2 * group : 2 * position[s] + 1); /* K2 */
    assert(key[c] >= key_min[c]);
    assert(key[c & 6] == 0 || key[c | 1] == 0 || key[c & 6] <= key[c | 1]);
    if :: (done[c] | (1 << s)) == mask[c] -> finished_key = MAX(finished_key, key[c]) :: else fi
}
#endif

inline execute(s, c) {
#ifdef KEYS
    check_key(s, c);
#endif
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

/* P3 for stamp w; leaves its number in t. */
inline draw() {
    atomic { clock++; t = clock };
    atomic {
        assert(refs[w] > 0);
#ifdef DRAW_NO_CAS
        stamp[w] = t
#else
        if :: stamp[w] == READY -> stamp[w] = t :: else -> t = stamp[w] fi
#endif
    }
}

/* P5 */
inline release_stamp() {
    refs[w]--;
    if :: refs[w] == 0 -> stamp[w] = OPEN :: else fi
}

/* Advances i to the next part without a number, or to the end. */
inline next_open(s) {
    do :: i < taken[s] && !IS_OPEN(s, i) -> i++ :: else -> break od;
    skip /* a d_step may not end in a loop */
}

inline note_stamp(s) {
    if :: t > READY -> number[AT(s, i)] = t; release_stamp() :: else fi;
    t = 0; w = 0; i++;
    next_open(s)
}

/* The second half of T1, from part i on. */
inline read_stamps(s) {
    do
    :: d_step { i < taken[s] ->
            w = part[AT(s, i)] - 1;
            assert(refs[w] > 0);
            t = stamp[w];
#ifndef READY_IS_OPEN
            if :: t == READY :: else -> note_stamp(s) fi
#else
            note_stamp(s)
#endif
        };
        if :: t == READY -> draw(); d_step { note_stamp(s) } :: else fi
    :: else -> break
    od;
    skip
}

/* T4 as one step. This hides no anomaly: an observer in the middle gets fewer constraints than one at the end. */
inline run_messages(s) {
    do
    ::  t = NQ; /* the first single message */
        w = NQ; /* the lowest part */
        for (i : 0 .. NQ - 1) {
            if
            :: IS_NUMBERED(s, i) && !part[AT(s, i)] && t == NQ -> t = i
            :: IS_NUMBERED_PART(s, i) && (w == NQ || number[AT(s, i)] < number[AT(s, w)]) -> w = i
            :: else
            fi
        }
#ifdef PAST_WATERMARK
        h = 255;
#endif
        if
        :: w != NQ && number[AT(s, w)] <= h && (t == NQ || number[AT(s, w)] <= number[AT(s, t)]) -> i = w
        :: else -> if :: t != NQ && number[AT(s, t)] <= h -> i = t :: else -> break fi
        fi;
#ifdef KEYS
        observe(s, number[AT(s, i)], part[AT(s, i)]);
#endif
        c = (what[AT(s, i)] >> 2) * 2;
        if :: what[AT(s, i)] & 1 -> execute(s, c) :: else fi;
        c++;
        if :: what[AT(s, i)] & 2 -> execute(s, c) :: else fi;
        ql[s]--;
        taken[s]--;
        do
        :: i < ql[s] ->
            what[AT(s, i)] = what[AT(s, i + 1)];
            number[AT(s, i)] = number[AT(s, i + 1)];
            part[AT(s, i)] = part[AT(s, i + 1)];
            i++
        :: else -> break
        od;
        what[AT(s, i)] = 0; number[AT(s, i)] = 0; part[AT(s, i)] = 0
    od;
#ifdef KEYS
    group = 0;
#endif
    c = 0; h = 0; i = 0; t = 0; w = 0
}

#define SWAP(array, s) t = array[AT(s, w)]; array[AT(s, w)] = array[AT(s, w - 1)]; array[AT(s, w - 1)] = t
#define STACK 3
#define WAY(s, i) (part[AT(s, i)] -> what[AT(s, i)] >> 2 : STACK)

/* Takes the messages of the stack, or of one sender's lane. */
inline take_from(s, way) {
    for (x : taken[s] .. ql[s] - 1) {
        if
        :: WAY(s, x) == way ->
            w = x;
            do :: w > taken[s] -> SWAP(what, s); SWAP(number, s); SWAP(part, s); w-- :: else -> break od;
            taken[s]++
        :: else
        fi
    }
    t = 0; w = 0; x = 0
}

/* The first half of T1. */
inline take(s) {
#ifdef LANES
    d_step { take_from(s, STACK) };
    d_step { take_from(s, 0); take_from(s, 1) };
    d_step { take_from(s, 2); next_open(s) }
#else
    d_step { taken[s] = ql[s]; next_open(s) }
#endif
}

inline note_numbers(s) {
    for (i : 0 .. NQ - 1) {
        if :: IS_NUMBERED(s, i) && number[AT(s, i)] > highest[s] -> highest[s] = number[AT(s, i)] :: else fi
    }
    i = 0
}

#define IS_HIGHER(s, i) (IS_NUMBERED(s, i) && number[AT(s, i)] > highest[s])

inline receive(s) {
    take(s); /* T1 */
    read_stamps(s);
    if
    :: atomic { ANY(IS_HIGHER, s) -> /* T3 */
            d_step {
                note_numbers(s);
                h = highest[s]; /* T2 */
#ifdef NO_SECOND_READ
                i = taken[s]
#endif
            };
#if defined(NO_SECOND_TAKE)
            d_step { next_open(s) }
#elif !defined(LANES)
            take(s)
#endif
        };
#if defined(LANES) && !defined(NO_SECOND_TAKE)
        take(s);
#endif
        read_stamps(s);
        d_step { note_numbers(s); run_messages(s) }
    :: d_step { !ANY(IS_HIGHER, s) -> h = highest[s]; run_messages(s) }
    fi;
    skip
}

inline push(s, bits, n, stamp_plus_one) {
    assert(ql[s] < NQ);
    what[AT(s, ql[s])] = me * 4 + bits;
    number[AT(s, ql[s])] = n;
    part[AT(s, ql[s])] = stamp_plus_one;
    ql[s]++
}

/* P1 */
inline send(s, bits) {
#ifdef STALE_NUMBER
    t = READY;
#else
    t = clock;
#endif
    d_step { push(s, bits, t, 0); t = 0 }
}

/* P2, P3 and P5 */
inline multicast() {
    d_step {
        do :: refs[w] > 0 -> w++ :: else -> break od;
#if defined(NO_SENDER_REFERENCE)
        refs[w] = 2;
#elif defined(NO_RECEIVER_REFERENCE)
        refs[w] = 1;
#else
        refs[w] = 3;
#endif
#if defined(NUMBER_BEFORE_PUSH)
        clock++; stamp[w] = clock;
#elif defined(READY_BEFORE_PUSH)
        stamp[w] = READY;
#endif
        push(0, b0, 0, w + 1)
    };
    d_step { push(1, b1, 0, w + 1) };
    d_step { if :: stamp[w] == OPEN -> stamp[w] = READY :: else fi };
    draw();
    d_step {
#ifndef NO_SENDER_REFERENCE
        release_stamp();
#endif
        t = 0; w = 0
    }
}

/* b0 and b1 are the command bits for the two shards. */
inline flush() {
    if
    :: b0 && b1 -> multicast()
    :: b0 && !b1 -> send(0, b0)
    :: !b0 && b1 -> send(1, b1)
    fi
}

/* R1 to R3; sets `left` if work remains. */
inline release_baton(s) {
#ifdef CLOCK_READ_LATE
    left = ANY(IS_DUE, s);
    d_step { t = (ANY(IS_OPEN, s) -> clock : 0) };
#else
    d_step { t = (ANY(IS_OPEN, s) -> clock : 0) };
#ifdef NO_STAMP_RECHECK
    left = ANY(IS_NUMBERED, s);
#else
    left = ANY(IS_DUE, s);
#endif
#endif
    d_step { holder[s] = 0; st[s] = ASLEEP };
    d_step {
#ifndef NO_INBOX_RECHECK
        left = left || ql[s] > taken[s];
#endif
#ifndef NO_CLOCK_RECHECK
        left = left || (t && t != clock);
#endif
        t = 0
    }
}

/* P4, W1, and V1 to V3 for shard d. */
inline notify() {
    do
    :: atomic { st[d] == ASLEEP && !waking[d] ->
#ifdef BATON_NO_CAS
            skip };
        atomic {
#endif
            st[d] = HELD; assert(holder[d] == 0); holder[d] = me + 1
        };
        receive(d);
        release_baton(d);
        atomic {
            if :: must_wake -> wake[d] = true; must_wake = false :: else fi;
#ifdef VISITOR_NO_RECHECK
            left = false;
#endif
            if :: left -> left = false :: else -> break fi
        }
    :: MAY_WAKE && st[d] == ASLEEP -> waking[d] = true; wake[d] = true; break
    :: st[d] != ASLEEP || waking[d] -> break
    od
}

inline notify_targets() {
#ifdef SLEEPS
    do
    :: atomic { b0 || b1 -> if :: b0 -> d = 0; b0 = 0 :: else -> d = 1; b1 = 0 fi };
        if :: d != me -> notify() :: else fi;
        d = 0
    :: else -> break
    od
#else
    d_step { b0 = 0; b1 = 0 }
#endif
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
#ifdef KEYS
        key_min[c] = finished_key; key_min[c + got - 1] = finished_key;
#endif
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
    release_baton(me);
#ifdef SLEEPER_NO_RECHECK
    left = false;
#endif
    if
    :: atomic { left && st[me] == ASLEEP -> left = false; st[me] = AWAKE; holder[me] = me + 1 }
    :: atomic { !left || st[me] != ASLEEP -> left = false };
        atomic { wake[me] || MORE -> wake[me] = false };
        atomic { st[me] == ASLEEP -> st[me] = AWAKE; assert(holder[me] == 0); holder[me] = me + 1 }
    fi;
    d_step { need[me] = false; CLEAR_WAKING }
}

proctype owner(byte me) {
    byte c, d, h, i, t, w, x, nx, got, b0, b1, seen;
    bool left, must_wake;

    do
#ifdef SLEEPS
    :: !HAS_WORK(me) -> sleep()
#endif
    :: atomic { HAS_WORK(me) || MORE ->
            CLEAR_WAKING;
#ifndef REAP_LATE
            if :: MORE -> reap() :: HAS_WORK(me) fi
#endif
        };
#if defined(KEYS) && !defined(KEY_WITHOUT_CLOCK)
        seen = clock;
#endif
        receive(me);
        atomic {
#ifdef KEYS
#ifdef KEY_CLOCK_READ_LATE
            seen = clock;
#endif
            observe(me, seen, false); seen = 0;
#endif
#ifdef REAP_LATE
            if :: MORE -> reap() :: skip fi;
#endif
            route()
        };
        if
        :: b0 || b1 -> flush(); notify_targets()
        :: else
        fi
    od
}

/* A thread without keys of its own: it sends, and visits. */
proctype sender(byte me) {
    byte c, d, h, i, t, w, x, nx, got, b0, b1;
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
        for (i : 0 .. 1) { assert(ql[i] == 0 && !need[i]) }
        for (i : 0 .. NS - 1) { assert(refs[i] == 0) }
        for (i : 0 .. NC - 1) { assert(done[i] == mask[i]) }
    }
}

init {
    byte i;
    atomic {
        mask[0] = M0; mask[1] = M1; mask[2] = M2; mask[3] = M3; mask[4] = M4; mask[5] = M5;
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
