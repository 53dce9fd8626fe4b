/* coro.h: stackful coroutines on a single thread. */
#pragma once

struct coro;

/* Creates a coroutine; `body` starts at the first coro_resume. */
struct coro *coro_new(void (*body)(void *ctx), void *ctx);

/* Frees a suspended or finished coroutine without unwinding its stack. */
void coro_free(struct coro *coro);

/* From the main stack: runs it until it yields or ends. */
void coro_resume(struct coro *coro);

/* From a coroutine: returns control to the caller of coro_resume. */
void coro_yield(void);

bool coro_is_done(const struct coro *coro);
