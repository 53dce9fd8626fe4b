/* metrics_http.c: the HTTP server of metrics-port. One thread drives libmicrohttpd.
 *
 * Monitoring matters most when the server is in trouble, so this thread never waits for a shard or for a client. It
 * asks the shards for a *report*, which holds what INFO collects (metrics_source.h), and serves other requests
 * meanwhile:
 *
 *   GET /metrics       is suspended in the list `queued`
 *   serve_reports      asks shard 0 for a report, and moves the queued requests to the list `asked`
 *   shard 0            collects from all shards, and wakes this thread
 *   respond_to_all     converts the report once (metrics_text.h), and answers every request in `asked`
 *
 * Twenty scrapers that arrive together thus cost the shards one or two reports. If no report comes within 3 s, the
 * requests get status 503 with the reason. /readyz waits in the same way, for a report without figures. /status.json is
 * answered at once from the history, for which this thread also requests reports. A connection carries one request,
 * whose body is never read.
 *
 *   I1  A new connection is always accepted, and at most CONNECTIONS_MAX are kept. At that limit, the address that has
 *       the most connections loses its oldest.
 *   I2  A connection is closed CONNECTION_MS after it was accepted, however slowly it sends or receives.
 *   I3  A report is requested at most every REPORT_INTERVAL_MS. It answers only the requests that arrived before it was
 *       requested, so no answer is older than its request.
 *
 * A report with figures costs the shards as much as INFO all, and for the history even an idle server pays that once a
 * second. The history ends with the process. libmicrohttpd links GnuTLS, so the process loads that library even without
 * metrics-port. */
#include "shards/server/metrics/metrics_http.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/base/time_units.h"
#include "core/config/sections/monitoring.h"
#include "core/io/io_system.h"
#include "net/listener.h"
#include "shards/runtime/server.h"
#include "shards/server/metrics/metrics_text.h"
#include "shards/server/metrics/status_history.h"
#include "shards/storage/health/health.h"

#include <microhttpd.h>
#include <netdb.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <unistd.h>

enum {
    CONNECTIONS_MAX = 64,
    CLOSING_MAX = 64, /* further connections, which libmicrohttpd has yet to close */
    CONNECTION_MS = 10000,
    REPORT_INTERVAL_MS = 50,
    REPORT_TIMEOUT_MS = 3000,
};

/* One HTTP connection. */
struct peer {
    struct link link;    /* on http->peers, until it is dropped */
    struct link waiting; /* on http->queued or http->asked, while it is suspended */
    struct MHD_Connection *connection;
    int64_t deadline_ms;
    bool wants_metrics; /* the request is for /metrics, and not for /readyz */
    char address[INET6_ADDRSTRLEN];
};

/* All but is_stopping and wake_fd belong to `thread` while it runs. Times are monotonic. */
struct metrics_http {
    const struct server *server;
    struct MHD_Daemon *daemon;
    struct metrics_source *source;
    struct status_history *history;
    pthread_t thread;
    int wake_fd;
    atomic_bool is_stopping;
    struct link peers; /* oldest first */
    unsigned peer_count;
    struct link queued; /* peers that wait for the next report to be requested */
    struct link asked;  /* peers that wait for the report that has been requested */
    bool is_asking;     /* a report has been requested and has not arrived */
    int64_t asked_ms;   /* when the latest report was requested */
};

/* The files of the status page. CHART_JS is the path of the system's chart library (cmake/libs.cmake). */
static const unsigned char status_html[] = {
#embed "status.html"
};
static const unsigned char status_css[] = {
#embed "status.css"
};
static const unsigned char status_js[] = {
#embed "status.js"
};
static const unsigned char chart_min_js[] = {
#embed CHART_JS
};

static const char plain_text[] = "text/plain; charset=utf-8";

/* ---- requests ---- */

static enum MHD_Result respond(struct MHD_Connection *connection, unsigned status, const char *type,
                               struct bytes body) {
    const char *const headers[][2] = {
        {"Content-Type", type},
        {"Connection", "close"},
        {"Allow", "GET, HEAD"},
        {"Cache-Control", "no-store"},
        {"X-Content-Type-Options", "nosniff"},
        {"Content-Security-Policy", "default-src 'self'; img-src data:"},
    };
    struct MHD_Response *response =
        MHD_create_response_from_buffer(body.len, (void *)body.ptr, MHD_RESPMEM_MUST_COPY);
    if (!response)
        return MHD_NO;
    for (size_t i = 0; i < COUNT_OF(headers); i++)
        (void)MHD_add_response_header(response, headers[i][0], headers[i][1]);
    enum MHD_Result result = MHD_queue_response(connection, status, response);
    MHD_destroy_response(response);
    return result;
}

