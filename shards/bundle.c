/* bundle.c: collecting commands, and finding out where they can run together.
 *
 * The plan looks at scopes, as the router does for single commands. The cheapest place that can reach everything is
 * taken: one owner, else lent keys, else all shards. */
#include "shards/bundle.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/num.h"
#include "core/cmd/generic/sort_plan.h"
#include "shards/himport.h"
#include "shards/server.h"
#include "shards/watch.h"

struct bundle *bundle_new(void) {
    return mem_zalloc(sizeof(struct bundle));
}

void bundle_free(struct bundle *bundle) {
    for (unsigned i = 0; i < bundle->count; i++)
        mem_free(bundle->items[i].argv);
    for (unsigned i = 0; i < bundle->watched.count; i++)
        mem_free((void *)(uintptr_t)bundle->watched.places[i].name.ptr);
    key_list_deinit(&bundle->watched);
    key_list_deinit(&bundle->keys);
    mem_free(bundle->items);
    mem_free(bundle);
}

void bundle_add(struct bundle *bundle, const struct command *command, int argc, const struct bytes *argv) {
    if (bundle->count == bundle->cap) {
        bundle->cap = bundle->cap ? bundle->cap * 2 : 8;
        bundle->items = mem_realloc(bundle->items, bundle->cap * sizeof *bundle->items);
    }
    struct bytes *copy = request_copy_args(argc, argv);
    bundle->items[bundle->count++] = (struct bundle_item){command, argc, copy};
    bundle->bytes += mem_usable(copy);
    bundle->flags |= command->flags;
}

/* Messages are delivered by who runs the bundle; listeners elsewhere need all shards. */
static enum bundle_place bundle_message_place(const struct shard *shard, const struct bundle_item *item) {
    struct shard_set listening;
    unsigned count = pubsub_find_shards(shard, item->command, item->argv[1], &listening);
    if (count == 0)
        return BUNDLE_WHOLE;
    return count == 1 && shard_set_has(&listening, shard->index) ? BUNDLE_LENT : BUNDLE_EVERYWHERE;
}

static enum bundle_place bundle_item_place(struct shard *shard, const struct bundle_item *item) {
    if (scripting_reach(shard, item->command, item->argc, item->argv, NULL) != SCRIPTING_DECLARED)
        return BUNDLE_EVERYWHERE; /* it cannot be run again from the middle of a transaction */
    if (himport_is_set(item->command))
        return BUNDLE_LENT;
    switch ((enum command_scope)item->command->scope) {
    case SCOPE_KEY:
    case SCOPE_SPLIT:
    case SCOPE_LEND:
        return sort_plan_has_patterns(item->command, item->argc, item->argv) ? BUNDLE_EVERYWHERE
                                                                             : BUNDLE_WHOLE;
    case SCOPE_CONN: return command_queries_all_shards(item->command) ? BUNDLE_EVERYWHERE : BUNDLE_LENT;
    case SCOPE_SUBSCRIBERS: return bundle_message_place(shard, item);
    case SCOPE_ALL:
    case SCOPE_NODE:
    case SCOPE_MULTI: break;
    }
    return BUNDLE_EVERYWHERE;
}

enum bundle_place bundle_plan(struct bundle *bundle, struct shard *shard, unsigned *owner_out) {
    const struct server *server = shard->server;
    enum bundle_place place = BUNDLE_WHOLE;
    int64_t db = bundle->db;
    for (unsigned i = 0; i < bundle->count; i++) {
        const struct bundle_item *item = &bundle->items[i];
        enum bundle_place own = bundle_item_place(shard, item);
        place = own > place ? own : place;
        int64_t wish;
        if (item->command->id == COMMAND_SELECT && num_parse_int(item->argv[1], &wish) && wish >= 0 &&
            wish < shard->engine.db_count)
            db = wish;
        key_list_add_command(&bundle->keys, server, item->command, item->argc, item->argv, (int)db);
    }
    for (unsigned i = 0; i < bundle->watched.count; i++)
        key_list_add(&bundle->keys, server, bundle->watched.places[i].name, bundle->watched.places[i].db);
    bool is_one = key_list_has_one_owner(&bundle->keys, owner_out);
    if (bundle->keys.count == 0)
        *owner_out = shard->index;
    if (server->shard_count == 1 || (is_one && place == BUNDLE_WHOLE))
        return BUNDLE_WHOLE;
    if (place != BUNDLE_EVERYWHERE && is_one && *owner_out == shard->index)
        return BUNDLE_WHOLE; /* connection and keys are at home */
    return place == BUNDLE_EVERYWHERE ? BUNDLE_EVERYWHERE : BUNDLE_LENT;
}

struct bundle *bundle_of(int argc, const struct bytes *argv) {
    struct bundle *bundle;
    must(argc == 2 && argv[1].len == sizeof bundle);
    memcpy(&bundle, argv[1].ptr, sizeof bundle);
    return bundle;
}

unsigned bundle_key_hashes(const struct bundle *bundle, uint64_t seed, uint64_t *hashes, unsigned max) {
    for (unsigned i = 0; i < bundle->keys.count && i < max; i++)
        hashes[i] = keyhash_hash(bundle->keys.places[i].name, seed);
    return bundle->keys.count;
}

bool bundle_take_marks(const struct bundle *bundle, struct shard *shard) {
    bool is_clean = true;
    for (unsigned i = 0; i < bundle->watched.count; i++) {
        const struct key_place *place = &bundle->watched.places[i];
        if (place->owner != shard->index)
            continue;
        uint64_t hash = keyhash_hash(place->name, shard->engine.hash_seed);
        is_clean &= watch_take(shard, bundle->watcher, place->db, place->name, hash);
    }
    return is_clean;
}
