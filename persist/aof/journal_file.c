/* journal_file.c: encodes the commit journal, and reduces it to one patch per segment.
 *
 * A block is a frame (segment.h), so it is valid as a whole or not at all. The file is reused from its start, so the
 * newest block may be followed by older ones, which have lower numbers. Reading continues after an invalid block: only
 * the last second's blocks are needed, and damage to an earlier one must not hide them.
 *
 * Example: the records of one segment hold its bytes 100-200, 200-250, 900-950 and 950-990. The gap shows that the
 * segment was fsynced up to 900, so its patch is 900-990.
 *
 * Nothing in the segments shows that frames are missing from them, so the journal must prove that it is the right one:
 * by the ID and the size in the manifest, and by having the block that the tail table records.
 *   I1  Whichever manifest a crash leaves, a journal that it lists passes these checks. So the file is begun before it
 *       is listed, and is ended by changing a single byte, which cannot be torn.
 *
 * If a patch cannot be used, and one of its frames of appendfsync always has a `known` beyond the segment's end,
 * durable writes are missing. */
#include "persist/aof/journal_file.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/version.h"
#include "persist/aof/tail_table.h"

#include <endian.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/random.h>

/* The header ends with the state and CR LF. */
enum { JOURNAL_STATE_OFFSET = JOURNAL_FILE_HEADER_BYTES - 3 };
enum journal_state { JOURNAL_FOREIGN = 0, JOURNAL_NEWER, JOURNAL_ACTIVE = 'A', JOURNAL_DONE = 'D' };

/* Little-endian. The record's bytes follow. */
struct journal_record {
    uint64_t offset;
    uint32_t bytes;
    uint32_t shard;
};

void journal_file_path(const struct manifest_location *location, const struct manifest_generation *g,
                       char *path_out) {
    snprintf(path_out, MANIFEST_PATH_MAX, "%s/%s.%" PRIu64 JOURNAL_FILE_SUFFIX, location->dir, location->name,
             g->number);
}

void journal_file_put_record(struct buf *records, unsigned shard, uint64_t offset, struct bytes frames) {
    must(frames.len <= JOURNAL_FILE_BYTES_MAX);
    struct journal_record record = {htole64(offset), htole32((uint32_t)frames.len), htole32(shard)};
    buf_put(records, &record, sizeof record);
    buf_put_bytes(records, frames);
}

/* The KNOWN field of a block, of fixed width. Clients do not know it, so values that imitate blocks cannot use up a
 * reader's budget and thus hide the real ones. */
static uint64_t journal_block_tag(uint64_t id) {
    return id | UINT64_C(1) << 63;
}

void journal_file_put_block(struct buf *to, uint64_t id, uint64_t number, struct bytes records) {
    struct segment_frame frame = {
        .kind = SEGMENT_EFFECTS, .is_always = true, .seq = number, .known = journal_block_tag(id)};
    segment_put_frame(to, id, &frame, records);
}

/* Adds a block's records to the patches. Returns false at a malformed record. */
static bool journal_parse_records(struct bytes rest, struct segment_patch *patches, unsigned count) {
    struct journal_record record;
    while (rest.len >= sizeof record) {
        memcpy(&record, rest.ptr, sizeof record);
        struct bytes frames = bytes_of(rest.ptr + sizeof record, le32toh(record.bytes));
        uint64_t offset = le64toh(record.offset);
        if (le32toh(record.shard) >= count || frames.len > rest.len - sizeof record || offset > INT64_MAX)
            return false;
        struct segment_patch *patch = &patches[le32toh(record.shard)];
        if (offset != patch->offset + patch->frames.len) {
            patch->offset = offset;
            patch->frames.len = 0;
        }
        buf_put_bytes(&patch->frames, frames);
        rest = bytes_of(frames.ptr + frames.len, rest.len - sizeof record - frames.len);
    }
    return rest.len == 0;
}

/* Returns the number of the newest valid block, or 0. */
static uint64_t journal_parse_blocks(struct bytes file, const struct manifest_generation *g,
                                     struct segment_patch *patches) {
    const char *at = file.ptr, *end = file.ptr + file.len;
    uint64_t last = 0, budget = file.len * SEGMENT_SEARCH_FACTOR;
    while ((at = memchr(at, '#', (size_t)(end - at))) != NULL) {
        struct bytes rest = bytes_of(at, (size_t)(end - at));
        struct segment_frame block;
        size_t line_bytes;
        at++;
        if (segment_parse_frame(rest, &block, &line_bytes) != SEGMENT_LINE || block.seq <= last ||
            block.known != journal_block_tag(g->journal.id) ||
            block.payload_bytes > MIN_OF(rest.len - line_bytes, budget))
            continue;
        struct bytes records = bytes_of(rest.ptr + line_bytes, (size_t)block.payload_bytes);
        budget -= records.len;
        if (!segment_verify(g->journal.id, bytes_of(rest.ptr, line_bytes), records) ||
            !journal_parse_records(records, patches, g->shard_count))
            continue;
        last = block.seq;
        at = records.ptr + records.len;
    }
    return last;
}

