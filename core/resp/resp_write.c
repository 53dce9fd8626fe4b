/* resp_write.c: the reply writers that are not inlined.
 *
 * Status and error replies must not contain CR or LF: an error may quote client input, and a line break would allow
 * reply injection. As in Redis, both become spaces.
 *
 * A deferred header is inserted with one memmove of the elements, which are still in the cache. A linked list of
 * buffers with placeholders would make every append slower. */
#include "core/resp/resp_write.h"

#include "core/base/min_max.h"

/* ---- The client's limit ---- */

/* Short replies are never dropped, so that they need not ask for the limit. */
enum { UNLIMITED_BYTES_MAX = BLOB_SHARE_MIN_BYTES };

void resp_drop(struct resp_out *o, size_t more_bytes) {
    dcheck(more_bytes != 0);
    o->dropped_bytes += more_bytes;
    o->needs_review = true;
}

size_t resp_bytes_left(const struct resp_out *o) {
    size_t limit = o->client != NULL ? o->client->limit_bytes(o->client) : SIZE_MAX;
    size_t len = o->buf->len - o->begin;
    if (limit == SIZE_MAX && !resp_is_dropped(o))
        return SIZE_MAX;
    limit = MAX_OF(limit, UNLIMITED_BYTES_MAX + 1);
    return resp_is_dropped(o) || len >= limit ? 0 : limit - len;
}

/* Writers ask for up to RESP_HEADER_MAX more than they use, which must not drop a reply that would have fitted. */
ATTR_NOINLINE bool resp__grow(struct resp_out *o, size_t more) {
    size_t least = more > RESP_HEADER_MAX ? more - RESP_HEADER_MAX : 0;
    if (resp_is_dropped(o) ||
        (o->buf->len - o->begin + least > UNLIMITED_BYTES_MAX && least >= resp_bytes_left(o))) {
        resp_drop(o, more);
        return false;
    }
    buf_grow(o->buf, more);
    return true;
}

void resp_check_nested(struct resp_out *o, size_t mark) {
    const struct buf *b = o->buf;
    if ((UNLIKELY(b->refs != NULL) && buf_span_has_gap(buf_span_from(b, mark))) ||
        (UNLIKELY(b->len - o->begin > UNLIMITED_BYTES_MAX) && resp_bytes_left(o) == 0))
        resp_drop(o, 1);
}

void resp_put_piece(struct resp_out *whole, const struct resp_out *piece) {
    whole->needs_review |= piece->needs_review; /* the piece may have been the handler's output for a while */
    if (resp_is_dropped(piece))
        resp_drop(whole, piece->buf->len + piece->dropped_bytes);
    else
        resp_raw(whole, buf_bytes(piece->buf));
}

void resp_end(struct resp_out *o, size_t mark) {
    if (resp_is_dropped(o))
        buf_replace_with_gap(o->buf, mark, o->dropped_bytes);
}

/* ---- Lines ---- */

/* Terminates the line that starts at `begin`. Trailing CR and LF are removed, and others become spaces. */
static void end_line(struct buf *b, size_t begin) {
    while (b->len > begin && (b->ptr[b->len - 1] == '\r' || b->ptr[b->len - 1] == '\n'))
        b->len--;
    for (char *at = b->ptr + begin; at < b->ptr + b->len; at++)
        if (*at == '\r' || *at == '\n')
            *at = ' ';
    BUF_PUT_LIT(b, "\r\n");
}

void resp_simple(struct resp_out *o, struct bytes text) {
    size_t begin = o->buf->len;
    if (!resp__has_room(o, 1 + text.len + 2))
        return;
    buf_put_char(o->buf, RESP_SIMPLE);
    buf_put_bytes(o->buf, text);
    end_line(o->buf, begin);
}

/* ---- Errors ---- */

static void set_error_code(struct resp_out *o, const char *text, size_t len) {
    const char *space = memchr(text, ' ', MIN_OF(len, RESP_ERROR_CODE_MAX + 1));
    struct bytes code = space ? bytes_of(text, (size_t)(space - text)) : BYTES_LIT("ERR");
    memcpy(o->error_code, code.ptr, code.len);
    o->error_code[code.len] = '\0';
}

/* Ends the error line whose '-' is at `begin`, and counts it under its error code. */
static void end_error(struct resp_out *o, size_t begin) {
    end_line(o->buf, begin);
    set_error_code(o, o->buf->ptr + begin + 1, o->buf->len - begin - 1);
    o->errors++;
}

void resp_error(struct resp_out *o, struct bytes text) {
    size_t begin = o->buf->len;
    if (!resp__has_room(o, 1 + text.len + 2))
        return;
    buf_put_char(o->buf, RESP_FAILURE);
    buf_put_bytes(o->buf, text);
    end_error(o, begin);
}

