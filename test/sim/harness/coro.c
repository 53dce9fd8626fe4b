/* coro.c: a coroutine is a fiber with its own choice of heap, which is otherwise thread-local. It may yield while it
 * runs a fiber of the server.
 *
 * I1. coro_running is the current coroutine, or NULL on the main stack. Coroutines do not resume each other. */
#include "test/sim/harness/coro.h"

#include "core/base/attr.h"
#include "core/base/mem.h"
#include "core/os/fiber.h"

struct coro {
    struct fiber *fiber;
    void (*body)(void *ctx);
    void *ctx;
    bool is_started;
    bool is_done;
    struct heap *heap; /* its choice of mem_use_heap */
};

static struct coro *coro_running; /* I1 */

struct coro *coro_new(void (*body)(void *ctx), void *ctx) {
    struct coro *coro = mem_alloc(sizeof *coro);
    *coro = (struct coro){.fiber = fiber_new(), .body = body, .ctx = ctx};
    must(coro->fiber != NULL);
    return coro;
}

void coro_free(struct coro *coro) {
    fiber_free(coro->fiber);
    mem_free(coro);
}

void coro_resume(struct coro *coro) {
    must(coro_running == NULL && !coro->is_done);
    coro_running = coro;
    struct heap *outer = mem_use_heap(coro->heap);
    coro->is_done =
        coro->is_started ? fiber_resume(coro->fiber) : fiber_start(coro->fiber, coro->body, coro->ctx);
    coro->is_started = true;
    coro->heap = mem_use_heap(outer);
    coro_running = NULL;
}

void coro_yield(void) {
    must(coro_running != NULL);
    fiber_suspend(coro_running->fiber);
}

bool coro_is_done(const struct coro *coro) {
    return coro->is_done;
}
