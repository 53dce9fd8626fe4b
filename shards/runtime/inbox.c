/* inbox.c: a lock-free libck stack, and a single-producer ring per lane (test/model/lanes.pml).
 *
 * The stack is taken as a whole and reversed, which restores the order of the successful compare-and-swaps. There is no
 * ABA problem because nodes are never popped individually. A producer that stalls delays nobody.
 *
 * A lane's *tail* counts its pushes, and its *head* counts the messages taken. Each is one byte, so one cache line has
 * the tails of 64 lanes, and the consumer compares eight at a time. Producers only write tails and slots, and the
 * consumer only reads them. It learns the addresses of all messages before it touches one, so their cache misses
 * overlap, which those of a linked list cannot.
 *
 * A take empties the stack, then the lanes, and gives the lanes' messages first (I2 of inbox.h). That alone would let a
 * lane overtake the stack:
 *
 *   producer   pushes A onto the stack            finds the stack empty, pushes B to its lane
 *   consumer                            takes A                                                takes B; gives B, A
 *
 * So the stack does not count as drained until the lanes have been read (is_taking).
 *
 * Memory order, with the instructions on aarch64:
 *
 *   order                                     so that                                         by
 *   filling a message, then its push          the consumer sees its contents                  dmb ishst, dmb ish
 *   reading a message, then pushing it back   a reply is not reused while it is read          dmb ish
 *   filling a slot, then the tail             the consumer sees both                          stlrb, ldar
 *   reading a slot, then reusing its credit   no slot is overwritten early                    the next push
 *   setting is_taking, then the exchange      who sees the empty stack sees the flag          dmb ish, ldar
 *   reading tails, then clearing is_taking    a take misses a reply that saw it cleared       stlrb, ldarb
 *
 * A tail is stored as a byte and loaded as part of an aligned word. C leaves that undefined, but x86-64 and aarch64
 * define it. A linked MPSC queue would not do for the stack: a producer that is preempted between swapping the tail and
 * linking hides later pushes.
 *
 * The lanes take 128 bytes per pair of shards, which is 8 MiB with 256 shards. They hold pointers: requests and replies
 * inside the ring would gain little, because the misses of different batches already overlap, and would lose where
 * moving a cache line is slow. A shard spins on its inbox only for outstanding replies. Spinning before every sleep
 * would cost CPU time under a light load.
 *
 * Letting more messages gather, by a minimum duration of an iteration or by never reading the inbox after the outbox
 * is pushed, gains little, and the latter is slower with skewed keys. On aarch64, Debian's libck emits all its
 * fences, and uses exclusive loads and stores instead of the atomic instructions of Armv8.1. */
#include "shards/runtime/inbox.h"

#include "core/base/mem.h"
#include "core/base/shard_set.h"
#include "core/base/sync.h"
#include "shards/runtime/spin.h"
#include "shards/runtime/yield.h"

#include <stdatomic.h>

/* The bounds of the backoff after a failed push, in calls of spin_pause. The longest wait must leave every other shard
 * time for one attempt. Otherwise an inbox that many senders reach at once accepts ever fewer pushes, until all shards
 * wait for it. */
enum { INBOX_BACKOFF_MIN = 32, INBOX_BACKOFF_MAX = 2048 };

enum { INBOX_WORD_LANES = sizeof(uint64_t), INBOX_WORDS_MAX = SHARDS_MAX / INBOX_WORD_LANES };
enum { INBOX_SLOTS_MAX = SHARDS_MAX * INBOX_LANE_SLOTS };

/* The tails of eight lanes. C does not define atomic accesses of mixed sizes, but x86-64 and aarch64 do. */
union inbox_tails {
    _Atomic uint8_t of[INBOX_WORD_LANES];
    _Atomic uint64_t all;
};

struct inbox {
    alignas(CACHE_LINE_BYTES) struct ck_stack stack;
    atomic_bool is_taking; /* the consumer has emptied the stack, and is reading the lanes */
    alignas(CACHE_LINE_BYTES) unsigned word_count; /* the entries of `heads` and `tails` in use */
    _Atomic uint64_t heads[INBOX_WORDS_MAX];       /* `tails` as of the last take */
    alignas(CACHE_LINE_BYTES) union inbox_tails tails[INBOX_WORDS_MAX];
    alignas(CACHE_LINE_BYTES) _Atomic(struct message *) slots[]; /* INBOX_LANE_SLOTS for each lane */
};

static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "the first lane of a word is its lowest byte");
static_assert(INBOX_SLOTS_MAX <= UINT16_MAX, "a slot's index fits in two bytes");
static_assert(offsetof(struct message, next) == 0, "a message is linked through its first field");
static_assert(sizeof(struct ck_stack_entry) == sizeof(struct message *), "and that field is a stack entry");

struct inbox *inbox_new(unsigned lane_count) {
    must(lane_count <= SHARDS_MAX);
    struct inbox *inbox = mem_zalloc_aligned(
        sizeof *inbox + sizeof *inbox->slots * INBOX_LANE_SLOTS * lane_count, CACHE_LINE_BYTES);
    inbox->word_count = (lane_count + INBOX_WORD_LANES - 1) / INBOX_WORD_LANES;
    return inbox;
}

