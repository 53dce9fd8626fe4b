/* metrics_http.c: libmicrohttpd with one thread, which serves one request at a time. Request bodies are never read. */
#include "shards/metrics/metrics_http.h"

#include "core/base/mem.h"
#include "net/listener.h"
#include "shards/metrics/metrics_text.h"
#include "shards/runtime/server.h"

#include <microhttpd.h>

enum {
    CONNECTIONS_MAX = 64,
    CONNECTIONS_PER_ADDRESS_MAX =
        32, /* every byte restarts the timeout, so one slow peer could hold them all */
    IDLE_TIMEOUT_S = 10,
};

struct metrics_http {
    struct MHD_Daemon *daemon;
    struct metrics_source *source;
};

/* The arrays status_html, status_css, status_js and chart_min_js; see cmake/embed.cmake. */
#include "status_page.inc"

static const char plain_text[] = "text/plain; charset=utf-8";

static enum MHD_Result respond(struct MHD_Connection *connection, unsigned status, const char *type,
                               struct bytes body) {
    const char *const headers[][2] = {
        {"Content-Type", type},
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

/* /metrics if `is_full`, else /readyz. */
static enum MHD_Result respond_with_report(struct metrics_http *http, struct MHD_Connection *connection,
                                           bool is_full) {
    struct metrics_report *report = metrics_source_fetch(http->source, is_full);
    const char *problem = !report ? "a shard is not responding" : is_full ? NULL : report->not_ready;
    struct buf text = {0};
    if (problem)
        buf_printf(&text, "%s\n", problem);
    else if (is_full)
        metrics_text_put(report, &text);
    else
        BUF_PUT_LIT(&text, "ready\n");
    enum MHD_Result result = respond(
        connection, problem ? MHD_HTTP_SERVICE_UNAVAILABLE : MHD_HTTP_OK,
        is_full && !problem ? "text/plain; version=0.0.4; charset=utf-8" : plain_text, buf_bytes(&text));
    buf_deinit(&text);
    metrics_report_free(report);
    return result;
}

static enum MHD_Result on_request(void *http, struct MHD_Connection *connection, const char *path,
                                  const char *method, ATTR_UNUSED const char *version,
                                  ATTR_UNUSED const char *body, ATTR_UNUSED size_t *body_bytes,
                                  ATTR_UNUSED void **request_state) {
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
        return respond_with_report(http, connection, strcmp(path, "/metrics") == 0);
    for (size_t i = 0; i < COUNT_OF(files); i++)
        if (strcmp(path, files[i].path) == 0)
            return respond(connection, MHD_HTTP_OK, files[i].type, bytes_of(files[i].body, files[i].bytes));
    return respond(connection, MHD_HTTP_NOT_FOUND, plain_text,
                   BYTES_LIT("Not found. The paths are /, /metrics, /healthz and /readyz.\n"));
}

struct metrics_http *metrics_http_start(struct server *server) {
    const struct config *config = server->config;
    const char *address = config->metrics_bind ? config->metrics_bind : "";
    struct listener listener = {0};
    char why[256] = "";
    if (listener_open_tcp(&listener, address, config->metrics_port, CONNECTIONS_MAX, why, sizeof why) !=
        ERR_OK) {
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "Cannot listen for metrics (metrics-bind, metrics-port): %s", why);
        return NULL;
    }
    struct metrics_http *http = mem_zalloc(sizeof *http);
    http->source = metrics_source_new(server);
    http->daemon = MHD_start_daemon(MHD_USE_POLL_INTERNAL_THREAD | MHD_USE_ITC, 0, NULL, NULL, on_request,
                                    http, MHD_OPTION_LISTEN_SOCKET, listener.io.fd,
                                    MHD_OPTION_CONNECTION_LIMIT, (unsigned)CONNECTIONS_MAX,
                                    MHD_OPTION_PER_IP_CONNECTION_LIMIT, (unsigned)CONNECTIONS_PER_ADDRESS_MAX,
                                    MHD_OPTION_CONNECTION_TIMEOUT, (unsigned)IDLE_TIMEOUT_S, MHD_OPTION_END);
    if (!http->daemon) {
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "Cannot start the thread for metrics-port: check the limits on threads and open files");
        metrics_source_free(http->source, server->shards[0]);
        mem_free(http);
        return NULL;
    }
    logger_log(&server->logger, LOGLEVEL_NOTICE, "Serving metrics and the status page on %s, port %d",
               address, config->metrics_port);
    return http;
}

void metrics_http_stop(struct metrics_http *http, struct shard *shard) {
    if (!http)
        return;
    metrics_source_close(http->source);
    MHD_stop_daemon(http->daemon);
    metrics_source_free(http->source, shard);
    mem_free(http);
}
