/* slot_change.h: what an atomic slot migration asks of the cluster state. cluster/gossip/moves.c has the rules. */
#pragma once

#include "core/base/slot_set.h"

enum slot_change_kind {
    /* On the source. */
    SLOT_CHANGE_PAUSE,  /* this shard runs no write to the slots until the peer claims or renounces them */
    SLOT_CHANGE_RESUME, /* ends the pause; `slots` is not read */
    /* On the destination. */
    SLOT_CHANGE_RECEIVE,  /* the keys that this shard gets for the slots are only copies */
    SLOT_CHANGE_CLAIM,    /* this shard has all keys of the slots, and takes them over */
    SLOT_CHANGE_RENOUNCE, /* this shard has not claimed the slots, and leaves them to the peer */
};

struct slot_change {
    enum slot_change_kind kind;
    const struct slot_set *slots;
    const char *peer_id; /* for PAUSE and RENOUNCE: the other node */
    bool can_ask;        /* for PAUSE: the peer answers CLUSTER SYNCSLOTS RENOUNCE */
};