void inbox_free(struct inbox *inbox) {
    mem_free(inbox);
}

void inbox_prefetch(const struct inbox *inbox) {
    prefetch_write(inbox);
}

void inbox_prefetch_lanes(const struct inbox *inbox) {
    prefetch_line(inbox->tails);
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
    } while (!sync_try_push(&inbox->stack, message));
}

void inbox_push(struct inbox *inbox, struct message *message) {
    inbox_prefetch(inbox);
    if (UNLIKELY(!sync_try_push(&inbox->stack, message)))
        inbox_retry_push(inbox, message);
    ck_pr_fence_atomic_load();
}

void inbox_push_lane(struct inbox *inbox, unsigned lane, uint8_t position, struct message *message) {
    /* The tail's release would suffice, but ThreadSanitizer pairs only accesses to the same address. */
    atomic_store_explicit(&inbox->slots[lane * INBOX_LANE_SLOTS + position % INBOX_LANE_SLOTS], message,
                          memory_order_release);
    atomic_store_explicit(&inbox->tails[lane / INBOX_WORD_LANES].of[lane % INBOX_WORD_LANES],
                          (uint8_t)(position + 1), memory_order_release);
}

bool inbox_is_stack_drained(const struct inbox *inbox) {
    return sync_is_empty(&inbox->stack, memory_order_acquire) &&
           !atomic_load_explicit(&inbox->is_taking, memory_order_acquire);
}

/* Gives the stack's messages, oldest first. */
static struct message *inbox_take_stack(struct inbox *inbox) {
    struct message *newest = sync_take_all(&inbox->stack);
    struct message *oldest = NULL;
    while (newest) {
        message_prefetch(newest);
        struct message *next = newest->next;
        newest->next = oldest;
        oldest = newest;
        newest = next;
    }
    return oldest;
}

/* The first word whose lanes have a message, or word_count. */
ATTR_HOT_INLINE size_t inbox_find_word(const struct inbox *inbox, size_t word_count) {
    size_t w = 0;
    while (w < word_count && atomic_load_explicit(&inbox->tails[w].all, memory_order_relaxed) ==
                                 atomic_load_explicit(&inbox->heads[w], memory_order_relaxed))
        w++;
    return w;
}

/* Advances the heads to the tails, from word `w` on. Gives the messages between them, followed by the list `first`. */
ATTR_NOINLINE static struct message *inbox_take_words(struct inbox *inbox, size_t w, struct message *first) {
    uint16_t filled[INBOX_SLOTS_MAX], *end = filled;
    for (size_t word_count = inbox->word_count; w < word_count; w++) {
        uint64_t tails = atomic_load_explicit(&inbox->tails[w].all, memory_order_acquire);
        uint64_t heads = atomic_load_explicit(&inbox->heads[w], memory_order_relaxed);
        if (tails == heads)
            continue;
        atomic_store_explicit(&inbox->heads[w], tails, memory_order_relaxed);
        for (size_t lane = w * INBOX_WORD_LANES; tails != heads; lane++, tails >>= 8, heads >>= 8) {
            unsigned shift = (unsigned)__builtin_ctzll(tails ^ heads) / 8 * 8;
            tails >>= shift;
            heads >>= shift;
            lane += shift / 8;
            must((uint8_t)(tails - heads) <= INBOX_LANE_SLOTS);
            uint8_t position = (uint8_t)heads;
            do {
                size_t slot = lane * INBOX_LANE_SLOTS + position % INBOX_LANE_SLOTS;
                prefetch_line(&inbox->slots[slot]);
                *end++ = (uint16_t)slot;
            } while (++position != (uint8_t)tails);
        }
    }
    while (end != filled) {
        struct message *message = atomic_load_explicit(&inbox->slots[*--end], memory_order_acquire);
        message_prefetch(message);
        message->next = first;
        first = message;
    }
    return first;
}

/* Gives the lanes' messages, followed by the list `first`. */
ATTR_HOT_INLINE struct message *inbox_take_lanes(struct inbox *inbox, struct message *first) {
    YIELD_POINT();
    size_t word_count = inbox->word_count, w = inbox_find_word(inbox, word_count);
    return w == word_count ? first : inbox_take_words(inbox, w, first);
}

ATTR_LINK_INLINE struct message *inbox_take(struct inbox *inbox) {
    inbox_prefetch_lanes(inbox); /* overlaps with the miss on the stack */
    if (sync_is_empty(&inbox->stack, memory_order_relaxed))
        return inbox_take_lanes(inbox, NULL);
    atomic_store_explicit(&inbox->is_taking, true, memory_order_relaxed);
    struct message *first = inbox_take_lanes(inbox, inbox_take_stack(inbox));
    atomic_store_explicit(&inbox->is_taking, false, memory_order_release);
    return first;
}

ATTR_LINK_INLINE bool inbox_is_empty(const struct inbox *inbox) {
    size_t word_count = inbox->word_count;
    return inbox_find_word(inbox, word_count) == word_count &&
           sync_is_empty(&inbox->stack, memory_order_relaxed);
}
