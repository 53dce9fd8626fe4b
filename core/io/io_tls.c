/* io_tls.c: TLS between a stream's owner and the backend.
 *
 * io_stream_secure puts this file's handlers in place of the owner's. OpenSSL never sees the socket: its BIO reads
 * from the bytes that the backend has received and appends to `out`. It is never told of the end of the input either,
 * so replies can still be sent after a half-close.
 *
 * A handshake step costs as much as hundreds of commands. Its input is therefore stored, and each dispatch runs a few
 * steps, in arrival order, after the established streams.
 *
 *   I1  The owner's on_data is the last use of a stream in any call, because it may dispatch again and free the
 *       stream. on_end and on_drained that follow from it are postponed through the `due` list.
 *   I2  The owner's data is passed to the socket or the backend in the call that encrypts it, so unsent_bytes and the
 *       stream's flags mean the same as without TLS. Only TLS's own messages wait in `out`.
 *   I3  Ciphertext that the backend borrows belongs to the io until a later poll has returned. An idle stream has no
 *       buffers.
 *   I4  The thread's OpenSSL error queue is empty between calls; SSL_get_error depends on that.
 *
 * Kernel TLS would save a copy, but covers only some ciphers, and would still need this path for control records.
 * Threads for handshakes would add a handover in each direction.
 *
 * With TLS, a large value is copied twice more in each direction. A handshake step delays the shard's other clients by
 * up to about a millisecond with RSA-2048.
 *
 * Each handshake runs on its connection's shard, so handshakes use all cores. The failure "the peer does not use TLS"
 * means a plain client on the TLS port, or a link to a plain port. */
#include "core/io/io_tls.h"

#include "core/base/buf.h"
#include "core/base/dynarray.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/io/io_tls_direct.h"

#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

enum {
    RECORD_BYTES = 16 << 10,    /* the most plaintext in a record */
    RECORD_OVERHEAD_BYTES = 32, /* bytes that an AEAD cipher adds to a record; for sizing buffers */
    SEND_NOW_BYTES = 128 << 10, /* plaintext per synchronous send; it stays in the CPU cache */
    /* With more stored input than this, a handshake step runs at once instead of being queued. */
    HANDSHAKE_INPUT_BYTES = 64 << 10,
    OWN_OUTPUT_BYTES_MAX = 256 << 10, /* limit on TLS's own messages that a peer has not read */
    PLAINTEXT_KEEP_BYTES = 128 << 10,
};

/* Ciphertext that the backend borrows for a queued send. It is freed after a later poll (I3). */
struct lent_block {
    void *block;
    uint64_t iteration;
};

/* The TLS state that all streams of one io share. */
struct io_tls {
    struct link handshakes;                  /* streams with stored input */
    struct link due;                         /* streams with unsent `out` or a postponed call */
    struct DYNARRAY(struct lent_block) lent; /* oldest first (I3) */
    struct buf plaintext;                    /* a buffer for decrypting; moved out while on_data reads it */
};

struct io_tls_stream {
    struct io_stream *stream;          /* NULL after io_tls__detach */
    const struct io_stream_ops *owner; /* the handlers that get the plain text */
    SSL *ssl;
    BIO_METHOD *method;
    struct link handshake_link;
    struct link due_link;
    struct bytes unread; /* what the BIO reads */
    struct buf stored;   /* input for the next handshake step */
    struct buf out;      /* ciphertext that has not been passed to the socket or the backend */
    unsigned steps_max;  /* see io_stream_secure */
    const char *error;
    enum err end;      /* why the input has ended; ERR_OK: it has not */
    bool has_ended;    /* the owner's on_end was called */
    bool owes_drained; /* on_drained is due: the owner may be waiting to send */
    bool has_partial_record;
};

/* ---- the BIO ---- */

static int bio_read(BIO *bio, char *to, size_t bytes, size_t *read_out) {
    struct io_tls_stream *t = BIO_get_data(bio);
    *read_out = MIN_OF(bytes, t->unread.len);
    if (*read_out == 0) {
        BIO_set_retry_read(bio);
        return 0;
    }
    BIO_clear_retry_flags(bio);
    memcpy(to, t->unread.ptr, *read_out);
    t->unread = bytes_of(t->unread.ptr + *read_out, t->unread.len - *read_out);
    return 1;
}

static int bio_write(BIO *bio, const char *data, size_t bytes, size_t *written_out) {
    struct io_tls_stream *t = BIO_get_data(bio);
    buf_put(&t->out, data, bytes);
    *written_out = bytes;
    return 1;
}

