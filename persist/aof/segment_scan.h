/* segment_scan.h: validates a segment in one pass and collects its epoch markers and durability information.
 *
 * The scan tells a torn tail, which a crash leaves and recovery truncates, from corruption of frames that were known
 * to be durable, which is an error. Owner: one thread. */
#pragma once

#include "core/base/err.h"
#include "persist/aof/segment_reader.h"

struct segment_marker {
    uint64_t epoch;
    uint64_t end;     /* end offset of the marker */
    uint64_t seq;     /* the marker's frame number */
    uint64_t time_ms; /* Unix time; 0: not recorded */
    uint64_t at;      /* offset of the marker */
    uint64_t issued;  /* as in segment_frame */
};

/* What follows the last valid frame. */
enum segment_rest {
    /* Nothing, preallocated zeros or the start of a frame: the file was read or cut off early. */
    SEGMENT_REST_UNWRITTEN,
    SEGMENT_REST_OVERTAKEN, /* preallocated zeros, then later frames: a copy that the writer overtook, or lost data */
    SEGMENT_REST_GARBLED, /* anything else, which no copy of an intact file holds */
};

struct segment_scan {
    uint64_t size;           /* file size without trailing zeros */
    uint64_t first;          /* offset of the first frame */
    uint64_t end;            /* end offset of the last valid frame */
    uint64_t seq;            /* of the last valid frame; 0: there is none */
    uint64_t acknowledged;   /* highest `known` in a frame written under appendfsync always */
    uint64_t settled;        /* highest epoch known to be durable on all shards */
    uint64_t txn_count;      /* highest transaction number without its shard part (TXN_ID_SHARD_BITS) */
    uint64_t ticket;         /* highest that a frame has, or that a marker names as issued */
    uint64_t durable_ticket; /* highest that a frame names as durable */
    bool has_always; /* some frame was written under appendfsync always, so space may be preallocated */
    enum segment_rest rest;
    bool has_replica_frames; /* some frame is SEGMENT_RECEIVED, or has the field `applied` */
    /* If the first invalid frame begins like a part of a transaction of all shards, the ID of that transaction;
     * otherwise 0. */
    uint64_t garbled_txn_id;
    bool is_complete; /* the segment ends where the tail table says; set by tail_table_check */
    bool is_copy;     /* the tail table is a copy of the one that the server wrote; set by tail_table_check */
    /* A start or a repair has decided to keep the frames up to `cut_seq`; set by tail_table_check. */
    bool is_cut;
    uint64_t cut_seq;
    struct segment_marker *markers;
    size_t marker_count;
    size_t marker_cap;
};

/* Reads all frames, including those that only the reader's patch has.
 * On ERR_OK, end < size means a torn tail. Returns ERR_CORRUPT and fills `why` if durable frames
 * are damaged, or returns a read error. Call segment_scan_deinit either way. */
enum err segment_scan(struct segment_reader *r, struct segment_scan *scan_out, char *why,
                      size_t why_size) ATTR_MUST_USE;
void segment_scan_deinit(struct segment_scan *scan);

/* Returns the last marker whose epoch is at most `epoch`, or NULL. */
const struct segment_marker *segment_scan_find_marker(const struct segment_scan *scan, uint64_t epoch);
