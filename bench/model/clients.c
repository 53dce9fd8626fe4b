/* clients.c: each client draws keys from one group: all keys, or those of one shard. */
#include "bench/model/clients.h"

#include "bench/load/keys.h"
#include "bench/load/reply.h"
#include "bench/load/template.h"
#include "bench/model/costs.h"
#include "bench/model/kernel.h"
#include "bench/model/machine.h"
#include "core/base/dynarray.h"
#include "core/base/min_max.h"
#include "core/config/sections/network.h"
#include "shards/request/slots/shard_ports.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/eviction.h"

#include <stdio.h>
#include <stdlib.h>

enum { KEY_BYTES = 16, FILL_PIPELINE = 32, CLIENTS_PER_QUEUE = 4 };

enum phase { PHASE_FILL, PHASE_LIMIT, PHASE_WARM_UP, PHASE_MEASURE };

struct key_group {
    struct DYNARRAY(uint32_t) numbers;
    size_t filled, fill_count;
    struct keys zipf; /* indexes into `numbers`; only with is_zipf */
};

struct client {
    struct kernel_peer peer;
    struct key_group *keys;
    struct reply_state reply;
    uint64_t awaited; /* replies */
    bool is_filling;
};

struct queue_client {
    struct kernel_peer peer;
    unsigned queue;
};

static struct {
    const struct settings *settings;
    const struct server *server;
    void (*on_mark)(const struct clients_progress *progress);
    struct rng rng;
    struct key_format format;
    struct template fill, workload;
    struct key_group groups[MACHINE_CORES_MAX];
    struct client *clients;
    struct queue_client *queue_clients;
    uint64_t jobs; /* added so far */
    enum phase phase;
    uint64_t filled, fill_count;
    uint64_t replies; /* to the workload, in this phase */

    struct kernel_peer admin;
    struct kernel_peer replica;
    struct buf snapshot; /* what the replica has received, until the stream starts */
    bool is_replica_online;
    struct reply_state stream;
    struct reply_counts replicated;
} run;

static uint64_t next_key(void *owner) {
    struct client *client = owner;
    size_t index = client->is_filling      ? client->keys->filled++
                   : run.settings->is_zipf ? keys_next(&client->keys->zipf)
                                           : rng_below(&run.rng, client->keys->numbers.count);
    return client->keys->numbers.items[index];
}

static void deliver(struct kernel_peer *peer, int64_t now) {
    kernel_deliver(peer,
                   now + DELAY_ROUND_TRIP * 9 / 10 + (int64_t)rng_below(&run.rng, DELAY_ROUND_TRIP / 5));
}

static void send_request(struct client *client, int64_t now) {
    struct template_source source = {next_key, client, &run.rng};
    struct buf *request = &client->peer.request;
    uint64_t unfilled = client->keys->fill_count - client->keys->filled;
    if (unfilled == 0 && run.settings->is_cache_full && run.phase < PHASE_WARM_UP)
        return; /* until on_limit_set */
    client->is_filling = unfilled != 0;
    const struct template *template = client->is_filling ? &run.fill : &run.workload;
    uint64_t count = unfilled == 0 ? run.settings->pipeline : MIN_OF(unfilled, FILL_PIPELINE);
    for (uint64_t i = 0; i < count; i++)
        request->len += template_render(template, buf_room(request, template->bytes_max), &source);
    client->awaited = count * template->reply_count;
    deliver(&client->peer, now);
}

/* Makes the cache exactly full with the keys written so far, whatever the shards and connections need beside them. */
static void set_limit(int64_t now) {
    uint64_t bytes = run.server->base_bytes;
    for (unsigned i = 0; i < run.server->shard_count; i++)
        bytes += (uint64_t)eviction_used_bytes(run.server->shards[i]->eviction);
    buf_printf(&run.admin.request, "CONFIG SET maxmemory %llu\r\n", (unsigned long long)bytes);
    kernel_deliver(&run.admin, now);
}

