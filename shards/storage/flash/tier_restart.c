/* tier_restart.c: the token and the table of regions.
 *
 *   I1  The token is written after the records and the keys file are durable. It is cleared durably before a key or a
 *       listed region changes. So a valid token always describes the last state that a client could see.
 *   I2  Until then, the start is a worker of each listed region and pins it. The region is neither collected while its
 *       stubs are missing, nor reused. Values that spill meanwhile go to other regions, so a start that fails or is
 *       killed leaves all that the next one needs. */
#include "shards/storage/flash/tier_restart.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "shards/runtime/server.h"
#include "shards/storage/flash/tier_write.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    /* A failed start may have used the next generations (I2), so each start skips a random number of them. */
    RESTART_GENERATIONS_SKIPPED_MAX = 1 << 12,
};

/* In every version, the checksum and the version have these places. Version 2 has zeros for splits_bytes. */
struct restart_token {
    uint64_t checksum; /* of the rest of the header */
    uint32_t version, generation;
    uint64_t identity;
    uint64_t file_bytes;
    uint32_t region_bytes;
    uint32_t db_end; /* no database from this one on has keys or has been swapped */
    uint64_t table_checksum;
    struct keys_file_note note;
    uint64_t splits_bytes; /* of the table */
};

/* All zeros unless the region is *listed*, that is, has live records. */
struct restart_region {
    uint32_t generation, end_bytes, record_bytes;
};

/* The end of the keys file. The `db_end` results of tier_file_next_db follow the regions. Then come the split values,
 * from the next multiple of 8 bytes: for each a struct tier_split_head, and its pieces. Version 2 ends before that
 * padding. */
struct restart_table {
    uint64_t rdb_crc;
    struct restart_region regions[];
};

static_assert(sizeof(struct restart_token) == 104 && sizeof(struct restart_region) == 12,
              "the structs are the format");

struct tier_restart {
    struct server *server;
    struct tier_file *file;
    uint64_t file_bytes;
    struct tier_restart_context context;
    const struct tier_file_options *options; /* valid during context.choose */
    struct restart_token token;              /* as this start has found it */
    struct restart_table *table;             /* NULL unless a warm start is pending */
};

void tier_restart__free(struct tier_restart *restart) {
    if (restart != NULL)
        mem_free(restart->table);
    mem_free(restart);
}

/* ---- the token ---- */

static uint64_t restart_header_checksum(const char *page) {
    return keyhash_hash(bytes_of(page + sizeof(uint64_t), TIER_PAGE_BYTES - sizeof(uint64_t)), 0);
}

/* Outputs a token of version 0 if the header has none. */
static enum err restart_read_token(struct io_fs *fs, int fd, struct restart_token *token_out) {
    alignas(TIER_PAGE_BYTES) char page[TIER_PAGE_BYTES] = {0};
    size_t got;
    enum err e = io_fs_read(fs, fd, page, sizeof page, 0, &got);
    memcpy(token_out, page, sizeof *token_out);
    if (e != ERR_OK || token_out->checksum != restart_header_checksum(page))
        *token_out = (struct restart_token){0};
    return e;
}

/* Replaces the header durably. NULL clears it. */
static enum err restart_write_token(const struct tier_file *file, const struct restart_token *token) {
    alignas(TIER_PAGE_BYTES) char page[TIER_PAGE_BYTES] = {0};
    if (token != NULL) {
        memcpy(page, token, sizeof *token);
        uint64_t checksum = restart_header_checksum(page);
        memcpy(page, &checksum, sizeof checksum);
    }
    enum err e = io_fs_write(file->fs, file->fd, bytes_of(page, sizeof page), 0);
    return e == ERR_OK ? io_fs_fsync(file->fs, file->fd) : e;
}

/* The keys file goes last, so a start that finds it knows that the cleared header may not be durable yet (I1). */
enum err tier_restart_discard(const struct tier_restart *restart, bool has_keys) {
    bool may_have_token = restart != NULL && (has_keys || restart->token.version != 0);
    return may_have_token ? restart_write_token(restart->file, NULL) : ERR_OK;
}

bool tier_restart_has_only_copy(struct io_fs *fs, const char *dir) {
    struct restart_token token;
    char path[PATH_MAX];
    int fd;
    if (snprintf(path, sizeof path, "%s/" TIER_FILE_NAME, dir) >= (int)sizeof path ||
        io_fs_open(fs, path, O_RDONLY, 0, &fd) != ERR_OK)
        return false;
    enum err e = restart_read_token(fs, fd, &token);
    io_fs_close(fs, fd);
    return e == ERR_OK && token.note.is_only_copy != 0;
}

/* ---- the table ---- */