static const char *why_silent(const struct server *server) {
    struct health health = health_check(server);
    return health.effects & HEALTH_HANGS ? health.text : METRICS_SHARD_SILENT;
}

/* Answers and resumes a suspended request. `report` is NULL if none has arrived in time. */
static void respond_with_report(struct metrics_http *http, struct peer *peer,
                                const struct metrics_report *report, struct bytes metrics) {
    const char *problem = report ? report->not_ready : why_silent(http->server);
    if (report && report->is_full && peer->wants_metrics)
        problem = NULL;
    struct buf text = {0};
    buf_printf(&text, "%s\n", problem ? problem : "ready");
    if (peer->wants_metrics && !problem)
        (void)respond(peer->connection, MHD_HTTP_OK, "text/plain; version=0.0.4; charset=utf-8", metrics);
    else
        (void)respond(peer->connection, problem ? MHD_HTTP_SERVICE_UNAVAILABLE : MHD_HTTP_OK, plain_text,
                      buf_bytes(&text));
    buf_deinit(&text);
    link_remove(&peer->waiting);
    MHD_resume_connection(peer->connection);
    (void)eventfd_write(http->wake_fd, 1); /* the connection continues in the next MHD_run */
}

static void respond_to_all(struct metrics_http *http, struct link *waiting,
                           const struct metrics_report *report) {
    struct buf metrics = {0};
    LINK_POP_EACH (struct peer, peer, waiting, waiting) {
        if (report && report->is_full && peer->wants_metrics && metrics.len == 0)
            metrics_text_put(report, &metrics);
        respond_with_report(http, peer, report, buf_bytes(&metrics));
    }
    buf_deinit(&metrics);
}

static enum MHD_Result await_report(struct metrics_http *http, struct MHD_Connection *connection,
                                    bool wants_metrics) {
    struct peer *peer =
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_SOCKET_CONTEXT)->socket_context;
    if (!link_is_linked(&peer->link) || atomic_load(&http->is_stopping))
        return MHD_NO;
    peer->wants_metrics = wants_metrics;
    link_push_back(&http->queued, &peer->waiting);
    MHD_suspend_connection(connection);
    return MHD_YES;
}

static enum MHD_Result respond_with_status(struct metrics_http *http, struct MHD_Connection *connection) {
    const char *argument = MHD_lookup_connection_value(connection, MHD_GET_ARGUMENT_KIND, "after");
    int64_t after = 0;
    if (argument && !num_parse_int(bytes_cstr(argument), &after))
        return respond(connection, MHD_HTTP_BAD_REQUEST, plain_text,
                       BYTES_LIT("after must be an integer.\n"));
    struct buf json = {0};
    status_history_put(http->history, after, io_clock_ms(CLOCK_MONOTONIC), &json);
    enum MHD_Result result = respond(connection, MHD_HTTP_OK, "application/json", buf_bytes(&json));
    buf_deinit(&json);
    return result;
}

static enum MHD_Result on_request(void *http, struct MHD_Connection *connection, const char *path,
                                  const char *method, [[maybe_unused]] const char *version,
                                  [[maybe_unused]] const char *body, [[maybe_unused]] size_t *body_bytes,
                                  [[maybe_unused]] void **request_state) {
    static const struct {
        const char *path, *type;
        const void *body;
        size_t bytes;
    } files[] = {
        {"/healthz", plain_text, "ok\n", sizeof "ok\n" - 1},
        {"/", "text/html; charset=utf-8", status_html, sizeof status_html},
        {"/status.css", "text/css", status_css, sizeof status_css},
        {"/status.js", "text/javascript", status_js, sizeof status_js},
        {"/chart.js", "text/javascript", chart_min_js, sizeof chart_min_js},
    };
    if (strcmp(method, "GET") != 0 && strcmp(method, "HEAD") != 0)
        return respond(connection, MHD_HTTP_METHOD_NOT_ALLOWED, plain_text,
                       BYTES_LIT("This port is read-only.\n"));
    if (strcmp(path, "/metrics") == 0 || strcmp(path, "/readyz") == 0)
        return await_report(http, connection, strcmp(path, "/metrics") == 0);
    if (strcmp(path, "/status.json") == 0)
        return respond_with_status(http, connection);
    for (size_t i = 0; i < COUNT_OF(files); i++)
        if (strcmp(path, files[i].path) == 0)
            return respond(connection, MHD_HTTP_OK, files[i].type, bytes_of(files[i].body, files[i].bytes));
    return respond(connection, MHD_HTTP_NOT_FOUND, plain_text,
                   BYTES_LIT("Not found. The paths are /, /metrics, /healthz and /readyz.\n"));
}

