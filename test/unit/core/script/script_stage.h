/* script_stage.h: a VM with a fake host: source in, reply out.
 *
 * redis.call("echo", bytes) returns those bytes as the raw reply, "get" needs another shard, and any other command
 * returns +OK. */
#pragma once

#include "core/resp/resp_write.h"
#include "core/script/script_vm.h"

#include <criterion/criterion.h>

struct script_stage {
    struct script_vm *vm;
    struct buf out;
    struct buf log;        /* lines of redis.log */
    int calls;             /* commands that were run */
    int stop_after;        /* must_stop returns true on its n-th call; 0: never */
    uint8_t proto;         /* of the client; 2 at first */
    struct script_run run; /* of the last script */
};

enum { STAGE_WORDS_MAX = 16 };

static inline bool stage_call(void *ctx, struct script_run *run, const struct command *command, int argc,
                              const struct bytes *argv, struct buf *reply) {
    (void)run;
    struct script_stage *stage = ctx;
    if (command->id == COMMAND_GET)
        return false;
    stage->calls++;
    if (command->id == COMMAND_ECHO && argc == 2)
        buf_put_bytes(reply, argv[1]);
    else
        BUF_PUT_LIT(reply, "+OK\r\n");
    return true;
}

static inline bool stage_may_call(void *ctx, struct script_run *run, const struct command *command, int argc,
                                  const struct bytes *argv) {
    (void)ctx;
    (void)run;
    (void)argc;
    (void)argv;
    return command->id != COMMAND_SET;
}

static inline void stage_log(void *ctx, int level, struct bytes text) {
    struct script_stage *stage = ctx;
    buf_printf(&stage->log, "%d %.*s\n", level, (int)text.len, text.ptr);
}

static inline bool stage_must_stop(void *ctx, struct script_run *run) {
    (void)run;
    struct script_stage *stage = ctx;
    return stage->stop_after != 0 && --stage->stop_after == 0;
}

static inline void script_stage_open_limited(struct script_stage *stage, size_t memory_max_bytes) {
    *stage = (struct script_stage){.proto = 2};
    struct script_door door = {.ctx = stage,
                               .call = stage_call,
                               .may_call = stage_may_call,
                               .log = stage_log,
                               .must_stop = stage_must_stop};
    stage->vm = script_vm_new(&door, "7.4.0", memory_max_bytes);
}

static inline void script_stage_open(struct script_stage *stage) {
    script_stage_open_limited(stage, 64 * 1024 * 1024);
}

static inline void script_stage_close(struct script_stage *stage) {
    script_vm_free(stage->vm);
    buf_deinit(&stage->out);
    buf_deinit(&stage->log);
}

static inline int stage_words(const char *const *texts, struct bytes *words) {
    int count = 0;
    for (; texts && texts[count]; count++) {
        must(count < STAGE_WORDS_MAX);
        words[count] = bytes_cstr(texts[count]);
    }
    return count;
}

/* Compiles and runs the text with these KEYS and ARGV (NULL ends each list; NULL instead of a list: none). The reply
 * is in stage->out, which is emptied first; compile errors too, as "-" and Lua's message. */
static inline void script_stage_play(struct script_stage *stage, const char *text, const char *const *keys,
                                     const char *const *args) {
    buf_clear(&stage->out, SIZE_MAX);
    buf_put_char(&stage->out, '-');
    int function = script_vm_compile(stage->vm, bytes_cstr(text), &stage->out);
    if (!function)
        return;
    buf_clear(&stage->out, SIZE_MAX);
    struct resp_out out;
    resp_out_init(&out, &stage->out, stage->proto);
    struct engine engine = {.names = NULL};
    struct exec x = {.engine = &engine, .out = &out};
    stage->run = (struct script_run){.x = &x, .name = BYTES_LIT("sha")};
    struct bytes key_words[STAGE_WORDS_MAX];
    struct bytes arg_words[STAGE_WORDS_MAX];
    int key_count = stage_words(keys, key_words);
    int arg_count = stage_words(args, arg_words);
    script_vm_run(stage->vm, &stage->run, function, key_count, key_words, arg_count, arg_words);
    script_vm_drop(stage->vm, function);
}

static inline void expect_reply(struct script_stage *stage, const char *text, const char *want) {
    script_stage_play(stage, text, NULL, NULL);
    cr_expect(bytes_equal(buf_bytes(&stage->out), bytes_cstr(want)), "%s\n  gives %.*s\n  not   %s", text,
              (int)stage->out.len, stage->out.ptr, want);
}

/* The reply contains this substring. */
static inline void expect_words(struct script_stage *stage, const char *text, const char *words) {
    script_stage_play(stage, text, NULL, NULL);
    cr_expect(memmem(stage->out.ptr, stage->out.len, words, strlen(words)), "%s\n  gives %.*s\n  without %s",
              text, (int)stage->out.len, stage->out.ptr, words);
}
