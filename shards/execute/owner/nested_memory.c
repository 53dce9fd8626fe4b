/* nested_memory.c: measures what an EXEC or script has added, and remembers what was refused.
 *
 * The growth is the change in the counts of the shards that the request holds, so deletions offset additions. A script
 * that moves an element from one list to another therefore runs on a server that is far over its limit. The largest
 * single step is left out, because one small write can double a large table.
 *
 *   I1  Once a write has been refused, no write runs that may destroy the data that the refused one has read.
 *   I2  A request keeps its credit from its first measured write for as long as it stays under one limit, whatever
 *       other clients add meanwhile.
 *
 * A request that exceeds its room is applied in part, as after any other error at run time. A rollback could undo
 * neither FLUSHALL nor a delivered message, and the parts of a one-phase EXEC commit independently.
 *
 * As in Redis, a script can add data to a full server if it has the flag allow-oom, or if its first write is a
 * deletion. Once such requests have added too much, credit returns only when data is deleted or maxmemory changes.
 * Until then a quoted name such as 'SET' in a script's source, or in its function's library, gets it refused, and each
 * command of the requests that still run has the limit that it has alone. */
#include "shards/execute/owner/nested_memory.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/handlers/cmd_memory.h"
#include "shards/execute/owner/keys.h"
#include "shards/request/inflight/key_list.h"
#include "shards/request/inflight/request_keys.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/held_usage.h"
#include "shards/storage/memory/memory_limits.h"

enum {
    CREDIT_BYTES_MIN = 256 << 10,
    CREDIT_PER_BYTE = 2,
    CREDIT_PER_ARGUMENT = 128, /* such as the node that holds a member of a sorted set */
};

static uint64_t argument_bytes(int argc, const struct bytes *argv) {
    uint64_t bytes = 0;
    for (int i = 0; i < argc; i++)
        bytes += argv[i].len;
    return bytes;
}

static uint64_t credit_for(int argc, const struct bytes *argv) {
    return CREDIT_PER_BYTE * argument_bytes(argc, argv) + CREDIT_PER_ARGUMENT * (uint64_t)argc;
}

void nested_memory_begin(struct nested_memory *memory, const struct exec *x, struct bytes source) {
    struct shard *shard = x->host;
    if (!x->is_in_exec) {
        dcheck(shard->run->nested_memory == NULL);
        *memory = (struct nested_memory){.credit_bytes = CREDIT_BYTES_MIN, .lacks_room = keys_lack_room(x)};
        shard->run->nested_memory = memory;
    }
    shard->run->nested_memory->unchecked_source = source;
    if (memory_limits_apply(shard))
        shard->run->nested_memory->credit_bytes += credit_for(x->argc, x->argv);
}

void nested_memory_end(struct nested_memory *memory, const struct exec *x) {
    if (x->is_in_exec)
        return;
    mem_free(memory->key_hashes);
    DYNARRAY_DEINIT(&memory->dbs);
    ((struct shard *)x->host)->run->nested_memory = NULL;
}

void nested_memory_exclude(struct shard *shard, int64_t bytes) {
    shard->run->nested_memory->growth.start_bytes += bytes;
    shard->run->nested_memory->growth.last_bytes += bytes;
}

bool nested_memory_applies(const struct exec *outer, const struct command *command) {
    return (command->flags & CMD_WRITE) && memory_limits_apply(outer->host) && !exec_is_replay(outer);
}

/* ---- the room ---- */

static struct nested_db_room *find_db_room(const struct nested_memory *memory, int db) {
    for (size_t i = 0; i < memory->dbs.count; i++)
        if (memory->dbs.items[i].db == db)
            return &memory->dbs.items[i];
    return NULL;
}

/* Returns by how much the room of a limited database exceeds what the request has left there. */
static uint64_t update_db_room(struct shard *shard, int db, uint64_t overdraft_bytes) {
    struct nested_memory *memory = shard->run->nested_memory;
    int64_t bytes =
        (int64_t)MIN_OF(memory_limits_room_bytes(shard, db, overdraft_bytes, 0), (uint64_t)INT64_MAX / 2);
    if (find_db_room(memory, db) == NULL)
        DYNARRAY_PUSH(&memory->dbs, (struct nested_db_room){db, bytes});
    struct nested_db_room *room = find_db_room(memory, db);
    room->left_bytes = MIN_OF(room->left_bytes, bytes);
    return (uint64_t)(bytes - room->left_bytes);
}

