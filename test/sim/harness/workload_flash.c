/* workload_flash.c: large values that keep moving between RAM and flash, compared with an exact model.
 *
 * Each client has two databases of its own, so it knows every reply. A value follows from its *version*: a number that
 * determines its text and with which that begins, and a count of appended bytes. The version of a missing key is 0.
 *
 * With faults, a command may fail with IOERR or OOM, and has then changed nothing. With an eviction policy, a key may
 * go missing. Otherwise no command may fail, because the data takes at most two thirds of the file. After a crash,
 * the data must be the result of all acknowledged commands and some of the others. */
#include "shards/storage/flash/tier_counters.h"
#include "test/sim/harness/harness.h"
#include "test/sim/harness/node_tier.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    FLASH_CLIENTS = 3,
    FLASH_FIRST_DB = 10,
    FLASH_KEYS = 32,      /* per database */
    FLASH_KEYS_MAX = 160, /* with an eviction policy, so that the file can fill up */
    FLASH_PIPELINE_MAX = 6,
    FLASH_DIGITS = 8,
    FLASH_VALUE_BYTES_MAX = 9000,
    FLASH_LARGE_BYTES_MAX = 60000, /* such a value is split into up to four pieces */
    FLASH_LARGE_ONE_IN = 11,
    FLASH_SPILLS_FOR_A_READ = 50, /* fewer values may all be in blocks that are not written yet */
    FLASH_TAIL_BITS = 16,         /* of a version: the appended bytes */
    FLASH_FAULT_CHANGE_ONE_IN = 10,
    FLASH_STALL_TIMEOUT_MS = 1000,
};

enum flash_kind {
    FLASH_SET,
    FLASH_GET,
    FLASH_MGET,
    FLASH_APPEND,
    FLASH_EXPIRE,
    FLASH_DEL,
    FLASH_MSETNX,
    FLASH_COPY,
    FLASH_RENAME,
    FLASH_MOVE,
    FLASH_MOVE_SCRIPT,
    FLASH_REPLACE_SCRIPT,
    FLASH_COPY_SCRIPT,
    FLASH_SWAPDB,
    FLASH_FLUSHDB,
    FLASH_SAVE,
};

/* In `words`, A and B stand for the keys, a and b for their names without the first letter, T for an unused key on the
 * shard of A, V for a new value, and D and O for this database and the other. The scripts build their key names, so
 * they are rolled back if B is on another shard. */
static const struct {
    unsigned weight;
    const char *words[8];
} flash_kinds[] = {
    [FLASH_SET] = {200, {"SET", "A", "V"}},
    [FLASH_GET] = {80, {"GET", "A"}},
    [FLASH_MGET] = {40, {"MGET", "A", "B"}},
    [FLASH_APPEND] = {80, {"APPEND", "A", "+"}},
    [FLASH_EXPIRE] = {10, {"EXPIRE", "A", "10000000"}},
    [FLASH_DEL] = {10, {"DEL", "A", "B"}},
    [FLASH_MSETNX] = {40, {"MSETNX", "A", "+", "B", "+"}},
    [FLASH_COPY] = {120, {"COPY", "A", "B", "REPLACE"}},
    [FLASH_RENAME] = {20, {"RENAME", "A", "B"}},
    [FLASH_MOVE] = {20, {"MOVE", "A", "O"}},
    [FLASH_MOVE_SCRIPT] = {20, {"EVAL", "return redis.call('MOVE', 'f' .. ARGV[1], ARGV[2])", "0", "a", "O"}},
    [FLASH_REPLACE_SCRIPT] = {40,
                              {"EVAL",
                               "local n = redis.call('EXISTS', 'f' .. ARGV[1]) "
                               "redis.call('SET', 'f' .. ARGV[1], ARGV[3]) "
                               "return 2 * n + redis.call('EXISTS', 'f' .. ARGV[2])",
                               "1", "T", "a", "b", "V"}},
    [FLASH_COPY_SCRIPT] = {30,
                           {"EVAL",
                            "local v = redis.call('GET', 'f' .. ARGV[1]) "
                            "if v then redis.call('SET', KEYS[1], v) end return v",
                            "1", "B", "a"}},
    [FLASH_SWAPDB] = {8, {"SWAPDB", "D", "O"}},
    [FLASH_FLUSHDB] = {1, {"FLUSHDB", "ASYNC"}},
    [FLASH_SAVE] = {3, {"BGSAVE"}},
};

