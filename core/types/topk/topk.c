/* topk.c: finding the k most frequent items of a stream in fixed memory.
 *
 * Two arrays work together. The *cells* estimate counts. They form `depth` rows of `width`, and an item has one cell in
 * each row: the column is its hash, with the row's number as the seed, modulo the width. A cell counts for only one
 * item, which it identifies by a fingerprint. Another item that lands on the cell decrements the count with probability
 * decay^count, and takes the cell over when the count reaches 0. Frequent items therefore keep their cells, and rare
 * ones lose them. The *leaders* are a min-heap of the k items with the highest estimates, with their names.
 *
 * Example: after TOPK.RESERVE hot 2 8 1 0.9, a cell holds (a, 3). Adding b, which has the same column, lowers that to
 * (a, 2) with probability 0.9^3 = 73 %. Had the count been 100, the probability would be 0.003 %. Once b has a cell,
 * and its count there reaches that of the heap's root, b replaces the root. TOPK.ADD then returns the expelled name.
 *
 * As in Redis, a leader whose estimate falls does not move up, so the heap is only approximately ordered. The order
 * only serves to choose the item to expel.
 *
 *   I1  A leader's name is replaced but never changed in place, so a snapshot reads it without a copy. The names count
 *       in sketch.bytes.
 *   I2  The cells are whole rows, and neither k nor the depth is 0.
 *   I3  Random numbers depend only on the item and on topk.draws, so a replica that repeats a command gets the same
 *       value. */
#include "core/types/topk/topk.h"

#include "core/base/digest/murmur.h"

#include <math.h>

enum {
    FINGERPRINT_SEED = 1919,
    /* The shortest run of decrements that skip_run applies at once. With a decay of 0.9 or less, no increment is
     * expected to cause so many. */
    RUN_MIN = 128,
};

struct topk *topk_new(struct sketch_array cells, struct sketch_array leaders, uint32_t width, double decay) {
    struct topk init = {.sketch.part_bytes = sizeof cells,
                        .decay = decay,
                        .k = (uint32_t)(leaders.len / sizeof(struct topk_leader)),
                        .width = width,
                        .sketch.depth = (uint32_t)(cells.len / sizeof(struct topk_cell) / width)};
    struct topk *t = sketch_new(&init, sizeof init);
    sketch_push(&t->sketch, &cells);
    sketch_push(&t->sketch, &leaders);
    return t;
}

uint32_t topk_fingerprint(struct bytes item) {
    return murmur_32(item, FINGERPRINT_SEED);
}

/* ---- the cells ---- */

static inline size_t cell_offset(const struct topk *t, struct bytes item, uint32_t row) {
    return ((size_t)row * t->width + murmur_32(item, row) % t->width) * sizeof(struct topk_cell);
}

static double power(double base, uint32_t exponent) {
    double result = 1;
    for (; exponent != 0; exponent >>= 1, base *= base)
        result *= exponent & 1 ? base : 1;
    return result;
}

/* The next pseudo-random number, uniform in [0, 1) (I3). */
static double draw(struct topk *t, uint32_t fingerprint) {
    uint64_t input = (uint64_t)fingerprint << 32 | t->draws++;
    return (double)(murmur_64(bytes_of(&input, sizeof input), 0) >> 11) * 0x1p-53;
}

/* A shortcut for a large increment with a decay near 1, which would decrement a cell thousands of times. Applies the
 * longest run of 2^n decrements that *units is expected to pay for, without emptying the cell, and subtracts the
 * expected cost from *units. `chance` is the probability of the first decrement. Returns false, changing nothing, if
 * the run would be too short for randomness to average out. */
static bool skip_run(double decay, double chance, struct topk_cell *cell, uint32_t *units) {
    double cost = 1, budget = *units * chance; /* in multiples of the cost of the first decrement */
    uint32_t run = 1;
    for (; run <= (cell->count - 1) / 2 && cost * (1 + decay) <= budget; run *= 2, decay *= decay)
        cost *= 1 + decay;
    if (run < RUN_MIN)
        return false;
    cell->count -= run;
    *units -= (uint32_t)fmin(round(cost / chance), *units);
    return true;
}

