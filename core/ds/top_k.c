/* top_k.c: a weighted Misra-Gries summary that drops items in batches.
 *
 * A stream can have far more distinct items than fit in memory, so the summary forgets light items and bounds the error
 * that this causes. Items lie in an array, indexed by an open-addressing table of twice the capacity. Each stored item
 * has an upper bound on its true weight: `weight` plus `missed`.
 *
 * When the array is full, the half with the lower bounds is dropped, and `floor` rises to the highest bound among the
 * dropped items. A new item may have been dropped before, with a weight of up to `floor`, so that becomes its `missed`.
 *
 *   I1  For a stored item, weight <= true weight <= weight + missed. For any other item, true weight <= floor.
 *   I2  Raising `floor` by d takes at least d * capacity / 2 of added weight, which gives the error bound. */
#include "core/ds/top_k.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"

#include <stdlib.h>

struct counter {
    uint64_t id;
    uint64_t weight;
    uint64_t missed; /* the value of `floor` when the item was stored */
    char *name;
    size_t name_bytes;
};

struct top_k {
    unsigned capacity;
    unsigned count;
    uint64_t floor;
    unsigned *index; /* 2 * capacity slots: 1 + a position in `counters`, or 0 */
    struct counter counters[];
};

struct top_k *top_k_new(unsigned capacity) {
    must(capacity >= 2);
    struct top_k *top = mem_alloc(sizeof *top + capacity * sizeof *top->counters);
    *top = (struct top_k){.capacity = capacity, .index = mem_zalloc(2 * sizeof *top->index * capacity)};
    return top;
}

void top_k_free(struct top_k *top) {
    if (!top)
        return;
    for (unsigned i = 0; i < top->count; i++)
        mem_free(top->counters[i].name);
    mem_free(top->index);
    mem_free(top);
}

/* The item's slot, or the empty one where it belongs. */
static unsigned *find_slot(struct top_k *top, uint64_t id) {
    size_t slots = 2 * (size_t)top->capacity, at = (size_t)((id >> 32) * slots >> 32);
    while (top->index[at] && top->counters[top->index[at] - 1].id != id)
        at = at + 1 < slots ? at + 1 : 0;
    return &top->index[at];
}

static int compare_bounds(const void *left, const void *right) {
    const struct counter *a = left, *b = right;
    uint64_t x = a->weight + a->missed, y = b->weight + b->missed;
    return (x < y) - (x > y);
}

static void drop_lighter_half(struct top_k *top) {
    qsort(top->counters, top->count, sizeof *top->counters, compare_bounds);
    unsigned kept = top->count / 2;
    top->floor = top->counters[kept].weight + top->counters[kept].missed; /* I1 */
    while (top->count > kept)
        mem_free(top->counters[--top->count].name);
    memset(top->index, 0, 2 * sizeof *top->index * top->capacity);
    for (unsigned i = 0; i < kept; i++)
        *find_slot(top, top->counters[i].id) = i + 1;
}

void top_k_add(struct top_k *top, struct top_k_item item) {
    unsigned *slot = find_slot(top, item.id);
    if (*slot) {
        top->counters[*slot - 1].weight += item.weight;
        return;
    }
    if (top->count == top->capacity) {
        drop_lighter_half(top);
        slot = find_slot(top, item.id);
    }
    size_t bytes = MIN_OF(item.name.len, TOP_K_NAME_BYTES_MAX);
    char *name = mem_alloc(bytes + 1);
    if (bytes)
        memcpy(name, item.name.ptr, bytes);
    top->counters[top->count++] = (struct counter){item.id, item.weight, top->floor, name, bytes};
    *slot = top->count;
}

unsigned top_k_list(const struct top_k *top, unsigned count_max, struct top_k_item *items_out) {
    unsigned count = 0;
    for (const struct counter *c = top->counters; c < top->counters + top->count; c++) {
        unsigned at = count;
        count += count < count_max;
        for (; at > 0 && items_out[at - 1].weight < c->weight; at--)
            if (at < count)
                items_out[at] = items_out[at - 1];
        if (at < count)
            items_out[at] = (struct top_k_item){c->id, c->weight, bytes_of(c->name, c->name_bytes)};
    }
    return count;
}
