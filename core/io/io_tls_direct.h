/* io_tls_direct.h: TLS on a socket, for a thread that has no event loop and polls the socket from time to time.
 *
 * The caller passes a struct io_stream that is zero apart from `fd`, and that belongs to no io. The only functions of
 * io.h that accept such a stream are io_stream_peer_name and io_stream_peer_uri. No call waits for the peer. */
#pragma once

#include "core/io/io.h"

/* Makes the socket nonblocking. Takes `ssl`, as io_stream_secure does. Call io_tls_direct_end also after a failure. */
bool io_tls_direct_begin(struct io_stream *stream, struct ssl_st *ssl) ATTR_MUST_USE;

/* Frees the TLS state, if the stream has any. Does not close the socket. */
void io_tls_direct_end(struct io_stream *stream);

/* Advances the handshake, and then reads up to `size` bytes of plain text. *count_out is 0 if none have arrived.
 * Returns false if the connection has ended or failed. */
bool io_tls_direct_read(struct io_stream *stream, char *to, size_t size, size_t *count_out) ATTR_MUST_USE;

/* Sends `data`, which must not be empty. Returns false unless the socket has taken all of it; after that, only
 * io_tls_direct_end may be called. */
bool io_tls_direct_write(struct io_stream *stream, struct bytes data) ATTR_MUST_USE;
