/* report_queue.c: a count and a list of waiters for each kind of report.
 *
 *   I1  A queue exists while a report of its kind runs. Reports wait in it only while running_max run. */
#include "shards/request/inflight/report_queue.h"

#include "core/base/mem.h"
#include "shards/runtime/shard.h"

struct report_queue {
    struct link link; /* on the shard's report_queues */
    const void *kind;
    size_t running_count;
    struct link waiting; /* of struct report_waiter, oldest first */
};

static struct report_queue *queue_get(struct shard *shard, const void *kind) {
    LINK_FOR_EACH (struct report_queue, queue, &shard->report_queues, link)
        if (queue->kind == kind)
            return queue;
    struct report_queue *added = mem_zalloc_uncounted(sizeof *added);
    added->kind = kind;
    link_init_head(&added->waiting);
    link_push_back(&shard->report_queues, &added->link);
    return added;
}

bool report_queue_enter(struct shard *shard, const void *kind, size_t running_max,
                        struct report_waiter *waiter) {
    struct report_queue *queue = queue_get(shard, kind);
    if (queue->running_count >= running_max) {
        link_push_back(&queue->waiting, &waiter->link);
        return false;
    }
    dcheck(link_is_empty(&queue->waiting)); /* I1 */
    queue->running_count++;
    return true;
}

void report_queue_leave(struct shard *shard, const void *kind) {
    struct report_queue *queue = queue_get(shard, kind);
    must(queue->running_count > 0); /* I1 */
    struct report_waiter *next = LINK_POP(struct report_waiter, &queue->waiting, link);
    if (next != NULL) {
        next->start(shard, next);
    } else if (--queue->running_count == 0) {
        link_remove(&queue->link);
        mem_free(queue);
    }
}
