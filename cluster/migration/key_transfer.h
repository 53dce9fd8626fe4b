/* key_transfer.h: the arguments of one MIGRATE command and its exchange with the target.
 *
 * AUTH and SELECT are answered before the first RESTORE is sent, so a failed SELECT cannot put keys into another
 * database. Source: Redis 8.8. Owner: one thread at a time; different threads may work on different keys. */
#pragma once

#include "core/base/buf.h"
#include "core/ds/hashtable.h"
#include "core/rdb/rdb_value.h"

enum { KEY_TRANSFER_HOST_SIZE = 256 };

/* Views of the command's arguments. */
struct key_transfer_options {
    char host[KEY_TRANSFER_HOST_SIZE]; /* empty if it cannot be a hostname */
    int port;                          /* 0 if invalid */
    int64_t db;
    int64_t timeout_ms; /* the longest time without progress */
    bool is_copy, is_replace;
    struct bytes user, password; /* each is BYTES_NONE if it is not given */
    const struct bytes *keys;
    int key_count;
};

/* Returns the text of an error reply, or BYTES_NONE. The arity must be valid. */
struct bytes key_transfer_parse(int argc, const struct bytes *argv, struct key_transfer_options *options_out);

enum transfer_key_state {
    TRANSFER_KEY_WANTED, /* the caller must serialize it */
    TRANSFER_KEY_MISSING,
    TRANSFER_KEY_UNREADABLE, /* the value is on flash, and reading it has failed */
    TRANSFER_KEY_SERIALIZED,
    TRANSFER_KEY_ACCEPTED,
    TRANSFER_KEY_REFUSED,
};

struct transfer_key {
    struct hashtable_node node; /* constant, like `name` */
    struct bytes name;
    enum transfer_key_state state;
    struct buf payload;
    int64_t expire_ms;  /* Unix time, or ENTRY_NO_EXPIRE */
    uint32_t skip_mark; /* from engine_skip_mark */
    size_t bless_reply; /* private: which reply to `marks` answers its BLESS, from 1; 0: none */
    bool has_field_ttls;
    bool is_blessed;
    bool is_modified; /* the key has changed since it was serialized; for the caller's use */
};

struct key_transfer {
    struct key_transfer_options options;
    struct transfer_key *keys; /* without duplicates */
    size_t key_count;
    bool is_asking;         /* send RESTORE-ASKING */
    enum rdb_target format; /* of the payloads */
    struct buf error;       /* the first error, as the text of a reply */
    bool is_failed;         /* the exchange cannot continue, and the connection is unusable */
    bool has_input;         /* since key_transfer_begin */

    /* Private. */
    struct hashtable index;
    int setup_replies;     /* outstanding for AUTH and SELECT */
    size_t sent, answered; /* indexes into `keys` */
    size_t sent_bytes;     /* of keys[sent].payload */
    struct buf input;
    struct buf marks;    /* commands that mark accepted keys, to be sent after the last RESTORE is answered */
    size_t mark_replies; /* outstanding for `marks` */
    size_t marks_answered; /* replies to `marks` so far */
    size_t next_blessed;   /* index into `keys`; no earlier key awaits the reply to a BLESS */
    bool lacks_indexes, has_repeated_marks; /* the target has refused a skip mark with TRYAGAIN */
};

/* Borrows the arguments that `options` refers to. */
void key_transfer_init(struct key_transfer *t, const struct key_transfer_options *options,
                       uint64_t hash_seed);
void key_transfer_deinit(struct key_transfer *t);

/* NULL if the key is not part of the transfer. Any thread. */
struct transfer_key *key_transfer_find(const struct key_transfer *t, struct bytes name, uint64_t hash);

/* The number of keys in this state. */
size_t key_transfer_count(const struct key_transfer *t, enum transfer_key_state state);

/* Starts sending the serialized keys on a connection, by appending AUTH and SELECT to `out` if they are needed. */
void key_transfer_begin(struct key_transfer *t, bool needs_select, struct buf *out);

/* Appends the next piece of the RESTORE commands to `out`, if one can be sent. `now_ms` is the Unix time. */
void key_transfer_poll(struct key_transfer *t, int64_t now_ms, struct buf *out);

/* Copies and processes the target's replies. Keys may become WANTED again, to be sent in RDB_TARGET_VALKEY. */
void key_transfer_feed(struct key_transfer *t, struct bytes data);

/* Records that the connection has failed or timed out. As in Redis, one that never connected has failed in writing. */
void key_transfer_fail(struct key_transfer *t, bool was_connected);

/* True when no reply is awaited. */
bool key_transfer_is_done(const struct key_transfer *t);
