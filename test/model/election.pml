/* election.pml: elections under min-replicas-to-ack 1 among three data nodes (cluster/acceptor).
 *
 *   F  fence     a node promises a later term. A primary thereby leaves office, and vouches like any other member.
 *   P  prove     a candidate wins a term if a quorum of its membership has promised it and has no later claim
 *   B  best data it also wins if all members have promised it, too few have a claim, and none is ahead. That is reported.
 *   G  fetch     a candidate copies the data and the claim of a replica that would win by P or B
 *   L  lead      the winner takes the term, however late. A primary that elects itself takes these same steps.
 *   H  handshake a replica promises its primary's term, unless it has promised a later one
 *   C  copy      it receives one write, or a full sync, which leaves its claim as it is
 *   A  ack       once it has what the primary had at the handshake, it adopts the term and membership and acknowledges
 *   R1 announce  the primary lists a new member, or stops counting one
 *   R2 complete  once two settled members have adopted that, it settles the member or removes it
 *   X  loss      a node loses its data and its claim, and keeps its promise; with CRASHES, only if LOSSES is set too
 *   S  save      with CRASHES, a node saves its claim, at the latest when it acknowledges or counts
 *   Y  crash     it returns with that claim, which is only a bound. It has its data, the data that it had then, or as a
 *                primary only the acknowledged writes. A primary returns out of office.
 *
 *   N1 set       with SETTING, the primary changes the setting from 1 to 2 or back, as a version of the membership
 *   N2 know      its writes wait for both replicas until these have adopted its term and the value 1
 *
 * With SETTING, an election needs all members but as many as the setting, even if that leaves one. The code always asks
 * for a majority, so it takes five nodes to get into the states that three reach here.
 * Any step may happen at any time or never, which covers delays, partitions and rival electors. Data is a bit per write.
 *
 * Safety: of the data of any two acknowledgements, one contains the other, unless a possible loss was reported between
 * them. That is reported only if fewer than a quorum of the members have kept their data.
 * Progress, with PROGRESS: from every state, one more election leads to an acknowledgement, among any two nodes that have
 * kept their data or among all three; with SETTING, among all three. This holds even if only one of them may be promoted.
 *
 * Not modelled: more nodes or groups, the setting 0, newcomers, provisional terms, estimates, timers, and progress
 * during a change of the membership. A fetch is one step with the decision for it. */
#ifndef MEMBERS
#define MEMBERS 7 /* the first membership, a bit per node */
#endif
#ifndef CHANGES
#define CHANGES 0 /* membership versions after the first */
#endif
#ifndef TERMS
#define TERMS 3
#endif
#ifndef WRITES
#define WRITES 2
#endif
#ifndef CRASHES
#define LOSSES
#endif
#define NONE 3
#define VOID 4           /* the winner has restarted */
#define LAST (TERMS + 1) /* the term of the election that must succeed */

#define BIT(n)       (1 << (n))
#define HAS(set, n)  ((set) >> (n) & 1)
#define COUNT(set)   (((set) & 1) + ((set) >> 1 & 1) + ((set) >> 2 & 1))
#define WITHIN(a, b) (((a) & ~(b)) == 0)

byte promised[3], term[3], version[3], offset[3], data[3]; /* term 0: no claim */
bool is_primary[3], is_current[3];                         /* current: the claim follows the data */
byte link[3], offer_version[3], offer_data[3];             /* the link's term is the replica's promise */
byte listed[CHANGES + 1], settled[CHANGES + 1], versions;
byte winner[LAST + 1];
byte writes, acked, lost; /* `lost` has the nodes that have not caught up since X; only the properties read it */
hidden byte i;