static void advance_phase(int64_t now) {
    const struct settings *s = run.settings;
    struct clients_progress progress = {now, run.replies / run.workload.reply_count, run.replicated.replies,
                                        run.jobs};
    const bool is_done[] = {
        [PHASE_FILL] = run.filled == run.fill_count,
        [PHASE_LIMIT] = false,
        [PHASE_WARM_UP] = progress.operations >= s->operations / 2,
        [PHASE_MEASURE] = progress.operations >= s->operations,
    };
    if (!is_done[run.phase])
        return;
    if (run.phase == PHASE_FILL && s->is_cache_full)
        set_limit(now);
    if (run.phase != PHASE_FILL)
        run.on_mark(&progress);
    if (run.phase == PHASE_MEASURE)
        machine_stop();
    machine.is_tracing = true;
    run.replies = 0;
    run.phase += run.phase == PHASE_FILL && !s->is_cache_full ? 2 : 1;
}

static void on_replies(struct kernel_peer *peer, struct bytes data, int64_t now) {
    struct client *client = CONTAINER_OF(peer, struct client, peer);
    struct reply_counts counts = {0};
    reply_feed(&client->reply, data.ptr, data.len, &counts);
    if (counts.errors != 0) {
        fprintf(stderr, "basalt-model: error reply: %.*s\n", (int)counts.first_error_len, counts.first_error);
        exit(1);
    }
    must(counts.replies <= client->awaited);
    client->awaited -= counts.replies;
    *(client->is_filling ? &run.filled : &run.replies) += counts.replies;
    advance_phase(now);
    if (client->awaited == 0)
        send_request(client, now);
}

/* The script names the job's key after a counter, as BullMQ does. With --declared, the client names it. */
static void add_job(struct queue_client *client, int64_t now) {
    bool is_declared = run.settings->has_declared_jobs;
    unsigned queue = client->queue;
    buf_printf(&client->peer.request,
               "EVAL \"local id = redis.call('incr', KEYS[1]) redis.call('hset', %s, 'data', id) "
               "return redis.call('lpush', KEYS[2], id)\" %d q%u:id q%u:wait q%u:job:",
               is_declared ? "KEYS[3]" : "ARGV[1] .. id", is_declared ? 3 : 2, queue, queue, queue);
    if (is_declared)
        buf_printf(&client->peer.request, "%u", (unsigned)rng_next(&run.rng));
    BUF_PUT_LIT(&client->peer.request, "\r\n");
    deliver(&client->peer, now);
}

static void on_job_added(struct kernel_peer *peer, struct bytes data, int64_t now) {
    must(data.ptr[0] == ':');
    run.jobs++;
    if (run.settings->connections == 0) {
        run.replies++;
        advance_phase(now);
    }
    add_job(CONTAINER_OF(peer, struct queue_client, peer), now);
}

/* The clients of one queue are on different shards. */
static void connect_queues(const struct settings *s) {
    run.queue_clients = mem_zalloc((s->queues * CLIENTS_PER_QUEUE + 1) * sizeof *run.queue_clients);
    for (unsigned i = 0; i < s->queues * CLIENTS_PER_QUEUE; i++) {
        run.queue_clients[i] =
            (struct queue_client){.peer.on_data = on_job_added, .queue = i / CLIENTS_PER_QUEUE};
        kernel_connect(&run.queue_clients[i].peer, config_network(run.server->config)->port);
    }
}

static void begin_workload(int64_t now) {
    for (uint64_t i = 0; i < run.settings->shards * run.settings->connections; i++)
        send_request(&run.clients[i], now);
}

void clients_begin(int64_t now) {
    for (uint64_t i = 0; i < run.settings->queues * CLIENTS_PER_QUEUE; i++)
        add_job(&run.queue_clients[i], now);
    begin_workload(now);
}

static void on_limit_set(struct kernel_peer *peer, struct bytes data, int64_t now) {
    (void)peer;
    must(bytes_equal(data, BYTES_LIT("+OK\r\n")));
    run.phase = PHASE_WARM_UP;
    begin_workload(now);
}

