/* Exhaustive model of loans (shards/execute/txn/loan.h): scripts that borrow keys before they have a place in the
 * serial order.
 *
 * Each of three borrowers uses two keys of two shards, in either order. It may ask for both before it begins. A lower
 * index stands for an older borrower. One MSET of both keys takes its place at any moment.
 *
 *   L1  A key has one holder. The borrowers that wait get it oldest first.
 *   L2  A request that has its place, and waits for a loan that is not placed, recalls that loan.
 *   L3  A borrower that waits for a younger holder claims the loan.
 *   L4  A borrower gives back an unused loan that is recalled or claimed.
 *   L5  It fails if a used loan is recalled. It checks that once more when all owners know its place.
 *   L6  It fails if a used loan is claimed while it waits behind an older borrower.
 *
 * Safety: each key sees the requests in the order of their places. Progress: no state is stuck before all have run, the
 * oldest borrower is never wounded, and no borrower fails without end. ALTERNATE_ORDERS explores less. Every other
 * macro tested with #ifdef injects a bug; run.sh checks that each is detected.
 *
 * Not modelled: the messages between a coordinator and an owner, subscribers, and flash. */
#define N 3
#define KEYS 2
#define NOBODY N
#define MSET N
#define BIT(i) (1 << (i))
#define HAS(set, i) ((set) & BIT(i))
#define FAILURES_MAX 4

byte holder[KEYS] = NOBODY;
byte waiters[KEYS]; /* a set of borrowers */
bool is_recalled[KEYS], is_claimed[KEYS], is_placed[KEYS], has_mset[KEYS];
byte last_place[KEYS];
bool is_behind[N];
byte place[N + 1], unplaced[N], clock, done;
chan inbox[KEYS] = [N + 1] of { byte };

#define HOLDS(k) (holder[k] == me)
#define IS_WANTED(k) (HOLDS(k) && (is_recalled[k] || is_claimed[k]))
#define IS_SPARE(k) (IS_WANTED(k) && !HAS(used, k))
#define LACKS(k) (HAS(asked, k) && !HOLDS(k))
#define ANY_USED(flags) ((HAS(used, 0) && flags[0]) || (HAS(used, 1) && flags[1]))

#ifdef NO_WOUND
#define IS_WOUNDED false
#else
#define IS_WOUNDED (ANY_USED(is_claimed) && is_behind[me])
#endif

inline apply(key, who) {
    assert(place[who] > last_place[key]);
    last_place[key] = place[who]
}

inline ask(key) {
    asked = asked | BIT(key);
    if
    :: holder[key] == NOBODY -> holder[key] = me
    :: else ->
        for (i : me + 1 .. N - 1) {
            is_behind[i] = is_behind[i] || HAS(waiters[key], i)
        }
        if
        :: me < holder[key] && (waiters[key] & (BIT(me) - 1)) == 0 -> is_claimed[key] = true /* L3 */
        :: else -> is_behind[me] = true
        fi;
        waiters[key] = waiters[key] | BIT(me)
    fi;
    i = 0
}

inline give_back(key) {
    asked = asked & ~BIT(key);
    waiters[key] = waiters[key] & ~BIT(me);
    if
    :: HOLDS(key) ->
        if
        :: has_mset[key] -> apply(key, MSET); has_mset[key] = false; done++
        :: else
        fi;
        is_recalled[key] = false; is_claimed[key] = false; is_placed[key] = false;
#ifdef YOUNGEST_FIRST
        holder[key] = (HAS(waiters[key], 2) -> 2 : (HAS(waiters[key], 1) -> 1 : (HAS(waiters[key], 0) -> 0 : NOBODY)));
#else
        holder[key] = (HAS(waiters[key], 0) -> 0 : (HAS(waiters[key], 1) -> 1 : (HAS(waiters[key], 2) -> 2 : NOBODY)));
#endif
        waiters[key] = waiters[key] & ~BIT(holder[key]) /* L1 */
    :: else
    fi
}

/* Returns with all the wanted keys, or jumps to `fail`. */
inline get(wanted) {
    do
    :: d_step { HAS(wanted, 0) && !HAS(asked, 0) -> ask(0) }
    :: d_step { HAS(wanted, 1) && !HAS(asked, 1) -> ask(1) }
#ifndef KEEP_UNUSED
    :: d_step { IS_SPARE(0) -> give_back(0) } /* L4 */
    :: d_step { IS_SPARE(1) -> give_back(1) }
#endif
    :: ANY_USED(is_recalled) -> goto fail /* L5 */
    :: atomic { IS_WOUNDED && (LACKS(0) || LACKS(1)) -> assert(me != 0); goto fail } /* L6 */
    :: atomic { (asked & wanted) == wanted && !LACKS(0) && !LACKS(1) -> is_behind[me] = false; break }
    od
}

proctype borrower(byte me) {
    byte asked, used, first, failures, i;
#ifdef ALTERNATE_ORDERS
    first = me % 2;
#else
    select (first : 0 .. 1);
#endif
start:
    if
    :: get(3)
    :: skip
    fi;
    get(BIT(first));
    used = BIT(first);
    get(3);
    atomic { /* the multicast that takes a place */
        used = 3;
        clock++;
        place[me] = clock;
        unplaced[me] = KEYS;
        inbox[0] ! me;
        inbox[1] ! me
    }
#ifndef CHECK_EARLY
    unplaced[me] == 0;
#endif
    if
    :: ANY_USED(is_recalled) -> unplaced[me] == 0; goto fail /* L5 */
    :: else -> unplaced[me] == 0
    fi;
    d_step { apply(0, me); give_back(0) }
    d_step { apply(1, me); give_back(1); done++ }
    goto end;
fail:
    atomic { skip; give_back(0) }
    d_step {
        give_back(1);
        used = 0;
        is_behind[me] = false;
        failures++;
        assert(failures <= FAILURES_MAX)
    }
    goto start;
end:
    skip
}

proctype owner(byte key) {
    byte who;
    do
    :: atomic {
        inbox[key] ? who ->
        if
        :: who != MSET -> is_placed[key] = true; unplaced[who]--
        :: who == MSET && holder[key] == NOBODY -> apply(key, MSET); done++
        :: else ->
            has_mset[key] = true;
#ifndef NO_RECALL
            is_recalled[key] = !is_placed[key] /* L2 */
#endif
        fi;
        who = 0
    }
    od
}

init {
    atomic {
        run owner(0);
        run owner(1);
        run borrower(0);
        run borrower(1);
        run borrower(2)
    }
    atomic {
        clock++;
        place[MSET] = clock;
        inbox[0] ! MSET;
        inbox[1] ! MSET
    }
    timeout -> assert(done == N + KEYS)
}
