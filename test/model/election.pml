/* election.pml: elections under min-replicas-to-ack 1 among three data nodes (cluster/acceptor, docs/design/failover.md).
 *
 *   F  fence     a node promises a later term
 *   P  prove     a listed candidate wins a term if a quorum of its membership has promised it and has no more data
 *   L  lead      the winner takes the term, however late; the old primary's own re-election is the same three steps
 *   H  handshake a replica promises its primary's term, unless it has promised a later one
 *   C  copy      it receives one write, or a full sync, which ends the term of its data
 *   A  ack       once it has what the primary had at the handshake, it adopts the term and membership and acknowledges
 *   R1 announce  the primary lists a new member, or stops counting one, by itself or for REPLGROUP REMOVE
 *   R2 complete  once two settled members have adopted that, it settles the member or removes it
 *   X  crash     a node loses its data and its term, and keeps its promise
 *   S  save      with CHECKPOINTS, a node saves its record, at the latest when it acknowledges or counts (docs/design/failover.md)
 *   Y  power cut it returns with that record. It has its data, the data that it had then, or as a primary only the
 *                acknowledged writes. It continues only with a full sync or a new proof.
 *
 * Any step may happen at any time or never, which covers delays, partitions and rival electors. Data is a bit per write.
 * Property: of the data of any two acknowledgements, one contains the other. */
#ifndef MEMBERS
#define MEMBERS 7 /* the first membership, a bit per node */
#endif
#ifndef CHANGES
#define CHANGES 0 /* membership versions after the first */
#endif
#ifndef TERMS
#define TERMS 3
#endif
#define WRITES 2
#define NONE   3

#define BIT(n)       (1 << (n))
#define COUNT(set)   (((set) & 1) + ((set) >> 1 & 1) + ((set) >> 2 & 1))
#define WITHIN(a, b) (((a) & ~(b)) == 0)

byte promised[3], term[3], version[3], data[3];
bool is_primary[3];
byte link[3], offer_version[3], offer_data[3]; /* the link's term is the replica's promise */
byte listed[CHANGES + 1], settled[CHANGES + 1], versions;
byte winner[TERMS + 1];
byte writes, acked;

#ifdef CHECKPOINTS
byte saved_term[3], saved_version[3], saved_data[3];
bool is_recovered[3];
#define OFFSET(n)       (is_recovered[n] -> COUNT(saved_data[n]) : COUNT(data[n]))
#define IS_RECOVERED(n) is_recovered[n]
#define CONTINUE(n)     is_recovered[n] = false
#define SAVE(n)         saved_term[n] = term[n]; saved_version[n] = version[n]; saved_data[n] = data[n]
#else
#define OFFSET(n)       COUNT(data[n])
#define IS_RECOVERED(n) false
#define CONTINUE(n)     skip
#define SAVE(n)         skip
#endif

#ifdef IGNORE_TERM
#define RANK(n) (version[n] * 4 + OFFSET(n))
#elif defined IGNORE_OFFSET
#define RANK(n) (term[n] * 32 + version[n] * 4)
#else
#define RANK(n) (term[n] * 32 + version[n] * 4 + OFFSET(n))
#endif

#ifdef NO_FENCE
#define SUPPORTS(n, c, t) ((listed[version[c]] >> (n) & 1) && term[n] != 0 && RANK(n) <= RANK(c))
#else
#define SUPPORTS(n, c, t) ((listed[version[c]] >> (n) & 1) && term[n] != 0 && RANK(n) <= RANK(c) && promised[n] == t)
#endif

#ifdef SMALL_QUORUM
#define QUORUM(c) (COUNT(listed[version[c]]) - 2)
#else
#define QUORUM(c) (COUNT(listed[version[c]]) - 1)
#endif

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

#define LEADS(p)      (is_primary[p] && term[p] != 0 && term[p] == promised[p])
#define LINKED(r, p)  (link[r] == p && is_primary[p] && term[p] == promised[r])
#define UNSETTLED(p)  (listed[version[p]] & ~settled[version[p]])

#ifdef CHANGE_UNTOLD
#define IS_TOLD(r, p) true
#else
#define IS_TOLD(r, p) (term[r] == term[p] && version[r] == version[p] && (settled[version[p]] & BIT(r)))
#endif
#define IS_KNOWN(r, p) (IS_TOLD(r, p) && (IS_TOLD(p, p) || IS_TOLD(3 - r - p, p)))

inline close(n) {
    link[n] = NONE;
    offer_version[n] = 0;
    offer_data[n] = 0
}

inline change(p, new_listed, new_settled) {
    versions++;
    listed[versions] = new_listed;
    settled[versions] = new_settled;
    version[p] = versions
}

