/* tls_context.c: builds OpenSSL contexts from the tls-* directives.
 *
 * All threads use the same SSL_CTX, so a session can be resumed on any shard. Each connection holds a reference to the
 * one that it was made from.
 *
 * A CONFIG SET of any path reloads all files. If one is unusable, the error names it and gives the reason, where
 * Redis refers to its log. With `tls-auth-clients optional`, a client may have no certificate, but one that it
 * presents must be valid.
 *
 *   I1  `current` is used only under the mutex, which is taken only when a connection starts.
 *   I2  A resumed session skips the certificate check. Each role therefore has its own session ID context: a session
 *       of a client without a certificate must not be accepted on the cluster bus. And a change of a directive
 *       makes a new SSL_CTX, which resumes no session of the old one.
 *
 * With a second certificate, INFO tls describes the one of the two that expires first. A sentinel has no CONFIG SET, so
 * only tls-auto-reload-interval reloads its files.
 *
 * If an automatic reload keeps the old files, usually only one of a certificate and its key has been replaced so
 * far. */
#include "net/tls_context.h"

#include "core/base/digest/crc64.h"
#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/config/sections/tls.h"
#include "core/io/io_system.h"
#include "core/io/io_tls_direct.h"
#include "core/log/logger.h"

#include <errno.h>
#include <fnmatch.h>
#include <limits.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <pthread.h>
#include <stdio.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

enum { WARNING_PAUSE_MS = 10000 };

struct tls_settings {
    SSL_CTX *accept; /* NULL: none are loaded */
    SSL_CTX *connect;
    X509_VERIFY_PARAM *peer_names; /* tls-expected-peer-name; NULL if it is not set */
    int client_verify_mode;
    unsigned steps_max;
    uint64_t files_digest; /* of the files as they were before loading */
    struct tls_cert certs[TLS_CERT_KINDS];
};

struct tls_context {
    const struct logger *logger;
    struct tls_settings prepared;
    int64_t checked_ms;    /* for changed files; like `prepared`, used by one thread at a time */
    pthread_mutex_t mutex; /* guards the rest */
    struct tls_settings current;
    int64_t warned_ms;
};

/* A certificate with its key, and the directives that name them. */
struct identity {
    const char *cert_name, *cert_file;
    const char *key_name, *key_file;
    char *passphrase;
};

/* ---- loading ---- */

static bool is_set(const char *text) {
    return text && text[0];
}

/* Appends why a directive cannot be used, from OpenSSL's first queued error, which is the most specific. Returns
 * false. */
static bool refuse(const char *directive, const char *value, struct buf *error_out) {
    unsigned long code = ERR_peek_error();
    const char *reason =
        ERR_SYSTEM_ERROR(code) ? err_explain_errno(ERR_GET_REASON(code)) : ERR_reason_error_string(code);
    if (ERR_GET_LIB(code) == ERR_LIB_PEM && ERR_GET_REASON(code) == PEM_R_NO_START_LINE)
        reason = "no PEM data of the expected kind";
    buf_printf(error_out, "cannot use %s '%s': %s", directive, value, reason ? reason : "invalid contents");
    return false;
}

/* OpenSSL's passphrase callback. It replaces the default, which would ask on the terminal. */
static int give_passphrase(char *to, int size, [[maybe_unused]] int is_writing, void *passphrase) {
    size_t len = passphrase ? strlen(passphrase) : 0;
    if (len == 0 || len > (size_t)size)
        return -1;
    memcpy(to, passphrase, len);
    return (int)len;
}

static bool load_identity(SSL_CTX *ctx, const struct identity *id, struct buf *error_out) {
    if (!is_set(id->cert_file) || !is_set(id->key_file)) {
        buf_printf(error_out, "%s is not set", is_set(id->cert_file) ? id->key_name : id->cert_name);
        return false;
    }
    SSL_CTX_set_default_passwd_cb(ctx, give_passphrase);
    if (SSL_CTX_use_certificate_chain_file(ctx, id->cert_file) != 1)
        return refuse(id->cert_name, id->cert_file, error_out);
    BIO *file = BIO_new_file(id->key_file, "r");
    if (!file)
        return refuse(id->key_name, id->key_file, error_out);
    EVP_PKEY *key = PEM_read_bio_PrivateKey(file, NULL, give_passphrase, id->passphrase);
    bool is_loaded = key && SSL_CTX_use_PrivateKey(ctx, key) == 1 && SSL_CTX_check_private_key(ctx) == 1;
    if (!key)
        buf_printf(error_out, "cannot use %s '%s': it has no PEM private key, or %s-pass is wrong",
                   id->key_name, id->key_file, id->key_name);
    else if (!is_loaded)
        buf_printf(error_out, "cannot use %s '%s': it is not the key of the certificate '%s'", id->key_name,
                   id->key_file, id->cert_file);
    EVP_PKEY_free(key);
    BIO_free(file);
    return is_loaded;
}

