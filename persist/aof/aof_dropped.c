/* aof_dropped.c: copies the bytes that recovery cuts off a segment to a file of their own, and counts their commands.
 *   I1  A file gets its final name only when it is complete and durable. */
#include "persist/aof/aof_dropped.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/io/atomic_file.h"
#include "persist/aof/aof_command.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>

enum { DROPPED_CHUNK_BYTES = 256 << 10 };

enum err aof_dropped_copy(const struct aof_dropped_copy *c) {
    char *chunk = mem_alloc(DROPPED_CHUNK_BYTES);
    enum err e = ERR_OK;
    for (uint64_t done = 0; e == ERR_OK && done < c->bytes;) {
        size_t got = 0;
        uint64_t left = c->bytes - done;
        size_t want = MIN_OF(left, DROPPED_CHUNK_BYTES);
        e = c->on_chunk ? c->on_chunk(c->ctx) : ERR_OK;
        if (e == ERR_OK)
            e = io_fs_read(c->fs, c->from_fd, chunk, want, c->from_offset + done, &got);
        if (e == ERR_OK && got == 0)
            e = ERR_TRUNCATED;
        if (e == ERR_OK)
            e = io_fs_write(c->fs, c->to_fd, bytes_of(chunk, got), c->to_offset + done);
        done += got;
    }
    mem_free(chunk);
    return e;
}

static void dropped_name(const char *path, const char *suffix, unsigned number, char *name_out) {
    snprintf(name_out, MANIFEST_PATH_MAX, number ? "%s%s.%u" : "%s%s", path, suffix, number);
}

enum err aof_dropped_choose_name(struct io_fs *fs, const char *path, const char *suffix, char *name_out) {
    for (unsigned number = 0;; number++) {
        int fd;
        dropped_name(path, suffix, number, name_out);
        enum err e = io_fs_open(fs, name_out, O_RDONLY | O_NONBLOCK, 0, &fd);
        if (e == ERR_NOTFOUND)
            return ERR_OK;
        if (e == ERR_OK)
            io_fs_close(fs, fd);
        else if (e != ERR_ACCESS) /* a file of another user */
            return e;
    }
}

/* True if the file `fd` consists of the bytes that `c` would copy. */
static bool dropped_equals(const struct aof_dropped_copy *c, int fd) {
    uint64_t size;
    bool is_equal = io_fs_size(c->fs, fd, &size) == ERR_OK && size == c->bytes;
    char *ours = mem_alloc(2 * DROPPED_CHUNK_BYTES), *theirs = ours + DROPPED_CHUNK_BYTES;
    for (uint64_t done = 0; is_equal && done < c->bytes; done += DROPPED_CHUNK_BYTES) {
        uint64_t left = c->bytes - done;
        size_t want = MIN_OF(left, DROPPED_CHUNK_BYTES), got;
        is_equal = (!c->on_chunk || c->on_chunk(c->ctx) == ERR_OK) &&
                   io_fs_read(c->fs, c->from_fd, ours, want, c->from_offset + done, &got) == ERR_OK &&
                   got == want && io_fs_read(c->fs, fd, theirs, want, done, &got) == ERR_OK && got == want &&
                   memcmp(ours, theirs, want) == 0;
    }
    mem_free(ours);
    return is_equal;
}

/* Looks for an earlier copy of the same bytes. A start that fails is often repeated at once, and each further copy
 * would take more of a full disk. */
static bool dropped_find(const struct aof_dropped_copy *c, const char *path, const char *suffix,
                         char *kept_out) {
    bool is_found = false;
    for (unsigned number = 0; !is_found; number++) {
        int fd;
        dropped_name(path, suffix, number, kept_out);
        if (io_fs_open(c->fs, kept_out, O_RDONLY | O_NONBLOCK, 0, &fd) != ERR_OK)
            return false;
        is_found = dropped_equals(c, fd);
        io_fs_close(c->fs, fd);
    }
    return true;
}

enum err aof_dropped_keep(struct aof_dropped_copy copy, const char *path, const char *suffix,
                          char *kept_out) {
    char temporary[MANIFEST_PATH_MAX];
    /* The final name is unused, so there is no owner to keep. This kind never writes through a leftover symlink. */
    struct atomic_file file = {
        .fs = copy.fs, .path = kept_out, .temporary = temporary, .kind = ATOMIC_FILE_KEEP_OWNER};
    if (dropped_find(&copy, path, suffix, kept_out))
        return atomic_file_sync_parent(copy.fs, kept_out); /* a crash may have followed its rename */
    snprintf(temporary, sizeof temporary, "%s%s.tmp", path, suffix);
    enum err e = aof_dropped_choose_name(copy.fs, path, suffix, kept_out);
    if (e == ERR_OK)
        e = atomic_file_open(&file);
    if (e != ERR_OK)
        return e;
    copy.to_fd = file.fd;
    copy.to_offset = 0;
    e = aof_dropped_copy(&copy);
    if (e == ERR_OK)
        e = atomic_file_commit(&file); /* I1 */
    io_fs_drop_cache(copy.fs, file.fd);
    atomic_file_close(&file);
    return e;
}

uint64_t aof_dropped_count(struct segment_reader *r, uint64_t from, uint64_t end) {
    struct resp_parser parser;
    uint64_t commands = 0;
    enum err fault;
    size_t used;
    resp_parser_init(&parser);
    segment_reader_seek(r, from);
    while (r->next < end && segment_reader_next(r, false, &fault) == SEGMENT_READ_FRAME)
        for (struct bytes rest = r->frame.kind == SEGMENT_RECEIVED ? BYTES_NONE : r->payload;
             rest.len > 0 && aof_command_parse(&parser, rest, &used) == RESP_COMMAND;
             rest = bytes_of(rest.ptr + used, rest.len - used))
            commands += !bytes_is_word(parser.argv[0], "select");
    resp_parser_deinit(&parser);
    return commands;
}