/* Records the growth up to `used`, the bytes of the held shards, and returns the room for a write to `db`. */
static struct nested_room update_room(struct shard *shard, int db, int64_t used) {
    struct nested_memory *memory = shard->run->nested_memory;
    struct eviction *limit = memory_limits_of(shard, db);
    struct nested_growth *growth = &memory->growth;
    if (!growth->is_measured)
        *growth = (struct nested_growth){.is_measured = true, .start_bytes = used, .last_bytes = used};
    growth->largest_step_bytes = MAX_OF(growth->largest_step_bytes, used - growth->last_bytes);
    struct nested_db_room *grown = find_db_room(memory, memory->last_db);
    if (grown != NULL)
        grown->left_bytes -= used - growth->last_bytes;
    growth->last_bytes = used;
    memory->last_db = db;
    int64_t credit_left =
        (int64_t)memory->credit_bytes - (used - growth->start_bytes - growth->largest_step_bytes);
    (void)eviction_total_bytes(limit); /* publishes, so that other shards do not take the same memory */
    uint64_t overdraft =
        cmd_memory_overdraft_bytes(&shard->engine, db) + keys_overdraft_bytes(shard) + memory->credit_bytes;
    return (struct nested_room){.overdraft_bytes = overdraft,
                                .bytes_min = (uint64_t)MAX_OF(credit_left, 0),
                                .unseen_bytes =
                                    eviction_is_of_server(limit) ? 0 : update_db_room(shard, db, overdraft)};
}

static bool has_room(struct shard *shard, int db, struct nested_room room, uint64_t bytes) {
    return bytes <= room.bytes_min ||
           bytes + room.unseen_bytes <= memory_limits_room_bytes(shard, db, room.overdraft_bytes, 0);
}

struct nested_room nested_memory_room(const struct shard *shard, int db) {
    const struct nested_memory *memory = shard->run->nested_memory;
    return memory != NULL && memory->room.limit == memory_limits_of(shard, db) ? memory->room
                                                                               : (struct nested_room){0};
}

/* The first test keeps a cache, which is always about full, from writing to a shared cache line. */
static bool is_credit_suspended(struct eviction *limit) {
    return eviction_room_bytes(limit, 0) == 0 && eviction_has_grown_while_full(limit);
}

/* True if the source has the name of a command with CMD_DENYOOM between two quotes. This is only a hint, because a
 * script can compute a name. */
static bool names_adding_command(struct bytes source) {
    size_t start = 0;
    for (size_t at = 0; at < source.len; at++) {
        if (source.ptr[at] != '\'' && source.ptr[at] != '"')
            continue;
        const struct command *command = command_find_name(bytes_of(source.ptr + start, at - start));
        if (command != NULL && (command->flags & CMD_DENYOOM))
            return true;
        start = at + 1;
    }
    return false;
}

/* Frees some of the deleted values. Returns false if there were none. */
static bool free_some_garbage(struct shard *shard) {
    struct shard_set shards =
        shard_stops_all(shard) ? server_all_shards(shard->server) : (struct shard_set){{0}};
    shard_set_add(&shards, shard->index);
    SHARD_SET_FOR_EACH (i, &shards) {
        struct engine *engine = &shard->server->shards[i]->engine;
        struct budget budget = budget_fixed(BUDGET_ALLOWANCE);
        if (engine_has_garbage(engine)) {
            (void)engine_free_step(engine, &budget);
            held_usage_note(shard, i);
            return true;
        }
    }
    return false;
}

/* ---- the keys of refused commands ---- */

static bool is_refused_key(const struct nested_memory *memory, uint64_t hash) {
    for (unsigned i = 0; i < memory->key_count; i++)
        if (memory->key_hashes[i] == hash)
            return true;
    return false;
}