static long bio_control([[maybe_unused]] BIO *bio, int command, [[maybe_unused]] long number,
                        [[maybe_unused]] void *ptr) {
    return command == BIO_CTRL_FLUSH;
}

static bool attach_bio(struct io_tls_stream *t) {
    t->method = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "stream");
    if (!t->method)
        return false;
    BIO_meth_set_read_ex(t->method, bio_read);
    BIO_meth_set_write_ex(t->method, bio_write);
    BIO_meth_set_ctrl(t->method, bio_control);
    BIO *bio = BIO_new(t->method);
    if (!bio)
        return false;
    BIO_set_data(bio, t);
    BIO_set_init(bio, 1);
    SSL_set_bio(t->ssl, bio, bio);
    return true;
}

/* ---- sending ---- */

static void mark_due(struct io_tls_stream *t) {
    if (!link_is_linked(&t->due_link))
        link_push_back(&t->stream->backend->tls->due, &t->due_link);
}

static bool is_socket_free(const struct io_stream *stream) {
    return !(stream->flags & (IO_STREAM_BUSY | IO_STREAM_BROKEN | IO_STREAM_CLOSING)) &&
           !io_stream_is_borrowing(stream);
}

/* Queues `out`, from offset `sent` on, as this iteration's send. */
static void queue_output(struct io_tls_stream *t, size_t sent) {
    struct io *io = t->stream->backend;
    DYNARRAY_PUSH(&io->tls->lent, (struct lent_block){t->out.ptr, io->iteration}); /* I3 */
    io__queue_send(t->stream, bytes_of(t->out.ptr + sent, t->out.len - sent));
    buf_init(&t->out);
}

/* Sends `out` and queues what the socket does not take. Returns true if it took everything. */
static bool send_output(struct io_tls_stream *t) {
    size_t sent = io__send_now(t->stream, buf_bytes(&t->out));
    if (sent < t->out.len) {
        queue_output(t, sent);
        return false;
    }
    buf_deinit(&t->out);
    return true;
}

/* Sends TLS's own messages. That may use up the iteration's send, so the owner is told when it can send again. */
static void send_own_output(struct io_tls_stream *t) {
    if (t->out.len == 0 || (is_socket_free(t->stream) && send_output(t)))
        return;
    t->owes_drained = true;
    mark_due(t);
}

static void send_last_output(struct io_tls_stream *t) {
    if (t->out.len != 0 && is_socket_free(t->stream))
        (void)io__send_now(t->stream, buf_bytes(&t->out));
    buf_deinit(&t->out);
}

/* A string constant that describes the first queued error. */
static const char *take_error(const struct io_tls_stream *t) {
    unsigned long code = ERR_peek_error();
    const char *text = ERR_reason_error_string(code);
    if (t->ssl && SSL_get_verify_result(t->ssl) != X509_V_OK)
        text = X509_verify_cert_error_string(SSL_get_verify_result(t->ssl));
    else if (ERR_GET_LIB(code) == ERR_LIB_SSL && ERR_GET_REASON(code) == SSL_R_WRONG_VERSION_NUMBER)
        text = "the peer does not use TLS";
    ERR_clear_error(); /* I4 */
    return text ? text : "protocol error";
}

/* Ends the stream in both directions, after trying to send the alert. */
static void fail_session(struct io_tls_stream *t, const char *error) {
    send_last_output(t);
    t->error = error;
    t->end = ERR_CORRUPT;
    t->owes_drained = true;
    t->stream->flags |= IO_STREAM_BROKEN;
    mark_due(t);
}

static void reserve_output(struct io_tls_stream *t, size_t bytes) {
    buf_reserve(&t->out, t->out.len + bytes + (bytes / RECORD_BYTES + 1) * RECORD_OVERHEAD_BYTES);
}

bool io_tls__encrypt(struct io_tls_stream *t, struct bytes data) {
    size_t written;
    reserve_output(t, data.len);
    if (SSL_write_ex(t->ssl, data.ptr, data.len, &written))
        return true;
    t->error = take_error(t);
    return false;
}

static bool encrypt(struct io_tls_stream *t, struct bytes data) {
    if (io_tls__encrypt(t, data))
        return true;
    fail_session(t, t->error);
    return false;
}

struct buf *io_tls__output(struct io_tls_stream *t) {
    return &t->out;
}

void io_tls__send(struct io_stream *stream, struct bytes data) {
    if (encrypt(stream->tls, data))
        queue_output(stream->tls, 0); /* I2 */
}

/* A position in a list of pieces. */
struct gather {
    const struct iovec *piece;
    size_t offset;
};