#ifdef SETTING /* the first value */
byte needed[CHANGES + 1], awaited[3];
#define NEEDED(n) needed[version[n]]
#define HOLDS(o, r, p) (LINKED(o, p) && is_current[o] && version[o] == version[p] && WITHIN(data[r], data[o]))
#define IS_ENOUGH(r, p) (awaited[p] == 1 || HOLDS(3 - r - p, r, p))
#else
#define NEEDED(n) 1
#define IS_ENOUGH(r, p) true
#endif

#ifdef CRASHES
byte saved_term[3], saved_version[3], saved_offset[3], saved_data[3];
#define SAVE(n) saved_term[n] = term[n]; saved_version[n] = version[n]; saved_offset[n] = offset[n]; saved_data[n] = data[n]
#else
#define SAVE(n) skip
#endif

/* ---- the elector ---- */

#ifdef IGNORE_TERM
#define RANK(n) (term[n] == 0 -> 0 : 1 + version[n] * 4 + offset[n])
#elif defined IGNORE_OFFSET
#define RANK(n) (term[n] == 0 -> 0 : term[n] * 32 + version[n] * 4)
#else
#define RANK(n) (term[n] == 0 -> 0 : term[n] * 32 + version[n] * 4 + offset[n])
#endif

#ifdef NO_FENCE
#define ANSWERS(n, t) true
#elif defined PRIMARY_ABSTAINS
#define ANSWERS(n, t) (promised[n] == t && !is_primary[n])
#else
#define ANSWERS(n, t) (promised[n] == t)
#endif

#ifdef SMALL_QUORUM
#define QUORUM(c) (COUNT(LISTED(c)) - 2)
#else
#define QUORUM(c) (COUNT(LISTED(c)) - NEEDED(c))
#endif

/* Sets of the members of candidate c. */
#define LISTED(c)      listed[version[c]]
#define ANSWERED(c, t) (LISTED(c) & (ANSWERS(0, t) | ANSWERS(1, t) << 1 | ANSWERS(2, t) << 2))
#define CLAIMING(c, t) (ANSWERED(c, t) & ((term[0] != 0) | (term[1] != 0) << 1 | (term[2] != 0) << 2))
#define AHEAD(c, t)    (ANSWERED(c, t) & ((RANK(0) > RANK(c)) | (RANK(1) > RANK(c)) << 1 | (RANK(2) > RANK(c)) << 2))

#ifdef NO_BEST_DATA
#define HAVE_ALL_ANSWERED(c, t) false
#elif defined BEST_OF_SOME
#define HAVE_ALL_ANSWERED(c, t) (COUNT(ANSWERED(c, t)) >= QUORUM(c))
#else
#define HAVE_ALL_ANSWERED(c, t) (ANSWERED(c, t) == LISTED(c))
#endif

#define NO_WAY 0
#define PROOF  1
#define BEST   2
hidden byte way, claiming, ahead;

/* Sets `way` to how c would win term t. */
inline find_way(c, t) {
    claiming = CLAIMING(c, t);
    ahead = AHEAD(c, t);
    if
    :: promised[c] != t || !HAS(LISTED(c), c) -> way = NO_WAY
    :: else ->
        way = (term[c] != 0 && COUNT(claiming & ~ahead) >= QUORUM(c) -> PROOF :
               (HAVE_ALL_ANSWERED(c, t) && ahead == 0 && COUNT(claiming) < QUORUM(c) -> BEST : NO_WAY))
    fi
}

inline report(c) {
    if
    :: way == BEST -> assert(COUNT(LISTED(c) & ~lost) < QUORUM(c)); acked = 0
    :: else
    fi
}

#ifdef NO_FETCH
#define MAY_FETCH(c, s) false
#else
#define MAY_FETCH(c, s) (!is_primary[s] && RANK(s) > RANK(c) && HAS(LISTED(s), c) && term[s] <= promised[c])
#endif

/* ---- the steps ---- */

#ifdef FOLLOW_ANY
#define MAY_FOLLOW(r, p) true
#else
#define MAY_FOLLOW(r, p) (term[p] >= promised[r])
#endif