/* Skips "+FULLRESYNC ...\r\n$LENGTH\r\n" and the snapshot, then counts commands. */
static void on_replica_data(struct kernel_peer *peer, struct bytes data, int64_t now) {
    (void)peer;
    if (!run.is_replica_online) {
        buf_put_bytes(&run.snapshot, data);
        const char *end = run.snapshot.ptr + run.snapshot.len;
        const char *header = memchr(run.snapshot.ptr, '$', run.snapshot.len);
        const char *newline = header ? memchr(header, '\n', (size_t)(end - header)) : NULL;
        size_t skipped = newline ? 1 + strtoul(header + 1, NULL, 10) : 0;
        if (newline == NULL || (size_t)(end - newline) < skipped)
            return;
        run.is_replica_online = true;
        clients_begin(now);
        data = bytes_of(newline + skipped, (size_t)(end - newline) - skipped);
    }
    reply_feed(&run.stream, data.ptr, data.len, &run.replicated);
}

static void make_key_groups(const struct server *server, bool is_by_shard) {
    char key[KEY_BYTES];
    for (uint32_t number = 0; number < run.settings->keys; number++) {
        key_format_write(&run.format, key, number);
        struct key_group *group =
            &run.groups[is_by_shard ? shard_of_key(server, bytes_of(key, sizeof key)) : 0];
        DYNARRAY_PUSH(&group->numbers, number);
        bool is_filled = !run.settings->is_cache_full || number < run.settings->keys / 2;
        group->fill_count += is_filled;
        run.fill_count += is_filled;
    }
    for (unsigned i = 0; run.settings->is_zipf && i < (is_by_shard ? server->shard_count : 1); i++) {
        struct options load = {
            .key_dist = KEY_ZIPF, .keys = run.groups[i].numbers.count, .zipf_exponent = 0.99};
        keys_init(&run.groups[i].zipf, &load, 0, rng_next(&run.rng));
    }
}

void clients_start(const struct settings *s, const struct server *server,
                   void (*on_mark)(const struct clients_progress *progress)) {
    struct options load = {.key_prefix = "key:",
                           .key_bytes = KEY_BYTES,
                           .keys = s->keys,
                           .data_bytes_min = s->value_bytes,
                           .data_bytes_max = s->value_bytes};
    bool is_by_shard = s->has_shard_ports || s->has_affinity;
    run.settings = s;
    run.server = server;
    run.on_mark = on_mark;
    rng_init(&run.rng, s->seed);
    key_format_init(&run.format, &load);
    template_init(&run.fill, "SET __key__ __data__", &load, &run.format);
    template_init(&run.workload, s->command, &load, &run.format);
    if (s->connections != 0)
        make_key_groups(server, is_by_shard);
    run.clients = mem_zalloc((s->shards * s->connections + 1) * sizeof *run.clients);
    for (uint64_t i = 0; i < s->shards * s->connections; i++) {
        struct client *client = &run.clients[i];
        unsigned shard = (unsigned)(i / s->connections);
        client->peer.on_data = on_replies;
        client->keys = &run.groups[is_by_shard ? shard : 0];
        kernel_connect(&client->peer, s->has_shard_ports ? shard_ports_port(server->config, shard)
                                                         : config_network(server->config)->port);
        for (uint64_t j = 0; j < s->idle_connections; j++)
            kernel_connect(mem_zalloc(sizeof(struct kernel_peer)), config_network(server->config)->port);
    }
    connect_queues(s);
    run.admin.on_data = on_limit_set;
    if (s->is_cache_full)
        kernel_connect(&run.admin, config_network(server->config)->port);
    if (!s->has_replica && !s->has_basalt_replica)
        clients_begin(0);
    if (!s->has_replica)
        return;
    run.replica.on_data = on_replica_data;
    kernel_connect(&run.replica, config_network(server->config)->port);
    buf_printf(&run.replica.request, "PSYNC ? -1\r\n");
    kernel_deliver(&run.replica, 0);
}
