/* injected_bugs.h: deliberate bugs, used to test the checkers.
 *
 * Each bug leaves one rule out, and a checker must then report an anomaly (test/history, test/crash, test/sim). A
 * simulator has bug n when it runs with --inject n. The server of the preset `injected` has it when its environment has
 * BASALT_INJECTED_BUG=n. In a release build, the compiler removes all of this. */
#pragma once

enum injected {
    INJECTED_NOTHING,
    INJECTED_NO_STAMP,          /* 1: the parts of a multicast are sent as single messages */
    INJECTED_READY_BEFORE_PUSH, /* 2: a stamp can be numbered before all parts are pushed */
    INJECTED_EARLY_UNLOCK,      /* 3: lent keys are unlocked when they are lent */
    INJECTED_LOCAL_OVERTAKES,   /* 4: local commands overtake those routed to other shards */
    INJECTED_STALE_NUMBER,      /* 5: a single message does not read the stamp clock */
    INJECTED_NO_PART_WAIT, /* 6: a part is acknowledged when it is durable here, whatever the others have */
    INJECTED_NO_READ_WAIT, /* 7: a read does not wait for what it has seen */
    INJECTED_UNORDERED_MARKER,   /* 8: an epoch marker is not a multicast */
    INJECTED_TRUST_CACHE,        /* 9: recovery does not write again what a failed fsync may have left out */
    INJECTED_LAST_FIRST,         /* 10: blocked clients are served in LIFO order */
    INJECTED_LATE_ENQUEUE,       /* 11: a client joins the wait queues after its lent keys are unlocked */
    INJECTED_READY_IS_OPEN,      /* 12: a receiver does not number a ready stamp */
    INJECTED_RENUMBER,           /* 13: a stamp's number is overwritten by a slower thread */
    INJECTED_EARLY_REUSE,        /* 14: a stamp is freed while parts point to it */
    INJECTED_NO_SECOND_TAKE,     /* 15: the inbox is not read again after the watermark is fixed */
    INJECTED_NO_SECOND_READ,     /* 16: open stamps are not read again */
    INJECTED_PAST_WATERMARK,     /* 17: messages above the watermark run */
    INJECTED_NO_CLOCK_RECHECK,   /* 18: a stamp that closes while the baton is released wakes nobody */
    INJECTED_NO_SUBSCRIBER_LOCK, /* 19: later messages overtake those of a transaction */
    INJECTED_NO_SHARED_CLOCK,    /* 20: each part of a one-phase EXEC uses its own shard's time */
    INJECTED_NO_SUBSCRIPTION_WAIT, /* 21: subscriptions change while a transaction counts them */
    INJECTED_ONE_PHASE_EVENTS,     /* 22: an EXEC that publishes is split although its commands send events */
    INJECTED_GLOBAL_EVENTS_QUEUE,  /* 23: a global transaction sends its events, but delivers its messages */
    INJECTED_NO_ROLLBACK,          /* 24: the writes of a failed attempt stay */
    INJECTED_NO_RETRY_WAIT,        /* 25: the next command of a pipeline overtakes a script's retry */
    INJECTED_RETRY_IN_PAUSE,       /* 26: a retry starts while writes are paused */
    INJECTED_LATE_SERVING,         /* 27: no serving transaction follows the write that wakes a client */
    INJECTED_MOVE_IN_GATHER,       /* 28: a connection moves during a scatter-gather */
    INJECTED_MOVE_IN_GLOBAL,       /* 29: a connection moves during a global transaction */
    INJECTED_MOVE_IN_FLIGHT,       /* 30: a connection moves before it has all its replies */
    INJECTED_MOVE_LISTED_LATE,     /* 31: a moved connection is listed only when its socket is started */
    INJECTED_KEYLESS_OVERTAKES,    /* 32: a command without keys overtakes those before it */
    INJECTED_NO_HOLD,              /* 33: an EXEC changes what is admitted with commands in flight */
    INJECTED_NO_GATHER_BARRIER,    /* 34: INFO and DEBUG DIGEST do not wait for lent keys */
    INJECTED_RETRY_AFTER_KILL,     /* 35: a retry starts after its client has been killed */
    INJECTED_NO_READ_ACK_WAIT,     /* 36: a read does not wait until replicas have what it has seen */
    INJECTED_ACK_ON_DEMOTION,      /* 37: held replies are sent when the primary becomes a replica */
    INJECTED_ACK_LATER_ROUND,      /* 38: an acknowledged round also releases the writes of the next */
    INJECTED_ACK_TOO_FEW,          /* 39: one replica fewer than min-replicas-to-ack is enough */
    INJECTED_ACK_INHERITED,        /* 40: a promoted replica takes its data for acknowledged */
    INJECTED_REPLY_BEFORE_STREAM,  /* 41: a reply does not wait until its record is in the shard stream */
    INJECTED_NO_STREAM_GROUP,      /* 42: a reply does not wait for the other streams of a transaction */
    INJECTED_NO_CUT,               /* 43: unapplied writes keep transactions that lack a part */
    INJECTED_NO_FENCE,             /* 44: a shard that lends keys logs no fence */
    INJECTED_UNSORTED_BATCHES,     /* 45: a replica runs the batches of a round in the order of their hosts */
    INJECTED_NO_UNAPPLIED,         /* 46: a promotion discards the unapplied writes */
    INJECTED_UNAPPLIED_OLD_ID,     /* 47: unapplied writes are applied under the old replication ID */
    INJECTED_NO_ROUND_TXN,         /* 48: a replica's AOF does not keep a round together */
    INJECTED_NO_ROUND_GROUP,       /* 49: a replica shows a round before all its shards have stored it */
    INJECTED_NO_MESSAGE_SLICE,     /* 50: a replica does not order the messages of different streams */
    INJECTED_NO_WOUND,             /* 51: borrowers that wait for each other all keep their keys */
    INJECTED_KEEP_LENT_EFFECTS,    /* 52: a rollback of lent keys leaves its effects in the AOF */
    INJECTED_IGNORE_RECALL, /* 53: a borrower commits although a request waits for a key that it has used */
    INJECTED_NO_KEPT_LOCK,  /* 54: a long command locks another key than its own */
    INJECTED_UNORDERED_FIRST, /* 55: a write that has waited unordered runs before those that are logged earlier */
    INJECTED_NO_RESTART_WAIT,   /* 56: the next command of a pipeline overtakes a long read */
    INJECTED_OWN_TERM_COUNTS,   /* 57: the term of a forced promotion is evidence of data at once */
    INJECTED_ANY_CLAIM_DEPOSES, /* 58: a caller's later term deposes a primary, even if it is another group's */
    INJECTED_EXPORT_UNCHECKED, /* 59: a source hands slots over without asking whether it is still the primary */
    INJECTED_CLAIM_UNREPLICATED, /* 60: a destination takes slots over before its replicas know of the claim */
    INJECTED_PAUSE_FORGOTTEN,    /* 61: the successor of a source accepts writes during the handoff */
    INJECTED_OPEN_SLOT_FORGOTTEN,  /* 62: a replica does not learn of open slots */
    INJECTED_LANE_OVERTAKES,       /* 63: a reply takes its lane although earlier messages are on the stack */
    INJECTED_LANE_DURING_TAKE,     /* 64: the stack counts as drained before the lanes have been read */
    INJECTED_JOURNAL_EARLY_REUSE,  /* 65: the commit journal is overwritten before the segments are fsynced */
    INJECTED_JOURNAL_IGNORED,      /* 66: recovery does not complete the segments from the commit journal */
    INJECTED_NO_LOADING_RECORD,    /* 67: a loading node does not say that a failover needs a proof */
    INJECTED_LENT_STUB_UNPINNED,   /* 68: a lent stub does not pin its record */
    INJECTED_UNDO_STUB_UNPINNED,   /* 69: a stub in an undo log does not pin its record */
    INJECTED_COLLECTION_KEEPS_PIN, /* 70: a collection does not unpin its region */
    INJECTED_STUB_NOT_KEPT,        /* 71: a snapshot omits a cold value that changes before it is saved */
    INJECTED_BUSY_EFFECTS_WRITTEN, /* 72: the AOF gets the effects of a busy script before it ends */
    INJECTED_KILL_AFTER_WRITE,     /* 73: a busy script can still be killed after its first write */
    INJECTED_NO_HANDOFF,        /* 74: a shard serves no clients while a visitor runs a busy script on it */
    INJECTED_ORPHANED_AOF_KEPT, /* 75: an AOF whose directory was replaced is not written again */
    INJECTED_FOREIGN_SNAPSHOT_LOST, /* 76: a save overwrites the snapshot that came with a new directory */
    INJECTED_SKIP_UNCONFIRMED,      /* 77: a sparse round skips a shard that has got a write meanwhile */
    INJECTED_REPLY_BEFORE_MERGE,    /* 78: a reply does not wait until its write is in the standard stream */
    INJECTED_NO_CHAIN,              /* 79: a write can survive without the earlier ones of its pipeline */
    INJECTED_REPLY_BEFORE_PUSH,     /* 80: a reply does not wait until its invalidations have been sent */
    INJECTED_READ_BEFORE_PUSH,      /* 81: a read does not wait for the invalidations of its key */
    INJECTED_EVENTS_UNORDERED,      /* 82: the events of a pipeline are delivered as they arrive */
};

/* Defined only by the simulators, the server of the preset `injected`, and the benchmark that models many cores. */
__attribute__((weak)) enum injected injected_bugs_current(void);

#ifdef BASALT_INJECT_AT_RUN_TIME
#define INJECTED(bug) (injected_bugs_current && injected_bugs_current() == INJECTED_##bug)
#else
#define INJECTED(bug) (INJECTED_NOTHING == INJECTED_##bug)
#endif

#ifdef BASALT_INJECTED_SERVER
#include "core/io/io_system.h"
/* Widens the window in which an injected bug does harm. A yield would not, unless another thread wants the same CPU. */
#define INJECTED_PAUSE(us) io_sleep_ns((int64_t)(us) * NS_PER_US)
#else
#define INJECTED_PAUSE(us) ((void)0)
#endif
