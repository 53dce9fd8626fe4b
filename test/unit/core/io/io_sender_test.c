/* io_sender_test.c: the io_sender.h contract, on every backend, with and without TLS. */
#include "test/unit/core/io/io_fixture.h"

#include "core/base/min_max.h"
#include "core/io/io_sender.h"

#include <openssl/ssl.h>
#include <pthread.h>

enum { OFFER_BYTES = 300000, READ_BYTES = 16384, PATTERN_PERIOD = 251, ROUNDS_MAX = 100000 };

static struct fixture fixture_storage;
static struct fixture *const fixture = &fixture_storage;

/* A sender, and a peer that expects the bytes 0, 1, ..., PATTERN_PERIOD - 1, 0, ... */
struct pair {
    struct io_sender *sender;
    struct peer peer;
    SSL *client; /* NULL: plain text */
    size_t sent;
    size_t received;
    ssize_t last_read; /* result of peer_read */
    enum err result;   /* of the last offer */
};

#define FOR_EACH_TRANSPORT(is_tls)                                                                           \
    for (int is_tls = 0; is_tls < 2; is_tls++)                                                               \
    FOR_EACH_BACKEND(fixture)

/* The session holds the only reference to its context, as after a reload of the certificates. */
static SSL *new_session(bool is_server) {
    SSL_CTX *ctx = SSL_CTX_new(TLS_method());
    if (is_server) {
        EVP_PKEY *key = EVP_EC_gen("P-256");
        X509 *certificate = X509_new();
        X509_gmtime_adj(X509_getm_notBefore(certificate), 0);
        X509_gmtime_adj(X509_getm_notAfter(certificate), 3600);
        X509_set_pubkey(certificate, key);
        cr_assert_gt(X509_sign(certificate, key, EVP_sha256()), 0);
        cr_assert_eq(SSL_CTX_use_cert_and_key(ctx, certificate, key, NULL, 1), 1);
        X509_free(certificate);
        EVP_PKEY_free(key);
    }
    SSL *ssl = SSL_new(ctx);
    SSL_CTX_free(ctx);
    (is_server ? SSL_set_accept_state : SSL_set_connect_state)(ssl);
    if (!is_server)
        SSL_set_bio(ssl, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
    return ssl;
}

/* Writes the `len` bytes of the pattern that begin at `offset`: one period, and then copies of what is there. */
static void put_pattern(char *to, size_t offset, size_t len) {
    for (size_t i = 0; i < len && i < PATTERN_PERIOD; i++)
        to[i] = (char)((offset + i) % PATTERN_PERIOD);
    for (size_t done = PATTERN_PERIOD; done < len; done *= 2)
        memcpy(to + done, to, MIN_OF(done, len - done));
}

static void check_data(struct pair *p, const unsigned char *data, size_t len) {
    char wanted[READ_BYTES];
    put_pattern(wanted, p->received, len);
    cr_assert_eq(memcmp(data, wanted, len), 0, "%s: wrong data after %zu bytes", fixture->name, p->received);
    p->received += len;
}

/* Reads what has arrived; with TLS it also advances the handshake. */
static void receive(struct pair *p) {
    unsigned char data[READ_BYTES];
    if (fixture->sim)
        io_sim_advance(fixture->sim, 1000000);
    while ((p->last_read = peer_read(p->peer, data, sizeof data)) > 0) {
        if (p->client)
            BIO_write(SSL_get_rbio(p->client), data, (int)p->last_read);
        else
            check_data(p, data, (size_t)p->last_read);
    }
    for (int n; p->client && (n = SSL_read(p->client, data, sizeof data)) > 0;)
        check_data(p, data, (size_t)n);
    for (int n; p->client && (n = BIO_read(SSL_get_wbio(p->client), data, sizeof data)) > 0;)
        cr_assert_eq(peer_write(p->peer, bytes_of((char *)data, (size_t)n)), n);
    if (!fixture->sim && p->last_read == PEER_NOTHING)
        usleep(100);
}

static struct pair open_pair(bool is_tls) {
    struct pair p = {.peer = fixture_connect_one(fixture), .client = is_tls ? new_session(false) : NULL};
    struct conn *c = fixture->conns[0];
    if (is_tls)
        io_stream_secure(fixture->io, &c->stream, new_session(true), 1);
    FIXTURE_UNTIL(fixture, (receive(&p), io_stream_can_send(&c->stream)));
    io_stream_pause(fixture->io, &c->stream);
    FIXTURE_UNTIL(fixture, p.sender || (p.sender = io_sender_open(fixture->io, &c->stream)));
    c->is_closing = c->is_closed = true;
    memset(&c->stream, 0xdb, sizeof c->stream);
    return p;
}

/* Offers the next bytes from a new address. Returns how many were taken. */
static size_t offer(struct pair *p, size_t len) {
    char *data = mem_alloc(len + 1);
    put_pattern(data, p->sent, len);
    size_t sent;
    p->result = io_sender_send(p->sender, bytes_of(data, len), &sent);
    memset(data, '#', len);
    mem_free(data);
    p->sent += sent;
    return sent;
}

static void *fill_socket(void *pair) {
    struct pair *p = pair;
    for (unsigned i = 0; i < 1000 && offer(p, OFFER_BYTES + i) != 0;)
        i++;
    return NULL;
}

/* Closes the sender. The peer must get everything, and then an orderly end. */
static void close_pair(struct pair *p) {
    io_sender_close(p->sender);
    for (unsigned i = 0; i < ROUNDS_MAX && p->last_read == PEER_NOTHING; i++)
        receive(p);
    cr_assert_eq(p->last_read, 0, "%s", fixture->name);
    cr_assert_eq(p->received, p->sent, "%s", fixture->name);
    cr_assert(!p->client || (SSL_get_shutdown(p->client) & SSL_RECEIVED_SHUTDOWN));
    SSL_free(p->client);
    peer_close(p->peer);
}

Test(io_sender, threads_take_turns_and_continue_after_a_full_socket) {
    FOR_EACH_TRANSPORT(is_tls) {
        struct pair p = open_pair(is_tls);
        for (unsigned round = 0; round < 2; round++) {
            pthread_t thread;
            cr_assert_eq(pthread_create(&thread, NULL, fill_socket, &p), 0);
            pthread_join(thread, NULL);
            cr_assert_eq(p.result, ERR_OK);
            cr_assert_gt(p.sent, p.received);
            cr_assert_lt(p.sent, 1000 * OFFER_BYTES, "%s: the socket never filled", fixture->name);
            cr_assert_eq(io_sender_is_flushed(p.sender), !is_tls);
            for (unsigned i = 0; i < ROUNDS_MAX && p.received < p.sent; i++) {
                receive(&p);
                offer(&p, 0);
            }
            cr_assert_eq(p.received, p.sent, "%s", fixture->name);
            cr_assert(io_sender_is_flushed(p.sender));
        }
        close_pair(&p);
    }
}

Test(io_sender, unread_input_does_not_turn_the_close_into_a_reset) {
    FOR_EACH_TRANSPORT(is_tls) {
        struct pair p = open_pair(is_tls);
        cr_assert_eq(peer_write(p.peer, BYTES_LIT("unread")), 6);
        fixture_steps(fixture, 3);
        cr_assert_eq(offer(&p, 10000), 10000);
        close_pair(&p);
    }
}

Test(io_sender, a_break_is_reported_by_every_later_call) {
    for (int is_reset = 0; is_reset < 2; is_reset++) {
        FOR_EACH_TRANSPORT(is_tls) {
            struct pair p = open_pair(is_tls);
            receive(&p);
            (is_reset ? peer_reset : peer_close)(p.peer);
            FIXTURE_UNTIL(fixture, (offer(&p, 10), p.result != ERR_OK));
            cr_assert_eq(p.result, ERR_CLOSED);
            cr_assert_eq(offer(&p, 10), 0);
            cr_assert_eq(offer(&p, 0), 0);
            cr_assert_eq(p.result, ERR_CLOSED);
            io_sender_close(p.sender);
            SSL_free(p.client);
        }
    }
}

Test(io_sender, a_simulated_kill_delivers_what_was_sent_and_a_power_cut_does_not) {
    for (int is_silent = 0; is_silent < 2; is_silent++) {
        fixture_open(fixture, (struct io_options){.backend = IO_SIM});
        struct pair p = open_pair(false);
        cr_assert_eq(offer(&p, 10000), 10000);
        io_sim_kill(fixture->io, is_silent);
        receive(&p);
        cr_assert_eq(p.received, is_silent ? 0 : 10000);
        cr_assert_eq(p.last_read, is_silent ? PEER_NOTHING : 0);
        cr_assert_eq(offer(&p, 1), 0);
        cr_assert_eq(p.result, ERR_CLOSED);
        io_sender_close(p.sender);
        mem_free(fixture->conns[0]);
        io_sim_free(fixture->sim);
    }
}
