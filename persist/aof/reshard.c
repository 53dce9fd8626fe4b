/* reshard.c: moves entries by pointer, through one list per source thread and target engine.
 *   I1  An entry is in exactly one of: its source table, a list, its target table. */
#include "persist/aof/reshard.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/exec/cold_pin.h"
#include "core/exec/databases.h"
#include "core/value/hash.h"

enum { MOVE_SCAN_KEYS = 256, MOVE_KEY_WORK = 100 };

struct move_item {
    struct entry *entry;
    uint64_t hash;
    int db;
    struct cold_pin pin;
};

struct move_list {
    struct move_item *items;
    size_t count;
    size_t cap;
};

struct reshard {
    struct engine **from;
    struct engine **to;
    unsigned from_count;
    unsigned to_count;
    unsigned threads;
    struct move_list *lists; /* threads * to_count */
};

struct reshard *reshard_new(struct engine **from, unsigned from_count, struct engine **to, unsigned to_count,
                            unsigned threads) {
    struct reshard *move = mem_zalloc(sizeof *move);
    *move = (struct reshard){from, to, from_count, to_count, threads, NULL};
    move->lists = mem_zalloc((size_t)threads * to_count * sizeof *move->lists);
    return move;
}

void reshard_free(struct reshard *move) {
    for (size_t i = 0; i < (size_t)move->threads * move->to_count; i++)
        mem_free(move->lists[i].items);
    mem_free(move->lists);
    mem_free(move);
}

static void move_add(struct move_list *list, const struct move_item *item) {
    if (list->count == list->cap) {
        list->cap = list->cap ? list->cap * 2 : 1024;
        list->items = mem_realloc(list->items, list->cap * sizeof *list->items);
    }
    list->items[list->count++] = *item;
}

/* Context for the scan of one table. */
struct move_walk {
    struct reshard *move;
    unsigned thread;
    int db;
};

static void move_visit(void *ctx, struct entry *e, uint64_t hash) {
    struct move_walk *walk = ctx;
    unsigned to = placement_owner(&walk->move->to[0]->placement, entry_key(e));
    struct move_item item = {.entry = e, .hash = hash, .db = walk->db};
    move_add(&walk->move->lists[(size_t)walk->thread * walk->move->to_count + to], &item);
}

/* A table must not change during a scan, so entries are listed first and removed afterwards. */
static void move_take_db(struct reshard *move, unsigned thread, struct engine *engine, int db,
                         struct budget *budget) {
    struct keyspace *ks = engine_find_db(engine, db);
    if (!ks)
        return;
    struct move_list *lists = &move->lists[(size_t)thread * move->to_count];
    size_t *before = mem_alloc(move->to_count * sizeof *before);
    for (unsigned to = 0; to < move->to_count; to++)
        before[to] = lists[to].count;
    struct move_walk walk = {move, thread, db};
    for (uint64_t at = 0; at != KEYSPACE_POSITION_END;) {
        at = keyspace_scan(ks, at, MOVE_SCAN_KEYS, (struct keyspace_visitor){move_visit, &walk});
        (void)budget_spend(budget, MOVE_SCAN_KEYS * MOVE_KEY_WORK);
    }
    for (unsigned to = 0; to < move->to_count; to++)
        for (size_t i = before[to]; i < lists[to].count; i++) {
            struct move_item *item = &lists[to].items[i];
            item->pin = cold_pin(engine, item->entry);
            struct entry *taken = keyspace_take(ks, entry_key(item->entry), item->hash);
            must(taken == item->entry); /* I1 */
            (void)budget_spend(budget, MOVE_KEY_WORK);
        }
    mem_free(before);
}

void reshard_take(struct reshard *move, unsigned thread, struct budget *budget) {
    for (unsigned k = thread; k < move->from_count; k += move->threads)
        for (int db = 0; db < move->from[k]->db_count; db++)
            move_take_db(move, thread, move->from[k], db, budget);
}

void reshard_put(struct reshard *move, unsigned thread, struct budget *budget) {
    for (unsigned k = thread; k < move->to_count; k += move->threads)
        for (unsigned t = 0; t < move->threads; t++) {
            struct move_list *list = &move->lists[(size_t)t * move->to_count + k];
            for (size_t i = 0; i < list->count; i++) {
                hash_adopt(list->items[i].entry, databases_hash_names(move->to[k], list->items[i].db));
                keyspace_put(engine_get_db(move->to[k], list->items[i].db), list->items[i].hash,
                             list->items[i].entry);
                cold_unpin(move->to[k], list->items[i].pin);
                (void)budget_spend(budget, MOVE_KEY_WORK);
            }
        }
}