#ifdef ADOPT_EARLY
#define HAS_CAUGHT_UP(r, p) true
#else
#define HAS_CAUGHT_UP(r, p) (WITHIN(offer_data[r], data[r]) && WITHIN(data[r], data[p]))
#endif

#ifdef COUNT_STRANGERS
#define COUNTS(r, p) true
#else
#define COUNTS(r, p) (offer_version[r] == version[p] && WITHIN(BIT(r) | BIT(p), settled[version[p]]))
#endif

#define LEADS(p)     (is_primary[p] && is_current[p])
#define LINKED(r, p) (link[r] == p && is_primary[p] && term[p] == promised[r])
#define UNSETTLED(p) (LISTED(p) & ~settled[version[p]])

#ifdef CHANGE_UNTOLD
#define IS_TOLD(r, p) true
#else
#define IS_TOLD(r, p) (term[r] == term[p] && version[r] == version[p] && HAS(settled[version[p]], r))
#endif
#define IS_KNOWN(r, p) (IS_TOLD(r, p) && (IS_TOLD(p, p) || IS_TOLD(3 - r - p, p)))

inline close(n) {
    link[n] = NONE;
    offer_version[n] = 0;
    offer_data[n] = 0;
    is_current[n] = false
}

/* Closes the node's own link, and those of its replicas. */
inline isolate(n) {
    for (i : 0 .. 2) {
        if
        :: i == n || link[i] == n -> close(i)
        :: else
        fi
    }
}

inline fence(n, t) { /* F */
    promised[n] = t;
    close(n)
}

inline choose(c, t) { /* P, B */
    find_way(c, t);
    if
    :: way != NO_WAY -> report(c); winner[t] = c
    :: else
    fi
}

inline copy_claim(c, s) {
    isolate(c);
    data[c] = data[s]; term[c] = term[s]; version[c] = version[s]; offset[c] = offset[s];
    lost = lost & ~BIT(c)
}

#ifdef LATE_FETCH
byte source[3] = NONE; /* the order to fetch outlives the election that has given it */
#endif

inline fetch(c, s, t) { /* G */
    find_way(s, t);
#ifdef FETCH_UNPROVEN
    way = (way == NO_WAY -> PROOF : way);
#endif
    if
    :: way != NO_WAY ->
#ifndef FETCH_UNREPORTED
        report(s);
#endif
#ifdef LATE_FETCH
        if
        :: t == LAST -> copy_claim(c, s)
        :: else -> source[c] = s
        fi
#else
        copy_claim(c, s)
#endif
    :: else
    fi
}

inline lead(n, t) { /* L */
    isolate(n);
    term[n] = t; offset[n] = COUNT(data[n]); is_primary[n] = true; is_current[n] = true;
#ifdef TRUST_NEW_TERM
    awaited[n] = NEEDED(n);
#elif defined SETTING
    awaited[n] = 2;
#endif
    lost = lost & ~BIT(n)
}

inline handshake(r, p) { /* H */
    isolate(r);
    is_primary[r] = false; promised[r] = term[p]; link[r] = p; offer_version[r] = version[p]; offer_data[r] = data[p]
}

inline copy(r, p) { /* C */
#ifdef SYNC_ENDS_CLAIM
    term[r] = (WITHIN(data[r], data[p]) -> term[r] : 0);
#endif
    data[r] = (data[p] == 3 && data[r] == 0 -> 1 : data[p]);
    offset[r] = (is_current[r] -> COUNT(data[r]) : offset[r])
}

inline ack(r, p) { /* A */
    term[r] = promised[r]; version[r] = offer_version[r]; offset[r] = COUNT(data[r]); is_current[r] = true;
    lost = lost & ~BIT(r);
#ifndef ACK_UNSAVED
    SAVE(r);
#endif
    if
    :: LEADS(p) && COUNTS(r, p) && WITHIN(data[r], data[p]) && IS_ENOUGH(r, p) ->
#ifndef COUNT_UNSAVED
        SAVE(p);
#endif
        assert(WITHIN(acked, data[r]) || WITHIN(data[r], acked));
        acked = acked | data[r]
    :: else
    fi
}

