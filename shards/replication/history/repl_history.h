/* repl_history.h: which data this server has, as a point in a replication stream. Both roles use it.
 *
 * A replica that reconnects wants only the writes that it has missed, so two servers must be able to tell whether the
 * data of one is an earlier state of the other's. As in Redis, a *replication ID* names one gapless stream of writes,
 * and an *offset* counts its bytes. Two servers with the same ID and offset have the same data. The *backlog* keeps the
 * most recent bytes of the stream.
 *
 * A promoted replica continues the stream under a new ID, because the old primary may have continued it too. The server
 * remembers the old ID. Example: a replica of ID A is promoted at offset 700, and then takes 200 bytes of writes.
 *
 *   offset   0 ........ 400 ............ 700 ............ 900
 *   ID       A ------------------------>|B -------------->|        previous_id A, previous_id_end 701
 *   backlog             [================================]
 *
 * Another replica may continue from A at 650, and is told the new ID. One at 750 has writes that this server lacks, and
 * one at 300 is too far behind. Both need a full sync.
 *
 *   I1  The backlog has one source at a time: the shards' logs or, while `is_following`, the link to the primary.
 *   I2  While `is_active`, the data is that of `backlog.end`, plus the writes that are on their way to the backlog.
 *   I3  The ID changes whenever the logs are turned on, so no two servers ever write under one ID.
 *   I4  All IDs that one process makes end in its `signature`, so it recognises them however many have followed.
 *
 * Thread: the holder of shard 0's baton. */
#pragma once

#include "cluster/replication/repl_backlog.h"
#include "cluster/replication/repl_version.h"
#include "shards/runtime/server.h"

/* A snapshot for this server's replicas must start at a known offset. Until it has, a server that follows a primary
 * applies no further commands. */
enum repl_offset_hold {
    REPL_OFFSET_FREE,
    REPL_OFFSET_DRAINING, /* a full sync is due, and waits for the primary's commands that are in flight */
    REPL_OFFSET_HELD,     /* the snapshot is starting */
};

enum { REPL_SIGNATURE_CHARS = 16 };

/* server->repl.history */
struct repl_history {
    char id[RUN_ID_CHARS + 1];
    char previous_id[RUN_ID_CHARS + 1];
    char signature[REPL_SIGNATURE_CHARS]; /* random and constant (I4) */
    int64_t previous_id_end;              /* the last PSYNC offset for which previous_id is valid; -1: none */
    bool is_active;                       /* there is a backlog, and it describes the data */
    bool is_following;     /* the backlog is filled by this server's own primary, and the logs are off */
    bool is_stopped;       /* the server is shutting down, so it starts no more links or syncs */
    uint64_t adoptions;    /* counts repl_history_adopt, after which the data continues no earlier state */
    uint64_t apply_errors; /* commands of a primary that have failed here; CONFIG RESETSTAT keeps it */
    enum repl_offset_hold offset_hold;
    struct repl_backlog backlog; /* backlog.end is this server's offset */
    struct repl_versions versions;
    struct buf slot_record; /* the last one in the stream (cluster/gossip/moves.c), for full syncs */

    /* The numbers of this server's own rounds (repl_round.c), which count from 1. */
    uint64_t started_round, merged_round;
    uint64_t first_round; /* the one that turned the logs on */

    /* Of the commands in the current period and in the one before (repl_names.h). Any shard adds to the first. A
     * change of the role or the link clears both. */
    atomic_uint name_conflicts;
    unsigned earlier_name_conflicts;
    int64_t conflict_period_ms; /* when the current period began */
};

/* Create and free server->repl.history. A new history has a random ID and is not active. */
void repl_history_init(struct server *server);
void repl_history_deinit(struct server *server);

/* Declares that the data is that of this point in a stream, and starts an empty backlog there. */
void repl_history_adopt(struct repl_history *history, const char *id, int64_t offset, int db);

/* Replaces the current ID with a new, random one. */
void repl_history_make_id(struct repl_history *history);

/* Replaces the current ID with one that no server can continue, but keeps its signature. The primary can therefore
 * still tell whether a replica's data is from before its start. */
void repl_history_vary_id(struct repl_history *history);

/* True if this process has made the ID. Data under such an ID is no older than the start. */
bool repl_history_has_made(const struct repl_history *history, const char *id);

/* Makes the current ID the previous one. The caller sets the next ID, and disconnects the replicas so that they learn
 * it. */
void repl_history_retire_id(struct repl_history *history);

/* True if a replica that asks to continue `id` at `first_byte`, counted from 1, has an earlier state of this data. */
bool repl_history_is_known(const struct repl_history *history, const char *id, int64_t first_byte);

/* Adds to history->apply_errors and to the counter that INFO shows. */
void repl_history_add_apply_errors(struct server *server, uint64_t count);

/* Adds to history->name_conflicts, on any shard. */
static inline void repl_history_note_conflicts(struct repl_history *history, unsigned conflicts) {
    if (conflicts & ~atomic_load_explicit(&history->name_conflicts, memory_order_relaxed))
        atomic_fetch_or(&history->name_conflicts, conflicts);
}

void repl_history_clear_conflicts(struct repl_history *history);

/* Begins a new period if the current one has lasted `period_ms`. So a conflict is kept for one to two periods. */
void repl_history_age_conflicts(struct repl_history *history, int64_t now_ms, int64_t period_ms);

/* Copies the text to history->slot_record. */
void repl_history_keep_slot_record(struct repl_history *history, struct bytes text);

/* A *notice* is a text that travels in the stream as REPLCONF capa PREFIXTEXT. Every version of Redis and Valkey
 * accepts and ignores a capability that it does not know. */
#define REPL_NOTICE_SLOTS "slot-record=" /* history->slot_record */
#define REPL_NOTICE_GROUP "group="       /* an announcement (cluster/acceptor/acceptor.h) */

/* Appends a notice to the backlog. */
void repl_history_append_notice(struct repl_history *history, const char *prefix, struct bytes text);
