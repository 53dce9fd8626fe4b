/* message.h: the header of every message between shards.
 *
 * A message is embedded in a larger object (a batch, lent keys, a new connection), and `run` is its handler on the
 * receiving shard. Sending transfers ownership to the handler. Most objects return to their sender with a result and
 * are freed or reused there. */
#pragma once

#include "core/base/attr.h"
#include "core/base/bytes.h"

struct message;
struct shard;
struct stamp;

/* The argument of message.run_while_busy: the state of a shard that a busy script occupies (busy_loop.h). */
struct message_busy {
    struct bytes error; /* the -BUSY error, for the requests that the handler rejects */
    bool is_next;       /* no earlier message from a shard is postponed or partly run */
};

typedef bool message_busy_fn(struct shard *shard, struct message *message, const struct message_busy *busy);

struct message {
    struct message *next; /* first field: the inbox links through it */
    void (*run)(struct shard *shard, struct message *message);
    /* Optional; called in place of `run` while a busy script holds the shard, so it must access no keys. Returns true
     * if it took the message. Otherwise, as with NULL, the message is postponed. It is reset to NULL before a
     * handler takes the message, so an object that is sent again needs only a new `run`. */
    message_busy_fn *run_while_busy;
    /* The message's place in the global order (sequencer.h). Sending sets these fields. */
    struct stamp *stamp; /* the stamp of the multicast that the message is part of, or NULL */
    uint64_t number;     /* STAMP_OPEN: a part whose stamp has not been read */
    bool has_credit;     /* a request, or its reply, for which the lanes have room (delivery.c) */
    bool is_reply;       /* sent by delivery_reply, so its handler runs no command */
};

enum { MESSAGE_WRITTEN_BYTES = 128, MESSAGE_PREFETCH_BYTES = 256 };

/* Starts to fetch the object that begins with a request or reply: its first bytes for writing, the others for
 * reading. */
static inline void message_prefetch(const struct message *message) {
    for (size_t at = 0; at < MESSAGE_WRITTEN_BYTES; at += CACHE_LINE_BYTES)
        prefetch_write((const char *)message + at);
    for (size_t at = MESSAGE_WRITTEN_BYTES; at < MESSAGE_PREFETCH_BYTES; at += CACHE_LINE_BYTES)
        prefetch_line((const char *)message + at);
}

/* The inbox message being processed, or zeroes. Its handler may have freed it already, so `run` is a copy. */
struct running_message {
    struct message *message;
    void (*run)(struct shard *shard, struct message *message);
};