static bool load_authorities(SSL_CTX *ctx, const struct config *config, struct buf *error_out) {
    const char *file = config_tls(config)->tls_ca_cert_file, *dir = config_tls(config)->tls_ca_cert_dir;
    if (!is_set(file) && !is_set(dir) &&
        (config_tls(config)->tls_auth_clients != TLS_AUTH_CLIENTS_NO || config_tls(config)->tls_cluster ||
         config_tls(config)->tls_replication)) {
        BUF_PUT_LIT(
            error_out,
            "tls-auth-clients, tls-replication and tls-cluster need tls-ca-cert-file or tls-ca-cert-dir");
        return false;
    }
    if (is_set(file) && SSL_CTX_load_verify_file(ctx, file) != 1)
        return refuse("tls-ca-cert-file", file, error_out);
    enum err e = is_set(dir) ? io_fs_access(io_system_fs(), dir, X_OK) : ERR_OK;
    if (e != ERR_OK) { /* OpenSSL opens it only during a handshake */
        buf_printf(error_out, "cannot use tls-ca-cert-dir '%s': %s", dir, err_explain(e));
        return false;
    }
    return !is_set(dir) || SSL_CTX_load_verify_dir(ctx, dir) == 1 ||
           refuse("tls-ca-cert-dir", dir, error_out);
}

static bool load_dh_params(SSL_CTX *ctx, const char *path, struct buf *error_out) {
    if (!is_set(path))
        return SSL_CTX_set_dh_auto(ctx, 1) == 1;
    BIO *file = BIO_new_file(path, "r");
    EVP_PKEY *params = file ? PEM_read_bio_Parameters(file, NULL) : NULL;
    BIO_free(file);
    if (params && EVP_PKEY_is_a(params, "DH") && SSL_CTX_set0_tmp_dh_pkey(ctx, params) == 1)
        return true;
    EVP_PKEY_free(params);
    return refuse("tls-dh-params-file", path, error_out);
}

static bool set_protocols(SSL_CTX *ctx, const char *list, struct buf *error_out) {
    static const struct {
        const char *name;
        uint64_t option;
    } versions[] = {{"tlsv1", SSL_OP_NO_TLSv1},
                    {"tlsv1.1", SSL_OP_NO_TLSv1_1},
                    {"tlsv1.2", SSL_OP_NO_TLSv1_2},
                    {"tlsv1.3", SSL_OP_NO_TLSv1_3}};
    uint64_t disabled = SSL_OP_NO_SSL_MASK;
    const char *at = is_set(list) ? list : "TLSv1.2 TLSv1.3";
    do {
        struct bytes word = bytes_of(at, strcspn(at, " "));
        size_t i = 0;
        while (i < COUNT_OF(versions) && !bytes_is_word(word, versions[i].name))
            i++;
        if (i == COUNT_OF(versions)) {
            buf_printf(error_out, "cannot use tls-protocols '%s': choose from TLSv1 TLSv1.1 TLSv1.2 TLSv1.3",
                       list);
            return false;
        }
        disabled &= ~versions[i].option;
        at += word.len + strspn(at + word.len, " ");
    } while (*at);
    SSL_CTX_set_options(ctx, disabled);
    return true;
}

static bool set_ciphers(SSL_CTX *ctx, const struct config *config, struct buf *error_out) {
    if (config_tls(config)->tls_prefer_server_ciphers)
        SSL_CTX_set_options(ctx, SSL_OP_CIPHER_SERVER_PREFERENCE);
    if (is_set(config_tls(config)->tls_ciphers) &&
        SSL_CTX_set_cipher_list(ctx, config_tls(config)->tls_ciphers) != 1)
        return refuse("tls-ciphers", config_tls(config)->tls_ciphers, error_out);
    if (is_set(config_tls(config)->tls_ciphersuites) &&
        SSL_CTX_set_ciphersuites(ctx, config_tls(config)->tls_ciphersuites) != 1)
        return refuse("tls-ciphersuites", config_tls(config)->tls_ciphersuites, error_out);
    if (is_set(config_tls(config)->tls_groups) &&
        SSL_CTX_set1_groups_list(ctx, config_tls(config)->tls_groups) != 1)
        return refuse("tls-groups", config_tls(config)->tls_groups, error_out);
    return true;
}

