/* Exhaustive model of how global transactions take the batons of their shards (shards/execute/txn/txn_global.h).
 *
 * Each of three shards coordinates one transaction on any set of shards. A lower index stands for an older ticket.
 *
 *   B1  A transaction has the shard locks of all its shards, or of none.
 *   B2  It marks its shards as wanted, and then takes their batons in order, while it keeps its coordinator's.
 *   B3  A wanted shard releases its baton at its safepoint, and takes it again once it is no longer wanted.
 *   B4  While waiting, it backs off if an older transaction wants its coordinator.
 *   B5  It clears the marks before it releases a baton, and so before the next transaction can have those shard locks.
 *
 * Safety: a transaction runs only with its batons, and no state is stuck before all have run. Every macro tested with
 * #ifdef injects a bug; run.sh checks that each is detected. */
#define N 3
#define NOBODY N
#define HAS(set, i) ((set) & (1 << (i)))

byte holder[N], wanted_by[N];
byte shard_locks, done;

inline mark(ticket) {
    for (k : 0 .. N - 1) {
        if
        :: HAS(set, k) && k != me -> wanted_by[k] = ticket
        :: else
        fi
    }
}

inline release_batons() {
    atomic {
        for (k : 0 .. N - 1) {
            if
            :: k != me && holder[k] == me -> holder[k] = NOBODY
            :: else
            fi
        }
    }
}

inline safepoint() { /* B3 */
    holder[me] = NOBODY;
    wanted_by[me] == NOBODY;
    atomic { holder[me] == NOBODY -> holder[me] = me }
}

proctype shard(byte me) {
    byte set, i, k;
    bool is_granted, has_run;
    select (set : 1 .. 7);
    do
    :: wanted_by[me] != NOBODY -> safepoint()
    :: atomic { !is_granted && !(shard_locks & set) -> shard_locks = shard_locks | set; is_granted = true } /* B1 */
    :: is_granted && !has_run && wanted_by[me] >= me ->
        mark(me); /* B2 */
        i = 0;
        do
        :: i == N -> has_run = true; break
        :: i < N && (i == me || !HAS(set, i)) -> i++
        :: atomic { i < N && i != me && HAS(set, i) && holder[i] == NOBODY -> holder[i] = me; i++ }
#ifndef NO_BACK_OFF
        :: i < N && wanted_by[me] < me -> break /* B4 */
#endif
        od;
        assert(!has_run || ((!HAS(set, 0) || holder[0] == me) && (!HAS(set, 1) || holder[1] == me) &&
                            (!HAS(set, 2) || holder[2] == me)));
#ifndef CLEAR_LATE
        mark(NOBODY); /* B5 */
#endif
        atomic {
            shard_locks = (has_run -> shard_locks & ~set : shard_locks);
            done = done + has_run;
            release_batons()
        }
#ifdef CLEAR_LATE
        mark(NOBODY)
#endif
    od
}

init {
    byte i;
    atomic {
        for (i : 0 .. N - 1) {
            holder[i] = i;
            wanted_by[i] = NOBODY;
            run shard(i)
        }
    }
    timeout -> assert(done == N)
}
