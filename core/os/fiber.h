/* fiber.h: a stackful coroutine. A function runs on a stack of its own, and can be suspended at any depth.
 *
 * A switch makes no system call. Thread-local variables and the signal mask belong to the thread, not to the fiber.
 * Code on a fiber may use longjmp within that fiber, and may run other fibers.
 *
 * Thread: a function stays on the thread that started it. */
#pragma once

struct fiber;

/* Gives an idle fiber, or NULL if no stack can be mapped. The stack is as large as that of a shard's thread, and only
 * the pages that have been touched use memory. This takes several system calls, so reuse fibers. */
struct fiber *fiber_new(void);

/* Frees an idle or suspended fiber, without unwinding its stack. `fiber` may be NULL. */
void fiber_free(struct fiber *fiber);

/* Calls run(ctx) on an idle fiber. Returns true once `run` has returned, which makes the fiber idle again, or false
 * once it has called fiber_suspend. */
bool fiber_start(struct fiber *fiber, void (*run)(void *ctx), void *ctx);

/* Continues a suspended fiber. Returns like fiber_start. */
bool fiber_resume(struct fiber *fiber);

/* Called on the fiber: makes fiber_start or fiber_resume return false. Returns at the next fiber_resume. */
void fiber_suspend(struct fiber *fiber);