static void set_session_caching(SSL_CTX *ctx, const struct config *config) {
    bool is_on = config_tls(config)->tls_session_caching;
    SSL_CTX_set_session_cache_mode(ctx, is_on ? SSL_SESS_CACHE_SERVER : SSL_SESS_CACHE_OFF);
    SSL_CTX_sess_set_cache_size(ctx, config_tls(config)->tls_session_cache_size);
    SSL_CTX_set_timeout(ctx, config_tls(config)->tls_session_cache_timeout);
    SSL_CTX_set_num_tickets(ctx, is_on); /* for each ticket, OpenSSL parses the client's certificate again */
    if (!is_on)
        SSL_CTX_set_options(ctx, SSL_OP_NO_TICKET);
}

/* Completes the chain of the last loaded certificate from the CAs now; otherwise OpenSSL would in every handshake. */
static void complete_chain(SSL_CTX *ctx) {
    STACK_OF(X509) *chain = NULL;
    if (SSL_CTX_get0_chain_certs(ctx, &chain) == 1 && !chain)
        (void)SSL_CTX_build_cert_chain(ctx, SSL_BUILD_CHAIN_FLAG_IGNORE_ERROR | SSL_BUILD_CHAIN_FLAG_NO_ROOT);
    ERR_clear_error();
}

/* Writes a context that the caller must free, also after a failure. */
static bool load_context(const struct config *config, const struct identity *id, SSL_CTX **ctx_out,
                         struct buf *error_out) {
    SSL_CTX *ctx = *ctx_out = SSL_CTX_new(TLS_method());
    if (!ctx)
        return refuse("OpenSSL", OpenSSL_version(OPENSSL_VERSION_STRING), error_out);
    SSL_CTX_set_options(ctx, SSL_OP_NO_COMPRESSION | SSL_OP_NO_RENEGOTIATION);
    SSL_CTX_set_mode(ctx, SSL_MODE_RELEASE_BUFFERS);
    set_session_caching(ctx, config);
    if (!set_protocols(ctx, config_tls(config)->tls_protocols, error_out) ||
        !set_ciphers(ctx, config, error_out) || !load_identity(ctx, id, error_out) ||
        !load_authorities(ctx, config, error_out))
        return false;
    complete_chain(ctx);
    return load_dh_params(ctx, config_tls(config)->tls_dh_params_file, error_out);
}

/* Makes *first describe `cert`, unless it describes one that expires earlier. */
static void note_cert(const X509 *cert, struct tls_cert *first) {
    struct tm end;
    if (!cert || ASN1_TIME_to_tm(X509_get0_notAfter(cert), &end) != 1 ||
        (first->serial[0] && first->end_s <= timegm(&end)))
        return;
    BIGNUM *number = ASN1_INTEGER_to_BN(X509_get0_serialNumber(cert), NULL);
    char *hex = number ? BN_bn2hex(number) : NULL;
    snprintf(first->serial, sizeof first->serial, "%s", hex ? hex : "?");
    first->end_s = timegm(&end);
    OPENSSL_free(hex);
    BN_free(number);
}

static void note_file(const char *path, struct tls_cert *first) {
    BIO *file = BIO_new_file(path, "r");
    for (X509 *cert; file && (cert = PEM_read_bio_X509_AUX(file, NULL, give_passphrase, NULL));
         X509_free(cert))
        note_cert(cert, first);
    BIO_free(file);
}

struct authority_search {
    const char *dir;
    struct tls_cert *first;
};

/* In a directory, OpenSSL uses only the names that `openssl rehash` makes. */
static void note_if_hashed(void *ctx, const char *name) {
    const struct authority_search *search = ctx;
    char path[PATH_MAX];
    if (fnmatch("????????.[0-9]*", name, 0) == 0 &&
        snprintf(path, sizeof path, "%s/%s", search->dir, name) < (int)sizeof path)
        note_file(path, search->first);
}

