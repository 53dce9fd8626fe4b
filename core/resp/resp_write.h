/* resp_write.h: appends RESP2 or RESP3 replies to a buffer.
 *
 * Handlers write logical types (map, null, double), and resp_out.proto selects the wire format. For example,
 * resp_map(o, 1), resp_bulk_cstr(o, "a") and resp_null(o) together write:
 *
 *     RESP2   *2\r\n $1\r\na\r\n $-1\r\n
 *     RESP3   %1\r\n $1\r\na\r\n _\r\n
 *
 * An aggregate starts with its length. If the length is not known yet, call resp_defer, write the elements, and then
 * call resp_defer_array, resp_defer_map or resp_defer_set.
 *
 * A reply that outgrows its client's output limit is *dropped*. The buffer stops growing, the writers only count what
 * does not fit, and the text is no longer valid RESP. After the handler, exec_run replaces the reply by a gap
 * (buf_ref.h), which closes the connection. A handler must therefore append only through these functions, and should
 * end long loops early (exec_spend).
 *
 * The buffer is borrowed and arguments are copied. No function fails. Thread: the one executing the command. */
#pragma once

#include "core/base/buf_ref.h"
#include "core/base/num.h"
#include "core/resp/reply_err.h"
#include "core/resp/resp.h"

enum {
    RESP_ERROR_CODE_MAX = 30, /* longer error codes are counted as "ERR" */
    RESP_HEADER_MAX = 24,     /* bytes of a type byte, a 64-bit number and CR LF */
};

/* Whom a reply is for: a connection, or a script that has called a command. */
struct resp_client {
    /* Returns the size at which a reply is dropped, or SIZE_MAX. Called when the buffer must grow. */
    size_t (*limit_bytes)(const struct resp_client *client);
    bool takes_blobs; /* the client accepts replies that reference blobs (resp_bulk_ref) */
};

struct resp_out {
    struct buf *buf;
    /* Whom the reply is for. NULL if the server itself reads the reply, which then has no limit and no blobs. */
    const struct resp_client *client;
    size_t dropped_bytes; /* bytes beyond the client's limit; if not 0, the reply is dropped */
    size_t begin;         /* offset of the reply in `buf`; with `client`, of the outermost reply */
    uint64_t errors;      /* error replies written since resp_out_init */
    uint8_t proto;        /* 2 or 3 */
    /* exec_run has work to do after the handler, because the reply is dropped or the command was long. */
    bool needs_review;

    /* Code of the last error, such as "WRONGTYPE"; initially empty. */
    char error_code[RESP_ERROR_CODE_MAX + 1];
};

static inline void resp_out_init(struct resp_out *o, struct buf *buf, uint8_t proto) {
    o->buf = buf;
    o->client = NULL;
    o->dropped_bytes = 0;
    o->begin = buf->len;
    o->errors = 0;
    o->proto = proto;
    o->needs_review = false;
    o->error_code[0] = '\0';
}

/* ---- The client's limit ---- */

static inline bool resp_is_dropped(const struct resp_out *o) {
    return UNLIKELY(o->dropped_bytes != 0);
}

/* Marks the reply as dropped. `more_bytes`, which must not be 0, is how many more bytes the reply would have had. */
void resp_drop(struct resp_out *o, size_t more_bytes);

/* The number of further bytes at which the reply would be dropped: 0 if it already is, and SIZE_MAX without a limit.
 * Code that builds a string before it replies with it can stop at this length, and call resp_drop. */
size_t resp_bytes_left(const struct resp_out *o);

/* Call after another resp_out has appended a nested reply at offset `mark`. Drops this reply if the nested one was
 * dropped, or has taken it over the limit. */
void resp_check_nested(struct resp_out *o, size_t mark);

/* If the reply is dropped, replaces its text, which begins at offset `mark`, by a gap (buf_ref.h). Otherwise does
 * nothing. */
void resp_end(struct resp_out *o, size_t mark);

/* ---- Shared by the inline functions below ---- */

/* Writes a type byte, a number and CR LF, and returns their end. Most numbers are lengths of one or two digits. */
ATTR_HOT_INLINE char *resp__line(char *text, enum resp_type type, int64_t n) {
    *text++ = (char)type;
    if (n >= 0 && n < 10) {
        *text++ = (char)('0' + n);
    } else if (n >= 0 && n < 100) {
        memcpy(text, num_two_digits + 2 * n, 2);
        text += 2;
    } else {
        text += num_from_int(text, n);
    }
    memcpy(text, "\r\n", 2);
    return text + 2;
}