/* ---- connections ---- */

/* Shuts the peer's socket down. libmicrohttpd closes the connection when it sees the end of the stream. */
static void drop(struct metrics_http *http, struct peer *peer) {
    link_remove(&peer->link);
    http->peer_count--;
    shutdown(MHD_get_connection_info(peer->connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd,
             SHUT_RDWR);
    if (link_is_linked(&peer->waiting))
        respond_with_report(http, peer, NULL, BYTES_NONE);
}

/* Returns the oldest connection of the address that has the most (I1). */
static struct peer *choose_victim(const struct metrics_http *http) {
    struct peer *victim = NULL;
    unsigned most = 0;
    LINK_FOR_EACH (struct peer, peer, &http->peers, link) {
        unsigned count = 0;
        LINK_FOR_EACH (const struct peer, other, &http->peers, link)
            count += strcmp(peer->address, other->address) == 0;
        victim = count > most ? peer : victim;
        most = MAX_OF(count, most);
    }
    return victim;
}

static void on_connection(void *context, struct MHD_Connection *connection, void **socket_context,
                          enum MHD_ConnectionNotificationCode event) {
    struct metrics_http *http = context;
    struct peer *peer = *socket_context;
    if (event == MHD_CONNECTION_NOTIFY_CLOSED) {
        http->peer_count -= link_is_linked(&peer->link);
        link_remove(&peer->link);
        mem_free(peer);
        return;
    }
    peer = *socket_context = mem_zalloc(sizeof *peer);
    peer->connection = connection;
    peer->deadline_ms = io_clock_ms(CLOCK_MONOTONIC) + CONNECTION_MS;
    const struct sockaddr *from =
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CLIENT_ADDRESS)->client_addr;
    socklen_t from_bytes =
        from->sa_family == AF_INET ? sizeof(struct sockaddr_in) : sizeof(struct sockaddr_in6);
    (void)getnameinfo(from, from_bytes, peer->address, sizeof peer->address, NULL, 0, NI_NUMERICHOST);
    if (http->peer_count == CONNECTIONS_MAX)
        drop(http, choose_victim(http));
    link_push_back(&http->peers, &peer->link);
    http->peer_count++;
    dcheck(http->peer_count <= CONNECTIONS_MAX); /* I1 */
}

/* ---- the thread ---- */

/* Drops the connections that have reached their deadline (I2). Returns the next deadline, or INT64_MAX. */
static int64_t drop_expired(struct metrics_http *http, int64_t now_ms) {
    for (struct peer *oldest; (oldest = LINK_FIRST(struct peer, &http->peers, link)) != NULL;) {
        if (oldest->deadline_ms > now_ms)
            return oldest->deadline_ms;
        drop(http, oldest);
    }
    return INT64_MAX;
}

/* Answers the waiting requests if their report has arrived or is overdue, and requests the next report (I3). Returns
 * the latest time for the next call, or INT64_MAX. */
static int64_t serve_reports(struct metrics_http *http, int64_t now_ms) {
    struct metrics_report *report = metrics_source_take(http->source);
    if (report) {
        respond_to_all(http, &http->asked, report);
        if (report->is_full)
            status_history_add_report(http->history, report, http->asked_ms);
        else
            metrics_report_free(report);
        http->is_asking = false;
    }
    bool is_full = status_history_wants_report(http->history);
    if (!http->is_asking && (is_full || !link_is_empty(&http->queued))) {
        if (now_ms < http->asked_ms + REPORT_INTERVAL_MS)
            return http->asked_ms + REPORT_INTERVAL_MS;
        LINK_FOR_EACH (const struct peer, peer, &http->queued, waiting)
            is_full |= peer->wants_metrics;
        dcheck(link_is_empty(&http->asked)); /* I3 */
        link_move_all(&http->asked, &http->queued);
        http->is_asking = true;
        http->asked_ms = now_ms;
        metrics_source_request(http->source, is_full);
    }
    if (http->is_asking && now_ms < http->asked_ms + REPORT_TIMEOUT_MS)
        return http->asked_ms + REPORT_TIMEOUT_MS;
    respond_to_all(http, &http->asked, NULL);
    respond_to_all(http, &http->queued, NULL);
    return INT64_MAX;
}

