/* io_sender.h: the sending half of a connected socket, outside any event loop.
 *
 * Any thread may use a sender, but only one at a time. The caller orders the accesses, for example by using the sender
 * only while it runs one particular shard. No call blocks or touches a struct io. A sender may outlive the io that it
 * came from. It must not outlive its simulator, or the heaps of the threads that have used it.
 *
 * No event announces that a full socket has room again or that the peer has left, so the caller must try again later.
 * Input is not read. If the process dies with unread input, the kernel resets the connection and drops what it has not
 * yet delivered, so the peer should send nothing. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/err.h"

struct io;
struct io_sender;
struct io_stream;
struct iovec;

/* Removes a paused stream from its io, and gives a sender for its socket, with its TLS session if it has one. Call it
 * on the io's thread, under the conditions of io_stream_detach. Where io_stream_detach would return false, this does
 * nothing and returns NULL. */
struct io_sender *io_sender_open(struct io *io, struct io_stream *stream) ATTR_MUST_USE;

/* Sends as much of `data` as the socket takes, and sets *sent_out to the number of bytes, which may be 0. Offer the
 * rest in a later call; it may have moved to another address, and may have more data appended.
 *
 * The bytes counted as sent have been handed to the kernel, with one exception: under TLS, up to 128 KiB of them may
 * still wait in the sender, encrypted. The next call sends those first, even if its `data` is empty.
 *
 * An error means that the connection is broken, and every later call returns it too. A call with nothing to send does
 * not detect a break. Never raises SIGPIPE. */
enum err io_sender_send(struct io_sender *sender, struct bytes data, size_t *sent_out) ATTR_MUST_USE;

/* Like io_sender_send, for the concatenation of at most IOV_MAX pieces. Without TLS it makes one system call. */
enum err io_sender_send_pieces(struct io_sender *sender, struct iovec *pieces, size_t count,
                               size_t *sent_out) ATTR_MUST_USE;

/* True if the kernel has all bytes that were counted as sent. Always true without TLS. */
bool io_sender_is_flushed(const struct io_sender *sender);

/* Closes the socket and frees the sender. It first tries once more to send any waiting ciphertext. It also reads and
 * discards the input received so far, because closing with unread input would reset the connection. The peer therefore
 * gets everything that the kernel has, and then the end of the stream. */
void io_sender_close(struct io_sender *sender);
