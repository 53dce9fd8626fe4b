/* ts_merge.c: a binary heap, and beside it a plain list for the time that most series have next.
 *
 * The series of a group usually have the same times, because they are sampled together or aggregated into the same
 * buckets. They then leave in order and come back in order, so a list keeps them sorted for free. A sample that does
 * not fit the list goes to the heap, and takes the list's last item with it. That is the majority vote of Boyer and
 * Moore: even if a few series have other times, the list ends up with the time of the majority.
 *
 *   I1  The items of `current`, and those of `following`, have one time and are in the order of the series. */
#include "core/types/timeseries/ts_merge.h"

void ts_merge_init(struct ts_merge *merge, size_t series_count, bool is_reverse) {
    *merge = (struct ts_merge){.time = -1, .is_reverse = is_reverse};
    merge->heap.items = mem_alloc(3 * series_count * sizeof(struct ts_merge_item));
    merge->current.items = merge->heap.items + series_count;
    merge->following.items = merge->current.items + series_count;
}

void ts_merge_deinit(struct ts_merge *merge) {
    mem_free(merge->heap.items);
    *merge = (struct ts_merge){0};
}

static bool precedes(const struct ts_merge *merge, const struct ts_merge_item *a,
                     const struct ts_merge_item *b) {
    if (a->sample.time == b->sample.time)
        return a->series < b->series;
    return (a->sample.time < b->sample.time) != merge->is_reverse;
}

static void heap_push(struct ts_merge *merge, struct ts_merge_item item) {
    struct ts_merge_item *heap = merge->heap.items;
    size_t at = merge->heap.count++;
    for (; at != 0 && precedes(merge, &item, &heap[(at - 1) / 2]); at = (at - 1) / 2)
        heap[at] = heap[(at - 1) / 2];
    heap[at] = item;
}

static struct ts_merge_item heap_pop(struct ts_merge *merge) {
    struct ts_merge_item *heap = merge->heap.items;
    size_t count = --merge->heap.count, at = 0;
    struct ts_merge_item first = heap[0], moved = heap[count];
    for (size_t child; (child = 2 * at + 1) < count; at = child) {
        child += child + 1 < count && precedes(merge, &heap[child + 1], &heap[child]);
        if (!precedes(merge, &heap[child], &moved))
            break;
        heap[at] = heap[child];
    }
    heap[at] = moved;
    return first;
}

void ts_merge_add(struct ts_merge *merge, struct ts_merge_item item) {
    struct ts_merge_list *list = &merge->following;
    dcheck(list->items != NULL);
    const struct ts_merge_item *last = list->count != 0 ? &list->items[list->count - 1] : NULL;
    if (UNLIKELY(item.sample.time == merge->time)) { /* the times of several buckets can be INT64_MAX */
        heap_push(merge, item);
    } else if (last == NULL || (last->sample.time == item.sample.time && last->series < item.series)) {
        list->items[list->count++] = item; /* I1 */
    } else {
        heap_push(merge, list->items[--list->count]);
        heap_push(merge, item);
    }
}

bool ts_merge_advance(struct ts_merge *merge, int64_t *time_out) {
    must(merge->taken_count == merge->current.count);
    const struct ts_merge_item *listed = merge->following.count != 0 ? merge->following.items : NULL;
    const struct ts_merge_item *first = merge->heap.count != 0 ? merge->heap.items : NULL;
    if (listed != NULL && (first == NULL || precedes(merge, listed, first)))
        first = listed;
    *time_out = merge->time = first != NULL ? first->sample.time : -1;
    if (listed != NULL && listed->sample.time == merge->time) {
        struct ts_merge_item *unused = merge->current.items;
        merge->current = merge->following;
        merge->following = (struct ts_merge_list){unused, 0};
        merge->taken_count = 0;
    }
    return first != NULL;
}

bool ts_merge_take(struct ts_merge *merge, struct ts_merge_item *item_out) {
    const struct ts_merge_item *listed = &merge->current.items[merge->taken_count], *top = merge->heap.items;
    bool has_listed = merge->taken_count != merge->current.count;
    if (merge->heap.count != 0 && top->sample.time == merge->time &&
        (!has_listed || top->series < listed->series)) {
        *item_out = heap_pop(merge);
        return true;
    }
    *item_out = has_listed ? *listed : (struct ts_merge_item){0};
    merge->taken_count += has_listed;
    return has_listed;
}
