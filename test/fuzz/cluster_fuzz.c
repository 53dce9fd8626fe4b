/* cluster_fuzz.c: feeds a cluster node an arbitrary nodes.conf, then arbitrary bus packets, commands and ticks.
 *
 * The input is the file, a NUL, and operations. Headers are too long to mutate well, so a packet is a valid one of a
 * known node with some bytes overwritten.
 *
 * Checked: no crash or leak; the node sends only valid packets; the file that it would save loads again. */
#include "cluster/gossip/node.h"
#include "core/base/mem.h"
#include "core/command/command_id.h"
#include "core/config/sections/cluster.h"
#include "core/config/sections/network.h"

enum { OPERATIONS_MAX = 64, START_MS = 1000000 };

static struct bytes take(struct bytes *input, size_t len) {
    struct bytes taken = bytes_of(input->ptr, len < input->len ? len : input->len);
    *input = bytes_of(input->ptr + taken.len, input->len - taken.len);
    return taken;
}

static uint8_t take_byte(struct bytes *input) {
    return input->len ? (uint8_t)*take(input, 1).ptr : 0;
}

static struct gossip_node *take_node(const struct gossip *g, struct bytes *input) {
    return g->nodes[take_byte(input) % g->node_count];
}

static void *env_connect([[maybe_unused]] void *ctx, struct gossip_link *link,
                         [[maybe_unused]] const struct bus_address *to) {
    return link;
}

static size_t env_send([[maybe_unused]] void *ctx, [[maybe_unused]] void *socket, struct bytes data) {
    struct bus_packet packet;
    for (size_t len; data.len != 0;)
        must(!bus_check_prefix(data.ptr, &len) && !bus_decode(take(&data, len), &packet));
    return 0;
}

static void env_close([[maybe_unused]] void *ctx, [[maybe_unused]] void *socket) {
}

static void env_deliver([[maybe_unused]] void *ctx, const struct gossip_message *message) {
    must(message->channel.ptr + message->channel.len == message->payload.ptr);
}

static void env_log([[maybe_unused]] void *ctx, [[maybe_unused]] enum loglevel level,
                    [[maybe_unused]] const char *text) {
}

/* NULL: the file was rejected. */
static struct gossip *load(struct bytes file, uint64_t seed) {
    static const struct gossip_env env = {env_connect, env_send, env_close, env_deliver, env_log};
    struct config config = {0};
    config_network_mut(&config)->port = 1;
    config_cluster_mut(&config)->cluster_node_timeout = 1000;
    config_cluster_mut(&config)->cluster_allow_replica_migration = true;
    struct gossip *g =
        gossip_new(&(struct gossip_options){.env = &env,
                                            .seed = seed,
                                            .secret = "8888888888888888888888888888888888888888",
                                            .bus_port = 2,
                                            .now_ms = START_MS});
    struct buf error = {0};
    if (gossip_load(g, file, &error)) {
        gossip_configure(g, &config);
        return g;
    }
    must(error.len != 0);
    buf_deinit(&error);
    gossip_free(g);
    return NULL;
}

static void put_packet(struct gossip *g, const struct gossip_node *sender, struct bytes *input,
                       struct buf *out) {
    const struct gossip_node *other = take_node(g, input);
    struct bus_packet p = {.address = sender->address, .entry_count = 1, .extension_count = 1};
    struct bus_entry entry = {.address = other->address, .flags = take_byte(input)};
    struct buf entries = {0}, extensions = {0};
    p.type = take_byte(input) % (BUS_TYPE_COUNT + 1);
    p.options = take_byte(input) | BUS_HAS_EXTENSIONS;
    p.current_epoch = p.claim.epoch = g->current_epoch + take_byte(input) % 3 - 1;
    p.claim.slots.words[0] = take_byte(input);
    p.update = p.claim;
    memcpy(p.sender, sender->id, BUS_ID_CHARS);
    memcpy(p.subject, other->id, BUS_ID_CHARS);
    memcpy(entry.id, other->id, BUS_ID_CHARS);
    if (take_byte(input) % 2)
        memcpy(p.primary, other->id, BUS_ID_CHARS);
    bus_encode_entry(&entries, &entry);
    bus_encode_extension(&extensions, (struct bus_extension){take_byte(input) % (BUS_EXT_OTHER + 1),
                                                             bytes_cstr(other->id), 1});
    p.entries = p.channel = buf_bytes(&entries);
    p.extensions = p.message = buf_bytes(&extensions);
    bus_encode(out, &p);
    buf_deinit(&entries);
    buf_deinit(&extensions);
}

