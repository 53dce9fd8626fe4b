/* dynarray.h: a growable array whose items have a type.
 *
 *     struct point_array DYNARRAY(struct point);     a named type, for parameters and results
 *     struct DYNARRAY(int64_t) times = {0};          a variable or a field; all zeros is an empty array
 *
 *     DYNARRAY_PUSH(&times, now_ms);
 *     for (size_t i = 0; i < times.count; i++)
 *         use(times.items[i]);
 *     DYNARRAY_DEINIT(&times);
 *
 * Read and change `items` directly, and lower `count` to drop items from the end. The array owns its block, but not
 * what its items point to. Adding items may move the block, which invalidates pointers into it.
 *
 * It grows like a struct buf, counts towards maxmemory in the same layers (buf.h), and aborts when out of memory.
 * It is not thread-safe. The macros evaluate `array` several times, and their other arguments once. */
#pragma once

#include "core/base/buf.h"

#define DYNARRAY(type)                                                                                       \
    {                                                                                                        \
        type *items;     /* NULL until the array first grows */                                              \
        size_t count;    /* items in use */                                                                  \
        size_t capacity; /* items that fit into the block */                                                 \
    }

/* Appends `more` items without initialising them, and evaluates to a pointer to the first of them. */
#define DYNARRAY_EXTEND(array, more)                                                                         \
    __extension__({                                                                                          \
        size_t dynarray__more = (more);                                                                      \
        if (UNLIKELY((array)->capacity - (array)->count < dynarray__more))                                   \
            (array)->items = dynarray__grow((array)->items, sizeof *(array)->items, (array)->count,          \
                                            dynarray__more, &(array)->capacity, BUF_IS_COUNTED);             \
        (array)->count += dynarray__more;                                                                    \
        dynarray__more == 0 ? (array)->items : (array)->items + ((array)->count - dynarray__more);           \
    })

/* Appends one item. It is computed before the array grows, so the expression may read the array or push to it. */
#define DYNARRAY_PUSH(array, ...)                                                                            \
    do {                                                                                                     \
        typeof(*(array)->items) dynarray__item = __VA_ARGS__;                                                \
        *DYNARRAY_EXTEND(array, 1) = dynarray__item;                                                         \
    } while (0)

/* The last item of an array that is not empty, as an lvalue. DYNARRAY_POP also removes it. */
#define DYNARRAY_LAST(array) ((array)->items[dynarray__last((array)->count)])
#define DYNARRAY_POP(array)  ((array)->items[(array)->count = dynarray__last((array)->count)])

/* Removes the first `dropped` items, and moves the others to the front. */
#define DYNARRAY_DROP_FRONT(array, dropped)                                                                  \
    ((void)((array)->count =                                                                                 \
                dynarray__drop_front((array)->items, sizeof *(array)->items, (array)->count, dropped)))

/* Grows the block to exactly `total` items if it is smaller. Use it when the final count is known. */
#define DYNARRAY_RESERVE(array, total)                                                                       \
    ((void)((array)->items = dynarray__reserve((array)->items, sizeof *(array)->items, total,                \
                                               &(array)->capacity, BUF_IS_COUNTED)))

/* Frees the block. The array is empty and usable afterwards. */
#define DYNARRAY_DEINIT(array)                                                                               \
    ((void)(dynarray__free((array)->items), (array)->items = NULL, (array)->count = (array)->capacity = 0))

static inline size_t dynarray__last(size_t count) {
    dcheck(count > 0);
    return count - 1;
}

static inline size_t dynarray__drop_front(void *items, size_t item_bytes, size_t count, size_t dropped) {
    must(dropped <= count);
    if (dropped != 0 && dropped != count)
        memmove(items, (char *)items + dropped * item_bytes, (count - dropped) * item_bytes);
    return count - dropped;
}

/* The slow paths of the macros. They return the new block and update `*capacity`. */
void *dynarray__grow(void *items, size_t item_bytes, size_t count, size_t more, size_t *capacity,
                     bool is_counted);
void *dynarray__reserve(void *items, size_t item_bytes, size_t total, size_t *capacity, bool is_counted);
void dynarray__free(void *items);
