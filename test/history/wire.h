/* wire.h: a blocking RESP2 client with pipelining.
 *
 * One thread per connection. Connection and protocol errors exit the program, except for a disconnect inside
 * wire_try. */
#pragma once

#include <setjmp.h>
#include <stddef.h>
#include <stdint.h>

struct wire {
    int fd, port;
    char *out;
    size_t out_size, out_cap;
    char *in;
    size_t in_begin, in_end, in_cap;
    jmp_buf *gone; /* jump target on a disconnect; NULL: exit */
};

enum reply_kind { REPLY_STATUS, REPLY_ERROR, REPLY_INTEGER, REPLY_BULK, REPLY_NULL, REPLY_ARRAY };

/* A scalar reply or an array header. `text` is valid until the next read. */
struct reply {
    enum reply_kind kind;
    int64_t integer; /* the integer, or the array length */
    const char *text;
    size_t size;
};

/* Connects to 127.0.0.1. A failure is reported by the first wire_send. */
void wire_open(struct wire *wire, int port);
void wire_close(struct wire *wire);

/* Runs `body`. Returns false if a disconnect aborted it; the connection must then be closed. */
bool wire_try(struct wire *wire, void (*body)(struct wire *wire, void *context), void *context);

/* Queues a printf-formatted command for wire_send. Single spaces separate the arguments. */
void wire_add(struct wire *wire, const char *format, ...) __attribute__((format(printf, 2, 3)));
void wire_send(struct wire *wire);

/* Reads a scalar or an array header; read the array's elements with further calls. */
struct reply wire_read(struct wire *wire);

/* Sends one command and calls wire_read. */
struct reply wire_call(struct wire *wire, const char *command);

/* Monotonic nanoseconds. */
int64_t wire_now_ns(void);

/* Prints the message and exits with status 3. */
void wire_fail(const char *format, ...) __attribute__((format(printf, 1, 2), noreturn));