static void *serve(void *context) {
    struct metrics_http *http = context;
    struct pollfd fds[] = {
        {.fd = http->wake_fd, .events = POLLIN},
        {.fd = MHD_get_daemon_info(http->daemon, MHD_DAEMON_INFO_EPOLL_FD)->epoll_fd, .events = POLLIN},
    };
    while (!atomic_load(&http->is_stopping)) {
        (void)MHD_run(http->daemon);
        int64_t now_ms = io_clock_ms(CLOCK_MONOTONIC);
        int64_t wait_ms = drop_expired(http, now_ms) - now_ms;
        int64_t probe_ms = status_history_tick(http->history, now_ms) - now_ms;
        int64_t report_ms = serve_reports(http, now_ms) - now_ms;
        MHD_UNSIGNED_LONG_LONG library_ms;
        wait_ms = MIN_OF(probe_ms, wait_ms);
        wait_ms = MIN_OF(report_ms, wait_ms);
        if (MHD_get_timeout(http->daemon, &library_ms) == MHD_YES && library_ms < (uint64_t)wait_ms)
            wait_ms = (int64_t)library_ms;
        if (poll(fds, COUNT_OF(fds), (int)wait_ms) > 0 && fds[0].revents)
            (void)eventfd_read(http->wake_fd, &(eventfd_t){0});
    }
    respond_to_all(http, &http->asked, NULL); /* the library cannot stop with suspended connections */
    respond_to_all(http, &http->queued, NULL);
    (void)MHD_run(http->daemon);
    return NULL;
}

/* Takes a server whose thread is not running. */
static void destroy(struct metrics_http *http, struct shard *shard) {
    if (http->daemon)
        MHD_stop_daemon(http->daemon);
    metrics_source_free(http->source, shard);
    status_history_free(http->history, shard);
    if (http->wake_fd >= 0)
        close(http->wake_fd);
    mem_free(http);
}

bool metrics_http_start(struct server *server) {
    const struct config *config = server->config;
    if (config_monitoring(config)->metrics_port == 0)
        return true;
    const char *address =
        config_monitoring(config)->metrics_bind ? config_monitoring(config)->metrics_bind : "";
    struct listener listener = {0};
    char why[256] = "";
    if (listener_open_tcp(&listener, address, config_monitoring(config)->metrics_port, CONNECTIONS_MAX, why,
                          sizeof why) != ERR_OK) {
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "Cannot listen for metrics (metrics-bind, metrics-port): %s", why);
        return false;
    }
    struct metrics_http *http = mem_zalloc(sizeof *http);
    http->server = server;
    link_init_head(&http->peers);
    link_init_head(&http->queued);
    link_init_head(&http->asked);
    http->wake_fd = eventfd(0, EFD_CLOEXEC);
    http->source = metrics_source_new(server, http->wake_fd);
    http->history = status_history_new(server, io_clock_ms(CLOCK_MONOTONIC));
    http->daemon = MHD_start_daemon(MHD_USE_EPOLL | MHD_ALLOW_SUSPEND_RESUME, 0, NULL, NULL, on_request, http,
                                    MHD_OPTION_LISTEN_SOCKET, listener.io.fd, MHD_OPTION_CONNECTION_LIMIT,
                                    (unsigned)(CONNECTIONS_MAX + CLOSING_MAX), MHD_OPTION_NOTIFY_CONNECTION,
                                    on_connection, http, MHD_OPTION_END);
    if (http->wake_fd < 0 || !http->daemon || pthread_create(&http->thread, NULL, serve, http) != 0) {
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "Cannot start the thread for metrics-port: check the limits on threads and open files");
        destroy(http, server->shards[0]);
        return false;
    }
    logger_log(&server->logger, LOGLEVEL_NOTICE, "Serving metrics and the status page on %s, port %d",
               address, config_monitoring(config)->metrics_port);
    server->metrics = http;
    return true;
}

void metrics_http_stop(struct metrics_http *http, struct shard *shard) {
    if (!http)
        return;
    atomic_store(&http->is_stopping, true);
    (void)eventfd_write(http->wake_fd, 1);
    pthread_join(http->thread, NULL);
    destroy(http, shard);
}
