/* machine.h: modelled cores. Each is a coroutine with its own clock, in picoseconds; all run on one real thread.
 *
 * A core runs ahead freely until it does something that another can observe. It then calls machine_sync, which lets
 * all cores with an earlier clock catch up. Such operations therefore happen in the order of their times. */
#pragma once

#include <setjmp.h>
#include <stdint.h>

enum { MACHINE_CORES_MAX = 256, MACHINE_PREFETCHES = 64, MACHINE_TLS_BYTES = 256 };

/* What a core's time is spent on. The remainder is sleep. */
enum spent { SPENT_WORK, SPENT_TRANSFER, SPENT_SPIN, SPENT_KERNEL, SPENT_COUNT };

struct prefetch_slot {
    uintptr_t line;
    int64_t arrives;
};

struct core {
    int64_t now;
    int64_t spent[SPENT_COUNT];
    uint64_t transfers; /* cache lines fetched from other cores */
    unsigned index;

    /* cache.c */
    int64_t stores_done; /* when all earlier stores will be visible */
    int64_t prefetches_done;
    struct prefetch_slot prefetches[MACHINE_PREFETCHES];

    /* machine.c */
    unsigned position; /* in the run queue */
    bool is_asleep;
    int64_t asleep_since;
    void (*body)(void *ctx);
    void *ctx;
    jmp_buf registers;
    char tls[MACHINE_TLS_BYTES];
};

struct machine {
    struct core *running; /* NULL outside of cores and between machine_suspend and machine_resume */
    struct core *traced;  /* `running` if is_tracing, else NULL */
    bool is_tracing;      /* memory accesses take time; off while the data is loaded */
    int64_t transfer;     /* time to move a cache line */
    unsigned count;
    struct core cores[MACHINE_CORES_MAX];
};

extern struct machine machine;

static inline void machine_spend(struct core *core, enum spent on, int64_t time) {
    core->now += time;
    core->spent[on] += time;
}

/* Adds a core that will run `body`, which must not return. */
struct core *machine_add(void (*body)(void *ctx), void *ctx);

/* Runs the cores until one calls machine_stop. They cannot be continued. */
void machine_run(void);
void machine_stop(void);

/* Returns once no other core's clock is more than `slack` behind this one's. */
void machine_sync(struct core *core, int64_t slack);

/* Sleeps until `until` or an earlier machine_wake. */
void machine_sleep(struct core *core, int64_t until);

/* Ends the sleep of `core` no later than `at`. No effect if it is awake. */
void machine_wake(struct core *core, int64_t at);

/* Bracket code that stands for the kernel or a client. Server functions that it calls take no modelled time and do not
 * allocate from the shard's heap. It must not sync or sleep. */
struct suspension {
    struct core *core;
    struct heap *heap;
};
struct suspension machine_suspend(void);
void machine_resume(struct suspension suspension);

/* The program's thread-local variables. Each core has its own copy at the same address. */
void machine_find_tls(char **begin_out, unsigned *bytes_out);
