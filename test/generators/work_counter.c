/* work_counter.c: counts the work that a server does between two polls of its event loop.
 *
 * work_counter.py links this file into a server that is compiled with -fsanitize-coverage=trace-pc. The unit of work is
 * a basic block. The C library is not instrumented, so its functions on memory count one unit for each 16 bytes.
 * Threads that never poll, such as those that write files, are not counted.
 *
 * The file that WORK_COUNTER names holds a `struct work`. The server must use epoll.
 * `step_max` is meaningful only with one shard.
 *
 * The server's own budgets would not do as the measure, because they do not see a loop that forgets to charge them. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/mman.h>

enum { BYTES_PER_UNIT = 16, PUBLISH_EVERY = 1 << 16 };

/* The shards' threads write both fields. The test reads them, and clears `step_max` between commands. */
struct work {
    uint64_t total;    /* of the finished steps */
    uint64_t step_max; /* includes the running step, so that an endless one is seen */
};

static volatile struct work *work;
static thread_local uint64_t step;
static thread_local bool has_polled;

__attribute__((constructor)) static void map_file(void) {
    const char *path = getenv("WORK_COUNTER");
    if (path == NULL) /* a generator that the build runs */
        return;
    work = mmap(NULL, sizeof *work, PROT_READ | PROT_WRITE, MAP_SHARED, open(path, O_RDWR), 0);
    if (work == MAP_FAILED)
        abort();
}

static void publish(void) {
    if (has_polled && step > work->step_max)
        work->step_max = step;
}

void __sanitizer_cov_trace_pc(void) {
    if (++step % PUBLISH_EVERY == 0)
        publish();
}

int __real_epoll_wait(int fd, struct epoll_event *events, int count, int timeout_ms);
int __wrap_epoll_wait(int fd, struct epoll_event *events, int count, int timeout_ms) {
    publish();
    if (has_polled)
        __atomic_fetch_add(&work->total, step, __ATOMIC_RELAXED);
    has_polled = work != NULL;
    step = 0;
    return __real_epoll_wait(fd, events, count, timeout_ms);
}

void *__real_memcpy(void *to, const void *from, size_t size);
void *__wrap_memcpy(void *to, const void *from, size_t size) {
    step += size / BYTES_PER_UNIT;
    return __real_memcpy(to, from, size);
}

void *__real_memmove(void *to, const void *from, size_t size);
void *__wrap_memmove(void *to, const void *from, size_t size) {
    step += size / BYTES_PER_UNIT;
    return __real_memmove(to, from, size);
}

void *__real_memset(void *to, int byte, size_t size);
void *__wrap_memset(void *to, int byte, size_t size) {
    step += size / BYTES_PER_UNIT;
    return __real_memset(to, byte, size);
}
