/* io_tls.h: the calls from io.c and io_sender.c to the TLS layer. Private to this directory. */
#pragma once

#include "core/io/io_backend.h"

/* True if io_tls__dispatch has work that no socket event will announce, so the next poll must not sleep. */
bool io_tls__is_due(const struct io_tls *all);

/* After the backend's dispatch: frees sent ciphertext, makes the postponed calls and advances handshakes. */
void io_tls__dispatch(struct io *io);

/* Creates io->tls, unless it exists. */
void io_tls__prepare(struct io *io);

/* True if the session has nothing to send or to report, so that its io does not refer to it. */
bool io_tls__is_settled(const struct io_tls_stream *t);

void io_tls__free(struct io_tls *all);

/* io_stream_send and io_stream_sendv_now for a TLS stream. */
void io_tls__send(struct io_stream *stream, struct bytes data);
size_t io_tls__send_now(struct io_stream *stream, const struct iovec *pieces, size_t count);

/* Sends close_notify if the socket takes it at once. Call before the stream is marked as closing. */
void io_tls__close(struct io_stream *stream);

/* ---- for io_sender.c ---- */

/* Separates the TLS state from a stream that has been detached from its io. Afterwards any thread, but only one at a
 * time, may call io_tls__output, io_tls__encrypt, io_tls__put_close_notify and io_tls__free_stream. */
void io_tls__detach(struct io_tls_stream *t);

/* The ciphertext to be sent. The caller removes what it has sent. */
struct buf *io_tls__output(struct io_tls_stream *t);

/* These two functions append ciphertext to io_tls__output. After io_tls__encrypt has failed, only io_tls__free_stream
 * may be called. */
bool io_tls__encrypt(struct io_tls_stream *t, struct bytes data) ATTR_MUST_USE;
void io_tls__put_close_notify(struct io_tls_stream *t);

void io_tls__free_stream(struct io_tls_stream *t);