static void note_authorities(const struct config *config, struct tls_cert *first) {
    struct authority_search search = {config_tls(config)->tls_ca_cert_dir, first};
    if (is_set(config_tls(config)->tls_ca_cert_file))
        note_file(config_tls(config)->tls_ca_cert_file, first);
    if (is_set(search.dir))
        (void)!io_fs_list(io_system_fs(), search.dir, note_if_hashed, &search);
}

/* A digest of the files' metadata. It changes when one of them is written or replaced, also through a symbolic link. */
static uint64_t digest_files(const struct config *config) {
    const char *const paths[] = {
        config_tls(config)->tls_cert_file,        config_tls(config)->tls_key_file,
        config_tls(config)->tls_client_cert_file, config_tls(config)->tls_client_key_file,
        config_tls(config)->tls_ca_cert_file,     config_tls(config)->tls_ca_cert_dir,
        config_tls(config)->tls_dh_params_file,   config_tls(config)->tls_alt_cert_file,
        config_tls(config)->tls_alt_key_file};
    uint64_t digest = 0;
    for (size_t i = 0; i < COUNT_OF(paths); i++) {
        struct stat file;
        if (!is_set(paths[i]) || io_fs_stat(io_system_fs(), paths[i], &file) != ERR_OK)
            continue;
        const int64_t facts[] = {(int64_t)file.st_ino, file.st_size, file.st_ctim.tv_sec,
                                 file.st_ctim.tv_nsec};
        digest = crc64_feed(digest, facts, sizeof facts);
    }
    return digest;
}

/* Adds the second certificate, if there is one. OpenSSL keeps one per type of key, and presents the one that a client
 * can verify. Outgoing connections get a context without it, so that they always present the same certificate. */
static bool load_alternative(const struct config *config, const struct identity *first,
                             struct tls_settings *settings, struct buf *error_out) {
    const struct identity id = {"tls-alt-cert-file", config_tls(config)->tls_alt_cert_file,
                                "tls-alt-key-file", config_tls(config)->tls_alt_key_file,
                                config_tls(config)->tls_alt_key_file_pass};
    SSL_CTX *ctx = settings->accept;
    if (!is_set(id.cert_file) && !is_set(id.key_file))
        return true;
    if (!load_identity(ctx, &id, error_out))
        return false;
    complete_chain(ctx);
    note_cert(SSL_CTX_get0_certificate(ctx), &settings->certs[TLS_CERT_SERVER]);
    if (SSL_CTX_set_current_cert(ctx, SSL_CERT_SET_FIRST) != 1 ||
        SSL_CTX_set_current_cert(ctx, SSL_CERT_SET_NEXT) != 1) {
        BUF_PUT_LIT(
            error_out,
            "tls-alt-cert-file needs another type of key than tls-cert-file, such as ECDSA beside RSA");
        return false;
    }
    return settings->connect || load_context(config, first, &settings->connect, error_out);
}

/* True if a name of tls-expected-peer-name is neither malformed nor an IP address. */
static bool is_dns_name(struct bytes name) {
    return config_is_host(name) && !memchr(name.ptr, ':', name.len) &&
           strspn(name.ptr, "0123456789.") < name.len;
}

static bool load_peer_names(const char *list, struct tls_settings *settings, struct buf *error_out) {
    if (!is_set(list))
        return true;
    X509_VERIFY_PARAM *names = settings->peer_names = X509_VERIFY_PARAM_new();
    const char *at = list + strspn(list, " ");
    do {
        struct bytes name = bytes_of(at, strcspn(at, " "));
        if (!names || !is_dns_name(name) || X509_VERIFY_PARAM_add1_host(names, name.ptr, name.len) != 1) {
            buf_printf(error_out,
                       "cannot use tls-expected-peer-name '%s': give DNS names, separated by spaces", list);
            return false;
        }
        at += name.len + strspn(at + name.len, " ");
    } while (*at);
    return true;
}