/* ---- the header ---- */

static void journal_print_header(uint64_t id, char header_out[JOURNAL_FILE_HEADER_BYTES + 1]) {
    int bytes = snprintf(header_out, JOURNAL_FILE_HEADER_BYTES + 1, "#BASALT-JOURNAL 1 %016" PRIx64 " %c\r\n",
                         id, JOURNAL_ACTIVE);
    must(bytes == JOURNAL_FILE_HEADER_BYTES);
}

static enum err journal_read_state(struct io_fs *fs, int fd, uint64_t id, enum journal_state *state_out) {
    char expected[JOURNAL_FILE_HEADER_BYTES + 1], found[JOURNAL_FILE_HEADER_BYTES] = "";
    size_t got;
    journal_print_header(id, expected);
    enum err e = io_fs_read(fs, fd, found, sizeof found, 0, &got);
    char state = found[JOURNAL_STATE_OFFSET];
    bool is_valid = memcmp(found, expected, JOURNAL_STATE_OFFSET) == 0 &&
                    (state == JOURNAL_ACTIVE || state == JOURNAL_DONE);
    *state_out = is_valid ? (enum journal_state)state : JOURNAL_FOREIGN;
    if (segment_is_newer_header(bytes_of(found, sizeof found), "#BASALT-JOURNAL", 1))
        *state_out = JOURNAL_NEWER;
    return e;
}

enum err journal_file_check(struct io_fs *fs, int fd, const struct manifest_generation *g) {
    enum journal_state state;
    uint64_t bytes = 0;
    if (g->journal.id == 0)
        return ERR_OK;
    enum err e = journal_read_state(fs, fd, g->journal.id, &state);
    if (e != ERR_OK || state == JOURNAL_DONE)
        return e;
    e = io_fs_size(fs, fd, &bytes);
    return e == ERR_OK && (state != JOURNAL_ACTIVE || bytes < g->journal.bytes) ? ERR_CORRUPT : e;
}

/* ---- reading ---- */

/* Reads the blocks of an active journal. *finding_out is set with ERR_CORRUPT and ERR_STALE. */
static enum err journal_read_blocks(const struct manifest_location *location,
                                    const struct manifest_generation *g, int fd,
                                    struct segment_patch *patches, const char **finding_out) {
    struct tail_table_journal recorded;
    enum err e = tail_table_read_journal(location, g, &recorded);
    if (e != ERR_OK)
        return e;
    size_t bytes = MIN_OF(g->journal.bytes, JOURNAL_FILE_BYTES_MAX), got = 0;
    char *data = mem_alloc(bytes + 1);
    e = io_fs_read(location->fs, fd, data, bytes, 0, &got);
    uint64_t newest = e == ERR_OK ? journal_parse_blocks(bytes_of(data, got), g, patches) : 0;
    mem_free(data);
    if (e != ERR_OK || (got == bytes && newest >= recorded.number))
        return e;
    *finding_out = got < bytes ? "is truncated" : "is older than the other files, or damaged";
    return got == bytes && recorded.is_copy ? ERR_STALE : ERR_CORRUPT;
}

enum err journal_file_read(const struct manifest_location *location, const struct manifest_generation *g,
                           struct segment_patch **patches_out, char *why, size_t why_size) {
    char path[MANIFEST_PATH_MAX];
    const char *finding = "is missing";
    int fd;
    *patches_out = mem_zalloc(g->shard_count * sizeof **patches_out);
    if (g->journal.id == 0)
        return ERR_OK;
    journal_file_path(location, g, path);
    enum err e = io_fs_open(location->fs, path, O_RDONLY | O_NONBLOCK, 0, &fd);
    if (e == ERR_OK) {
        enum journal_state state;
        finding = "is empty, damaged or not the one that the manifest lists";
        e = journal_read_state(location->fs, fd, g->journal.id, &state);
        if (e == ERR_OK && state == JOURNAL_NEWER)
            e = ERR_UNSUPPORTED;
        if (e == ERR_OK && state != JOURNAL_DONE)
            e = state == JOURNAL_ACTIVE ? journal_read_blocks(location, g, fd, *patches_out, &finding)
                                        : ERR_CORRUPT;
        io_fs_close(location->fs, fd);
    }
    e = e == ERR_NOTFOUND ? ERR_CORRUPT : e;
    if (e == ERR_CORRUPT)
        snprintf(why, why_size,
                 "the commit journal %s. After a power loss, it has the only copy of the last acknowledged "
                 "writes. "
                 "Put the right file back, or accept that loss with --fix-aof",
                 finding);
    else if (e == ERR_STALE)
        snprintf(why, why_size,
                 "the commit journal is older than the other files. That is normal in a copy of a running "
                 "server's "
                 "files; in a copy made after a power loss, acknowledged writes may be missing");
    else if (e == ERR_UNSUPPORTED)
        snprintf(why, why_size, NEWER_FILE_REFUSAL);
    else if (e != ERR_OK)
        snprintf(why, why_size, "the commit journal cannot be read: %s", err_explain(e));
    return e;
}

