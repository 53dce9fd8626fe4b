/* repl_introduction.c: each attempt has a new connection. Its replies are ignored, because only a sentinel's forecast
 * shows success. */
#include "shards/replication/role/repl_introduction.h"

#include "cluster/replication/repl_handshake.h"
#include "cluster/sentinel/sentinel.h"
#include "core/base/mem.h"
#include "shards/pubsub/pubsub.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/replica/replica_state.h"
#include "shards/replication/role/repl_role.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/scatter_gather.h"

#include <stdlib.h>

/* Sentinels that know the node send a forecast within the first delay. */
enum { INTRODUCTION_DELAY_MS = 3000, INTRODUCTION_PERIOD_MS = 1000 };

static void ignore_replies([[maybe_unused]] void *ctx, [[maybe_unused]] struct bytes data) {
}
static void ignore_end([[maybe_unused]] void *ctx) {
}

void repl_introduction__begin(struct server *server, const struct config_list *replicaof) {
    static const struct outbound_ops ops = {ignore_replies, ignore_end};
    struct repl_introduction *intro = &server->repl.role->introduction;
    if (intro->sockets.ops == NULL)
        link_init_head(&intro->sockets.all);
    intro->sockets.ops = &ops;
    if (intro->to.port == 0 && replicaof->count != 0)
        intro->to =
            acceptor_address_of(bytes_cstr(replicaof->items[0]), strtol(replicaof->items[1], NULL, 10));
}

static void send_introduction(struct shard *shard, struct repl_introduction *intro) {
    struct peer peer = peer_at(shard, PEER_PRIMARY, intro->to.host, intro->to.port);
    struct buf text = {0}, out = {0};
    char local_ip[INET6_ADDRSTRLEN];
    intro->sockets.io = shard->io;
    intro->socket = peer_connect(&intro->sockets, &peer, &shard->server->repl.replica->resolver, NULL);
    if (intro->socket == NULL)
        return;
    intro->next_at_ms = repl_now_ms(shard) + INTRODUCTION_PERIOD_MS;
    outbound_local_ip(intro->socket, local_ip);
    struct acceptor_address address = repl_election__own_address(shard->engine.config, local_ip);
    acceptor_address_put(&address, &text);
    (void)repl_handshake_put_auth(shard->engine.config, &out);
    struct resp_out command = resp_command(&out, 3, "REPLCONF");
    resp_pair(&command, "INTRODUCE", buf_bytes(&text));
    outbound_write(intro->socket, buf_bytes(&out));
    outbound_flush(&intro->sockets);
    buf_deinit(&text);
    buf_deinit(&out);
}

bool repl_introduction__tick(struct shard *shard) {
    struct server *server = shard->server;
    struct repl_introduction *intro = &server->repl.role->introduction;
    if (intro->sockets.ops == NULL)
        return false;
    if (repl_sentinels__are_watching(server) || atomic_load(&server->is_stopping))
        intro->to.port = 0;
    if (intro->next_at_ms == 0)
        intro->next_at_ms = repl_now_ms(shard) + INTRODUCTION_DELAY_MS;
    if (intro->to.port != 0 && (repl_now_ms(shard) < intro->next_at_ms || gate_is_loading(server)))
        return true;
    if (intro->socket != NULL)
        outbound_close(intro->socket);
    intro->socket = NULL;
    if (intro->to.port != 0)
        send_introduction(shard, intro);
    return intro->to.port != 0 || !link_is_empty(&intro->sockets.all);
}

static void relay_address(struct shard *shard, const void *input, [[maybe_unused]] void *result) {
    (void)pubsub_deliver(shard, TOPIC_CHANNELS, BYTES_LIT(SENTINEL_HELLO_CHANNEL), bytes_cstr(input));
}

static void on_relayed([[maybe_unused]] struct shard *shard, [[maybe_unused]] struct scatter_gather *gather,
                       struct resp_out *out) {
    resp_ok(out);
}

void repl_introduction__relay(struct exec *x) {
    static const struct scatter_gather_ops ops = {
        .collect = relay_address, .finish = on_relayed, .free_input = mem_free};
    scatter_gather_start(x, &ops, mem_dup_text(x->argv[2]));
}
