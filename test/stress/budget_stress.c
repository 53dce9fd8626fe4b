/* budget_stress.c: threads borrow from one budget, and open and close event loops that share their file threads. */
#include "core/io/io.h"
#include "shards/request/gate/shared_budget.h"
#include "test/stress/stress.h"

#include <sys/mman.h>
#include <unistd.h>

enum { THREADS = 6, OPENINGS = 40, WRITES = 16, STEP_BYTES = 3 };

struct shared {
    struct shared_budget budget;
    struct io_threads *threads;
    atomic_uint next_index;
};

struct numbered_write {
    struct io_file_op op;
    unsigned number, *done_count;
};

static void on_written(struct io_file_op *op, enum err result, [[maybe_unused]] size_t written) {
    struct numbered_write *w = CONTAINER_OF(op, struct numbered_write, op);
    must(result == ERR_OK);
    must(w->number == (*w->done_count)++);
}

static void write_in_order(struct shared *shared, struct io *io, int fd, enum io_file_queue queue) {
    struct numbered_write writes[WRITES];
    struct shared_budget_loan loan = {0};
    unsigned done_count = 0;
    for (unsigned i = 0; i < WRITES; i++) {
        writes[i] = (struct numbered_write){
            {.queue = queue, .fd = fd, .data = BYTES_LIT("x"), .on_done = on_written}, i, &done_count};
        io_file_submit(io, &writes[i].op);
        shared_budget_borrow(&shared->budget, &loan, i, STEP_BYTES);
        must(shared_budget_is_exceeded(&shared->budget, &loan, loan.bytes - 1) == (i >= STEP_BYTES));
        must(!shared_budget_is_exceeded(&shared->budget, &loan, THREADS * WRITES));
    }
    while (done_count < WRITES) {
        io_poll(io, INT32_MAX);
        io_dispatch(io);
    }
    shared_budget_return(&shared->budget, &loan);
}

static void *run(void *ctx) {
    struct shared *shared = ctx;
    int fd = memfd_create("stress", 0);
    for (unsigned i = 0; i < OPENINGS; i++) {
        struct io *io;
        struct io_options options = {
            .backend = IO_EPOLL, .threads = shared->threads, .index = shared->next_index++};
        must(io_open(&options, &io) == ERR_OK);
        write_in_order(shared, io, fd, i % 2 ? IO_QUEUE_AOF : IO_QUEUE_SNAPSHOT);
        io_close(io);
    }
    close(fd);
    return NULL;
}

int main(void) {
    struct shared shared = {.threads = io_threads_new(2)};
    struct stress_threads threads = {0};
    struct stress_tally tally = {0};
    for (unsigned i = 0; i < THREADS; i++)
        stress_start(&threads, run, &shared);
    stress_join(&threads);
    io_threads_release(shared.threads);
    stress_expect(&tally, "all loans are returned", shared_budget_bytes(&shared.budget) == 0, true);
    return stress_end(&tally);
}