/* Takes the next `bytes`, which must exist. Copies them to `space` unless they are in one piece. */
static struct bytes gather_take(struct gather *from, size_t bytes, char *space) {
    for (size_t taken = 0; taken < bytes;) {
        if (from->offset == from->piece->iov_len) {
            *from = (struct gather){from->piece + 1, 0};
            continue;
        }
        const char *at = (const char *)from->piece->iov_base + from->offset;
        size_t left = from->piece->iov_len - from->offset;
        size_t len = MIN_OF(left, bytes - taken);
        from->offset += len;
        if (len == bytes)
            return bytes_of(at, len);
        memcpy(space + taken, at, len);
        taken += len;
    }
    return bytes_of(space, bytes);
}

size_t io_tls__send_now(struct io_stream *stream, const struct iovec *pieces, size_t count) {
    struct io_tls_stream *t = stream->tls;
    struct gather from = {pieces, 0};
    char space[RECORD_BYTES];
    size_t total = 0, taken = 0;
    for (size_t i = 0; i < count; i++)
        total += pieces[i].iov_len;
    while (taken < total) {
        size_t end = total - taken < SEND_NOW_BYTES + RECORD_BYTES ? total : taken + SEND_NOW_BYTES;
        reserve_output(t, end - taken);
        for (size_t len; taken < end; taken += len) {
            len = MIN_OF(end - taken, RECORD_BYTES);
            if (!encrypt(t, gather_take(&from, len, space)))
                return taken;
        }
        if (!send_output(t)) /* I2 */
            break;
    }
    return taken;
}

/* ---- receiving ---- */

/* Appends the plaintext of all complete records in t->unread. */
static void decrypt(struct io_tls_stream *t, struct buf *plaintext) {
    while (t->unread.len != 0) {
        size_t len = 0;
        int is_read = SSL_read_ex(t->ssl, buf_room(plaintext, RECORD_BYTES), RECORD_BYTES, &len);
        buf_commit(plaintext, len);
        int status = is_read ? SSL_ERROR_NONE : SSL_get_error(t->ssl, 0);
        t->has_partial_record = status == SSL_ERROR_WANT_READ;
        if (status == SSL_ERROR_ZERO_RETURN) { /* close_notify; sending still works */
            t->end = ERR_CLOSED;
            mark_due(t);
            break;
        }
        if (!is_read && status != SSL_ERROR_WANT_READ) {
            fail_session(t, take_error(t));
            break;
        }
    }
    t->unread = BYTES_NONE;
    if (t->out.len > OWN_OUTPUT_BYTES_MAX)
        fail_session(t, "the peer does not read");
    send_own_output(t);
}

/* Decrypts t->unread for the owner. */
static void deliver_plaintext(struct io_tls_stream *t) {
    struct io_tls *all = t->stream->backend->tls;
    struct buf plaintext = all->plaintext;
    buf_init(&all->plaintext);
    buf_reserve(&plaintext, t->unread.len + 2 * RECORD_BYTES);
    decrypt(t, &plaintext);
    buf_deinit(&t->stored);
    if (plaintext.len != 0)
        t->owner->on_data(t->stream, buf_bytes(&plaintext)); /* I1 */
    buf_clear(&plaintext, PLAINTEXT_KEEP_BYTES);
    buf_deinit(&all->plaintext);
    all->plaintext = plaintext;
}

static void step_handshake(struct io_tls_stream *t) {
    struct io_stream *stream = t->stream;
    link_remove(&t->handshake_link);
    t->unread = buf_bytes(&t->stored);
    int status = SSL_get_error(t->ssl, SSL_do_handshake(t->ssl));
    if (status != SSL_ERROR_NONE && status != SSL_ERROR_WANT_READ)
        fail_session(t, take_error(t));
    ERR_clear_error(); /* I4 */
    send_own_output(t);
    if (t->end != ERR_OK || status == SSL_ERROR_NONE)
        mark_due(t);
    if (status != SSL_ERROR_NONE) {
        buf_deinit(&t->stored);
        return;
    }
    stream->flags &= ~(uint32_t)IO_STREAM_HANDSHAKING;
    t->owes_drained = true;
    if (t->owner->on_secured)
        t->owner->on_secured(stream);
    if (!(stream->flags & IO_STREAM_CLOSING))
        deliver_plaintext(t);
}

static void queue_handshake(struct io_tls_stream *t) {
    if (!link_is_linked(&t->handshake_link))
        link_push_back(&t->stream->backend->tls->handshakes, &t->handshake_link);
}

/* ---- the backend's events ---- */

