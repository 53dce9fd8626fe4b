/* machine.c: the run queue is a binary heap of all cores but the running one, ordered by clock. A sleeping core's clock
 * is its wake-up time. Cores switch to each other directly with _longjmp, which makes no system call. */
#undef _FORTIFY_SOURCE /* it refuses jumps between stacks */
#include "bench/model/machine.h"

#include "core/base/attr.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"

#include <link.h>
#include <string.h>
#include <sys/mman.h>
#include <ucontext.h>

enum { STACK_BYTES = 1 << 20 };

struct machine machine;

static struct {
    struct core *queue[MACHINE_CORES_MAX];
    unsigned count;
    struct core *starting;
    jmp_buf main;
    char *tls;
    unsigned tls_bytes;
} scheduler;

static int find_tls(struct dl_phdr_info *program, size_t size, void *ctx) {
    (void)size, (void)ctx;
    for (unsigned i = 0; i < program->dlpi_phnum; i++)
        if (program->dlpi_phdr[i].p_type == PT_TLS)
            scheduler.tls_bytes = (unsigned)program->dlpi_phdr[i].p_memsz;
    scheduler.tls = program->dlpi_tls_data;
    return 1;
}

void machine_find_tls(char **begin_out, unsigned *bytes_out) {
    dl_iterate_phdr(find_tls, NULL);
    must(scheduler.tls != NULL && scheduler.tls_bytes <= MACHINE_TLS_BYTES);
    *begin_out = scheduler.tls;
    *bytes_out = scheduler.tls_bytes;
}

/* ---- the run queue ---- */

static void put(struct core *core, unsigned position) {
    scheduler.queue[position] = core;
    core->position = position;
}

static void sift_up(struct core *core, unsigned position) {
    for (; position > 0 && core->now < scheduler.queue[(position - 1) / 2]->now;
         position = (position - 1) / 2)
        put(scheduler.queue[(position - 1) / 2], position);
    put(core, position);
}

/* Takes the earliest core out of the queue and puts `core` in. */
static struct core *exchange_first(struct core *core) {
    struct core *first = scheduler.queue[0];
    unsigned position = 0;
    for (unsigned child; (child = 2 * position + 1) < scheduler.count; position = child) {
        child += child + 1 < scheduler.count && scheduler.queue[child + 1]->now < scheduler.queue[child]->now;
        if (core->now < scheduler.queue[child]->now)
            break;
        put(scheduler.queue[child], position);
    }
    put(core, position);
    return first;
}

/* ---- switching ---- */

static void set_running(struct core *core) {
    machine.running = core;
    machine.traced = machine.is_tracing ? core : NULL;
}

[[noreturn]] static void enter(struct core *core) {
    memcpy(scheduler.tls, core->tls, scheduler.tls_bytes);
    set_running(core);
    _longjmp(core->registers, 1);
}

ATTR_NOINLINE static void switch_away(struct core *core) {
    memcpy(core->tls, scheduler.tls, scheduler.tls_bytes);
    if (_setjmp(core->registers) == 0)
        enter(exchange_first(core));
}

void machine_sync(struct core *core, int64_t slack) {
    if (scheduler.count != 0 && scheduler.queue[0]->now + slack < core->now)
        switch_away(core);
}

void machine_sleep(struct core *core, int64_t until) {
    core->is_asleep = true;
    core->asleep_since = core->now;
    core->now = MAX_OF(until, core->now);
    machine_sync(core, 0);
    core->is_asleep = false;
}

void machine_wake(struct core *core, int64_t at) {
    if (!core->is_asleep || at >= core->now)
        return;
    core->now = MAX_OF(at, core->asleep_since);
    sift_up(core, core->position);
}

struct suspension machine_suspend(void) {
    struct core *core = machine.running;
    set_running(NULL);
    return (struct suspension){core, mem_use_heap(NULL)};
}

void machine_resume(struct suspension suspension) {
    mem_use_heap(suspension.heap);
    set_running(suspension.core);
}

/* ---- starting and stopping ---- */

static void core_main(void) {
    if (_setjmp(scheduler.starting->registers) == 0)
        _longjmp(scheduler.main, 1);
    machine.running->body(machine.running->ctx);
    must(false);
}

/* Runs core_main on a new stack until it has saved its registers. */
static void prepare_stack(void) {
    ucontext_t context;
    must(getcontext(&context) == 0);
    context.uc_stack.ss_size = STACK_BYTES;
    context.uc_stack.ss_sp =
        mmap(NULL, STACK_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    must(context.uc_stack.ss_sp != MAP_FAILED);
    makecontext(&context, core_main, 0);
    if (_setjmp(scheduler.main) == 0)
        setcontext(&context);
}

struct core *machine_add(void (*body)(void *ctx), void *ctx) {
    char *tls;
    unsigned tls_bytes;
    must(machine.count < MACHINE_CORES_MAX);
    struct core *core = scheduler.starting = &machine.cores[machine.count];
    *core = (struct core){.index = machine.count++, .body = body, .ctx = ctx};
    machine_find_tls(&tls, &tls_bytes);
    memcpy(core->tls, tls, tls_bytes);
    prepare_stack();
    if (core->index != 0)
        sift_up(core, scheduler.count++);
    return core;
}

void machine_run(void) {
    if (_setjmp(scheduler.main) == 0)
        enter(&machine.cores[0]);
}

void machine_stop(void) {
    set_running(NULL);
    _longjmp(scheduler.main, 1);
}