/* Grows the buffer by `more` bytes, or counts them as dropped and returns false. */
bool resp__grow(struct resp_out *o, size_t more);

/* Makes room for `more` bytes; every writer calls this first. Returns false if the reply is dropped, in which case
 * nothing may be appended. */
static inline bool resp__has_room(struct resp_out *o, size_t more) {
    return LIKELY(o->buf->cap - o->buf->len >= more) || resp__grow(o, more);
}

/* Appends a type byte, a number, CR LF. */
static inline void resp__header(struct resp_out *o, enum resp_type type, int64_t n) {
    struct buf *b = o->buf;
    if (resp__has_room(o, RESP_HEADER_MAX))
        b->len = (size_t)(resp__line(b->ptr + b->len, type, n) - b->ptr);
}

/* ---- Finished text ---- */

/* Appends RESP as it is, e.g. a reply that another shard wrote under the same protocol version. */
static inline void resp_raw(struct resp_out *o, struct bytes reply) {
    struct buf *b = o->buf;
    if (reply.len == 0 || !resp__has_room(o, reply.len))
        return;
    memcpy(b->ptr + b->len, reply.ptr, reply.len);
    b->len += reply.len;
}

#define RESP_RAW_LIT(o, text) resp_raw((o), bytes_of((text), sizeof(text) - 1))

/* A *piece* is a part of a reply that is written to another buffer first, because what precedes it is not known yet.
 * It has the limit of the `whole` reply. `buf` holds nothing but the piece, and may already hold the start of it. */
static inline struct resp_out resp_piece(const struct resp_out *whole, struct buf *buf) {
    return (struct resp_out){.buf = buf, .client = whole->client, .proto = whole->proto};
}

/* Appends a piece, which must not reference blobs, to the whole reply. If the piece was dropped, the whole reply is
 * dropped too. */
void resp_put_piece(struct resp_out *whole, const struct resp_out *piece);

/* ---- Strings ---- */

static inline void resp_ok(struct resp_out *o) {
    RESP_RAW_LIT(o, "+OK\r\n");
}

/* A status line such as "PONG". CR and LF inside become spaces. */
void resp_simple(struct resp_out *o, struct bytes text);

/* Like resp_simple, for a string literal without CR and LF. */
#define RESP_SIMPLE_LIT(o, text) RESP_RAW_LIT((o), "+" text "\r\n")

static inline void resp_bulk(struct resp_out *o, struct bytes data) {
    struct buf *b = o->buf;
    if (!resp__has_room(o, RESP_HEADER_MAX + data.len + 2))
        return;
    char *end = bytes_copy_short(resp__line(b->ptr + b->len, RESP_BULK, (int64_t)data.len), data);
    memcpy(end, "\r\n", 2);
    b->len = (size_t)(end + 2 - b->ptr);
}

/* A bulk string that references `data`, which lies inside `blob`. Only if the client takes blobs. */
void resp_bulk_ref(struct resp_out *o, struct blob *blob, struct bytes data);

static inline void resp_bulk_cstr(struct resp_out *o, const char *text) {
    resp_bulk(o, bytes_cstr(text));
}

/* A bulk string that holds the decimal text of `value`. */
static inline void resp_bulk_int(struct resp_out *o, int64_t value) {
    char text[NUM_INT_TEXT_MAX];
    size_t len = num_from_int(text, value);
    dcheck(len <= sizeof text); /* gcc 14 warns without it */
    resp_bulk(o, bytes_of(text, len));
}

/* A bulk string that holds `value` as num_from_longdouble prints it (INCRBYFLOAT, HINCRBYFLOAT). */
void resp_bulk_longdouble(struct resp_out *o, long double value);

/* Appends a bulk string of `len` uninitialised bytes and returns a pointer to them. Fill them before the next
 * append. Returns NULL if the reply is dropped. */
char *resp_bulk_room(struct resp_out *o, size_t len);

/* RESP3 "=len txt:...", RESP2 a bulk string. `format` has three characters: "txt" or "mkd". */
void resp_verbatim(struct resp_out *o, const char *format, struct bytes data);

/* ---- Numbers and nulls ---- */

static inline void resp_int(struct resp_out *o, int64_t value) {
    resp__header(o, RESP_INT, value);
}

/* RESP3 ",3.14", RESP2 a bulk string; the text is num_from_double's. */
void resp_double(struct resp_out *o, double value);

