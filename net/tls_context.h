/* tls_context.h: a server's certificates and TLS settings, which all its threads share.
 *
 * They are replaced in two steps, so that a CONFIG SET that fails changes nothing. Existing connections keep the
 * settings that they started with. One thread at a time may prepare; the other functions are for any thread. */
#pragma once

#include "core/base/buf.h"
#include "core/config/config.h"
#include "core/io/io.h"

struct logger;
struct tls_context;

enum tls_role {
    TLS_ROLE_ACCEPT_CLIENT, /* tls-auth-clients decides whether the peer needs a certificate */
    TLS_ROLE_ACCEPT_NODE,   /* the cluster bus: the peer always needs a certificate */
    TLS_ROLE_CONNECT,       /* the peer's certificate must be trusted */
};

enum tls_cert_kind {
    TLS_CERT_SERVER, /* the first certificate in tls-cert-file, or in tls-alt-cert-file if that expires earlier */
    TLS_CERT_CLIENT, /* the first certificate in tls-client-cert-file */
    TLS_CERT_CA,     /* the certificate that expires first in tls-ca-cert-file and tls-ca-cert-dir */
    TLS_CERT_KINDS
};

struct tls_cert {
    char serial[65]; /* in hex, truncated if it is longer; empty if there is no such certificate */
    int64_t end_s;   /* the Unix time of its expiry */
};

/* Makes OpenSSL allocate through mem.h, so that its memory is part of used_memory. Call it once, before any other use
 * of OpenSSL in the process; a later call has no effect. */
void tls_context_count_memory(void);

/* Gives a context without certificates. Borrows the logger for its lifetime. */
struct tls_context *tls_context_new(const struct logger *logger);
void tls_context_free(struct tls_context *context);

/* Reads the files, unless `config` does not use TLS or settings are already prepared. On failure appends a reason that
 * names the directive and the file. */
bool tls_context_prepare(struct tls_context *context, const struct config *config,
                         struct buf *error_out) ATTR_MUST_USE;

/* Makes new connections use the prepared settings, if there are any, or drops them. Replacing the settings invalidates
 * the sessions that clients could resume. */
void tls_context_finish(struct tls_context *context, bool is_accepted);

/* Applies tls-auto-reload-interval; prepares and finishes if a file has changed. `now_ms` is monotonic. */
void tls_context_tick(struct tls_context *context, const struct config *config, int64_t now_ms);

/* Describes a certificate as it was when the current settings were loaded; none if `config` does not use TLS. */
struct tls_cert tls_context_cert(struct tls_context *context, const struct config *config,
                                 enum tls_cert_kind kind);

/* The names of the server to which a connection leads. Either may be NULL. */
struct tls_names {
    const char *announced; /* a DNS name, for Server Name Indication */
    const char *required;  /* a DNS name or an IP address */
};

/* Starts TLS on a stream that was just started (io_stream_secure). On the stream's thread. Unless the peer is a
 * client, its certificate must have a name from tls-expected-peer-name. If that directive is not set, it must be
 * for the required name, if there is one. `names` is NULL for an accepted connection. */
void tls_context_secure(struct tls_context *context, struct io *io, struct io_stream *stream,
                        enum tls_role role, const struct tls_names *names);

/* Like tls_context_secure, for a client's socket that has no event loop (io_tls_direct_begin). */
bool tls_context_secure_direct(struct tls_context *context, struct io_stream *stream) ATTR_MUST_USE;

/* Logs why TLS failed, if it ended the stream. Call from on_end. One failure in ten seconds is a warning; the others
 * are logged as verbose. */
void tls_context_report(struct tls_context *context, const struct io_stream *stream, const char *peer);
