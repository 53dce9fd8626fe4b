/* key_claim.c: finds the values that a request or claim needs on a shard, and describes its charge for them. */
#include "shards/request/inflight/key_claim.h"

#include "core/base/keyhash.h"
#include "core/base/min_max.h"
#include "core/exec/cold.h"
#include "core/exec/lent.h"
#include "shards/request/inflight/fanout.h"
#include "shards/request/inflight/fanout_clock.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/request/inflight/request_keys.h"
#include "shards/request/waiting/cold_budget.h"

const struct entry *key_claim_find_entry(const struct shard *shard, const struct request *r, int db,
                                         struct bytes name) {
    const struct engine *engine = &shard->engine;
    const struct keyspace *ks = engine_find_db(engine, db);
    const struct entry *e =
        ks != NULL ? keyspace_find(ks, name, keyhash_hash(name, engine->hash_seed)) : NULL;
    if (e == NULL || !entry_is_expired(e, engine->now_ms) || (r->flags & REQUEST_FROM_PRIMARY))
        return e;
    if (!(r->flags & REQUEST_IS_PART) || r->to.fanout == NULL)
        return NULL;
    return entry_is_expired(e, fanout_clock_agree(&r->to.fanout->agreed_ms, engine->now_ms)) ? NULL : e;
}

ATTR_NOINLINE bool key_claim_search_request(const struct shard *shard, const struct request *r,
                                            key_claim_visitor *visitor, void *ctx) {
    bool is_ended = false;
    const struct entry *e;
    for (unsigned i = 0; r->multi != NULL && i < r->multi->keys.count && !is_ended; i++) {
        const struct key_ref *key = &r->multi->keys.items[i];
        if (key->needs_value && key->owner == shard->index &&
            (e = key_claim_find_entry(shard, r, key->db, key->name)) != NULL)
            is_ended = visitor(e, ctx);
    }
    if (r->multi != NULL || r->command->keyspec_count == 0 ||
        !cold_needs_values(r->command, r->argc, r->argv))
        return is_ended;
    if (r->command->scope == SCOPE_SPLIT) { /* this saves most of the time for a part with one key */
        for (int i = r->command->keys[0].first; i < r->argc && !is_ended; i += r->command->keys[0].step)
            if ((e = key_claim_find_entry(shard, r, r->db, r->argv[i])) != NULL)
                is_ended = visitor(e, ctx);
        return is_ended;
    }
    struct command_keys keys;
    command_keys_init(&keys);
    if (command_keys_find(r->command, r->argc, r->argv, &keys))
        for (int i = 0; i < cold_count_value_keys(r->command, keys.count) && !is_ended; i++)
            if ((e = key_claim_find_entry(shard, r, r->db, r->argv[keys.index[i]])) != NULL)
                is_ended = visitor(e, ctx);
    command_keys_deinit(&keys);
    return is_ended;
}

void key_claim_search(const struct shard *shard, const struct key_claim *claim, key_claim_visitor *visitor,
                      void *ctx) {
    if (claim->lent == NULL)
        (void)key_claim_search_request(shard, claim->request, visitor, ctx);
    for (unsigned i = 0; claim->lent != NULL && i < claim->lent_count; i++) {
        const struct lent_key *key = &claim->lent[i];
        const struct entry *e =
            key->needs_value ? key_claim_find_entry(shard, claim->request, key->db, key->key) : NULL;
        if (e != NULL && visitor(e, ctx))
            return;
    }
}

struct cold_charge key_claim_charge(const struct key_claim *claim) {
    const struct request *r = claim->request;
    struct fanout *fanout = claim->is_answered || claim->group != NULL ? NULL : r->to.fanout;
    return (struct cold_charge){
        .shard_count = fanout != NULL ? fanout->part_count : MAX_OF(claim->lender_count, 1),
        .group = fanout != NULL ? &fanout->claims : claim->group,
        .is_split_part = fanout != NULL,
        .may_be_refused = claim->group != NULL && claim->group->unfinished == NULL,
        .keeps_values = request_may_write(r) || claim->lent != NULL,
        .reader = claim->can_wait_for_client && !claim->is_answered ? r->to.conn : NULL,
        .position = r->to.position,
        .waiter = &claim->waiter};
}
