/* baton.h: the baton, an exclusive right to access a shard's state.
 *
 * Shard 0 has sent `GET c` to shard 1, whose thread is asleep. Waking that thread would cost several microseconds on
 * both sides, far more than the GET. So shard 0's thread runs the GET itself. The baton is the lock that makes this
 * safe.
 *
 * A shard's thread holds its baton while awake and releases it before sleeping. A sender that has pushed to a sleeping
 * shard takes the baton with one atomic exchange, processes that shard's inbox and releases the baton. This is a
 * *visit*, and the sender is the *visitor*. Where a contract says "the owner's thread", it means whichever thread holds
 * the baton; "the shard's own thread" excludes visitors.
 *
 * The shard's heap goes with the baton. The shard's own thread uses it from taking the baton, a visitor selects it with
 * mem_use_heap, and releasing the baton ends its use.
 *
 * The protocol, where "empty" means that there is no message to run (sequencer_release_baton):
 *
 *   - The shard's thread sleeps: release; full fence; if not empty and try_take, stay awake; else sleep in the kernel.
 *   - The shard's thread wakes: take, waiting for any visitor to finish.
 *   - A sender: push; full fence; if free and try_take: { run the inbox; release; full fence; repeat if not empty }.
 *
 * A wake-up would be lost if the holder found the inbox empty, the sender pushed and found the baton held, and the
 * holder then released it. To prevent this, the inbox is checked *after* the release, and both sides have a memory
 * fence between their store and their load. At least one of them sees the other's store. */
#pragma once

#include "core/base/attr.h"
#include "core/base/mem.h"
#include "core/base/sync.h"
#include "shards/runtime/yield.h"

#include <stdatomic.h>
#include <stdint.h>

/* Who holds the baton: the shard's own thread, or the thread of another shard. Taking the baton overwrites
 * BATON_PUBLISHER, so that role also says that the shard has done nothing since its figures were published. */
enum baton_role { BATON_OWNER, BATON_VISITOR, BATON_PUBLISHER };

struct baton {
    alignas(CACHE_LINE_BYTES) struct ck_spinlock_fas lock;
    atomic_int role;   /* enum baton_role of the last holder that may have changed the shard */
    struct heap *heap; /* the shard's heap, or NULL; constant while the shard runs */
    /* The thread that holds the baton, and the shard's own thread. They serve assertions and are set only in debug
     * builds. Before baton_claim any thread passes the checks. */
    atomic_uintptr_t holder;
    atomic_uintptr_t own_thread;
};

static inline void baton_init(struct baton *baton) {
    *baton = (struct baton){.role = BATON_OWNER};
    must(sync_try_lock(&baton->lock));
}

/* The shard's own thread calls this when it starts, holding the baton since baton_init. */
void baton_claim(struct baton *baton);

/* Identifies the calling thread, or its task in the simulator. */
uintptr_t baton_thread_id(void);

/* Records the calling thread as the holder. baton_try_take does so itself; call this function where a holder lets
 * another thread work under its baton (busy_loop.c). */
static inline void baton_note_holder(struct baton *baton) {
#ifdef NDEBUG
    (void)baton;
#else
    atomic_store_explicit(&baton->holder, baton_thread_id(), memory_order_relaxed);
#endif
}

/* For dcheck. baton_is_mine is true if the calling thread holds the baton, and baton_is_own_thread if the calling
 * thread is the shard's own. */
bool baton_is_mine(const struct baton *baton);
bool baton_is_own_thread(const struct baton *baton);

/* A full memory fence. ThreadSanitizer does not model fences, so its builds use a read-modify-write, which gives the
 * same ordering on the machines they run on. */
static inline void baton_fence(struct baton *baton) {
#if defined(__SANITIZE_THREAD__)
    atomic_fetch_add_explicit(&baton->role, 0, memory_order_seq_cst);
#else
    (void)baton;
    atomic_thread_fence(memory_order_seq_cst);
#endif
}

/* Fences, then returns true if the shard is asleep and has no visitor. Call it after a push. Any thread. */
static inline bool baton_is_free(struct baton *baton) {
    baton_fence(baton);
    return !sync_is_locked(&baton->lock, memory_order_acquire);
}

/* Takes the baton. Returns false if another thread holds it. Any thread. */
static inline bool baton_try_take(struct baton *baton, enum baton_role as) {
    if (!sync_try_lock(&baton->lock))
        return false;
    atomic_store_explicit(&baton->role, (int)as, memory_order_relaxed);
    baton_note_holder(baton);
    if (as == BATON_OWNER)
        mem_use_heap(baton->heap);
    return true;
}

/* Like baton_try_take, for a thread that will change no figure of INFO. It leaves `role` as it is. */
static inline bool baton_try_take_to_read(struct baton *baton) {
    if (sync_is_locked(&baton->lock, memory_order_relaxed) || !sync_try_lock(&baton->lock))
        return false;
    baton_note_holder(baton);
    return true;
}

/* baton_try_take for a spin loop: writes the cache line only if the baton looks free. */
static inline bool baton_poll(struct baton *baton, enum baton_role as) {
    return !sync_is_locked(&baton->lock, memory_order_relaxed) && baton_try_take(baton, as);
}

/* Releases the baton and fences, so the caller's next loads are ordered after the release. */
static inline void baton_release(struct baton *baton) {
    dcheck(baton_is_mine(baton));
    mem_leave_heap(baton->heap);
#ifndef NDEBUG
    atomic_store_explicit(&baton->holder, 0, memory_order_relaxed);
#endif
    sync_unlock(&baton->lock);
    baton_fence(baton);
    YIELD_POINT();
}

/* True if some thread holds the baton. A sender must call baton_fence between its pushes and this. */
static inline bool baton_is_held(struct baton *baton) {
    return sync_is_locked(&baton->lock, memory_order_relaxed);
}

/* Backs off once while waiting for a baton. `spins` is the number of attempts so far. */
void baton_pause(unsigned spins);

/* Takes the baton on the shard's own thread, waiting for any visitor to finish. */
void baton_reacquire(struct baton *baton);