static uint32_t restart_region_count(const struct restart_token *token) {
    return (uint32_t)((token->file_bytes - TIER_PAGE_BYTES) / token->region_bytes);
}

static size_t restart_table_bytes(const struct restart_token *token) {
    size_t bytes = sizeof(struct restart_table) +
                   restart_region_count(token) * sizeof(struct restart_region) +
                   token->db_end * sizeof(int32_t);
    return token->version == 2 ? bytes : tier_round_up(bytes, sizeof(uint64_t)) + token->splits_bytes;
}

/* The split value of the table that follows `previous`, or the first for NULL. Returns NULL at the end. */
static const struct tier_split_head *restart_next_split(const struct tier_restart *restart,
                                                        const struct tier_split_head *previous) {
    const char *end = (const char *)restart->table + restart_table_bytes(&restart->token);
    const void *next = previous != NULL
                           ? (const void *)((const struct tier_piece *)(previous + 1) + previous->piece_count)
                           : end - restart->token.splits_bytes;
    return next != end ? next : NULL;
}

static int32_t *restart_next_dbs(const struct restart_token *token, struct restart_table *table) {
    return (void *)&table->regions[restart_region_count(token)];
}

/* Sets restart->table, or returns false if the keys file is not that of the token. */
static bool restart_read_table(struct tier_restart *restart, int fd) {
    const struct restart_token *token = &restart->token;
    size_t bytes = restart_table_bytes(token), got;
    uint64_t size;
    if (io_fs_size(restart->file->fs, fd, &size) != ERR_OK || size != token->note.rdb_bytes + bytes)
        return false;
    struct restart_table *table = mem_alloc(bytes);
    if (io_fs_read(restart->file->fs, fd, table, bytes, token->note.rdb_bytes, &got) == ERR_OK &&
        got == bytes && keyhash_hash(bytes_of(table, bytes), token->identity) == token->table_checksum)
        restart->table = table;
    else
        mem_free(table);
    return restart->table != NULL;
}

/* ---- starting ---- */

bool tier_restart_is_unknown(const struct tier_restart *restart) {
    uint32_t version = restart != NULL ? restart->token.version : 0;
    return version != 0 && (version < KEYS_FILE_VERSION_OLDEST || version > KEYS_FILE_VERSION);
}

void tier_restart_read_note(const struct tier_restart *restart, struct keys_file_note *note_out,
                            struct buf *text) {
    *note_out = restart->token.note;
    if (restart->token.version == 0)
        buf_printf(text, TIER_FILE_NAME " is not as a clean shutdown has left it");
}

void tier_restart_try(struct tier_restart *restart, int fd, struct buf *text) {
    const struct tier_file_options *options = restart->options;
    const struct restart_token *token = &restart->token;
    uint64_t size, shards_bytes = TIER_PAGE_BYTES + (uint64_t)token->region_bytes *
                                                        TIER_REGIONS_PER_SHARD_MIN * options->shard_count;
    must(token->version != 0 && !tier_restart_is_unknown(restart));
    if (options->bytes < MAX_OF(token->file_bytes, shards_bytes))
        buf_printf(text, "it needs a flash-size of at least %llumb%s",
                   (unsigned long long)tier_round_up(MAX_OF(token->file_bytes, shards_bytes), 1 << 20) >> 20,
                   options->bytes < token->file_bytes ? "" : ", or fewer shards");
    else if ((uint32_t)options->db_count < token->db_end)
        buf_printf(text, "it needs at least %u databases", token->db_end);
    else if (io_fs_size(restart->file->fs, restart->file->fd, &size) != ERR_OK || size < token->file_bytes)
        buf_printf(text, TIER_FILE_NAME " has been truncated");
    else if (fd < 0 || !restart_read_table(restart, fd))
        buf_printf(text, "it is unreadable, damaged or not from the last shutdown");
}

/* A new flash file has only its header. */
bool tier_restart_is_new(const struct tier_restart *restart) {
    uint64_t size;
    return io_fs_size(restart->file->fs, restart->file->fd, &size) != ERR_OK || size <= TIER_PAGE_BYTES;
}

static bool restart_on_locked(const struct tier_file_options *options, struct tier_file *file, char *why,
                              size_t why_size) {
    struct tier_restart *restart = options->restart;
    restart->file = file;
    restart->options = options;
    enum err e = restart_read_token(file->fs, file->fd, &restart->token);
    bool may_start = e == ERR_OK && restart->context.choose(restart->server, restart, why, why_size);
    restart->options = NULL;
    if (restart->table != NULL) {
        file->identity = restart->token.identity;
        file->region_bytes = restart->token.region_bytes;
    }
    if (e != ERR_OK)
        snprintf(why, why_size, "The flash file %.200s/" TIER_FILE_NAME " cannot be used: %s", options->dir,
                 err_explain(e));
    return may_start;
}