struct flash_op {
    enum flash_kind kind;
    unsigned db, a, b; /* db is 0 or 1; a and b differ */
    uint64_t version;  /* of the new value */
};

struct flash_model {
    uint64_t versions[2][FLASH_KEYS_MAX];
};

struct flash_client {
    struct flash_model model; /* before the pipeline */
    struct flash_op ops[FLASH_PIPELINE_MAX];
    unsigned op_count;
    bool is_unsure; /* the outcome of the pipeline is unknown, so the client waits for a restart */
};

struct flash {
    struct flash_client clients[FLASH_CLIENTS];
    uint64_t last_number;
    unsigned done_count; /* clients */
    bool has_faults, may_evict;
};

/* ---- values ---- */

static void flash_put_value(struct buf *out, uint64_t version) {
    uint64_t number = version >> FLASH_TAIL_BITS;
    struct rng rng;
    rng_init(&rng, number);
    if (number != 0) {
        buf_printf(out, "%0*u", FLASH_DIGITS, (unsigned)number);
        size_t bytes_max = number % FLASH_LARGE_ONE_IN == 0 ? FLASH_LARGE_BYTES_MAX : FLASH_VALUE_BYTES_MAX;
        for (uint64_t n = rng_below(&rng, bytes_max / sizeof n); n > 0; n--) {
            /* Printable, and without a '+'. One value in eight can be compressed. */
            uint64_t word =
                ((number % 8 == 0 ? number : rng_next(&rng)) & 0x3f3f3f3f3f3f3f3f) + 0x3030303030303030;
            buf_put(out, &word, sizeof word);
        }
    }
    for (uint64_t n = version % (1 << FLASH_TAIL_BITS); n > 0; n--)
        buf_put_char(out, '+');
}

/* Appends the value as a bulk reply, or else its length as an integer reply. */
static void flash_put_reply(struct buf *out, uint64_t version, bool is_bulk) {
    struct buf value = {0};
    flash_put_value(&value, version);
    if (version == 0)
        BUF_PUT_LIT(out, "$-1\r\n");
    else if (is_bulk)
        buf_printf(out, "$%zu\r\n%.*s\r\n", value.len, (int)value.len, value.ptr);
    else
        buf_printf(out, ":%zu\r\n", value.len);
    buf_deinit(&value);
}

static void flash_name(const struct harness *h, unsigned key, char name[HARNESS_KEY_MAX]) {
    char prefix[12];
    snprintf(prefix, sizeof prefix, "f%u", key);
    harness_key(h, prefix, key % HARNESS_KEYS, name);
}

static unsigned flash_db(unsigned role, unsigned db) {
    return FLASH_FIRST_DB + 2 * role + db;
}

/* ---- the model ---- */