/* Applies an increment of `units` to a cell that belongs to another item. Each unit decrements the cell with
 * probability decay^count. The unit that empties the cell, and all remaining units, count for the new item. The number
 * of units before the next decrement has a geometric distribution, so one random number determines it. */
static void collide(struct topk *t, struct topk_cell *cell, uint32_t fingerprint, uint32_t units) {
    while (units > 0) {
        double chance = power(t->decay, cell->count);
        if (units >= RUN_MIN && cell->count > RUN_MIN && skip_run(t->decay, chance, cell, &units))
            continue;
        double drawn = draw(t, fingerprint);
        if (drawn >= chance) {
            double misses = units > 1 && chance > 0 ? log1p(-drawn) / log1p(-chance) : units;
            if (misses >= units)
                return;
            units -= (uint32_t)misses;
        }
        if (--cell->count == 0) {
            *cell = (struct topk_cell){fingerprint, units};
            return;
        }
        units--;
    }
}

uint32_t topk_add(struct topk *t, struct bytes item, uint32_t increment) {
    struct sketch_array cells = sketch_array(&t->sketch, TOPK_CELLS);
    uint32_t fingerprint = topk_fingerprint(item), most = 0;
    for (uint32_t row = 0; row < t->sketch.depth; row++) {
        struct topk_cell *cell = sketch_edit(&t->sketch, cells, cell_offset(t, item, row), sizeof *cell);
        if (cell->count == 0)
            *cell = (struct topk_cell){fingerprint, increment};
        else if (cell->fingerprint == fingerprint)
            cell->count = increment < UINT32_MAX - cell->count ? cell->count + increment : UINT32_MAX;
        else
            collide(t, cell, fingerprint, increment);
        if (cell->fingerprint == fingerprint && cell->count > most)
            most = cell->count;
    }
    return most;
}

/* ---- the heap ---- */

static struct topk_leader *edit_leader(struct topk *t, size_t index) {
    return sketch_edit(&t->sketch, sketch_array(&t->sketch, TOPK_LEADERS), index * sizeof(struct topk_leader),
                       sizeof(struct topk_leader));
}

/* Returns the item's index in the heap, or k if it is not a leader. */
static uint32_t find_leader(const struct topk *t, struct bytes item, uint32_t fingerprint) {
    const struct topk_leader *heap = topk_leaders(t);
    for (uint32_t i = t->k; i-- > 0;) /* the frequent ones are near the end */
        if (heap[i].fingerprint == fingerprint && heap[i].name != NULL &&
            bytes_equal(flat_view(heap[i].name), item))
            return i;
    return t->k;
}

/* Moves the leader at `start` down the heap. It passes a child with an equal count only in the first step, which gives
 * the same order of ties as Redis. */
static void sift_down(struct topk *t, size_t start) {
    const struct topk_leader *heap = topk_leaders(t);
    struct topk_leader moving = heap[start];
    size_t at = start;
    for (size_t child; (child = 2 * at + 1) < t->k; at = child) {
        child += child + 1 < t->k && heap[child + 1].count < heap[child].count;
        if (heap[child].count > moving.count || (heap[child].count == moving.count && at != start))
            break;
        *edit_leader(t, at) = heap[child];
    }
    *edit_leader(t, at) = moving;
}

void topk_put_leader(struct topk *t, uint32_t index, struct bytes item, struct topk_cell cell) {
    struct topk_leader *leader = edit_leader(t, index);
    if (leader->name != NULL) {
        t->sketch.bytes -= mem_usable(leader->name);
        cow_free(&t->sketch.cow, leader->name);
    }
    *leader = (struct topk_leader){flat_new_copy(item), cell.fingerprint, cell.count};
    cow_note_new(&t->sketch.cow, leader->name);
    t->sketch.bytes += mem_usable(leader->name); /* I1 */
}