/* Returns true if the command may use a key of a refused command. With `must_add`, its keys become such keys. Databases
 * are not told apart, because COPY and MOVE use one name in two of them. */
static bool match_keys(struct shard *shard, const struct request *r, bool must_add) {
    struct nested_memory *memory = shard->run->nested_memory;
    struct key_list keys;
    key_list_init(&keys);
    key_list_add_command(&keys, shard->server, r->command, r->argc, r->argv, r->db);
    bool has_others = keys.count == 0 || request_finds_keys(r->command, r->argc, r->argv);
    bool has_match = has_others;
    for (unsigned i = 0; i < keys.count; i++) {
        uint64_t hash = keyhash_hash(keys.items[i].name, shard->engine.hash_seed);
        if (is_refused_key(memory, hash))
            has_match = true;
        else if (must_add && memory->key_count < NESTED_MEMORY_KEYS_MAX)
            memory->key_hashes[memory->key_count++] = hash;
        else
            has_others |= must_add;
    }
    memory->refuses_all |= must_add && has_others;
    key_list_deinit(&keys);
    return has_match;
}

/* ---- commands ---- */

enum nested_memory_verdict nested_memory_admit(const struct exec *outer, const struct request *r) {
    struct shard *shard = outer->host;
    struct nested_memory *memory = shard->run->nested_memory;
    if (UNLIKELY(memory->lacks_room))
        return NESTED_MEMORY_FULL;
    if (UNLIKELY(memory->refuses_all || (memory->key_count != 0 && match_keys(shard, r, false))))
        return NESTED_MEMORY_DEPENDS; /* I1 */
    bool is_in_script = outer->command->group == GROUP_SCRIPTING;
    bool may_add = (r->command->flags & CMD_DENYOOM) != 0;
    if (!is_in_script)
        memory->credit_bytes += credit_for(r->argc, r->argv);
    struct held_usage held = held_usage_update(shard);
    bool was_admitted = may_add && !is_in_script; /* the server was not full when this EXEC arrived */
    struct eviction *limit = memory_limits_of(shard, r->db);
    bool is_first = !memory->growth.is_measured || limit != memory_limits_of(shard, memory->last_db);
    if (is_first && !was_admitted && UNLIKELY(is_credit_suspended(limit))) { /* I2 */
        if (may_add || (is_in_script && names_adding_command(memory->unchecked_source)))
            return NESTED_MEMORY_FULL;
        memory->unchecked_source = BYTES_NONE;
        return NESTED_MEMORY_RUN;
    }
    uint64_t needed = may_add ? argument_bytes(r->argc, r->argv) : 0;
    struct nested_room room = update_room(shard, r->db, held.used_bytes);
    while (UNLIKELY(!has_room(shard, r->db, room, needed))) {
        if (outer->undo != NULL || !free_some_garbage(shard))
            return NESTED_MEMORY_FULL;
        held = held_usage_update(shard);
        room = update_room(shard, r->db, held.used_bytes);
    }
    uint64_t garbage = eviction_is_of_server(limit) ? (uint64_t)held.garbage_bytes : 0;
    if (r->command->scope != SCOPE_ALL) /* the shards that run such a command must agree */
        memory->room = (struct nested_room){limit, room.overdraft_bytes + garbage, room.bytes_min + garbage,
                                            room.unseen_bytes};
    return NESTED_MEMORY_RUN;
}

void nested_memory_record(const struct exec *outer, const struct request *r, bool is_refused) {
    struct shard *shard = outer->host;
    struct nested_memory *memory = shard->run->nested_memory;
    memory->room = (struct nested_room){0};
    eviction_release_claim(memory_limits_of(shard, r->db)); /* a script may go on for long */
    memory->has_written |= !is_refused;
    if (LIKELY(!is_refused))
        return;
    memory->refuses_all |= outer->command->group == GROUP_SCRIPTING; /* I1 */
    if (memory->refuses_all)
        return;
    if (memory->key_hashes == NULL)
        memory->key_hashes = mem_alloc(NESTED_MEMORY_KEYS_MAX * sizeof *memory->key_hashes);
    (void)match_keys(shard, r, true);
}
