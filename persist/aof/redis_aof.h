/* redis_aof.h: reading the commands in an append-only file that Redis wrote.
 *
 * Such a file is a sequence of commands (RESP arrays), with lines between them that begin with '#'. Between MULTI and
 * EXEC stands what belongs together: the reader gives these commands only when the EXEC is there, and neither of the
 * two words.
 *
 * Memory: a window that grows with the longest command that is really in the file. Views are valid until the next call.
 * Owner: one thread. */
#pragma once

#include "core/base/err.h"
#include "core/io/io.h"
#include "persist/aof/aof_command.h"

enum redis_aof_result {
    REDIS_AOF_COMMAND, /* `command` */
    REDIS_AOF_END,
    REDIS_AOF_TORN, /* the file ends in the middle of a command or a transaction: all before `valid` is good */
    REDIS_AOF_BAD,  /* at `valid` stands something that is no command */
    REDIS_AOF_FAULT, /* `fault`: the file cannot be read, or on_piece gave up */
};

struct redis_aof {
    struct io_fs *fs;
    int fd;
    struct resp_parser parser;
    struct aof_command command; /* the last one read */
    uint64_t valid;             /* offset behind the last command or transaction that was read as a whole */
    enum err fault;

    /* May be set; called before another piece is read, with its offset. Anything but ERR_OK becomes the fault. */
    enum err (*on_piece)(void *ctx, uint64_t offset);
    void *ctx;

    /* Private. */
    char *window;
    size_t window_cap;
    size_t window_len;
    uint64_t window_at; /* offset of its first byte */
    uint64_t next;      /* offset of the next command */
    uint64_t exec_end;  /* in a transaction: offset behind its EXEC; else 0 */
    bool is_last;       /* the window reaches the end of the file */
};

/* Begins at this offset of the file, which the caller keeps open. */
void redis_aof_open(struct redis_aof *log, struct io_fs *fs, int fd, uint64_t offset);
void redis_aof_close(struct redis_aof *log);

enum redis_aof_result redis_aof_next(struct redis_aof *log);
