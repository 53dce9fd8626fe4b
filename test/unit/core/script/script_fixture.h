/* script_fixture.h: a VM with a fake host: source in, reply out.
 *
 * redis.call("echo", bytes) returns those bytes as the raw reply, "get" needs another shard, and any other command
 * returns +OK. */
#pragma once

#include "core/resp/resp_write.h"
#include "core/script/script_vm.h"

#include <criterion/criterion.h>

struct script_fixture {
    struct script_vm *vm;
    struct buf out;
    struct buf log;        /* lines of redis.log */
    int calls;             /* commands that were run */
    int stop_after;        /* must_stop returns true on its n-th call; 0: never */
    bool is_due;           /* the answer of script_host.is_due */
    uint8_t proto;         /* of the client; 2 at first */
    struct script_run run; /* of the last script */
};

enum { FIXTURE_ARGS_MAX = 16 };

static inline bool fixture_call(void *ctx, struct script_run *run, const struct command *command, int argc,
                                const struct bytes *argv, struct buf *reply) {
    (void)run;
    struct script_fixture *fixture = ctx;
    if (strcmp(command->fullname, "get") == 0)
        return false;
    fixture->calls++;
    if (strcmp(command->fullname, "echo") == 0 && argc == 2)
        buf_put_bytes(reply, argv[1]);
    else
        BUF_PUT_LIT(reply, "+OK\r\n");
    return true;
}

static inline bool fixture_may_call(void *ctx, struct script_run *run, const struct command *command,
                                    int argc, const struct bytes *argv) {
    (void)ctx;
    (void)run;
    (void)argc;
    (void)argv;
    return strcmp(command->fullname, "set") != 0;
}

static inline void fixture_log(void *ctx, int level, struct bytes text) {
    struct script_fixture *fixture = ctx;
    buf_printf(&fixture->log, "%d %.*s\n", level, (int)text.len, text.ptr);
}

static inline bool fixture_must_stop(void *ctx, struct script_run *run) {
    (void)run;
    struct script_fixture *fixture = ctx;
    return fixture->stop_after != 0 && --fixture->stop_after == 0;
}

static inline bool fixture_is_due(void *ctx) {
    return ((const struct script_fixture *)ctx)->is_due;
}

static inline void script_fixture_open_limited(struct script_fixture *fixture, size_t memory_max_bytes) {
    *fixture = (struct script_fixture){.proto = 2};
    struct script_host host = {.ctx = fixture,
                               .call = fixture_call,
                               .may_call = fixture_may_call,
                               .log = fixture_log,
                               .must_stop = fixture_must_stop,
                               .is_due = fixture_is_due};
    fixture->vm = script_vm_new(&host, "7.4.0", memory_max_bytes);
}

static inline void script_fixture_open(struct script_fixture *fixture) {
    script_fixture_open_limited(fixture, 64 * 1024 * 1024);
}

static inline void script_fixture_close(struct script_fixture *fixture) {
    script_vm_free(fixture->vm);
    buf_deinit(&fixture->out);
    buf_deinit(&fixture->log);
}

static inline int fixture_args(const char *const *texts, struct bytes *words) {
    int count = 0;
    for (; texts && texts[count]; count++) {
        must(count < FIXTURE_ARGS_MAX);
        words[count] = bytes_cstr(texts[count]);
    }
    return count;
}

/* Compiles and runs the text with these KEYS and ARGV (NULL ends each list; NULL instead of a list: none). The reply
 * is in fixture->out, which is emptied first; compile errors too, as "-" and Lua's message. */
static inline void script_fixture_run(struct script_fixture *fixture, const char *text,
                                      const char *const *keys, const char *const *args) {
    buf_clear(&fixture->out, SIZE_MAX);
    buf_put_char(&fixture->out, '-');
    int function = script_vm_compile(fixture->vm, bytes_cstr(text), &fixture->out);
    if (!function)
        return;
    buf_clear(&fixture->out, SIZE_MAX);
    struct resp_out out;
    resp_out_init(&out, &fixture->out, fixture->proto);
    struct engine engine = {.names = NULL};
    struct exec x = {.engine = &engine, .out = &out};
    fixture->run = (struct script_run){.x = &x, .name = BYTES_LIT("sha")};
    struct bytes key_words[FIXTURE_ARGS_MAX];
    struct bytes arg_words[FIXTURE_ARGS_MAX];
    int key_count = fixture_args(keys, key_words);
    int arg_count = fixture_args(args, arg_words);
    script_vm_run(fixture->vm, &fixture->run, function, key_count, key_words, arg_count, arg_words);
    script_vm_drop(fixture->vm, function);
}

static inline void expect_reply(struct script_fixture *fixture, const char *text, const char *want) {
    script_fixture_run(fixture, text, NULL, NULL);
    cr_expect(bytes_equal(buf_bytes(&fixture->out), bytes_cstr(want)), "%s\n  gives %.*s\n  not   %s", text,
              (int)fixture->out.len, fixture->out.ptr, want);
}

/* The reply contains this substring. */
static inline void expect_contains(struct script_fixture *fixture, const char *text, const char *words) {
    script_fixture_run(fixture, text, NULL, NULL);
    cr_expect(memmem(fixture->out.ptr, fixture->out.len, words, strlen(words)),
              "%s\n  gives %.*s\n  without %s", text, (int)fixture->out.len, fixture->out.ptr, words);
}