bool topk_rank(struct topk *t, struct bytes item, uint32_t count, int64_t *visits,
               void (*on_expel)(void *ctx, struct bytes item), void *ctx) {
    const struct topk_leader *least = topk_leaders(t);
    if (count < least->count)
        return false;
    uint32_t fingerprint = topk_fingerprint(item), index = find_leader(t, item, fingerprint);
    *visits += index < t->k ? t->k - index : t->k;
    if (index < t->k) {
        edit_leader(t, index)->count = count;
        sift_down(t, index);
        return false;
    }
    bool is_expelling = least->name != NULL;
    if (is_expelling)
        on_expel(ctx, flat_view(least->name));
    topk_put_leader(t, 0, item, (struct topk_cell){fingerprint, count});
    sift_down(t, 0);
    return is_expelling;
}

bool topk_has(const struct topk *t, struct bytes item) {
    return find_leader(t, item, topk_fingerprint(item)) < t->k;
}

/* The estimate is the highest count among the cells that the item owns. If the item is a leader but that count is below
 * the count of the heap's root, the result is 0. */
uint32_t topk_count(const struct topk *t, struct bytes item) {
    struct sketch_array cells = sketch_array(&t->sketch, TOPK_CELLS);
    uint32_t fingerprint = topk_fingerprint(item), most = 0;
    for (uint32_t row = 0; row < t->sketch.depth; row++) {
        const struct topk_cell *cell = (const void *)(cells.data + cell_offset(t, item, row));
        if (cell->fingerprint == fingerprint && cell->count > most)
            most = cell->count;
    }
    return most < topk_leaders(t)->count && find_leader(t, item, fingerprint) < t->k ? 0 : most;
}

/* ---- value_ops: the operations of a sketch, extended to the leaders' names ---- */

static bool ops_free_step(void *object, uint8_t encoding, struct budget *budget) {
    struct topk *t = object;
    if (cow_abandon(&t->sketch.cow))
        return true;
    for (; t->k > 0; budget_charge(budget, BUDGET_BLOCK_WORK)) {
        if (!budget_has_left(budget))
            return false;
        mem_free(topk_leaders(t)[--t->k].name);
    }
    sketch_free(t, encoding);
    return true;
}

static void ops_free(void *object, uint8_t encoding) {
    (void)ops_free_step(object, encoding, BUDGET_UNLIMITED);
}

static size_t ops_free_effort(const void *object, uint8_t encoding) {
    return sketch_free_effort(object, encoding) + ((const struct topk *)object)->k;
}

static bool ops_defrag(void **object, uint8_t encoding, struct value_cursor *cursor,
                       struct mem_defrag *defrag) {
    if (!sketch_defrag(object, encoding, cursor, defrag))
        return false;
    struct topk *t = *object;
    while (cursor->at[1] < t->k) {
        struct topk_leader *leader = edit_leader(t, cursor->at[1]++);
        leader->name = mem_defrag(defrag, leader->name);
        if (!budget_has_left(defrag->budget))
            break;
    }
    return cursor->at[1] >= t->k;
}

static void *ops_dup(const void *object, uint8_t encoding) {
    struct topk *t = sketch_dup(object, encoding);
    for (uint32_t i = 0; t != NULL && i < t->k; i++) {
        struct topk_leader *leader = edit_leader(t, i);
        if (leader->name == NULL)
            continue;
        leader->name = flat_dup(leader->name);
        t->sketch.bytes += mem_usable(leader->name);
    }
    return t;
}

static void ops_check(const void *object, [[maybe_unused]] uint8_t encoding) {
    const struct topk *t = object;
    size_t name_bytes = 0;
    for (uint32_t i = 0; i < t->k; i++)
        name_bytes += topk_leaders(t)[i].name != NULL ? mem_usable(topk_leaders(t)[i].name) : 0;
    sketch_check(&t->sketch, name_bytes);    /* I1 */
    must(t->k != 0 && t->sketch.depth != 0); /* I2 */
    must(t->decay > 0 && t->decay <= 1);
    must(sketch_array(&t->sketch, TOPK_CELLS).len ==
         (size_t)t->width * t->sketch.depth * sizeof(struct topk_cell));
}

const struct value_ops topk_value_ops = {
    .free = ops_free,
    .free_step = ops_free_step,
    .bytes = sketch_bytes,
    .free_effort = ops_free_effort,
    .defrag = ops_defrag,
    .dup = ops_dup,
    .cow = sketch_cow,
    .check = ops_check,
};
