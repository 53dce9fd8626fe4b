/* coro.c: coroutines with AddressSanitizer fiber annotations.
 *
 * A ucontext starts a coroutine. Later switches use _longjmp, because swapcontext makes a system call and saves the
 * floating-point environment, which is 40 % of a simulator's time. It is libc's own _longjmp: the versions of ASan and
 * _FORTIFY_SOURCE assume that a jump abandons frames of the same stack.
 *
 * I1. coro_running is the current coroutine, or NULL on the main stack. Coroutines do not resume each other. */
#include "test/sim/harness/coro.h"

#include "core/base/attr.h"
#include "core/base/mem.h"

#include <dlfcn.h>
#include <setjmp.h>
#include <string.h>
#include <sys/mman.h>
#include <ucontext.h>

#ifdef __SANITIZE_ADDRESS__
void __sanitizer_start_switch_fiber(void **fake_stack_save, const void *bottom, size_t size);
void __sanitizer_finish_switch_fiber(void *fake_stack_save, const void **bottom_old, size_t *size_old);
void __asan_unpoison_memory_region(void const volatile *address, size_t size);
#define CORO_LEAVE(save, bottom, size)     __sanitizer_start_switch_fiber((save), (bottom), (size))
#define CORO_ARRIVE(saved, bottom, size)   __sanitizer_finish_switch_fiber((saved), (bottom), (size))
#define CORO_STACK_IS_DEAD(address, bytes) __asan_unpoison_memory_region((address), (bytes))
#else
#define CORO_LEAVE(save, bottom, size)     ((void)(save))
#define CORO_ARRIVE(saved, bottom, size)   ((void)(saved))
#define CORO_STACK_IS_DEAD(address, bytes) ((void)(address))
#endif

enum { CORO_STACK_BYTES = 512 << 10, CORO_GUARD_BYTES = 1 << 16 };

struct coro {
    ucontext_t start;
    jmp_buf own;
    jmp_buf main;
    char *stack; /* starts with a guard region */
    void (*body)(void *ctx);
    void *ctx;
    bool is_started;
    bool is_done;
    struct heap *heap; /* its choice of mem_use_heap, which is thread-local */
    /* ASan: saved fake stacks and the bounds of the main stack. */
    void *fake;
    void *main_fake;
    const void *main_bottom;
    size_t main_bytes;
    /* ASan: the stack on which it has yielded, which may be that of a fiber (core/os/fiber.h). */
    const void *bottom;
    size_t bytes;
};

enum { CORO_SPARE_STACKS = 16 };

static struct coro *coro_running; /* I1 */
static char *coro_spare[CORO_SPARE_STACKS];
static unsigned coro_spare_count;

static void coro_jump(jmp_buf to) {
    static void (*jump)(jmp_buf to, int value);
    if (!jump) {
        void *symbol = dlsym(dlopen("libc.so.6", RTLD_LAZY | RTLD_NOLOAD), "_longjmp");
        must(symbol != NULL);
        memcpy(&jump, &symbol, sizeof jump);
    }
    jump(to, 1);
}

/* Continues at `to`, or else at `start`. Returns when something jumps to `from`. */
static void coro_switch(jmp_buf from, jmp_buf to, const ucontext_t *start) {
    if (_setjmp(from) != 0)
        return;
    if (to)
        coro_jump(to);
    setcontext(start);
    must(false);
}

static char *coro_take_stack(void) {
    if (coro_spare_count)
        return coro_spare[--coro_spare_count];
    char *stack = mmap(NULL, CORO_STACK_BYTES, PROT_READ | PROT_WRITE,
                       MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    must(stack != MAP_FAILED);
    must(mprotect(stack, CORO_GUARD_BYTES, PROT_NONE) == 0);
    return stack;
}

static void coro_give_stack(char *stack) {
    CORO_STACK_IS_DEAD(stack + CORO_GUARD_BYTES, CORO_STACK_BYTES - CORO_GUARD_BYTES);
    if (coro_spare_count < CORO_SPARE_STACKS)
        coro_spare[coro_spare_count++] = stack;
    else
        munmap(stack, CORO_STACK_BYTES);
}

static void coro_main(void) {
    struct coro *coro = coro_running;
    coro->is_started = true;
    CORO_ARRIVE(NULL, &coro->main_bottom, &coro->main_bytes);
    coro->body(coro->ctx);
    coro->is_done = true;
    coro_running = NULL;
    CORO_LEAVE(NULL, coro->main_bottom, coro->main_bytes);
    coro_jump(coro->main);
}

struct coro *coro_new(void (*body)(void *ctx), void *ctx) {
    struct coro *coro = mem_zalloc(sizeof *coro);
    coro->body = body;
    coro->ctx = ctx;
    coro->stack = coro_take_stack();
    must(getcontext(&coro->start) == 0);
    coro->bottom = coro->start.uc_stack.ss_sp = coro->stack + CORO_GUARD_BYTES;
    coro->bytes = coro->start.uc_stack.ss_size = CORO_STACK_BYTES - CORO_GUARD_BYTES;
    makecontext(&coro->start, coro_main, 0);
    return coro;
}

void coro_free(struct coro *coro) {
    must(coro_running != coro);
    coro_give_stack(coro->stack);
    mem_free(coro);
}

void coro_resume(struct coro *coro) {
    must(coro_running == NULL && !coro->is_done);
    coro_running = coro;
    struct heap *outer = mem_use_heap(coro->heap);
    CORO_LEAVE(&coro->main_fake, coro->bottom, coro->bytes);
    coro_switch(coro->main, coro->is_started ? coro->own : NULL, &coro->start);
    CORO_ARRIVE(coro->main_fake, &coro->bottom, &coro->bytes);
    coro->heap = mem_use_heap(outer);
}

void coro_yield(void) {
    struct coro *coro = coro_running;
    must(coro != NULL);
    coro_running = NULL;
    CORO_LEAVE(&coro->fake, coro->main_bottom, coro->main_bytes);
    coro_switch(coro->own, coro->main, NULL);
    CORO_ARRIVE(coro->fake, &coro->main_bottom, &coro->main_bytes);
}

bool coro_is_done(const struct coro *coro) {
    return coro->is_done;
}
