/* inbox.c: the inbox is a lock-free libck stack, taken as a whole and reversed.
 *
 * Pushes are totally ordered by their successful compare-and-swaps, and reversing the list restores that order.
 * There is no ABA problem because nodes are never popped individually. In a linked MPSC queue, a producer that
 * stalls between its exchange and its link store hides all later messages; here it delays nobody.
 *
 * The consumer must see the writes that filled a message: the push releases and the take acquires. ThreadSanitizer
 * does not see libck's fences, so this file annotates that ordering on the message's address. */
#include "shards/runtime/inbox.h"

#include "core/base/mem.h"
#include "shards/runtime/prefetch_write.h"
#include "shards/runtime/spin.h"

#include <ck_pr.h>
#include <ck_stack.h>

#if defined(__SANITIZE_THREAD__)
#define INBOX_TSAN 1
#elif defined(__has_feature)
#if __has_feature(thread_sanitizer)
#define INBOX_TSAN 1
#endif
#endif

#ifdef INBOX_TSAN
void __tsan_acquire(void *address);
void __tsan_release(void *address);
#define INBOX_RELEASE(address) __tsan_release(address)
#define INBOX_ACQUIRE(address) __tsan_acquire(address)
#else
#define INBOX_RELEASE(address) ((void)(address))
#define INBOX_ACQUIRE(address) ((void)(address))
#endif

/* The bounds of the backoff after a failed push, in calls of spin_pause. The longest wait must leave every other shard
 * time for one attempt. Otherwise an inbox that many senders reach at once accepts ever fewer pushes, until all shards
 * wait for it. */
enum { INBOX_BACKOFF_MIN = 32, INBOX_BACKOFF_MAX = 2048 };

struct inbox {
    _Alignas(CACHE_LINE_BYTES) struct ck_stack stack;
};

_Static_assert(offsetof(struct message, next) == 0, "a message is linked through its first field");
_Static_assert(sizeof(struct ck_stack_entry) == sizeof(struct message *), "and that field is a stack entry");

struct inbox *inbox_new(void) {
    struct inbox *inbox = mem_zalloc_aligned(sizeof *inbox, CACHE_LINE_BYTES);
    ck_stack_init(&inbox->stack);
    return inbox;
}

void inbox_free(struct inbox *inbox) {
    mem_free(inbox);
}

void inbox_prefetch(const struct inbox *inbox) {
    prefetch_write(inbox);
}

static bool inbox_try_push(struct inbox *inbox, struct message *message) {
    return ck_stack_trypush_upmc(&inbox->stack, (struct ck_stack_entry *)(void *)message);
}

/* Every failed attempt takes the cache line away from a producer that would have succeeded, so producers that collide
 * wait for a random time, which doubles. The message's address seeds the generator. */
ATTR_COLD static void inbox_retry_push(struct inbox *inbox, struct message *message) {
    uint64_t random = (uintptr_t)message;
    unsigned limit = INBOX_BACKOFF_MIN;
    do {
        random = random * UINT64_C(6364136223846793005) + 1;
        for (unsigned pauses = (unsigned)(random >> 40) % limit; pauses > 0; pauses--)
            spin_pause();
        limit = limit < INBOX_BACKOFF_MAX ? limit * 2 : limit;
        inbox_prefetch(inbox);
    } while (!inbox_try_push(inbox, message));
}

void inbox_push(struct inbox *inbox, struct message *message) {
    INBOX_RELEASE(message);
    ck_pr_fence_release(); /* libck's own fence orders earlier stores, but not loads */
    inbox_prefetch(inbox);
    if (UNLIKELY(!inbox_try_push(inbox, message)))
        inbox_retry_push(inbox, message);
    ck_pr_fence_atomic_load();
}

struct message *inbox_take(struct inbox *inbox) {
    if (inbox_is_empty(inbox))
        return NULL;
    struct message *newest = (struct message *)(void *)ck_stack_batch_pop_upmc(&inbox->stack);
    struct message *oldest = NULL;
    while (newest) {
        INBOX_ACQUIRE(newest);
        struct message *next = newest->next;
        newest->next = oldest;
        oldest = newest;
        newest = next;
    }
    return oldest;
}

bool inbox_is_empty(const struct inbox *inbox) {
    return ck_pr_load_ptr(&inbox->stack.head) == NULL;
}

#undef INBOX_TSAN
#undef INBOX_RELEASE
#undef INBOX_ACQUIRE
