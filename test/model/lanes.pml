/* Exhaustive model of one inbox (shards/runtime/inbox.h): its stack, two lanes, and the order between them.
 *
 * Each of two producers sends EACH messages, of any kinds:
 *   L1  An ordered message is pushed onto the stack.
 *   L2  A part is stored in the producer's lane, and then the lane's tail is advanced.
 *   L3  A reply does L2 if the stack is empty and, read after that, `taking` is clear. Otherwise it does L1.
 *
 * The consumer:
 *   C1  If the stack is not empty, sets `taking`, and then empties the stack.
 *   C2  Reads the lanes, one after the other, and then clears `taking`.
 *   C3  Gives the lanes' messages before those of the stack.
 *
 * The assertions are I1 to I3 of inbox.h. Every macro tested with #ifdef injects a bug.
 *
 * Not modelled: weak memory ordering, and full lanes, which delivery_test.c covers. */
#ifndef EACH
#define EACH 2
#endif

/* A message is a small number, and a set of messages has one bit for each. */
byte stack[2 * EACH], depth;
byte slot[2 * EACH], tail[2];
bool taking;

/* Ghost state. */
byte pushed, stacked, given;
byte follows[2 * EACH];

inline push_stack() {
    d_step { stack[depth] = m; depth++; follows[m] = pushed; pushed = pushed | 1 << m; stacked = stacked | 1 << m }
}

inline push_lane() {
    d_step { slot[EACH * me + tail[me]] = m; tail[me]++; pushed = pushed | 1 << m }
}

proctype producer(byte me) {
    byte m;
    bool is_blocked;
    for (m : EACH * me .. EACH * me + EACH - 1) {
        if
        :: push_stack()
        :: push_lane()
        ::
#if defined(LANE_OVERTAKES)
            follows[m] = stacked;
#elif defined(LANE_DURING_TAKE)
            d_step { follows[m] = stacked; is_blocked = depth > 0 };
#elif defined(TAKING_READ_FIRST)
            d_step { follows[m] = stacked; is_blocked = taking };
            is_blocked = is_blocked || depth > 0;
#else
            d_step { follows[m] = stacked; is_blocked = depth > 0 };
            is_blocked = is_blocked || taking;
#endif
            if :: atomic { is_blocked -> is_blocked = false; push_stack() } :: else -> push_lane() fi
        fi
    }
}

inline give(m) {
    assert((follows[m] & ~given) == 0); /* I2, I3 */
    follows[m] = 0;
    given = given | 1 << m;
    m = 0
}

inline read_lane(l) {
    d_step { do :: head[l] < tail[l] -> give(slot[EACH * l + head[l]]); head[l]++ :: else -> break od; skip }
}

proctype consumer() {
    byte taken[2 * EACH], head[2], first, last, due;
    do
    ::  due = pushed;
#ifdef LANES_FIRST
        read_lane(0); read_lane(1);
#endif
        if
        :: depth > 0 ->
            taking = true;
            d_step { for (last : 0 .. depth - 1) { taken[last] = stack[last]; stack[last] = 0 }; depth = 0 }
        :: else
        fi;
#ifndef LANES_FIRST
        read_lane(0); read_lane(1);
#endif
        d_step {
            taking = false;
            do :: first < last -> give(taken[first]); first++ :: else -> break od;
            assert((due & ~given) == 0); /* I1 */
            first = 0; last = 0; due = 0
        }
    od
}

init {
    atomic { run producer(0); run producer(1); run consumer() }
}
