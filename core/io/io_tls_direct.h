/* io_tls_direct.h: TLS on a socket, for a thread that has no event loop and tries again from time to time.
 *
 * The stream is zero apart from `fd`, and belongs to no io. Of io.h, only io_stream_peer_name and io_stream_peer_uri
 * apply to it. No call waits for the peer. */
#pragma once

#include "core/io/io.h"

/* Makes the socket nonblocking. Takes `ssl`, as io_stream_secure does. Call io_tls_direct_end also after a failure. */
bool io_tls_direct_begin(struct io_stream *stream, struct ssl_st *ssl) ATTR_MUST_USE;

/* Frees the TLS state, if the stream has any. Does not close the socket. */
void io_tls_direct_end(struct io_stream *stream);

/* Advances the handshake, and then reads up to `size` bytes of plain text. Their number is 0 if none have arrived.
 * Returns false if the connection has ended or failed. */
bool io_tls_direct_read(struct io_stream *stream, char *to, size_t size, size_t *count_out) ATTR_MUST_USE;

/* Returns false unless the socket has taken all the data, which is not empty. The stream can then only be ended. */
bool io_tls_direct_write(struct io_stream *stream, struct bytes data) ATTR_MUST_USE;