static void send_packet(struct gossip *g, struct bytes *input) {
    enum { HEAD_BYTES = 82, SKIPPED_BYTES = 2046 }; /* most of the slot bitmap stays empty */
    const struct gossip_node *sender = take_node(g, input);
    struct gossip_link *link = take_byte(input) % 2 ? sender->outbound : sender->inbound;
    struct buf data = {0};
    put_packet(g, sender, input, &data);
    for (int edits = take_byte(input) % 4; edits > 0; edits--) {
        size_t at = take_byte(input);
        at += take_byte(input);
        data.ptr[(at < HEAD_BYTES ? at : at + SKIPPED_BYTES) % data.len] = (char)take_byte(input);
    }
    gossip_link_receive(link ? link : gossip_link_accept(g, g, "10.0.0.2", "10.0.0.1"), buf_bytes(&data));
    buf_deinit(&data);
}

static void run_command(struct gossip *g, struct bytes *input) {
    static const enum command_id ids[] = {
        COMMAND_CLUSTER_ADDSLOTS, COMMAND_CLUSTER_DELSLOTSRANGE, COMMAND_CLUSTER_FAILOVER,
        COMMAND_CLUSTER_FORGET,   COMMAND_CLUSTER_INFO,          COMMAND_CLUSTER_LINKS,
        COMMAND_CLUSTER_MEET,     COMMAND_CLUSTER_REPLICAS,      COMMAND_CLUSTER_REPLICATE,
        COMMAND_CLUSTER_RESET,    COMMAND_CLUSTER_SETSLOT,       COMMAND_CLUSTER_SHARDS,
        COMMAND_CLUSTER_SLOTS,
    };
    static const char *const words[] = {"1",    "2",    "::1",       "force",    "takeover",
                                        "hard", "node", "importing", "migrating"};
    enum command_id id = ids[take_byte(input) % COUNT_OF(ids)];
    int arity = command_get(id)->arity, argc = arity > 0 ? arity : take_byte(input) % 2 - arity;
    struct bytes argv[5] = {0};
    struct buf reply = {0};
    for (int i = 2; i < argc; i++) {
        size_t word = take_byte(input) % (COUNT_OF(words) + 4);
        argv[i] = word < COUNT_OF(words)    ? bytes_cstr(words[word])
                  : word == COUNT_OF(words) ? take(input, take_byte(input))
                                            : bytes_cstr(take_node(g, input)->id);
    }
    gossip_command(
        g, &(struct gossip_request){
               .id = id, .argc = argc, .argv = argv, .out = &(struct resp_out){.buf = &reply, .proto = 2}});
    must(reply.len != 0);
    buf_deinit(&reply);
}

static void tick(struct gossip *g, struct bytes *input) {
    int64_t now_ms = g->now_ms + (int64_t)take_byte(input) * 10;
    gossip_set_clock(g, now_ms, now_ms);
    gossip_report(g, &(struct gossip_progress){.role_serial = g->role.serial, .is_complete = true});
    gossip_tick(g, (struct gossip_fitness){0});
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    static void (*const operations[])(struct gossip *, struct bytes *) = {tick, send_packet, send_packet,
                                                                          run_command};
    struct bytes input = bytes_of(data, size);
    struct buf file = {0};
    struct gossip *g =
        size ? load(take(&input, strnlen(input.ptr, size)), keyhash_hash(bytes_of(data, size), 0)) : NULL;
    if (!g)
        return 0;
    for (int i = 0; i < OPERATIONS_MAX && input.len != 0; i++) {
        operations[take_byte(&input) % COUNT_OF(operations)](g, &input);
        gossip_flush(g);
    }
    gossip_export(g, &file);
    gossip_free(g);
    g = load(buf_bytes(&file), keyhash_hash(buf_bytes(&file), 1));
    must(g);
    gossip_free(g);
    buf_deinit(&file);
    return 0;
}