/* Runs a command on the model, and appends its reply. */
static void flash_apply(struct flash_model *m, const struct flash_op *op, struct buf *reply) {
    uint64_t *a = &m->versions[op->db][op->a], *b = &m->versions[op->db][op->b],
             *moved = &m->versions[!op->db][op->a];
    uint64_t old_a = *a, old_b = *b;
    int number = -1;
    switch (op->kind) {
    case FLASH_SET: *a = op->version; break;
    case FLASH_GET: flash_put_reply(reply, *a, true); return;
    case FLASH_MGET:
        BUF_PUT_LIT(reply, "*2\r\n");
        flash_put_reply(reply, *a, true);
        flash_put_reply(reply, *b, true);
        return;
    case FLASH_APPEND: flash_put_reply(reply, ++*a, false); return;
    case FLASH_EXPIRE: number = old_a != 0; break;
    case FLASH_DEL:
        number = (old_a != 0) + (old_b != 0);
        *a = *b = 0;
        break;
    case FLASH_MSETNX:
        if ((number = old_a == 0 && old_b == 0))
            *a = *b = 1;
        break;
    case FLASH_COPY:
        if ((number = old_a != 0))
            *b = old_a;
        break;
    case FLASH_RENAME:
        buf_printf(reply, "%s\r\n", old_a != 0 ? "+OK" : "-ERR no such key");
        *b = old_a != 0 ? old_a : old_b;
        *a = 0;
        return;
    case FLASH_MOVE_SCRIPT:
    case FLASH_MOVE:
        if ((number = old_a != 0 && *moved == 0)) {
            *moved = old_a;
            *a = 0;
        }
        break;
    case FLASH_REPLACE_SCRIPT:
        number = 2 * (old_a != 0) + (old_b != 0);
        *a = op->version;
        break;
    case FLASH_COPY_SCRIPT:
        flash_put_reply(reply, old_a, true);
        *b = old_a != 0 ? old_a : old_b;
        return;
    case FLASH_SWAPDB: {
        struct flash_model before = *m;
        for (unsigned db = 0; db < 2; db++)
            memcpy(m->versions[db], before.versions[!db], sizeof m->versions[db]);
        break;
    }
    case FLASH_FLUSHDB: memset(m->versions[op->db], 0, sizeof m->versions[op->db]); break;
    case FLASH_SAVE: break;
    }
    if (number < 0)
        BUF_PUT_LIT(reply, "+OK\r\n");
    else
        buf_printf(reply, ":%d\r\n", number);
}

/* Runs the command if that gives this reply. The bits of `evicted` say which of its keys have been evicted before. */
static bool flash_try_apply(struct flash_model *m, const struct flash_op *op, unsigned evicted,
                            struct bytes reply) {
    struct flash_model next = *m;
    struct buf expected = {0};
    bool is_move = op->kind == FLASH_MOVE || op->kind == FLASH_MOVE_SCRIPT;
    if (evicted & 1)
        next.versions[op->db][op->a] = 0;
    if (evicted & 2)
        *(is_move ? &next.versions[!op->db][op->a] : &next.versions[op->db][op->b]) = 0;
    flash_apply(&next, op, &expected);
    bool is_equal = bytes_equal(buf_bytes(&expected), reply);
    if (is_equal)
        *m = next;
    buf_deinit(&expected);
    return is_equal;
}

/* ---- requests ---- */

static void flash_send(struct client *c, const struct flash_op *op) {
    static const char letters[] = "ABabTVDO";
    char a[HARNESS_KEY_MAX], b[HARNESS_KEY_MAX], db[12], other[12];
    struct buf value = {0};
    flash_name(c->harness, op->a, a);
    flash_name(c->harness, op->b, b);
    snprintf(db, sizeof db, "%u", flash_db(c->role, op->db));
    snprintf(other, sizeof other, "%u", flash_db(c->role, !op->db));
    flash_put_value(&value, op->kind == FLASH_SET || op->kind == FLASH_REPLACE_SCRIPT ? op->version : 0);
    buf_put_char(&value, '\0');
    const char *meanings[] = {a, b, a + 1, b + 1, strchr(a, '{'), value.ptr, db, other};
    const char *argv[COUNT_OF(flash_kinds[0].words)];
    int argc = 0;
    for (const char *word; (word = flash_kinds[op->kind].words[argc]) != NULL; argc++) {
        const char *letter = word[1] == '\0' ? strchr(letters, word[0]) : NULL;
        argv[argc] = letter != NULL ? meanings[letter - letters] : word;
    }
    if (op->kind == FLASH_SAVE && c->harness->options.has_aof)
        argv[0] = "BGREWRITEAOF";
    client_put(c, argc, argv);
    buf_deinit(&value);
}

static enum flash_kind flash_pick_kind(struct client *c) {
    unsigned total = 0, kind = 0;
    for (size_t i = 0; i < COUNT_OF(flash_kinds); i++)
        total += flash_kinds[i].weight;
    for (unsigned n = client_pick(c, total); n >= flash_kinds[kind].weight; kind++)
        n -= flash_kinds[kind].weight;
    return (enum flash_kind)kind;
}

