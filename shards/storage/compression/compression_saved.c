/* compression_saved.c: writes and checks the fields. */
#include "shards/storage/compression/compression_saved.h"

#include "core/base/keyhash.h"
#include "shards/runtime/server.h"
#include "shards/storage/compression/dictionaries.h"

struct saved_head {
    uint64_t checksum;
    uint32_t method, db;
};

static_assert(sizeof(struct saved_head) == 16, "the struct is the format");

static uint64_t field_checksum(struct bytes field) {
    return keyhash_hash(bytes_of(field.ptr + sizeof(uint64_t), field.len - sizeof(uint64_t)), 0);
}

static void note_method(void *methods, struct entry *e, [[maybe_unused]] uint64_t hash) {
    *(uint64_t *)methods |= UINT64_C(1) << entry_method(e);
}

/* The counts of uses cannot tell, because they include the flushed keys that are not freed yet. */
uint64_t compression_saved_methods(const struct server *server) {
    uint64_t flushed = atomic_load(&server->dictionaries->flushed), used = 0;
    for (unsigned i = 0; i < server->shard_count && flushed != 0; i++) {
        const struct engine *engine = &server->shards[i]->engine;
        for (int db = 0; db < engine->db_end; db++)
            if (engine->dbs[db] != NULL)
                keyspace_scan(engine->dbs[db], 0, SIZE_MAX, (struct keyspace_visitor){note_method, &used});
    }
    return ~flushed | used;
}

bool compression_saved_next(const struct server *server, uint64_t methods, unsigned *method,
                            struct buf *out) {
    const struct dictionary *slots = server->dictionaries->slots;
    while (++*method < METHOD_COUNT && (slots[*method].codec == NULL || !(methods >> *method & 1))) {
    }
    if (*method >= METHOD_COUNT)
        return false;
    out->len = 0;
    buf_put(out, &(struct saved_head){.method = *method, .db = (uint32_t)slots[*method].db},
            sizeof(struct saved_head));
    buf_put_bytes(out, compress_dictionary_content(slots[*method].codec));
    memcpy(out->ptr, &(uint64_t){field_checksum(buf_bytes(out))}, sizeof(uint64_t));
    return true;
}

/* A loader may read a file a second time, after it has flushed the keys of the first. */
bool compression_saved_restore(struct server *server, struct bytes field) {
    struct dictionaries *all = server->dictionaries;
    struct saved_head head;
    if (field.len <= sizeof head)
        return false;
    memcpy(&head, field.ptr, sizeof head);
    if (head.checksum != field_checksum(field) || head.method <= METHOD_PLAIN ||
        head.method >= METHOD_COUNT || head.db > INT32_MAX)
        return false;
    struct bytes content = bytes_of(field.ptr + sizeof head, field.len - sizeof head);
    pthread_mutex_lock(&all->mutex);
    struct compress_dictionary *codec = all->slots[head.method].codec;
    if (codec == NULL && (codec = compress_dictionary_new(content)) != NULL)
        (void)dictionaries_add(all, head.method, codec, (int)head.db, 0);
    bool is_restored = codec != NULL && bytes_equal(compress_dictionary_content(codec), content);
    if (is_restored)
        atomic_fetch_and(&all->flushed, ~(UINT64_C(1) << head.method));
    pthread_mutex_unlock(&all->mutex);
    return is_restored;
}

bool compression_saved_has_method(const struct server *server, unsigned method) {
    return method <= METHOD_PLAIN ||
           (method < METHOD_COUNT && server->dictionaries->slots[method].codec != NULL);
}
