/* fiber.c: switches stacks with the C library alone.
 *
 * A ucontext enters the stack once. Later switches use _setjmp and _longjmp, because swapcontext makes a system call
 * for the signal mask. _longjmp is looked up in the C library itself: the versions that _FORTIFY_SOURCE and the
 * sanitizers substitute assume that a jump abandons frames of the same stack. The versions of glibc that can enable
 * shadow stacks allocate one in makecontext, and change to it in _longjmp.
 *
 *   I1  fiber_main never returns. An idle fiber is suspended in it, so starting costs the same as resuming. */
#include "core/os/fiber.h"

#include "core/base/attr.h"
#include "core/base/mem.h"
#include "core/os/address_space.h"

#include <dlfcn.h>
#include <gnu/lib-names.h>
#include <setjmp.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>
#include <ucontext.h>

#ifdef __SANITIZE_ADDRESS__
#include <sanitizer/asan_interface.h>
#define FIBER_IF_ASAN(statement) statement
#else
#define FIBER_IF_ASAN(statement) (void)0
#endif

#ifdef __SANITIZE_THREAD__
#include <sanitizer/tsan_interface.h>
#define FIBER_IF_TSAN(statement) statement
#else
#define FIBER_IF_TSAN(statement) (void)0
#endif

enum { FIBER_GUARD_BYTES = 64 * 1024 }; /* a multiple of every page size */

/* Where execution continues. Only the sanitizers need more than the registers. */
struct fiber_context {
    jmp_buf registers;
    const void *stack;
    size_t stack_bytes;
    void *sanitizer_state;
};

struct fiber {
    struct fiber_context own, caller;
    void (*jump)(jmp_buf to, int value); /* _longjmp */
    void (*run)(void *ctx);              /* NULL: idle */
    void *ctx;
    bool is_running;
    char *mapping; /* the guard, then the stack */
    size_t mapping_bytes;
};

/* Continues at `to`, or at `entry` if that is not NULL. Returns when `to` switches back. */
ATTR_NOINLINE static void fiber_switch(const struct fiber *fiber, struct fiber_context *from,
                                       struct fiber_context *to, const ucontext_t *entry) {
    if (_setjmp(from->registers) == 0) {
        FIBER_IF_ASAN(__sanitizer_start_switch_fiber(&from->sanitizer_state, to->stack, to->stack_bytes));
        FIBER_IF_TSAN(from->sanitizer_state = __tsan_get_current_fiber());
        FIBER_IF_TSAN(__tsan_switch_to_fiber(to->sanitizer_state, 0));
        if (entry != NULL)
            must(setcontext(entry) == 0);
        fiber->jump(to->registers, 1);
    }
    FIBER_IF_ASAN(__sanitizer_finish_switch_fiber(from->sanitizer_state, &to->stack, &to->stack_bytes));
}

/* makecontext passes only integers, so the fiber's address comes in two halves. */
static void fiber_main(unsigned high, unsigned low) {
    struct fiber *fiber = (struct fiber *)(uintptr_t)((uint64_t)high << 32 | low);
    FIBER_IF_ASAN(__sanitizer_finish_switch_fiber(NULL, &fiber->caller.stack, &fiber->caller.stack_bytes));
    for (;;) { /* I1 */
        fiber_switch(fiber, &fiber->own, &fiber->caller, NULL);
        fiber->run(fiber->ctx);
        fiber->run = NULL;
    }
}

static void fiber_find_jump(struct fiber *fiber) {
    void *libc = dlopen(LIBC_SO, RTLD_LAZY | RTLD_NOLOAD);
    must(libc != NULL);
    void *symbol = dlsym(libc, "_longjmp");
    must(symbol != NULL);
    memcpy(&fiber->jump, &symbol, sizeof fiber->jump);
    dlclose(libc);
}

/* Runs fiber_main until it has saved its registers. */
static void fiber_enter_stack(struct fiber *fiber) {
    ucontext_t entry;
    must(getcontext(&entry) == 0);
    entry.uc_link = NULL;
    fiber->own.stack = entry.uc_stack.ss_sp = fiber->mapping + FIBER_GUARD_BYTES;
    fiber->own.stack_bytes = entry.uc_stack.ss_size = fiber->mapping_bytes - FIBER_GUARD_BYTES;
    uint64_t address = (uintptr_t)fiber;
    makecontext(&entry, (void (*)(void))fiber_main, 2, (unsigned)(address >> 32), (unsigned)address);
    FIBER_IF_TSAN(fiber->own.sanitizer_state = __tsan_create_fiber(0));
    fiber_switch(fiber, &fiber->caller, &fiber->own, &entry);
}

struct fiber *fiber_new(void) {
    size_t bytes = FIBER_GUARD_BYTES + address_space_shard_stack_bytes();
    char *mapping = mmap(NULL, bytes, PROT_READ | PROT_WRITE,
                         MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE | MAP_STACK, -1, 0);
    if (mapping == MAP_FAILED)
        return NULL;
    (void)madvise(mapping, bytes, MADV_NOHUGEPAGE);
    if (mprotect(mapping, FIBER_GUARD_BYTES, PROT_NONE) != 0) {
        munmap(mapping, bytes);
        return NULL;
    }
    struct fiber *fiber = mem_zalloc(sizeof *fiber);
    fiber->mapping = mapping;
    fiber->mapping_bytes = bytes;
    fiber_find_jump(fiber);
    fiber_enter_stack(fiber);
    return fiber;
}

void fiber_free(struct fiber *fiber) {
    if (fiber == NULL)
        return;
    must(!fiber->is_running);
    FIBER_IF_ASAN(__asan_unpoison_memory_region(fiber->mapping, fiber->mapping_bytes));
    FIBER_IF_TSAN(__tsan_destroy_fiber(fiber->own.sanitizer_state));
    munmap(fiber->mapping, fiber->mapping_bytes);
    mem_free(fiber);
}

bool fiber_start(struct fiber *fiber, void (*run)(void *ctx), void *ctx) {
    must(fiber->run == NULL);
    fiber->run = run;
    fiber->ctx = ctx;
    return fiber_resume(fiber);
}

bool fiber_resume(struct fiber *fiber) {
    must(fiber->run != NULL);
    must(!fiber->is_running);
    fiber->is_running = true;
    fiber_switch(fiber, &fiber->caller, &fiber->own, NULL);
    fiber->is_running = false;
    return fiber->run == NULL;
}

void fiber_suspend(struct fiber *fiber) {
    must(fiber->is_running);
    fiber_switch(fiber, &fiber->own, &fiber->caller, NULL);
}