static void on_data(struct io_stream *stream, struct bytes data) {
    struct io_tls_stream *t = stream->tls;
    if (UNLIKELY(t->end != ERR_OK))
        return;
    if (LIKELY(!(stream->flags & IO_STREAM_HANDSHAKING))) {
        t->unread = data;
        deliver_plaintext(t);
        return;
    }
    buf_put_bytes(&t->stored, data);
    if (t->stored.len > HANDSHAKE_INPUT_BYTES)
        step_handshake(t);
    else
        queue_handshake(t);
}

static void on_end(struct io_stream *stream, enum err why) {
    struct io_tls_stream *t = stream->tls;
    if (t->end == ERR_OK)
        t->end = why;
    if (t->ssl && SSL_in_before(t->ssl)) /* skips the signature for a client that has already left */
        link_remove(&t->handshake_link);
    t->owes_drained |= t->has_ended;
    mark_due(t);
}

static void on_drained(struct io_stream *stream) {
    stream->tls->owes_drained = true;
    mark_due(stream->tls);
}

void io_tls__free_stream(struct io_tls_stream *t) {
    SSL_free(t->ssl);
    BIO_meth_free(t->method);
    buf_deinit(&t->stored);
    buf_deinit(&t->out);
    mem_free(t);
}

static void on_closed(struct io_stream *stream) {
    stream->ops = stream->tls->owner;
    io_tls__free_stream(stream->tls);
    stream->tls = NULL;
    stream->ops->on_closed(stream);
}

/* ---- the event loop ---- */

static void run_due(struct io_tls_stream *t) {
    struct io_stream *stream = t->stream;
    if (!(stream->flags & (IO_STREAM_BUSY | IO_STREAM_BROKEN)))
        send_own_output(t);
    if (t->end != ERR_OK && !t->has_ended && !link_is_linked(&t->handshake_link)) {
        t->has_ended = true;
        if (stream->flags & IO_STREAM_HANDSHAKING)
            stream->flags |= IO_STREAM_BROKEN;
        t->owner->on_end(stream, t->end);
    }
    if (!t->owes_drained || (stream->flags & IO_STREAM_CLOSING))
        return;
    if (io_stream_can_send(stream) || io_stream_is_broken(stream)) {
        t->owes_drained = false;
        t->owner->on_drained(stream);
    } else if (io_stream_has_sent(stream)) {
        mark_due(t);
    }
}

static void free_lent(struct io_tls *all, uint64_t before_iteration) {
    struct lent_block *lent = all->lent.items;
    size_t count = 0;
    while (count < all->lent.count && lent[count].iteration < before_iteration)
        mem_free(lent[count++].block);
    if (count == 0)
        return;
    all->lent.count -= count;
    memmove(lent, lent + count, all->lent.count * sizeof *lent);
}

bool io_tls__is_due(const struct io_tls *all) {
    return !link_is_empty(&all->handshakes) || !link_is_empty(&all->due);
}

void io_tls__dispatch(struct io *io) {
    struct io_tls *all = io->tls;
    free_lent(all, io->iteration);
    for (unsigned steps = 0;; steps++) {
        struct io_tls_stream *t = LINK_FIRST(struct io_tls_stream, &all->handshakes, handshake_link);
        if (t == NULL || steps >= t->steps_max)
            break;
        step_handshake(t);
    }
    struct link due;
    link_init_head(&due);
    link_move_all(&due, &all->due);
    LINK_POP_EACH (struct io_tls_stream, t, &due, due_link)
        run_due(t);
}

void io_tls__prepare(struct io *io) {
    if (io->tls)
        return;
    io->tls = mem_zalloc(sizeof *io->tls);
    link_init_head(&io->tls->handshakes);
    link_init_head(&io->tls->due);
}

bool io_tls__is_settled(const struct io_tls_stream *t) {
    return !link_is_linked(&t->handshake_link) && !link_is_linked(&t->due_link) && t->out.len == 0 &&
           t->end == ERR_OK;
}

void io_tls__free(struct io_tls *all) {
    must(!io_tls__is_due(all));
    free_lent(all, UINT64_MAX);
    DYNARRAY_DEINIT(&all->lent);
    buf_deinit(&all->plaintext);
    mem_free(all);
}

void io_tls__put_close_notify(struct io_tls_stream *t) {
    (void)SSL_shutdown(t->ssl); /* also keeps the session resumable */
    ERR_clear_error();          /* I4 */
}

void io_tls__close(struct io_stream *stream) {
    struct io_tls_stream *t = stream->tls;
    link_remove(&t->handshake_link);
    link_remove(&t->due_link);
    if (t->error || (stream->flags & (IO_STREAM_HANDSHAKING | IO_STREAM_KEEPS_SOCKET)))
        return;
    io_tls__put_close_notify(t);
    send_last_output(t);
}