bool tier_restart_inspect(struct server *server, const struct tier_restart_context *context,
                          const struct tier_file_options *options, char *why, size_t why_size) {
    char path[PATH_MAX];
    struct tier_file file = {.fs = options->fs};
    struct tier_restart restart = {.server = server, .file_bytes = options->bytes, .context = *context};
    struct tier_file_options with_restart = *options;
    with_restart.restart = &restart;
    if (snprintf(path, sizeof path, "%s/" TIER_FILE_NAME, options->dir) >= (int)sizeof path ||
        io_fs_open(file.fs, path, O_RDONLY | O_NONBLOCK, 0, &file.fd) != ERR_OK) {
        restart.file = &file;
        file.fd = -1;
        return context->choose(server, &restart, why, why_size); /* as for a new file, which has no token */
    }
    bool may_start = restart_on_locked(&with_restart, &file, why, why_size);
    io_fs_close(file.fs, file.fd);
    mem_free(restart.table);
    return may_start;
}

static void restart_hold_regions(const struct tier_restart *restart) {
    struct tier_file *file = restart->file;
    for (uint32_t i = 0; i < restart_region_count(&restart->token); i++) {
        const struct restart_region *saved = &restart->table->regions[i];
        if (saved->end_bytes == 0)
            continue;
        atomic_store(&file->regions[i].use, TIER_PIN); /* I2 */
        atomic_store(&file->regions[i].workers, 1);
        atomic_store(&file->regions[i].generation, saved->generation);
        atomic_store(&file->regions[i].end_bytes, saved->end_bytes);
        atomic_store(&file->regions[i].record_bytes, saved->record_bytes);
        atomic_fetch_sub(&file->free_count, 1);
    }
    atomic_store(&file->generation,
                 restart->token.generation + (uint32_t)(server_random() % RESTART_GENERATIONS_SKIPPED_MAX));
    for (uint32_t db = 0; db < restart->token.db_end; db++)
        atomic_store(&file->next_db[db], restart_next_dbs(&restart->token, restart->table)[db]);
    for (const struct tier_split_head *head = NULL; (head = restart_next_split(restart, head)) != NULL;)
        must(tier_split_add(file, *head, (const struct tier_piece *)(head + 1)) != 0);
}

/* The checksum of the RDB part is known only after its last stub. Until then, damage must not overflow a use count. */
bool tier_restart_has_location(const struct tier_restart *restart, uint64_t location) {
    if (restart == NULL)
        return false;
    struct tier_file *file = restart->file;
    if (tier_location_is_split(location)) {
        const struct tier_split *split = tier_split_find(file, location);
        return split != NULL && (uint32_t)atomic_load(&split->use) == 0;
    }
    uint64_t offset = tier_location_offset(location), bytes = tier_location_bytes(location);
    uint64_t index = offset / file->region_bytes;
    return index < restart_region_count(&restart->token) && bytes > TIER_RECORD_HEADER_BYTES &&
           bytes <= file->record_bytes_max &&
           offset % file->region_bytes + bytes <= restart->table->regions[index].end_bytes &&
           (uint32_t)atomic_load_explicit(&file->regions[index].use, memory_order_relaxed) <=
               2 * file->region_bytes;
}

struct tier_file *tier_restart__open(struct server *server, const struct tier_restart_context *context,
                                     struct tier_file_options options, char *why, size_t why_size) {
    if (context == NULL || options.dir == NULL)
        return tier_file_open(&options, why, why_size);
    struct tier_restart *restart = options.restart = mem_alloc(sizeof *restart);
    *restart = (struct tier_restart){.server = server, .file_bytes = options.bytes, .context = *context};
    options.on_locked = restart_on_locked;
    struct tier_file *file = tier_file_open(&options, why, why_size);
    if (file == NULL)
        tier_restart__free(restart);
    else if (restart->table != NULL)
        restart_hold_regions(restart);
    return file;
}

/* The regions that were open at the shutdown may hold the only room for survivors, so they become spares. */
enum err tier_restart_finish(struct tier_restart *restart) {
    if (restart == NULL)
        return ERR_OK;
    struct tier_file *file = restart->file;
    enum err e = restart_write_token(file, NULL); /* I1 */
    if (e != ERR_OK)
        return e;
    for (const struct tier_split_head *head = NULL; (head = restart_next_split(restart, head)) != NULL;)
        tier_split_release(file, tier_split_find(file, head->location), TIER_PIN);
    bool needs_spares = !tier_file_has_free(file, true);
    for (uint32_t i = 0; i < restart_region_count(&restart->token); i++) {
        uint32_t end_bytes = restart->table->regions[i].end_bytes;
        bool has_room = end_bytes + file->record_bytes_max <= file->region_bytes;
        if (end_bytes == 0 || (needs_spares && has_room && tier_file_put_spare(file, &file->regions[i])))
            continue;
        atomic_store(&file->regions[i].workers, 0); /* I2 */
        tier_file_release(file, &file->regions[i], TIER_PIN);
    }
    atomic_store(&file->ceiling_bytes, file->capacity_bytes);
    mem_free(restart->table);
    restart->table = NULL;
    return ERR_OK;
}

