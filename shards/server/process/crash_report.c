/* crash_report.c: the handler for fatal signals.
 *
 * After a crash any lock may be held and any structure may be inconsistent. The handler therefore does not allocate
 * or lock, formats on the stack, uses write(2), and reads only plain counters of other shards. It restores the
 * default action first, so the same fault inside it ends the process immediately. */
#include "shards/server/process/crash_report.h"

#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/config/sections/process.h"
#include "core/config/sections/testing.h"
#include "core/config/version.h"
#include "core/io/io_map.h"
#include "shards/runtime/server.h"

#include <execinfo.h>
#include <signal.h>
#include <stdio.h>
#include <sys/utsname.h>
#include <ucontext.h>
#include <unistd.h>

enum { CRASH_FRAMES_MAX = 64, CRASH_LINE_MAX = 512, CRASH_ARGS_MAX = 8 };

/* Global because a signal handler has no context argument. */
static _Atomic(struct server *) crash_server;

static const int crash_signals[] = {SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGABRT};

ATTR_PRINTF(2, 3) static void crash_print(int fd, const char *format, ...) {
    char line[CRASH_LINE_MAX];
    va_list args;
    va_start(args, format);
    int len = vsnprintf(line, sizeof line, format, args);
    va_end(args);
    if (len < 0)
        return;
    ssize_t written = write(fd, line, MIN_OF((size_t)len, sizeof line - 1));
    (void)written;
}

static const char *crash_signal_name(int number) {
    switch (number) {
    case SIGSEGV: return "SIGSEGV";
    case SIGBUS: return "SIGBUS";
    case SIGFPE: return "SIGFPE";
    case SIGILL: return "SIGILL";
    case SIGABRT: return "SIGABRT";
    default: return "signal";
    }
}

static void crash_print_registers(int fd, const ucontext_t *context) {
#if defined(__x86_64__)
    static const struct {
        const char *name;
        int index;
    } registers[] = {
        {"rip", REG_RIP}, {"rsp", REG_RSP}, {"rbp", REG_RBP}, {"rax", REG_RAX}, {"rbx", REG_RBX},
        {"rcx", REG_RCX}, {"rdx", REG_RDX}, {"rsi", REG_RSI}, {"rdi", REG_RDI}, {"r8", REG_R8},
        {"r9", REG_R9},   {"r10", REG_R10}, {"r11", REG_R11}, {"r12", REG_R12}, {"r13", REG_R13},
        {"r14", REG_R14}, {"r15", REG_R15}, {"efl", REG_EFL},
    };
    for (size_t i = 0; i < COUNT_OF(registers); i++)
        crash_print(fd, "%s:%016llx%s", registers[i].name,
                    (unsigned long long)context->uc_mcontext.gregs[registers[i].index],
                    i % 4 == 3 || i + 1 == COUNT_OF(registers) ? "\n" : " ");
#elif defined(__aarch64__)
    crash_print(fd, "pc:%016llx sp:%016llx\n", (unsigned long long)context->uc_mcontext.pc,
                (unsigned long long)context->uc_mcontext.sp);
    for (int i = 0; i < 31; i++)
        crash_print(fd, "x%d:%016llx%s", i, (unsigned long long)context->uc_mcontext.regs[i],
                    i % 4 == 3 || i == 30 ? "\n" : " ");
#else
    (void)context;
    crash_print(fd, "not available on this architecture\n");
#endif
}

/* Prints the shard's current command. The request is on the stack of the crashed thread or, for a visited shard, of
 * a thread that is still running. Reading it may fault, so this comes last. */
static void crash_print_command(int fd, const struct shard *shard) {
    const struct request *r = shard->run->request;
    if (!r || !r->command)
        return;
    crash_print(fd, "it was running '%s' in database %d with %d arguments of these lengths:",
                r->command->fullname, r->db, r->argc);
    for (int i = 0; i < r->argc && i < CRASH_ARGS_MAX; i++)
        crash_print(fd, " %zu", r->argv[i].len);
    crash_print(fd, "%s\n", r->argc > CRASH_ARGS_MAX ? " ..." : "");
}

