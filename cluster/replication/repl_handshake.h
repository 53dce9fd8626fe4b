/* repl_handshake.h: a replica's side of a link, from PING to the last byte of the RDB file.
 *
 *   PING -> [AUTH] -> OPTIONS -> PSYNC -> HEADER -> PAYLOAD -> DONE     full sync
 *                                PSYNC ----------------------> DONE     partial resync
 *
 * If the primary offers shard streams, OPTIONS is followed by STREAMS, in which the owner connects them, and by one
 * more option that tells the outcome. If the streams carry the blocks of the file, HEADER has two lines, and the
 * payload is the rest of the file.
 *
 * The result does not depend on how the input is split. Owner: one thread at a time. Source: the exchanges of Redis
 * 7.0.15, Redis 8.8.0 and Valkey 9.1.0. */
#pragma once

#include "cluster/replication/repl_names.h"
#include "core/base/buf.h"
#include "core/rdb/rdb_decompress.h"

#include <stdint.h>

struct config;
struct repl_ack;

enum { REPL_ID_CHARS = 40, REPL_ERROR_SIZE = 320, REPL_TOKEN_SIZE = 80 };

enum repl_handshake_state {
    REPL_HANDSHAKE_PING,
    REPL_HANDSHAKE_AUTH,
    REPL_HANDSHAKE_OPTIONS,
    REPL_HANDSHAKE_STREAMS,
    REPL_HANDSHAKE_STREAMS_USED,
    REPL_HANDSHAKE_PSYNC,
    REPL_HANDSHAKE_HEADER,
    REPL_HANDSHAKE_PAYLOAD,
    REPL_HANDSHAKE_DONE,
};

/* The capability with which a replica asks for shard streams. Raise its number with every change of their format: two
 * servers that differ in it use the standard stream, and so never misread each other during an upgrade. */
#define REPL_STREAMS_CAPABILITY "shard-streams-4"

/* Follows that capability. Only then do the frames have dependencies (repl_deps.h). */
#define REPL_DEPS_CAPABILITY "stream-dependencies"

/* The reply to PSYNC for a replica with `keeps_data`. The replica recognises it, so its text must stay. */
#define REPL_MAKES_WAY_ERROR "NOMASTERLINK This primary has restarted empty, and waits for a failover"

/* The argument of REPLCONF SHARD-STREAMS. */
enum repl_streams_use {
    REPL_STREAMS_UNUSED,
    REPL_STREAMS_STORE_BLOCKS = 2, /* those of the RDB file; each stream is read independently */
    REPL_STREAMS_DECODE_BLOCKS,    /* a stream may not be read until a block of another is complete */
};

enum repl_event {
    REPL_EVENT_MORE,        /* more input is needed */
    REPL_EVENT_STREAMS,     /* `stream_count` and `token` are set; call repl_handshake_end_streams */
    REPL_EVENT_CONTINUE,    /* partial resync under `id`; the stream follows */
    REPL_EVENT_FULL_SYNC,   /* `id` and `offset` describe the RDB file that follows */
    REPL_EVENT_PAYLOAD,     /* `payload` is its next piece, which may be empty */
    REPL_EVENT_PAYLOAD_END, /* the stream follows */
    REPL_EVENT_ERROR,       /* see `error`; close the link */
};

/* Borrowed for repl_handshake_init only. Any string may be NULL. */
struct repl_handshake_options {
    const struct config *config; /* for the credentials, the announced address and the compression */
    const char *id;              /* of the history to continue, up to `offset`; NULL: ask for a full sync */
    int64_t offset;
    enum repl_streams_use streams; /* to ask for */
    bool is_failover;              /* ask the peer to become the primary */
    uint32_t names_digest;         /* from repl_names_digest */
    bool keeps_data, has_moved;    /* see struct repl_peer */
    const char *acceptor;          /* this node's record, for REPLCONF ACCEPTOR */
    bool is_fetch;                 /* send it with REPLCONF SOURCE instead */
    /* Optional; kept. Gets the reply to the last option. Returns NULL, or why PSYNC must not be sent. */
    const char *(*check)(void *ctx, struct bytes reply);
    void *ctx;
};

struct repl_handshake {
    enum repl_handshake_state state;
    char id[REPL_ID_CHARS + 1];
    int64_t offset;
    int64_t total_bytes;           /* of the RDB file; -1: unknown, it ends with `mark` */
    int64_t read_bytes;            /* includes `block_bytes` */
    int64_t expanded_bytes;        /* what decompression has added to `read_bytes`; may be negative */
    bool accepts_compression;      /* it has been asked for */
    enum repl_streams_use streams; /* as in the options, unless the link has no streams */
    bool has_blocks;               /* the primary has said that they carry the blocks of the file */
    int64_t block_offset,
        block_bytes; /* the range that they fill and the payload skips; set at the end of HEADER */
    bool is_basalt;  /* the primary has acknowledged `capa basalt` */
    enum repl_names_peer basalt_writer; /* by its answer to the digest of the new names */
    unsigned stream_count;              /* that the primary offers; at most SHARDS_MAX */
    char token[REPL_TOKEN_SIZE];        /* names this link on the connections of its streams */
    struct bytes payload;               /* decompressed; valid until the next call or a change of the input */
    char error[REPL_ERROR_SIZE];

    /* Private. */
    struct buf options, psync; /* requests not sent yet */
    bool has_auth, is_fetch;
    int option_replies;
    const char *(*check)(void *ctx, struct bytes reply);
    void *ctx;
    char mark[REPL_ID_CHARS];
    bool is_file_compressed;
    struct rdb_decompressor decompressor;
    struct buf decompressed;
};

/* The bytes of the RDB file so far, after decompression. */
static inline int64_t repl_handshake_file_bytes(const struct repl_handshake *h) {
    return h->read_bytes + h->expanded_bytes;
}

/* How to read the primary's stream. */
static inline enum repl_names_peer repl_handshake_writer(const struct repl_handshake *h) {
    return h->is_basalt ? h->basalt_writer : REPL_NAMES_PEER_STOCK;
}

/* Appends the first request to `out`. */
void repl_handshake_init(struct repl_handshake *h, const struct repl_handshake_options *options,
                         struct buf *out);
void repl_handshake_deinit(struct repl_handshake *h);

/* Advances `input` up to the next event and appends requests to `out`. Pass what remains again, followed by new bytes.
 * Not valid in state DONE or after an error. */
enum repl_event repl_handshake_read(struct repl_handshake *h, struct bytes *input, struct buf *out);

/* Ends state STREAMS, in which repl_handshake_read must not be called. `is_used`: all streams are connected. */
void repl_handshake_end_streams(struct repl_handshake *h, bool is_used, struct buf *out);

/* Appends the requests that turn a new connection into a stream of this link. Returns the number of replies, each of
 * which is one line and begins with '+' on success.  */
unsigned repl_handshake_put_stream(const struct repl_handshake *h, const struct config *config,
                                   unsigned index, struct buf *out);

/* Appends REPLCONF ACK, with FACK unless `fsynced` is negative. Only Basalt may be told the flags. */
void repl_handshake_put_ack(struct buf *out, const struct repl_ack *ack);

/* Appends AUTH with masteruser and masterauth. Returns false, and appends nothing, if there is no password. */
bool repl_handshake_put_auth(const struct config *config, struct buf *out);