inline elect(n, t) {
    if
    :: d_step { t <= TERMS && promised[n] < t -> promised[n] = t; close(n) } /* F */
    :: d_step { /* P */
        t <= TERMS && winner[t] == NONE && term[n] != 0 && promised[n] == t && (listed[version[n]] & BIT(n)) &&
            SUPPORTS(0, n, t) + SUPPORTS(1, n, t) + SUPPORTS(2, n, t) >= QUORUM(n) ->
        winner[t] = n
    }
    :: d_step { t <= TERMS && winner[t] == n && term[n] != 0 && term[n] < t -> /* L */
        term[n] = t; is_primary[n] = true; CONTINUE(n); close(n) }
    fi
}

inline replicate(r, p) {
    if
    :: d_step { LEADS(p) && MAY_FOLLOW(r, p) -> /* H */
        is_primary[r] = false; promised[r] = term[p]; link[r] = p; offer_version[r] = version[p]; offer_data[r] = data[p] }
    :: d_step { LINKED(r, p) && (data[r] != data[p] || IS_RECOVERED(r)) -> /* C */
        if
        :: !WITHIN(data[r], data[p]) || IS_RECOVERED(r) -> term[r] = 0; version[r] = 0; CONTINUE(r)
        :: else
        fi;
        data[r] = (WITHIN(data[r], data[p]) && data[p] == 3 && data[r] == 0 -> 1 : data[p]) }
    :: d_step { /* A */
        LINKED(r, p) && HAS_CAUGHT_UP(r, p) && !IS_RECOVERED(r) ->
        term[r] = promised[r];
        version[r] = offer_version[r];
#ifndef ACK_UNSAVED
        SAVE(r);
#endif
        if
        :: LEADS(p) && COUNTS(r, p) && WITHIN(data[r], data[p]) ->
#ifndef COUNT_UNSAVED
            SAVE(p);
#endif
            assert(WITHIN(acked, data[r]) || WITHIN(data[r], acked));
            acked = acked | data[r]
        :: else
        fi
    }
    :: d_step { LEADS(p) && versions < CHANGES && !(listed[version[p]] & BIT(r)) -> /* R1 */
        change(p, listed[version[p]] | BIT(r), settled[version[p]]) }
    :: d_step { LEADS(p) && versions < CHANGES && settled[version[p]] == 7 ->
        change(p, 7, 7 & ~BIT(r)) }
    :: d_step { LEADS(p) && versions < CHANGES && UNSETTLED(p) && IS_KNOWN(r, p) -> /* R2 */
        SAVE(p); change(p, listed[version[p]], listed[version[p]]) }
    :: d_step { LEADS(p) && versions < CHANGES && (UNSETTLED(p) & ~BIT(p)) && IS_KNOWN(r, p) ->
        SAVE(p); change(p, settled[version[p]], settled[version[p]]) }
    fi
}

inline cut_power(n, kept) {
    data[n] = kept; term[n] = saved_term[n]; version[n] = saved_version[n];
    is_recovered[n] = true; is_primary[n] = false; close(n);
#ifndef LEAD_AFTER_CRASH
    winner[2] = (winner[2] == n -> NONE + 1 : winner[2]);
    winner[TERMS] = (winner[TERMS] == n -> NONE + 1 : winner[TERMS])
#endif
}

inline act(n, a, b) {
    if
    :: d_step { LEADS(n) && writes < WRITES -> data[n] = data[n] | BIT(writes); writes++ }
#ifdef CHECKPOINTS
    :: d_step { term[n] != 0 && !is_recovered[n] -> SAVE(n) } /* S */
    :: d_step { !is_recovered[n] -> cut_power(n, data[n]) }   /* Y */
    :: d_step { !is_recovered[n] -> cut_power(n, saved_data[n]) }
    :: d_step { is_primary[n] -> cut_power(n, data[n] & acked) }
#else
    :: d_step { /* X */
        term[n] != 0 || data[n] != 0 ->
        data[n] = 0; is_primary[n] = false; close(n);
#ifndef TERM_AFTER_CRASH
        term[n] = 0; version[n] = 0;
#endif
#ifdef VOLATILE_PROMISE
        promised[n] = 0;
#endif
    }
#endif
    :: elect(n, 2)
    :: elect(n, 3)
    :: replicate(n, a)
    :: replicate(n, b)
    fi
}

init {
    d_step {
        byte i;
        for (i : 0 .. 2) {
            link[i] = NONE;
            promised[i] = MEMBERS >> i & 1;
            term[i] = promised[i];
            SAVE(i)
        }
        for (i : 0 .. TERMS) { winner[i] = NONE }
        i = 0;
        is_primary[0] = true;
        listed[0] = MEMBERS;
        settled[0] = MEMBERS
    }
    do
    :: act(0, 1, 2)
    :: act(1, 0, 2)
    :: act(2, 0, 1)
    od
}