inline change(p, new_listed, new_settled) {
    versions++;
    listed[versions] = new_listed;
    settled[versions] = new_settled;
    version[p] = versions
}

inline restart(n) {
    isolate(n);
#ifndef LEAD_AFTER_CRASH
    for (i : 2 .. TERMS) { winner[i] = (winner[i] == n -> VOID : winner[i]) }
#endif
    skip /* a d_step cannot end in a loop */
}

inline crash(n, kept) { /* Y */
    data[n] = kept; term[n] = saved_term[n]; version[n] = saved_version[n]; offset[n] = saved_offset[n];
    lost = (term[n] == 0 -> lost | BIT(n) : lost);
#ifdef RESUME_AFTER_CRASH
    restart(n); is_current[n] = is_primary[n] && term[n] == promised[n]
#else
    restart(n)
#endif
}

inline lose(n) { /* X */
    data[n] = 0; lost = lost | BIT(n);
#ifndef CLAIM_AFTER_LOSS
    term[n] = 0; offset[n] = 0;
#endif
#ifdef VOLATILE_PROMISE
    promised[n] = 0;
#endif
    SAVE(n);
    restart(n)
}

/* ---- any schedule ---- */

#define IS_OPEN(n) (promised[n] >= 2 && winner[promised[n]] == NONE)

inline relate(n, p) {
    if
    :: d_step { IS_OPEN(n) && MAY_FETCH(n, p) -> fetch(n, p, promised[n]) }
#ifdef LATE_FETCH
    :: d_step { source[n] == p && !LEADS(n) && MAY_FETCH(n, p) -> source[n] = NONE; copy_claim(n, p) }
#endif
    :: d_step { LEADS(p) && MAY_FOLLOW(n, p) -> handshake(n, p) }
    :: d_step { LINKED(n, p) && data[n] != data[p] -> copy(n, p) }
    :: d_step { LINKED(n, p) && HAS_CAUGHT_UP(n, p) -> ack(n, p) }
#ifdef SETTING
    :: d_step { LEADS(p) && versions < CHANGES -> /* N1 */
        needed[versions + 1] = 3 - NEEDED(p); change(p, 7, 7);
#ifdef LOWER_UNTOLD
        awaited[p] = NEEDED(p) }
#else
        awaited[p] = 2 }
#endif
    :: d_step { LEADS(p) && awaited[p] > NEEDED(p) && IS_TOLD(n, p) && IS_TOLD(3 - n - p, p) -> awaited[p] = 1 } /* N2 */
#elif CHANGES != 0
    :: d_step { LEADS(p) && versions < CHANGES && !HAS(LISTED(p), n) -> /* R1 */
        change(p, LISTED(p) | BIT(n), settled[version[p]]) }
    :: d_step { LEADS(p) && versions < CHANGES && settled[version[p]] == 7 -> change(p, 7, 7 & ~BIT(n)) }
    :: d_step { LEADS(p) && versions < CHANGES && UNSETTLED(p) && IS_KNOWN(n, p) -> /* R2 */
        SAVE(p); change(p, LISTED(p), LISTED(p)) }
    :: d_step { LEADS(p) && versions < CHANGES && (UNSETTLED(p) & ~BIT(p)) && IS_KNOWN(n, p) ->
        SAVE(p); change(p, settled[version[p]], settled[version[p]]) }
#endif
    fi
}