void io_tls__detach(struct io_tls_stream *t) {
    link_remove(&t->due_link);
    t->stream = NULL;
}

/* ---- io_tls_direct.h: here OpenSSL uses the socket itself ---- */

bool io_tls_direct_begin(struct io_stream *stream, struct ssl_st *ssl) {
    stream->tls = mem_zalloc(sizeof *stream->tls);
    stream->tls->ssl = ssl;
    bool is_ok =
        ssl != NULL && fcntl(stream->fd, F_SETFL, O_NONBLOCK) == 0 && SSL_set_fd(ssl, stream->fd) == 1;
    ERR_clear_error(); /* I4 */
    return is_ok;
}

void io_tls_direct_end(struct io_stream *stream) {
    if (stream->tls != NULL)
        io_tls__free_stream(stream->tls);
    stream->tls = NULL;
}

bool io_tls_direct_read(struct io_stream *stream, char *to, size_t size, size_t *count_out) {
    SSL *ssl = stream->tls->ssl;
    *count_out = 0;
    int status = SSL_get_error(ssl, SSL_read_ex(ssl, to, size, count_out));
    ERR_clear_error(); /* I4 */
    return status == SSL_ERROR_NONE || status == SSL_ERROR_WANT_READ || status == SSL_ERROR_WANT_WRITE;
}

bool io_tls_direct_write(struct io_stream *stream, struct bytes data) {
    bool is_sent = SSL_write_ex(stream->tls->ssl, data.ptr, data.len, &(size_t){0}) == 1;
    ERR_clear_error(); /* I4 */
    return is_sent;
}

/* ---- io.h ---- */

void io_stream_secure(struct io *io, struct io_stream *stream, struct ssl_st *ssl, unsigned steps_max) {
    static const struct io_stream_ops ops = {
        .on_data = on_data, .on_end = on_end, .on_drained = on_drained, .on_closed = on_closed};
    io_tls__prepare(io);
    struct io_tls_stream *t = mem_alloc(sizeof *t);
    *t = (struct io_tls_stream){.stream = stream, .owner = stream->ops, .ssl = ssl, .steps_max = steps_max};
    stream->tls = t;
    stream->ops = &ops;
    stream->flags |= IO_STREAM_HANDSHAKING;
    if (!ssl || !attach_bio(t))
        fail_session(t, take_error(t));
    else if (!SSL_is_server(ssl))
        queue_handshake(t);
}

bool io_stream_awaits_handshake(const struct io_stream *stream) {
    return (stream->flags & IO_STREAM_HANDSHAKING) && stream->tls &&
           !link_is_linked(&stream->tls->handshake_link);
}

const char *io_stream_tls_error(const struct io_stream *stream) {
    return stream->tls ? stream->tls->error : NULL;
}

bool io_stream_peer_name(const struct io_stream *stream, struct buf *name) {
    const X509 *certificate = SSL_get0_peer_certificate(stream->tls->ssl);
    const X509_NAME *subject = certificate ? X509_get_subject_name(certificate) : NULL;
    int at = subject ? X509_NAME_get_index_by_NID(subject, NID_commonName, -1) : -1;
    if (at < 0)
        return false;
    unsigned char *text = NULL;
    int len = ASN1_STRING_to_UTF8(&text, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, at)));
    if (len > 0)
        buf_put(name, text, (size_t)len);
    OPENSSL_free(text);
    ERR_clear_error(); /* I4 */
    return len > 0;
}

bool io_stream_peer_uri(const struct io_stream *stream, unsigned n, struct buf *uri) {
    const X509 *certificate = SSL_get0_peer_certificate(stream->tls->ssl);
    GENERAL_NAMES *names =
        certificate ? X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL) : NULL;
    const ASN1_STRING *found = NULL;
    for (int i = 0; i < sk_GENERAL_NAME_num(names) && !found; i++) {
        const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
        if (name->type == GEN_URI && n-- == 0)
            found = name->d.uniformResourceIdentifier;
    }
    bool is_found = found != NULL;
    if (is_found)
        buf_put(uri, ASN1_STRING_get0_data(found), (size_t)ASN1_STRING_length(found));
    GENERAL_NAMES_free(names);
    ERR_clear_error(); /* I4 */
    return is_found;
}

size_t io_stream_tls_bytes(const struct io_stream *stream) {
    const struct io_tls_stream *t = stream->tls;
    return sizeof *t + t->stored.cap + t->out.cap + (t->has_partial_record ? RECORD_BYTES : 0);
}