static bool load_settings(const struct config *config, struct tls_settings *settings, struct buf *error_out) {
    static const int verify_modes[] = {
        [TLS_AUTH_CLIENTS_NO] = SSL_VERIFY_NONE,
        [TLS_AUTH_CLIENTS_YES] = SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT,
        [TLS_AUTH_CLIENTS_OPTIONAL] = SSL_VERIFY_PEER,
    };
    const struct identity server = {"tls-cert-file", config_tls(config)->tls_cert_file, "tls-key-file",
                                    config_tls(config)->tls_key_file, config_tls(config)->tls_key_file_pass};
    const struct identity client = {"tls-client-cert-file", config_tls(config)->tls_client_cert_file,
                                    "tls-client-key-file", config_tls(config)->tls_client_key_file,
                                    config_tls(config)->tls_client_key_file_pass};
    settings->files_digest = digest_files(config);
    settings->client_verify_mode = verify_modes[config_tls(config)->tls_auth_clients];
    settings->steps_max = (unsigned)config_tls(config)->max_new_tls_connections_per_cycle;
    if (!load_context(config, &server, &settings->accept, error_out) ||
        (is_set(client.cert_file) && !load_context(config, &client, &settings->connect, error_out)))
        return false;
    note_cert(SSL_CTX_get0_certificate(settings->accept), &settings->certs[TLS_CERT_SERVER]);
    if (settings->connect)
        note_cert(SSL_CTX_get0_certificate(settings->connect), &settings->certs[TLS_CERT_CLIENT]);
    note_authorities(config, &settings->certs[TLS_CERT_CA]);
    return load_alternative(config, &server, settings, error_out) &&
           load_peer_names(config_tls(config)->tls_expected_peer_name, settings, error_out);
}

static bool uses_tls(const struct config *config) {
    return config_tls(config)->tls_port || config_tls(config)->tls_replication ||
           config_tls(config)->tls_cluster;
}

static void clear_settings(struct tls_settings *settings) {
    SSL_CTX_free(settings->accept);
    SSL_CTX_free(settings->connect);
    X509_VERIFY_PARAM_free(settings->peer_names);
    *settings = (struct tls_settings){0};
}

/* ---- the context ---- */

static void *openssl_realloc(void *block, size_t bytes, [[maybe_unused]] const char *file,
                             [[maybe_unused]] int line) {
    if (bytes != 0)
        return mem_library_realloc(block, bytes);
    mem_library_free(block);
    return NULL;
}

static void *openssl_alloc(size_t bytes, const char *file, int line) {
    return openssl_realloc(NULL, bytes, file, line);
}

static void openssl_free(void *block, [[maybe_unused]] const char *file, [[maybe_unused]] int line) {
    mem_library_free(block);
}

void tls_context_count_memory(void) {
    (void)CRYPTO_set_mem_functions(openssl_alloc, openssl_realloc, openssl_free);
}

struct tls_context *tls_context_new(const struct logger *logger) {
    struct tls_context *context = mem_zalloc(sizeof *context);
    context->logger = logger;
    pthread_mutex_init(&context->mutex, NULL);
    return context;
}

void tls_context_free(struct tls_context *context) {
    clear_settings(&context->prepared);
    clear_settings(&context->current);
    pthread_mutex_destroy(&context->mutex);
    mem_free(context);
}

bool tls_context_prepare(struct tls_context *context, const struct config *config, struct buf *error_out) {
    if (context->prepared.accept || !uses_tls(config))
        return true;
    bool is_loaded = load_settings(config, &context->prepared, error_out);
    ERR_clear_error();
    if (!is_loaded)
        clear_settings(&context->prepared);
    return is_loaded;
}

void tls_context_finish(struct tls_context *context, bool is_accepted) {
    if (is_accepted && context->prepared.accept) {
        pthread_mutex_lock(&context->mutex);
        struct tls_settings replaced = context->current;
        context->current = context->prepared;
        pthread_mutex_unlock(&context->mutex);
        context->prepared = replaced;
    }
    clear_settings(&context->prepared);
}

void tls_context_tick(struct tls_context *context, const struct config *config, int64_t now_ms) {
    if (config_tls(config)->tls_auto_reload_interval == 0 ||
        now_ms - context->checked_ms < (int64_t)config_tls(config)->tls_auto_reload_interval * MS_PER_S)
        return;
    context->checked_ms = now_ms;
    pthread_mutex_lock(&context->mutex);
    struct tls_settings loaded = context->current;
    pthread_mutex_unlock(&context->mutex);
    if (!loaded.accept || loaded.files_digest == digest_files(config))
        return;
    struct buf error = {0};
    if (!tls_context_prepare(context, config, &error))
        logger_log(context->logger, LOGLEVEL_WARNING,
                   "The TLS files have changed, but the old ones stay in use: %.*s", (int)error.len,
                   error.ptr);
    else if (context->prepared.accept)
        logger_log(context->logger, LOGLEVEL_NOTICE, "Reloading the changed TLS files");
    tls_context_finish(context, true);
    buf_deinit(&error);
}