/* Like resp_double, for a number that is already formatted. */
void resp_double_text(struct resp_out *o, struct bytes text);

/* RESP3 "#t" or "#f", RESP2 :1 or :0. */
static inline void resp_bool(struct resp_out *o, bool value) {
    if (o->proto >= 3)
        resp_raw(o, bytes_of(value ? "#t\r\n" : "#f\r\n", 4));
    else
        resp_raw(o, bytes_of(value ? ":1\r\n" : ":0\r\n", 4));
}

/* RESP3 "(digits", RESP2 a bulk string. */
void resp_bignum(struct resp_out *o, struct bytes digits);

/* Null bulk string: RESP2 "$-1", RESP3 "_". */
static inline void resp_null(struct resp_out *o) {
    if (o->proto >= 3)
        RESP_RAW_LIT(o, "_\r\n");
    else
        RESP_RAW_LIT(o, "$-1\r\n");
}

/* Null array: RESP2 "*-1", RESP3 "_". */
static inline void resp_null_array(struct resp_out *o) {
    if (o->proto >= 3)
        RESP_RAW_LIT(o, "_\r\n");
    else
        RESP_RAW_LIT(o, "*-1\r\n");
}

/* ---- Aggregates: the header; the caller then writes the elements ---- */

static inline void resp_array(struct resp_out *o, size_t count) {
    resp__header(o, RESP_ARRAY, (int64_t)count);
}

/* `pairs` keys each followed by its value; RESP2: an array of 2 * pairs. */
static inline void resp_map(struct resp_out *o, size_t pairs) {
    resp__header(o, o->proto >= 3 ? RESP_MAP : RESP_ARRAY, (int64_t)(o->proto >= 3 ? pairs : 2 * pairs));
}

static inline void resp_set(struct resp_out *o, size_t count) {
    resp__header(o, o->proto >= 3 ? RESP_SET : RESP_ARRAY, (int64_t)count);
}

/* An out-of-band push message (Pub/Sub, invalidation); an array in RESP2. */
static inline void resp_push(struct resp_out *o, size_t count) {
    resp__header(o, o->proto >= 3 ? RESP_PUSH : RESP_ARRAY, (int64_t)count);
}

/* Out-of-band pairs before a reply. RESP3 only: a caller that speaks RESP2 must not write the pairs either. */
static inline void resp_attribute(struct resp_out *o, size_t pairs) {
    must(o->proto >= 3);
    resp__header(o, RESP_ATTRIBUTE, (int64_t)pairs);
}

/* One pair of a map: the name as a bulk string, and its value. */
static inline void resp_pair(struct resp_out *o, const char *name, struct bytes value) {
    resp_bulk_cstr(o, name);
    resp_bulk(o, value);
}

static inline void resp_pair_int(struct resp_out *o, const char *name, int64_t value) {
    resp_bulk_cstr(o, name);
    resp_int(o, value);
}

/* Begins a command for another server. `argc` counts the name; the caller writes the other arguments to the result. */
static inline struct resp_out resp_command(struct buf *to, size_t argc, const char *name) {
    struct resp_out o = {.buf = to, .proto = 2};
    resp_array(&o, argc);
    resp_bulk_cstr(&o, name);
    return o;
}

/* ---- Aggregates with a deferred length ----
 *
 * A mark is a buffer offset. Nested marks must be completed innermost first, because inserting a header shifts
 * everything after it. resp_undo discards the output after a mark. */

static inline size_t resp_defer(struct resp_out *o) {
    return o->buf->len;
}

void resp_defer_array(struct resp_out *o, size_t mark, size_t count);
void resp_defer_map(struct resp_out *o, size_t mark, size_t pairs);
void resp_defer_set(struct resp_out *o, size_t mark, size_t count);

/* Discards everything written since `mark`. Errors stay counted, and a dropped reply stays dropped. */
static inline void resp_undo(struct resp_out *o, size_t mark) {
    must(mark <= o->buf->len);
    buf_truncate(o->buf, mark);
}

/* ---- Errors ---- */

/* `text` starts with the error code ("ERR no such key"), without '-'. Trailing CR and LF are removed, and others become
 * spaces. */
void resp_error(struct resp_out *o, struct bytes text);

/* resp_error with printf formatting. */
void resp_errorf(struct resp_out *o, const char *format, ...) ATTR_PRINTF(2, 3);

/* Writes an error from reply_err.def. It sets error_code even if the reply is dropped. */
void resp_err(struct resp_out *o, const struct reply_err *e);
