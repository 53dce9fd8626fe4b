/* io_sender.c: synchronous sends on a socket that has left its event loop.
 *
 * TLS encrypts to memory (io_tls.c), so OpenSSL never has to repeat a write, and the caller's data may move.
 *   I1  Data is encrypted only when all earlier ciphertext is sent, which bounds the ciphertext that waits. */
#include "core/io/io_sender.h"

#include "core/base/buf.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/io/io_tls.h"

#include <errno.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    ENCRYPT_BYTES = 128 << 10, /* plaintext per send; it stays in the CPU cache */
    DISCARD_BYTES = 16 << 10,
    DISCARD_READS_MAX = 1024, /* a peer that keeps sending must not hold up the close */
};

/* ---- kernel sockets ---- */

static enum err socket_write(struct io_sender *sender, struct bytes data, size_t *sent_out) {
    for (*sent_out = 0; *sent_out < data.len;) {
        size_t left = data.len - *sent_out;
        size_t len = MIN_OF(left, IO_TRANSFER_BYTES_MAX);
        ssize_t sent = send(sender->fd, data.ptr + *sent_out, len, MSG_DONTWAIT | MSG_NOSIGNAL);
        if (sent < 0 && errno != EAGAIN && errno != EINTR)
            return errno == EPIPE ? ERR_CLOSED : err_from_errno(errno);
        *sent_out += sent > 0 ? (size_t)sent : 0;
        if (sent != (ssize_t)len)
            break;
    }
    return ERR_OK;
}

static enum err socket_write_pieces(struct io_sender *sender, struct iovec *pieces, size_t count,
                                    size_t *sent_out) {
    struct msghdr message = {.msg_iov = pieces, .msg_iovlen = count};
    ssize_t sent = sendmsg(sender->fd, &message, MSG_DONTWAIT | MSG_NOSIGNAL);
    *sent_out = sent > 0 ? (size_t)sent : 0;
    if (sent < 0 && errno != EAGAIN && errno != EINTR)
        return errno == EPIPE ? ERR_CLOSED : err_from_errno(errno);
    return ERR_OK;
}

static void socket_close(struct io_sender *sender) {
    char input[DISCARD_BYTES];
    for (unsigned i = 0; i < DISCARD_READS_MAX; i++)
        if (recv(sender->fd, input, sizeof input, MSG_DONTWAIT) <= 0)
            break;
    close(sender->fd);
}

const struct io_sender_ops io_sender__socket_ops = {
    .write = socket_write, .close = socket_close, .write_pieces = socket_write_pieces};

/* ---- TLS ---- */

static enum err send_ciphertext(struct io_sender *sender) {
    struct buf *ciphertext = io_tls__output(sender->tls);
    size_t sent = 0;
    enum err e = ciphertext->len != 0 ? sender->ops->write(sender, buf_bytes(ciphertext), &sent) : ERR_OK;
    if (sent == ciphertext->len)
        buf_deinit(ciphertext);
    else if (sent != 0)
        buf_consume(ciphertext, sent);
    return e;
}

static enum err send_encrypted(struct io_sender *sender, struct bytes data, size_t *sent_out) {
    enum err e = send_ciphertext(sender);
    while (e == ERR_OK && *sent_out < data.len && io_sender_is_flushed(sender)) { /* I1 */
        size_t left = data.len - *sent_out;
        size_t len = MIN_OF(left, ENCRYPT_BYTES);
        if (!io_tls__encrypt(sender->tls, bytes_of(data.ptr + *sent_out, len)))
            return ERR_CORRUPT;
        *sent_out += len;
        e = send_ciphertext(sender);
    }
    return e;
}

/* ---- io_sender.h ---- */

struct io_sender *io_sender_open(struct io *io, struct io_stream *stream) {
    struct io_tls_stream *tls = stream->tls;
    if (!io__detach(io, stream))
        return NULL;
    struct io_sender *sender = mem_alloc(sizeof *sender);
    *sender = (struct io_sender){.ops = io->ops->sender, .fd = stream->fd, .tls = tls};
    stream->fd = -1;
    if (tls)
        io_tls__detach(tls);
    if (sender->ops->open)
        sender->ops->open(sender, io);
    return sender;
}

enum err io_sender_send(struct io_sender *sender, struct bytes data, size_t *sent_out) {
    *sent_out = 0;
    if (sender->error != ERR_OK)
        return sender->error;
    if (sender->tls)
        sender->error = send_encrypted(sender, data, sent_out);
    else if (data.len != 0)
        sender->error = sender->ops->write(sender, data, sent_out);
    return sender->error;
}

enum err io_sender_send_pieces(struct io_sender *sender, struct iovec *pieces, size_t count,
                               size_t *sent_out) {
    *sent_out = 0;
    if (sender->error == ERR_OK && !sender->tls && sender->ops->write_pieces != NULL)
        return sender->error = sender->ops->write_pieces(sender, pieces, count, sent_out);
    for (size_t i = 0, sent; i < count; i++) {
        enum err e = io_sender_send(sender, bytes_of(pieces[i].iov_base, pieces[i].iov_len), &sent);
        *sent_out += sent;
        if (e != ERR_OK || sent != pieces[i].iov_len)
            break;
    }
    return sender->error;
}

bool io_sender_is_flushed(const struct io_sender *sender) {
    return !sender->tls || io_tls__output(sender->tls)->len == 0;
}

void io_sender_close(struct io_sender *sender) {
    if (sender->tls && sender->error == ERR_OK) {
        io_tls__put_close_notify(sender->tls);
        sender->error = send_ciphertext(sender);
    }
    if (sender->tls)
        io_tls__free_stream(sender->tls);
    sender->ops->close(sender);
    mem_free(sender);
}
