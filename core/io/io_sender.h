/* io_sender.h: the sending half of a connected socket, outside any event loop.
 *
 * Any thread may use a sender, but only one at a time, and the caller orders their accesses, for example with a baton.
 * No call blocks or touches a struct io. A sender may outlive the io that it came from, but not the heaps of the
 * threads that have used it, nor its simulator.
 *
 * Nothing announces that a full socket has room again or that the peer has left: the caller tries again later. Input is
 * not read. If the process dies with unread input, the kernel resets the connection and drops what it has not yet
 * delivered, so the peer should send nothing. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/err.h"

struct io;
struct io_sender;
struct io_stream;

/* Ends the use of a paused stream and gives a sender for its socket, with its TLS session if it has one. On the io's
 * thread, under the conditions of io_stream_detach. Returns NULL, and does nothing, where that returns false. */
struct io_sender *io_sender_open(struct io *io, struct io_stream *stream) ATTR_MUST_USE;

/* Sends as much of `data` as the socket takes. *sent_out may be less than data.len, or 0; offer the rest later, at any
 * address and with more appended. The bytes counted have been handed to the kernel, except that with TLS up to 128 KiB
 * of them may remain here, encrypted. They go first in the next call, for which `data` may be empty.
 *
 * An error means that the connection is broken, and every later call returns it too. A call with nothing to send does
 * not detect a break. Never raises SIGPIPE. */
enum err io_sender_send(struct io_sender *sender, struct bytes data, size_t *sent_out) ATTR_MUST_USE;

/* True if the kernel has all bytes that were counted as sent. Always true without TLS. */
bool io_sender_is_flushed(const struct io_sender *sender);

/* Closes the socket and frees the sender. Discards the input received so far, so that the peer gets all that the kernel
 * has, and then the end of the stream. Bytes that are not flushed are offered once more. */
void io_sender_close(struct io_sender *sender);