static void flash_change_faults(struct client *c) {
    static const unsigned reads[] = {0, 20, 6, 3}, writes[] = {0, 0, 10, 2};
    struct harness *h = c->harness;
    unsigned read_one_in = reads[client_pick(c, COUNT_OF(reads))];
    node_tier_set_faults(&h->node, read_one_in, writes[client_pick(c, COUNT_OF(writes))]);
    if (!h->options.has_aof && client_pick(c, 20) == 0)
        io_sim_faults(h->sim, h->node.disk)->stall_until_ns =
            io_sim_now_ns(h->sim) + (int64_t)client_pick(c, 2 * FLASH_STALL_TIMEOUT_MS) * 1000000;
}

static void flash_connect(struct client *c) {
    static const char *const policies[] = {"auto", "lru", "lfu", "random"};
    const struct flash *f = c->shared;
    c->is_slow = false;
    client_command(c, "PING");
    if (f->has_faults && !c->harness->options.has_aof)
        client_command(c, "CONFIG SET disk-stall-timeout %d", FLASH_STALL_TIMEOUT_MS);
    if (f->may_evict)
        client_command(c, "CONFIG SET maxmemory-policy allkeys-%s",
                       policies[client_pick(c, COUNT_OF(policies))]);
}

/* APPEND doubles the memory of a value, which may then be too large to move. Eight such values can fill the RAM, and
 * OOM would be correct. So only one key of a database gets them. */
static bool flash_may_append(const struct flash_model *m, const struct flash_op *op) {
    struct buf value = {0};
    flash_put_value(&value, m->versions[op->db][op->a]);
    bool stays_movable = value.len <= FLASH_VALUE_BYTES_MAX / 2;
    buf_deinit(&value);
    return stays_movable || op->a == 0;
}

static void flash_request(struct client *c) {
    struct flash *f = c->shared;
    struct flash_client *own = &f->clients[c->role];
    unsigned db = client_pick(c, 2), keys = f->may_evict ? FLASH_KEYS_MAX : FLASH_KEYS;
    client_command(c, "SELECT %u", flash_db(c->role, db));
    if (own->is_unsure)
        return;
    if (f->has_faults && client_pick(c, FLASH_FAULT_CHANGE_ONE_IN) == 0)
        flash_change_faults(c);
    own->op_count = 1 + client_pick(c, FLASH_PIPELINE_MAX);
    for (struct flash_op *op = own->ops; op < own->ops + own->op_count; op++) {
        *op = (struct flash_op){
            .kind = flash_pick_kind(c), .db = db, .version = ++f->last_number << FLASH_TAIL_BITS};
        /* Some keys are rarely written, so that their regions do not empty by themselves. */
        unsigned range = client_pick(c, 2) ? keys : keys / 4;
        op->a = client_pick(c, range);
        op->b = (op->a + 1 + client_pick(c, range - 1)) % range;
        if (op->kind == FLASH_APPEND && !f->has_faults && !flash_may_append(&own->model, op))
            op->kind = FLASH_GET;
        flash_send(c, op);
    }
}

/* ---- checks ---- */

static bool flash_is_fault(struct bytes reply) {
    return reply.len > 6 && (memcmp(reply.ptr, "-IOERR", 6) == 0 || memcmp(reply.ptr, "-OOM", 4) == 0);
}