inline act(n, a, b) {
    if
    :: d_step { LEADS(n) && writes < WRITES -> data[n] = data[n] | BIT(writes); offset[n] = COUNT(data[n]); writes++ }
#ifdef CRASHES
    :: d_step { term[n] != 0 -> SAVE(n) } /* S */
    :: d_step { crash(n, data[n]) }
    :: d_step { crash(n, saved_data[n]) }
    :: d_step { LEADS(n) -> crash(n, data[n] & acked) }
#endif
#ifdef LOSSES
    :: d_step { term[n] != 0 || data[n] != 0 -> lose(n) }
#endif
    :: d_step { promised[n] < 2 -> fence(n, 2) }
    :: d_step { promised[n] < TERMS -> fence(n, TERMS) }
    :: d_step { IS_OPEN(n) -> choose(n, promised[n]) }
    :: d_step { winner[promised[n]] == n && term[n] < promised[n] -> lead(n, promised[n]) }
    :: relate(n, a)
    :: relate(n, b)
    fi
}

/* ---- progress ---- */

#ifdef PROGRESS
#ifdef NO_SELF_ELECTION
#define MAY_STAND(n) (n == eligible)
#else
#define MAY_STAND(n) (n == eligible || is_primary[n])
#endif

byte up, eligible;
hidden byte k, won;

/* The faults end: the nodes in `up` hold one election, and the winner gets a replica. */
inline heal() {
    for (k : 0 .. 2) {
        if
        :: HAS(up, k) -> fence(k, LAST)
        :: else
        fi
    }
    for (k : 0 .. 2) {
        if
        :: HAS(up, k) && MAY_FETCH(eligible, k) -> fetch(eligible, k, LAST)
        :: else
        fi
    }
    for (k : 0 .. 2) {
        if
        :: HAS(up, k) && MAY_STAND(k) && winner[LAST] == NONE -> choose(k, LAST)
        :: else
        fi
    }
    won = winner[LAST];
    assert(won != NONE);
    lead(won, LAST);
    k = (HAS(up, (won + 1) % 3) -> (won + 1) % 3 : (won + 2) % 3);
    assert(MAY_FOLLOW(k, won));
    handshake(k, won);
    copy(k, won);
    copy(k, won);
    assert(LINKED(k, won) && HAS_CAUGHT_UP(k, won) && COUNTS(k, won));
    ack(k, won);
#ifdef SETTING
    k = 3 - k - won;
    handshake(k, won); copy(k, won); copy(k, won); ack(k, won);
#endif
    assert(acked == data[won])
}

/* So that all runs end in one state. */
inline clear() {
    for (k : 0 .. 2) {
        close(k);
        promised[k] = 0; term[k] = 0; offset[k] = 0; data[k] = 0; is_primary[k] = false;
        SAVE(k)
    }
    for (k : 0 .. LAST) { winner[k] = NONE }
    writes = 0; acked = 0; lost = 0; up = 0; eligible = 0
}
#endif

init {
    d_step {
        for (i : 0 .. 2) {
            link[i] = NONE;
            promised[i] = HAS(MEMBERS, i);
            term[i] = promised[i];
            SAVE(i)
        }
        for (i : 0 .. LAST) { winner[i] = NONE }
        is_primary[0] = true;
        is_current[0] = true;
        listed[0] = MEMBERS;
        settled[0] = MEMBERS;
        lost = 7 & ~MEMBERS;
#ifdef SETTING
        needed[0] = SETTING; awaited[0] = SETTING
#endif
    }
    do
    :: act(0, 1, 2)
    :: act(1, 0, 2)
    :: act(2, 0, 1)
#ifdef PROGRESS
    :: atomic {
        if
#ifndef SETTING
        :: !(lost & 3) -> up = 3
        :: !(lost & 5) -> up = 5
        :: !(lost & 6) -> up = 6
#endif
        :: up = 7
        fi;
        if
        :: HAS(up, 0) -> eligible = 0
        :: HAS(up, 1) -> eligible = 1
        :: HAS(up, 2) -> eligible = 2
        fi;
        d_step { heal(); clear() }
    };
        break
#endif
    od
}
