/* cache.c: a two-level table holds the state of every line that was accessed.
 *
 * Only atomic operations make a line busy. Plain accesses do not happen in time order (machine.h), so a core that has
 * run ahead would make the others wait for a transfer in their future. */
#include "bench/model/cache.h"

#include "bench/model/costs.h"
#include "bench/model/profile.h"
#include "core/base/attr.h"
#include "core/base/min_max.h"

#include <string.h>
#include <sys/mman.h>

enum {
    LINE_BITS = 6,
    TABLE_BITS = 20, /* lines per table */
    ADDRESS_BITS = 47,
    BYTES_PER_ACCESS = 32, /* in a bulk operation */
    OWNER_NONE = 0,
    OWNER_ALL = MACHINE_CORES_MAX + 1, /* thread-local data */
};

struct line {
    uint64_t sharers[MACHINE_CORES_MAX / 64];
    int64_t busy_until;
    unsigned owner; /* 1 + the index of the core that may write it */
    bool is_cached;
};

static struct line *tables[(size_t)1 << (ADDRESS_BITS - LINE_BITS - TABLE_BITS)];

ATTR_NOINLINE static struct line *new_table(void) {
    void *table = mmap(NULL, sizeof(struct line) << TABLE_BITS, PROT_READ | PROT_WRITE,
                       MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    must(table != MAP_FAILED);
    return table;
}

static inline uintptr_t number_of(const volatile void *address) {
    return (uintptr_t)address >> LINE_BITS;
}

static inline struct line *line_of(uintptr_t number) {
    struct line **table = &tables[(number >> TABLE_BITS) % COUNT_OF(tables)];
    if (UNLIKELY(*table == NULL))
        *table = new_table();
    return &(*table)[number % (1U << TABLE_BITS)];
}

void cache_init(void) {
    char *tls;
    unsigned bytes;
    machine_find_tls(&tls, &bytes);
    for (uintptr_t number = number_of(tls); number <= number_of(tls + bytes - 1); number++) {
        line_of(number)->owner = OWNER_ALL;
        memset(line_of(number)->sharers, 0xff, sizeof line_of(number)->sharers);
    }
}

static inline bool is_hit(const struct core *core, const struct line *line, enum cache_access access) {
    if (access == CACHE_READ)
        return (line->sharers[core->index / 64] >> core->index % 64 & 1) != 0;
    return line->owner == core->index + 1 || line->owner == OWNER_ALL;
}

static void stall_until(struct core *core, int64_t time, const void *site) {
    if (time <= core->now)
        return;
    profile_add(site, 0, time - core->now);
    machine_spend(core, SPENT_TRANSFER, time - core->now);
}

/* Gives the core a line that it misses. Returns when the line will arrive. */
ATTR_NOINLINE static int64_t fetch(struct core *core, struct line *line, enum cache_access access,
                                   const void *site) {
    bool is_transfer = line->is_cached;
    bool is_exclusive = access != CACHE_READ || !is_transfer;
    if (is_exclusive)
        memset(line->sharers, 0, sizeof line->sharers);
    line->sharers[core->index / 64] |= UINT64_C(1) << core->index % 64;
    line->owner = is_exclusive ? core->index + 1 : OWNER_NONE;
    line->is_cached = true;
    if (!is_transfer)
        return core->now;
    core->transfers++;
    profile_add(site, 1, 0);
    return MAX_OF(line->busy_until, core->now) + machine.transfer;
}

static inline void await_prefetch(struct core *core, uintptr_t number, const void *site) {
    if (UNLIKELY(core->now < core->prefetches_done) &&
        core->prefetches[number % MACHINE_PREFETCHES].line == number)
        stall_until(core, core->prefetches[number % MACHINE_PREFETCHES].arrives, site);
}

static void note_store(struct core *core, int64_t done) {
    core->stores_done = MAX_OF(core->stores_done, done);
}

static inline void access_line(struct core *core, enum cache_access access, uintptr_t number,
                               const void *site) {
    struct line *line = line_of(number);
    if (LIKELY(is_hit(core, line, access))) {
        if (access == CACHE_READ)
            await_prefetch(core, number, site);
    } else if (access == CACHE_READ) {
        stall_until(core, fetch(core, line, access, site), site);
    } else {
        note_store(core, fetch(core, line, access, site));
    }
}

void cache_read(struct core *core, const volatile void *address, const void *site) {
    machine_spend(core, SPENT_WORK, COST_ACCESS);
    access_line(core, CACHE_READ, number_of(address), site);
}

void cache_write(struct core *core, const volatile void *address, const void *site) {
    machine_spend(core, SPENT_WORK, COST_ACCESS);
    access_line(core, CACHE_WRITE, number_of(address), site);
}

void cache_range(struct core *core, enum cache_access access, const void *address, size_t len,
                 const void *site) {
    if (len == 0)
        return;
    machine_spend(core, SPENT_WORK, COST_ACCESS * (int64_t)(1 + len / BYTES_PER_ACCESS));
    for (uintptr_t number = number_of(address); number <= number_of((const char *)address + len - 1);
         number++)
        access_line(core, access, number, site);
}

void cache_fence(struct core *core, const void *site) {
    stall_until(core, core->stores_done, site);
    machine_spend(core, SPENT_WORK, COST_ATOMIC);
}

void cache_atomic(struct core *core, enum cache_access access, const volatile void *address,
                  const void *site) {
    if (!machine.is_tracing) { /* the order of operations hardly matters, and switching is slow */
        machine_sync(core, COST_SEND);
        return;
    }
    struct line *line = line_of(number_of(address));
    if (access == CACHE_UPDATE)
        cache_fence(core, site);
    /* A store of another core takes a transfer time to invalidate this core's copy. */
    if (access == CACHE_READ && is_hit(core, line, access))
        machine_sync(core, machine.transfer);
    if (access != CACHE_READ || !is_hit(core, line, access))
        machine_sync(core, 0);
    machine_spend(core, SPENT_WORK, COST_ACCESS);
    if (is_hit(core, line, access)) {
        if (access != CACHE_WRITE)
            await_prefetch(core, number_of(address), site);
        return;
    }
    bool is_moving = access != CACHE_READ || line->owner != OWNER_NONE; /* copies are served in parallel */
    int64_t arrives = fetch(core, line, access, site);
    if (is_moving)
        line->busy_until = arrives;
    if (access == CACHE_WRITE)
        note_store(core, arrives);
    else
        stall_until(core, arrives, site);
}

void cache_prefetch(struct core *core, enum cache_access access, const void *address, const void *site) {
    struct line *line = line_of(number_of(address));
    machine_spend(core, SPENT_WORK, COST_ACCESS);
    if (is_hit(core, line, access))
        return;
    int64_t arrives = fetch(core, line, access, site);
    core->prefetches[number_of(address) % MACHINE_PREFETCHES] =
        (struct prefetch_slot){number_of(address), arrives};
    core->prefetches_done = MAX_OF(core->prefetches_done, arrives);
}