struct tls_cert tls_context_cert(struct tls_context *context, const struct config *config,
                                 enum tls_cert_kind kind) {
    pthread_mutex_lock(&context->mutex);
    struct tls_cert cert = context->current.certs[kind]; /* I1 */
    pthread_mutex_unlock(&context->mutex);
    return uses_tls(config) ? cert : (struct tls_cert){0};
}

/* Makes the handshake fail unless the peer's certificate has one of the names in tls-expected-peer-name, or else
 * `host`, which may be NULL. Returns false if the check cannot be set up. */
static bool require_name(struct tls_context *context, SSL *ssl, const char *host) {
    X509_VERIFY_PARAM *check = SSL_get0_param(ssl);
    pthread_mutex_lock(&context->mutex);
    const X509_VERIFY_PARAM *names = context->current.peer_names; /* I1 */
    bool is_set_up = names ? X509_VERIFY_PARAM_set1(check, names) == 1
                           : !host || X509_VERIFY_PARAM_set1_ip_asc(check, host) == 1 ||
                                 X509_VERIFY_PARAM_set1_host(check, host, 0) == 1;
    pthread_mutex_unlock(&context->mutex);
    X509_VERIFY_PARAM_set_hostflags(check, X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
    return is_set_up;
}

/* Gives a connection with the current settings, or NULL. */
static SSL *new_connection(struct tls_context *context, enum tls_role role, unsigned *steps_max_out) {
    pthread_mutex_lock(&context->mutex);
    struct tls_settings settings = context->current; /* I1 */
    SSL_CTX *ctx = role == TLS_ROLE_CONNECT && settings.connect ? settings.connect : settings.accept;
    if (ctx)
        SSL_CTX_up_ref(ctx);
    pthread_mutex_unlock(&context->mutex);
    SSL *ssl = SSL_new(ctx);
    SSL_CTX_free(ctx);
    if (ssl) {
        int required = SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT;
        SSL_set_verify(ssl, role == TLS_ROLE_ACCEPT_CLIENT ? settings.client_verify_mode : required, NULL);
        SSL_set_session_id_context(ssl, &(unsigned char){(unsigned char)role}, 1); /* I2 */
        (role == TLS_ROLE_CONNECT ? SSL_set_connect_state : SSL_set_accept_state)(ssl);
    }
    *steps_max_out = settings.steps_max;
    return ssl;
}

/* `name` may be NULL. RFC 6066 wants it without the final dot of an absolute name. */
static bool announce_name(SSL *ssl, const char *name) {
    if (name == NULL)
        return true;
    char relative[TLSEXT_MAXLEN_host_name + 1];
    size_t len = strlen(name);
    len -= len > 1 && name[len - 1] == '.';
    snprintf(relative, sizeof relative, "%.*s", (int)len, name);
    return SSL_set_tlsext_host_name(ssl, relative) == 1;
}

void tls_context_secure(struct tls_context *context, struct io *io, struct io_stream *stream,
                        enum tls_role role, const struct tls_names *names) {
    struct tls_names peer = names != NULL ? *names : (struct tls_names){0};
    unsigned steps_max;
    SSL *ssl = new_connection(context, role, &steps_max);
    if (ssl && role != TLS_ROLE_ACCEPT_CLIENT &&
        !(require_name(context, ssl, peer.required) && announce_name(ssl, peer.announced))) {
        SSL_free(ssl);
        ssl = NULL; /* the stream fails */
    }
    io_stream_secure(io, stream, ssl, steps_max);
}

bool tls_context_secure_direct(struct tls_context *context, struct io_stream *stream) {
    return io_tls_direct_begin(stream, new_connection(context, TLS_ROLE_ACCEPT_CLIENT, &(unsigned){0}));
}

void tls_context_report(struct tls_context *context, const struct io_stream *stream, const char *peer) {
    const char *error = io_stream_tls_error(stream);
    if (!error)
        return;
    int64_t now_ms = io_now_ns(stream->backend) / NS_PER_MS;
    pthread_mutex_lock(&context->mutex);
    bool is_warning = context->warned_ms == 0 || now_ms - context->warned_ms >= WARNING_PAUSE_MS;
    if (is_warning)
        context->warned_ms = now_ms;
    pthread_mutex_unlock(&context->mutex);
    logger_log(context->logger, is_warning ? LOGLEVEL_WARNING : LOGLEVEL_VERBOSE,
               "TLS connection with %s failed: %s", peer, error);
}