static void crash_print_shards(int fd, struct server *server) {
    for (unsigned i = 0; i < server->shard_count; i++) {
        struct shard *shard = server->shards[i];
        bool is_held = baton_is_held(&shard->baton);
        bool is_visited = is_held && atomic_load(&shard->baton.role) == BATON_VISITOR;
        const char *state = is_visited ? "visited" : is_held ? "awake" : "asleep";
        bool is_here = pthread_equal(shard->thread, pthread_self()) != 0;
        crash_print(fd, "shard %u: %s, iteration %llu, %llu clients, %u keys lent, %u waiters%s\n", i, state,
                    (unsigned long long)shard->iteration, (unsigned long long)shard->conn_count,
                    (unsigned)shard->locks.keys.count, shard->locks.waiters, is_here ? " <- crashed" : "");
        if (is_here || is_visited)
            crash_print_command(fd, shard);
    }
}

static void crash_report(struct server *server, int number, const siginfo_t *info,
                         const ucontext_t *context) {
    int log = logger_begin(&server->logger), fd = log >= 0 ? log : STDERR_FILENO;
    void *frames[CRASH_FRAMES_MAX];
    struct utsname name = {0};
    uname(&name);
    crash_print(fd, "\n=== BASALT CRASH REPORT ===\n");
    crash_print(fd, "Basalt %s crashed by signal: %d (%s), code %d, address %p, pid %d\n", BASALT_VERSION,
                number, crash_signal_name(number), info->si_code, info->si_addr, (int)getpid());
    crash_print(fd, "%s %s %s, %u shard%s, compiled %s\n", name.sysname, name.release, name.machine,
                server->shard_count, num_plural(server->shard_count),
#ifdef NDEBUG
                "for release"
#else
                "with debug checks"
#endif
    );
    crash_print(fd, "--- registers\n");
    crash_print_registers(fd, context);
    crash_print(fd, "--- stack\n");
    backtrace_symbols_fd(frames, backtrace(frames, CRASH_FRAMES_MAX), fd);
    crash_print(fd, "--- shards\n");
    crash_print_shards(fd, server);
    crash_print(fd,
                "=== END OF THE REPORT. Please send it to the developers, with the lines before it. ===\n");
    logger_end(&server->logger, log);
}

static void crash_on_signal(int number, siginfo_t *info, void *context) {
    if (number == SIGBUS)
        io_map_on_sigbus();
    signal(number, SIG_DFL);
    struct server *server = atomic_load(&crash_server);
    if (server)
        crash_report(server, number, info, context);
    if (server && config_testing(server->config)->use_exit_on_panic)
        _exit(1);
    raise(number); /* with the default action again: a core dump, and the right exit status */
}

/* Installs the signal handlers. If `server` is NULL they log no report, but they stay installed, because io_map.h
 * depends on the handler for SIGBUS. */
static void crash_set(struct server *server) {
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
    (void)server; /* the sanitizer's own report says more */
    (void)crash_on_signal;
    (void)crash_signals;
#else
    struct sigaction action = {.sa_sigaction = crash_on_signal, .sa_flags = SA_SIGINFO | SA_ONSTACK};
    sigemptyset(&action.sa_mask);
    atomic_store(&crash_server, server);
    for (size_t i = 0; i < COUNT_OF(crash_signals); i++)
        sigaction(crash_signals[i], &action, NULL);
#endif
}

void crash_configure(struct server *server) {
    bool is_on = config_process(server->config)->crash_log_enabled;
    void *frame[1];
    if (is_on)
        backtrace(frame, 1); /* loads the unwinder now: it allocates the first time */
    crash_set(is_on ? server : NULL);
}

void crash_stop(void) {
    crash_set(NULL);
}