void journal_file_free_patches(struct segment_patch *patches, unsigned count) {
    for (unsigned k = 0; patches != NULL && k < count; k++)
        buf_deinit(&patches[k].frames);
    mem_free(patches);
}

/* ---- beginning and ending (I1) ---- */

enum err journal_file_begin(const struct manifest_location *location, struct manifest_generation *g,
                            uint64_t bytes) {
    char path[MANIFEST_PATH_MAX], header[JOURNAL_FILE_HEADER_BYTES + 1];
    uint64_t id;
    int fd;
    must(g->journal.id == 0 && bytes <= JOURNAL_FILE_BYTES_MAX);
    if (getrandom(&id, sizeof id, 0) != sizeof id)
        return ERR_IO;
    id += id == 0;
    journal_file_path(location, g, path);
    journal_print_header(id, header);
    enum err e = io_fs_open(location->fs, path, O_RDWR | O_TRUNC | O_NOFOLLOW, 0, &fd);
    if (e != ERR_OK)
        return e;
    e = io_fs_write(location->fs, fd, bytes_cstr(header), 0);
    if (e == ERR_OK) /* the size is fixed, so that a truncation shows; the file is sparse until it is used */
        e = io_fs_truncate(location->fs, fd, bytes);
    if (e == ERR_OK)
        e = io_fs_fsync(location->fs, fd);
    io_fs_close(location->fs, fd);
    if (e == ERR_OK)
        g->journal = (struct manifest_journal){id, bytes};
    return e;
}

enum err journal_file_end(const struct manifest_location *location, const struct manifest_generation *g) {
    char path[MANIFEST_PATH_MAX];
    enum journal_state state;
    int fd;
    if (g->journal.id == 0)
        return ERR_OK;
    journal_file_path(location, g, path);
    enum err e = io_fs_open(location->fs, path, O_RDWR | O_NONBLOCK | O_NOFOLLOW, 0, &fd);
    if (e != ERR_OK)
        return e == ERR_NOTFOUND ? ERR_OK : e;
    e = journal_read_state(location->fs, fd, g->journal.id, &state);
    if (e == ERR_OK && state != JOURNAL_FOREIGN) { /* also if it reads as done: that fsync may have failed */
        e = io_fs_write(location->fs, fd, bytes_of(&(char){JOURNAL_DONE}, 1), JOURNAL_STATE_OFFSET);
        if (e == ERR_OK)
            e = io_fs_fsync(location->fs, fd);
        if (e == ERR_OK) /* the blocks are harmless if they stay */
            (void)!io_fs_truncate(location->fs, fd, JOURNAL_FILE_HEADER_BYTES);
    }
    io_fs_close(location->fs, fd);
    return e;
}

enum err journal_file_list(const struct manifest_location *location, struct manifest *m, uint64_t bytes) {
    struct manifest_generation *g = &m->generations[m->count - 1];
    /* The journal's name, or a manifest that does not list it, may not be durable yet. */
    enum err e =
        g->journal.id != 0 ? journal_file_unlist(location, m) : io_fs_sync_dir(location->fs, location->dir);
    if (e == ERR_OK)
        e = journal_file_begin(location, g, bytes);
    return e == ERR_OK ? manifest_write(location, m) : e;
}

enum err journal_file_unlist(const struct manifest_location *location, struct manifest *m) {
    struct manifest_generation *g = &m->generations[m->count - 1];
    struct manifest_journal listed = g->journal;
    enum err e = journal_file_end(location, g);
    if (e != ERR_OK || listed.id == 0)
        return e;
    g->journal = (struct manifest_journal){0};
    e = manifest_write(location, m);
    if (e != ERR_OK)
        g->journal = listed;
    return e;
}
