/* replica_route.h: turns records of a shard stream into batches for the owners of their keys, without sending them.
 *
 * The commands go through the ordinary router, as the pipeline of a client without a socket. The batches of all shards
 * later run as one multicast, in the order of their places. Only on the shard's own
 * thread, unless noted. */
#pragma once

#include "cluster/replication/repl_handshake.h"
#include "cluster/replication/repl_record.h"
#include "core/base/dynarray.h"
#include "core/resp/resp_parse.h"
#include "net/conn.h"

struct batch;
struct shard;

/* Per shard. */
struct replica_router {
    struct conn *conn; /* NULL until the first use */
    struct conn_host conn_host;
    struct resp_parser parser;
    struct DYNARRAY(const struct command *) commands; /* the routed commands, in the order of their replies */
};

/* Batches compare by these fields, from the top. */
struct replica_place {
    unsigned round;          /* among those that are applied together */
    struct repl_order order; /* of the first record */
    unsigned part;           /* of the records, among all that are applied together */
    unsigned slice;          /* within those records */
};

struct replica_batch {
    struct replica_place place;
    struct batch *batch;
    unsigned to; /* the shard that runs the batch */
};

struct replica_batch_array DYNARRAY(struct replica_batch);

/* What applying some records has shown. Initially all zero. */
struct replica_outcome {
    char error[REPL_ERROR_SIZE];  /* of the first command that has failed and may not be skipped */
    uint64_t skipped;             /* failed commands that may be */
    bool needs_basalt, has_store; /* as in struct repl_stream */
};

enum replica_check {
    REPLICA_CHECK_PARALLEL,
    REPLICA_CHECK_SERIAL,     /* some command must be applied by replica_apply.c */
    REPLICA_CHECK_INCOMPLETE, /* the stream has ended before all records arrived */
    REPLICA_CHECK_MALFORMED,
};

void replica_route__deinit(struct replica_router *router);

/* Validates records and their commands, and summarizes them. */
enum replica_check replica_route__check(struct shard *shard, struct buf_span records,
                                        struct repl_summary *summary);

/* Routes records that are REPLICA_CHECK_PARALLEL, for a client with the ID and address of `like`, and appends struct
 * replica_batch to `batches`. `place` has their round and part. If `batches` is NULL, which needs a server with one
 * shard, the commands run at once. */
void replica_route__run(struct shard *shard, const struct conn *like, struct buf_span records,
                        struct replica_place place, struct replica_batch_array *batches,
                        struct replica_outcome *outcome);

/* Returns false while routed commands are unanswered. `offset` is for messages. */
bool replica_route__finish(struct shard *shard, int64_t offset, struct replica_outcome *outcome);

/* For qsort on struct replica_batch. Any thread. */
int replica_route__compare(const void *a, const void *b);
