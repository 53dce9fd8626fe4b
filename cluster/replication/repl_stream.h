/* repl_stream.h: a replica's input, and how much of it has been routed and applied.
 *
 *   | applied: in the backlog | routed: waits for replies, or for EXEC | unread |
 *
 * Commands run in parallel, but their replies come back in order. Bytes reach the backlog, and so count in the offset,
 * only in whole transactions that have succeeded. Owner: one thread at a time. */
#pragma once

#include "cluster/replication/repl_backlog.h"
#include "cluster/replication/repl_handshake.h"
#include "cluster/replication/repl_names.h"
#include "core/base/dynarray.h"
#include "net/conn.h"

struct engine;

enum repl_command_kind {
    REPL_COMMAND_PLAIN,
    REPL_COMMAND_QUEUED, /* MULTI, or a command after it */
    REPL_COMMAND_EXEC,
    REPL_COMMAND_GETACK,
    REPL_COMMAND_FATAL, /* the command's reply is an error that must not be skipped */
};

struct repl_stream {
    bool is_starved;             /* no complete command is unread */
    bool is_corrupt;             /* the unread input is not a RESP array */
    bool is_ack_due;             /* a GETACK has been reached; the owner clears it */
    char error[REPL_ERROR_SIZE]; /* not empty: a command has failed, and nothing more is confirmed */
    /* Optional. Gets the description of a failed command; true confirms it all the same. */
    bool (*may_skip)(void *ctx, const char *failure);
    void *ctx;
    const struct engine *engine; /* borrowed, for repl_names.h and repl_types.h; NULL: neither is applied */

    /* Private. */
    struct buf input;
    size_t applied, answered, routed; /* positions in `input`, ascending */
    /* One item per command between `applied` and `routed`. The item type is private to repl_stream.c. */
    struct DYNARRAY(struct repl_pending_command) pending;
    size_t queued_count; /* the commands between `applied` and `answered` */
    struct resp_parser parser;
};

void repl_stream_init(struct repl_stream *s);
void repl_stream_deinit(struct repl_stream *s);

/* Copies received bytes. Invalidates all views of the input. */
void repl_stream_feed(struct repl_stream *s, struct bytes data);

/* A view of the input that has not been routed. */
struct bytes repl_stream_unread(const struct repl_stream *s);

/* Drops bytes that precede the stream: those of the handshake and the RDB file. */
void repl_stream_skip(struct repl_stream *s, size_t count);

/* Copies `data` to the front of the unread input. No routed command may be pending. Invalidates all views. */
void repl_stream_insert(struct repl_stream *s, struct bytes data);

/* A view of the input that has not been applied. */
struct bytes repl_stream_unapplied(const struct repl_stream *s);

/* The number of commands that have been routed and not applied. Not valid after a command has failed. */
size_t repl_stream_routed_count(const struct repl_stream *s);

/* True if each routed command has been confirmed, or is only queued in a transaction. False after a failure. */
bool repl_stream_is_answered(const struct repl_stream *s);

/* The size of the input that has not been applied, up to the end of this command of the window. */
size_t repl_stream_bytes_through(const struct repl_stream *s, const struct conn_request *request);

/* Fills the window with the first unread commands, if any, without consuming them. */
void repl_stream_parse(struct repl_stream *s, struct conn_window *window);

/* Consumes the window's next command, which will get exactly one reply. */
void repl_stream_note_routed(struct repl_stream *s, const struct conn_request *request,
                             enum repl_command_kind kind);

/* Consumes that command without awaiting a reply, and returns its size. No routed command may be pending. */
size_t repl_stream_drop(struct repl_stream *s, const struct conn_request *request);

/* Takes the next complete RESP2 replies, and appends what they confirm to the backlog. backlog->db follows the
 * SELECTs in that. */
void repl_stream_confirm(struct repl_stream *s, struct bytes replies, struct repl_backlog *backlog);

/* Parses `data`, which must be exactly one command, into views of it. `fast_args` has room for
 * RESP_PARSE_FAST_ARGS_MAX; a longer command uses the arguments of `parser`. Returns false if it is malformed. */
bool repl_stream_parse_one(struct resp_parser *parser, struct bytes data, struct bytes *fast_args,
                           struct conn_request *request_out);

/* The bytes by which the offset will have advanced once all complete commands of the input are applied. A descriptor
 * counts as its round. Parses the unread input. */
int64_t repl_stream_received_bytes(const struct repl_stream *s);

/* Moves the first command of `rest` to `parser`, and returns its bytes; none if it is incomplete or malformed. */
struct bytes repl_stream_take_command(struct resp_parser *parser, struct bytes *rest);

/* Reads the commands of a standard stream in memory. Unless it has reached the end, deinitialize `parser`. */
struct repl_walk {
    struct resp_parser parser; /* has the current command */
    struct bytes command, rest;
    struct bytes select, multi; /* the commands that are in force after it; empty: none */
    int64_t db;
    bool has_effect; /* it is none of SELECT, MULTI, EXEC, PING and REPLCONF */
    bool is_signal;  /* it is PING or REPLCONF */
};

/* Starts before the first command, in database `db`. repl_stream_next returns false if no whole command is left. */
struct repl_walk repl_stream_walk(struct bytes commands, int64_t db);
bool repl_stream_next(struct repl_walk *walk);

/* Appends a SELECT. */
void repl_stream_put_select(struct buf *out, int64_t db);

/* Appends the whole transactions of the input that has not been applied, up to the first descriptor, as a standard
 * stream that begins by selecting `db`. Appends nothing if they have no write. */
void repl_stream_copy_writes(const struct repl_stream *s, int db, struct buf *out);

/* From `start` on, `commands` has whole commands of `writer`. Gives them their original names. */
void repl_stream_translate(const struct engine *engine, enum repl_names_peer writer, struct buf *commands,
                           size_t start);

/* Removes the commands with keys that run in `db` from `commands`, a standard stream that begins with a SELECT. */
void repl_stream_remove_db(struct buf *commands, int db);

/* From `*start` on, `commands` is a standard stream whose writes all occur in a longer one, in the same order.
 * Advances `*start` past those that occur in `applied`, the next whole transactions of the longer one. The time does
 * not depend on the length of `commands`. Frees it if no write is left. */
void repl_stream_subtract(struct buf *commands, size_t *start, struct bytes applied);

/* Consumes the first of complete RESP2 `replies`. Returns a view of its error, or BYTES_NONE. */
struct bytes repl_stream_take_error(struct bytes *replies, bool is_exec);

/* Writes the description of a failure, in at most REPL_ERROR_SIZE bytes. */
void repl_stream_describe(char *text_out, struct bytes name, int64_t offset, struct bytes error);