static void flash_check(struct client *c) {
    struct flash *f = c->shared;
    struct flash_client *own = &f->clients[c->role];
    if (own->is_unsure)
        return;
    for (unsigned i = 0; i < own->op_count; i++) {
        const struct flash_op *op = &own->ops[i];
        struct bytes reply = client_reply(c, 1 + i);
        bool is_right = op->kind == FLASH_SAVE ||
                        ((f->has_faults || c->harness->is_disk_broken) && flash_is_fault(reply));
        for (unsigned evicted = 0; evicted < (f->may_evict ? 4 : 1) && !is_right; evicted++)
            is_right = flash_try_apply(&own->model, op, evicted, reply);
        if (is_right)
            continue;
        harness_fail(
            c->harness,
            "flash: %s on the values %u and %u, with the file %u%% full and %zu movable bytes: %.*s",
            flash_kinds[op->kind].words[0], (unsigned)(own->model.versions[op->db][op->a] >> FLASH_TAIL_BITS),
            (unsigned)(own->model.versions[op->db][op->b] >> FLASH_TAIL_BITS),
            node_tier_full_percent(&c->harness->node), (size_t)node_tier_movable_bytes(&c->harness->node),
            (int)MIN_OF(reply.len, 60), reply.ptr);
    }
    own->op_count = 0;
    if (c->ops_left == 0 && !f->has_faults && !c->harness->options.has_aof &&
        ++f->done_count == FLASH_CLIENTS && node_tier_count(&c->harness->node, COUNTER_flash_reads) == 0 &&
        node_tier_count(&c->harness->node, COUNTER_flash_spills) >= FLASH_SPILLS_FOR_A_READ)
        harness_fail(c->harness, "flash: nothing has been read from the device");
}

static void flash_lose_track(struct client *c) {
    ((struct flash *)c->shared)->clients[c->role].is_unsure = true;
}

/* The version of a key in the server's tables. */
static uint64_t flash_inspect(struct harness *h, unsigned db, unsigned key) {
    char name[HARNESS_KEY_MAX], digits[FLASH_DIGITS + 1] = "";
    struct buf found = {0}, expected = {0};
    flash_name(h, key, name);
    if (!harness_value(h, (int)db, name, &found))
        return 0;
    memcpy(digits, found.ptr, MIN_OF(found.len, FLASH_DIGITS));
    uint64_t version = (uint64_t)strtoul(digits, NULL, 10) << FLASH_TAIL_BITS;
    for (size_t i = found.len; i > 0 && found.ptr[i - 1] == '+'; i--)
        version++;
    flash_put_value(&expected, version);
    if (!bytes_equal(buf_bytes(&found), buf_bytes(&expected)))
        harness_fail(h, "flash: nobody has written the value of %s", name);
    buf_deinit(&found);
    buf_deinit(&expected);
    return version;
}

/* True if some of the commands in flight lead from the client's model to `found`. */
static bool flash_can_reach(const struct flash_client *own, const struct flash_model *found) {
    for (unsigned subset = 0; subset < 1u << own->op_count; subset++) {
        struct flash_model m = own->model;
        struct buf ignored = {0};
        for (unsigned i = 0; i < own->op_count; i++)
            if (subset >> i & 1)
                flash_apply(&m, &own->ops[i], &ignored);
        buf_deinit(&ignored);
        if (memcmp(&m, found, sizeof m) == 0)
            return true;
    }
    return false;
}

static void flash_check_recovery(struct harness *h, void *shared) {
    struct flash *f = shared;
    for (unsigned role = 0; role < FLASH_CLIENTS; role++) {
        struct flash_model found = {0};
        for (unsigned db = 0; db < 2; db++)
            for (unsigned key = 0; key < FLASH_KEYS; key++)
                found.versions[db][key] = flash_inspect(h, flash_db(role, db), key);
        if (!harness_may_lose(h) && !flash_can_reach(&f->clients[role], &found))
            harness_fail(h, "flash: client %u finds other values after recovery", role);
        f->clients[role] = (struct flash_client){.model = found};
    }
}

bool workload_flash_add(struct harness *h, unsigned pipelines) {
    static const struct workload workload = {
        .name = "flash",
        .shared_bytes = sizeof(struct flash),
        .on_connect = flash_connect,
        .request = flash_request,
        .check = flash_check,
        .on_indeterminate = flash_lose_track,
        .check_recovery = flash_check_recovery,
    };
    struct flash *f = harness_add_clients(h, &workload, FLASH_CLIENTS, pipelines);
    f->has_faults = rng_below(&h->rng, 5) < 2;
    f->may_evict = !h->options.has_aof && rng_below(&h->rng, 3) == 0;
    return !f->has_faults && !f->may_evict;
}