void resp_errorf(struct resp_out *o, const char *format, ...) {
    struct buf text = {0};
    va_list args;
    va_start(args, format);
    buf_vprintf(&text, format, args);
    va_end(args);
    resp_error(o, buf_bytes(&text));
    buf_deinit(&text);
}

void resp_err(struct resp_out *o, const struct reply_err *e) {
    struct bytes text = reply_err_text(e);
    resp_error(o, text);
    if (resp_is_dropped(o))
        set_error_code(o, text.ptr, text.len);
}

/* ---- Strings and numbers ---- */

void resp_bulk_ref(struct resp_out *o, struct blob *blob, struct bytes data) {
    if (!resp__has_room(o, RESP_HEADER_MAX + 2))
        return;
    resp__header(o, RESP_BULK, (int64_t)data.len);
    buf_put_ref(o->buf, blob, data);
    BUF_PUT_LIT(o->buf, "\r\n");
}

char *resp_bulk_room(struct resp_out *o, size_t len) {
    if (!resp__has_room(o, RESP_HEADER_MAX + len + 2))
        return NULL;
    resp__header(o, RESP_BULK, (int64_t)len);
    char *room = buf_room(o->buf, len + 2);
    memcpy(room + len, "\r\n", 2);
    buf_commit(o->buf, len + 2);
    return room;
}

void resp_bulk_longdouble(struct resp_out *o, long double value) {
    char text[NUM_DOUBLE_TEXT_MAX];
    resp_bulk(o, bytes_of(text, num_from_longdouble(text, value)));
}

void resp_verbatim(struct resp_out *o, const char *format, struct bytes data) {
    if (o->proto < 3) {
        resp_bulk(o, data);
        return;
    }
    must(strlen(format) == 3);
    if (!resp__has_room(o, RESP_HEADER_MAX + 4 + data.len + 2))
        return;
    resp__header(o, RESP_VERBATIM, (int64_t)data.len + 4);
    buf_put(o->buf, format, 3);
    buf_put_char(o->buf, ':');
    buf_put_bytes(o->buf, data);
    BUF_PUT_LIT(o->buf, "\r\n");
}

/* A number's text: RESP3 as a line of its own type, RESP2 as a bulk string. */
static void put_number(struct resp_out *o, enum resp_type type, struct bytes text) {
    if (o->proto < 3) {
        resp_bulk(o, text);
        return;
    }
    if (!resp__has_room(o, 1 + text.len + 2))
        return;
    buf_put_char(o->buf, (char)type);
    buf_put_bytes(o->buf, text);
    BUF_PUT_LIT(o->buf, "\r\n");
}

void resp_double(struct resp_out *o, double value) {
    char text[NUM_DOUBLE_SHORT_MAX];
    put_number(o, RESP_DOUBLE, bytes_of(text, num_from_double(text, value)));
}

void resp_double_text(struct resp_out *o, struct bytes text) {
    put_number(o, RESP_DOUBLE, text);
}

void resp_bignum(struct resp_out *o, struct bytes digits) {
    put_number(o, RESP_BIGNUM, digits);
}

/* ---- Deferred headers ---- */

static void insert_header(struct resp_out *o, size_t mark, enum resp_type type, size_t count) {
    char header[RESP_HEADER_MAX];
    struct buf *b = o->buf;
    must(mark <= b->len);
    header[0] = (char)type;
    size_t len = 1 + num_from_uint(header + 1, count);
    header[len++] = '\r';
    header[len++] = '\n';
    if (resp_is_dropped(o) || !resp__has_room(o, len))
        return;
    memmove(b->ptr + mark + len, b->ptr + mark, b->len - mark);
    memcpy(b->ptr + mark, header, len);
    for (size_t i = b->refs != NULL ? b->refs->count : 0; i != 0 && b->refs->items[i - 1].at >= mark; i--)
        b->refs->items[i - 1].at += len;
    buf_commit(b, len);
}

void resp_defer_array(struct resp_out *o, size_t mark, size_t count) {
    insert_header(o, mark, RESP_ARRAY, count);
}

void resp_defer_map(struct resp_out *o, size_t mark, size_t pairs) {
    if (o->proto >= 3)
        insert_header(o, mark, RESP_MAP, pairs);
    else
        insert_header(o, mark, RESP_ARRAY, 2 * pairs);
}

void resp_defer_set(struct resp_out *o, size_t mark, size_t count) {
    insert_header(o, mark, o->proto >= 3 ? RESP_SET : RESP_ARRAY, count);
}