/* ---- stopping ---- */

enum err tier_restart_fault(const struct tier_restart *restart) {
    if (restart == NULL)
        return ERR_OK;
    if (atomic_load(&restart->file->faults[TIER_FAULT_WRITE]) != 0)
        return ERR_IO;
    return atomic_load(&restart->file->faults[TIER_FAULT_STALL]) != 0 ? ERR_STALLED : ERR_OK;
}

bool tier_restart_has_damage(const struct tier_restart *restart) {
    for (unsigned i = 0; restart != NULL && i < restart->server->shard_count; i++)
        if (restart->server->shards[i]->tier->health.unreadable.count != 0)
            return true;
    return false;
}

enum err tier_restart_begin_save(const struct tier_restart *restart) {
    if (restart == NULL)
        return ERR_OK;
    must(restart->table == NULL);
    for (unsigned i = 0; i < restart->server->shard_count; i++) {
        enum err e = tier_write__finish(restart->server->shards[i]->tier);
        if (e != ERR_OK)
            return e;
    }
    return ERR_OK;
}

enum err tier_restart_sync(const struct tier_restart *restart) {
    return restart != NULL ? io_fs_fsync(restart->file->fs, restart->file->fd) : ERR_OK; /* I1 */
}

static bool restart_is_db_used(const struct tier_restart *restart, int db) {
    for (unsigned i = 0; i < restart->server->shard_count; i++) {
        const struct keyspace *ks = engine_find_db(&restart->server->shards[i]->engine, db);
        if (ks != NULL && keyspace_count(ks) != 0)
            return true;
    }
    return tier_file_next_db(restart->file, db) != db;
}

/* Appends the split values that have a stub. */
static void restart_put_splits(const struct tier_file *file, struct buf *out) {
    const struct hashtable *table = &file->splits.values;
    for (const struct hashtable_node *n = hashtable_first(table); n != NULL; n = hashtable_next(table, n)) {
        const struct tier_split *split = CONTAINER_OF(n, const struct tier_split, node);
        if ((uint32_t)atomic_load(&split->use) == 0)
            continue;
        buf_put(out, &split->head, sizeof split->head);
        buf_put(out, split->pieces, split->head.piece_count * sizeof *split->pieces);
    }
}

enum err tier_restart_end_save(const struct tier_restart *restart, struct atomic_file *keys,
                               const struct keys_file_note *note) {
    const struct tier_file *file = restart->file;
    struct restart_token token = {
        .version = KEYS_FILE_VERSION,
        .generation = atomic_load(&file->generation),
        .identity = file->identity,
        .file_bytes = restart->file_bytes,
        .region_bytes = file->region_bytes,
        .db_end = (uint32_t)file->db_count,
        .note = *note,
    };
    while (token.db_end != 0 && !restart_is_db_used(restart, (int)token.db_end - 1))
        token.db_end--;
    struct buf splits = {0};
    restart_put_splits(file, &splits);
    token.splits_bytes = splits.len;
    struct restart_table *table = mem_zalloc(restart_table_bytes(&token));
    if (splits.len != 0)
        memcpy((char *)table + restart_table_bytes(&token) - splits.len, splits.ptr, splits.len);
    buf_deinit(&splits);
    table->rdb_crc = note->rdb_crc;
    for (uint32_t i = 0; i < file->region_count; i++) {
        const struct tier_region *region = &file->regions[i];
        if ((uint32_t)atomic_load(&region->use) != 0)
            table->regions[i] =
                (struct restart_region){atomic_load(&region->generation), atomic_load(&region->end_bytes),
                                        atomic_load(&region->record_bytes)};
    }
    for (uint32_t db = 0; db < token.db_end; db++)
        restart_next_dbs(&token, table)[db] = tier_file_next_db(file, (int)db);
    struct bytes data = bytes_of(table, restart_table_bytes(&token));
    token.table_checksum = keyhash_hash(data, token.identity);
    enum err e = io_fs_write(file->fs, keys->fd, data, note->rdb_bytes);
    mem_free(table);
    if (e == ERR_OK)
        e = atomic_file_commit(keys);
    return e == ERR_OK ? restart_write_token(file, &token) : e; /* I1 */
}
