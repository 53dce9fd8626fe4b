/* workload_jobs.c: threads push, move and pop jobs; each job must end up in one list or be popped once.
 *
 * After a crash this applies to operations acknowledged before the durability cutoff. Each pop in flight may lose
 * one job, and a job popped after the cutoff may reappear. The recovered state must be a point in time: if it
 * contains a job, it reflects everything acknowledged before that job was sent. */
#include "test/history/workload_jobs.h"

#include "test/history/crash.h"

#include <stdlib.h>

/* Pushes outnumber pops, so the lists have jobs when the server crashes. */
enum { LISTS = 5, JOBS = 1 << 16, PUSHES_MAX = 3, TAKES_MAX = 2 };

struct job {
    int64_t sent_ns, pushed_ns;
    atomic_llong taken_ns;
    bool is_held; /* present in the final state */
};

struct jobs {
    const struct workload_options *options;
    int64_t until_ns;
    FILE *why;
    struct job *all; /* JOBS entries per thread */
    atomic_bool is_broken;
    atomic_long commands;
    atomic_long takes; /* pops in flight */
};

static void report(struct jobs *jobs, const char *text, long job) {
    if (!atomic_exchange(&jobs->is_broken, true))
        fprintf(jobs->why, "%s: %ld\n", text, job);
}

static void push(struct wire *wire, struct job *job, long number, unsigned list) {
    wire_add(wire, "%s jobs:%u %ld", number % 2 ? "RPUSH" : "LPUSH", list, number);
    job->sent_ns = wire_now_ns();
    wire_send(wire);
    struct reply reply = wire_read(wire);
    if (reply.kind != REPLY_INTEGER)
        wire_fail("a push failed: %.*s", (int)reply.size, reply.text);
    job->pushed_ns = wire_now_ns();
}

/* Reads a job number; returns false if there is none. */
static bool read_job(struct jobs *jobs, struct wire *wire, long *number_out) {
    struct reply reply = wire_read(wire);
    if (reply.kind == REPLY_ARRAY) { /* BLPOP: skip the key */
        wire_read(wire);
        reply = wire_read(wire);
    }
    if (reply.kind != REPLY_NULL && reply.kind != REPLY_BULK)
        wire_fail("not a job: %.*s", (int)reply.size, reply.text);
    *number_out = reply.kind == REPLY_BULK ? strtol(reply.text, NULL, 10) : 0;
    if (reply.kind == REPLY_BULK && (*number_out < 0 || *number_out >= JOBS * (long)jobs->options->threads ||
                                     jobs->all[*number_out].sent_ns == 0)) {
        report(jobs, "a job that nobody has pushed", *number_out);
        return false;
    }
    return reply.kind == REPLY_BULK;
}

static void take(struct jobs *jobs, struct wire *wire, uint64_t *random) {
    unsigned first = workload_below(random, LISTS);
    long number;
    if (workload_below(random, 2))
        wire_add(wire, "LPOP jobs:%u", first);
    else
        wire_add(wire, "BLPOP jobs:%u jobs:%u jobs:%u 0.01", first, (first + 1) % LISTS, (first + 2) % LISTS);
    atomic_fetch_add(&jobs->takes, 1);
    wire_send(wire);
    if (read_job(jobs, wire, &number) && atomic_exchange(&jobs->all[number].taken_ns, wire_now_ns()) != 0)
        report(jobs, "a job that was taken twice", number);
    atomic_fetch_sub(&jobs->takes, 1);
}

static void move(struct jobs *jobs, struct wire *wire, uint64_t *random) {
    long number;
    wire_add(wire, "BLMOVE jobs:%u jobs:%u %s RIGHT 0.01", workload_below(random, LISTS),
             workload_below(random, LISTS), workload_below(random, 2) ? "LEFT" : "RIGHT");
    wire_send(wire);
    read_job(jobs, wire, &number);
}

static void jobs_thread(void *context, struct wire *wire, int index) {
    struct jobs *jobs = context;
    uint64_t random = jobs->options->seed * 13 + (uint64_t)index;
    long next = (long)index * JOBS, end = next + JOBS;
    while (!atomic_load(&jobs->is_broken) && wire_now_ns() < jobs->until_ns) {
        for (unsigned i = workload_below(&random, PUSHES_MAX + 1); i > 0 && next < end; i--, next++)
            push(wire, &jobs->all[next], next, workload_below(&random, LISTS));
        move(jobs, wire, &random);
        for (unsigned i = workload_below(&random, TAKES_MAX + 1); i > 0; i--)
            take(jobs, wire, &random);
        atomic_fetch_add(&jobs->commands, 1 + (PUSHES_MAX + TAKES_MAX) / 2);
    }
}

/* Marks the jobs on the server; returns the latest send time among them. */
static int64_t find_held(struct jobs *jobs, struct wire *wire) {
    int64_t last_ns = 0;
    for (unsigned list = 0; list < LISTS; list++) {
        wire_add(wire, "LRANGE jobs:%u 0 -1", list);
        wire_send(wire);
        for (int64_t left = wire_read(wire).integer; left > 0; left--) {
            long number;
            if (!read_job(jobs, wire, &number))
                continue;
            struct job *job = &jobs->all[number];
            if (job->is_held)
                report(jobs, "a job that is there twice", number);
            job->is_held = true;
            if (job->sent_ns > last_ns)
                last_ns = job->sent_ns;
        }
    }
    return last_ns;
}

static void check_jobs(struct jobs *jobs, struct wire *wire, int64_t safe_ns) {
    long missing = 0;
    int64_t held_ns = find_held(jobs, wire);
    if (held_ns > safe_ns)
        safe_ns = held_ns;
    for (long i = 0; i < JOBS * (long)jobs->options->threads; i++) {
        const struct job *job = &jobs->all[i];
        int64_t taken_ns = atomic_load(&job->taken_ns);
        if (job->is_held && taken_ns != 0 && taken_ns < safe_ns)
            report(jobs, "a job that was taken has come back", i);
        missing += !job->is_held && taken_ns == 0 && job->pushed_ns != 0 && job->pushed_ns < safe_ns;
    }
    if (missing > atomic_load(&jobs->takes))
        report(jobs, "jobs that are lost", missing);
}

struct workload_result workload_jobs(const struct workload_options *options, FILE *why) {
    struct jobs jobs = {.options = options, .why = why};
    struct wire wire;
    jobs.all = calloc((size_t)options->threads * JOBS, sizeof *jobs.all);
    if (!jobs.all)
        wire_fail("out of memory");
    wire_open(&wire, options->port);
    wire_call(&wire, "FLUSHALL");
    crash_begin(options, &wire);
    jobs.until_ns = wire_now_ns() + (int64_t)(options->seconds * 1e9);
    workload_run_clients(options, jobs_thread, &jobs);
    check_jobs(&jobs, &wire, crash_end(options, &wire));
    wire_close(&wire);
    free(jobs.all);
    return (struct workload_result){
        .is_valid = !atomic_load(&jobs.is_broken), .rounds = 1, .commands = atomic_load(&jobs.commands)};
}
