/* metrics_http.h: the read-only HTTP server on metrics-port: /metrics, /healthz, /readyz and the status page. */
#pragma once

struct metrics_http;
struct server;
struct shard;

/* If metrics-port is set, listens on it and sets server->metrics to an HTTP server with its own thread. Returns false
 * after logging the reason. Call it on the main thread, whose CPU affinity and signal mask the new thread inherits,
 * once the event loops of all shards are open. */
bool metrics_http_start(struct server *server);

/* Stops the thread and frees the server, which may be NULL. On shard 0's own thread, while the other shards still
 * process messages. */
void metrics_http_stop(struct metrics_http *http, struct shard *shard);
