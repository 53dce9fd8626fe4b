/* tail_table.c: a small memory-mapped file that tells recovery whether the segments lost their ends.
 *
 * A segment that has lost its unsynced frames looks like that of an idle shard. So each shard records the last frame of
 * a write twice: as `started` before the write, and as `finished` after it. Example: the entry says finished 40,
 * started 42. After a process crash the segment ends with frame 40, 41 or 42. If it ends with 37 or 45, the page cache
 * was lost, and the table on disk is newer or older than the segment.
 *
 * Each entry is one cache line, so that shards never write the same line.
 *   I1  In the page cache, at every instant: finished <= the segment's last valid frame <= started.
 *   I2  The disk never holds a range from before a restart once frames are appended again. Truncation lets frame
 *       numbers be reused, and an old range could match the new frames by accident.
 *
 * Entries need no checksum: each field is stored atomically, and damage only makes recovery fall back to the last
 * common epoch marker.
 *
 * I1 also fails in a copy of the live files. The frame numbers cannot tell a copy from a power loss, so each entry also
 * records the identity of the table's file, which a power loss preserves and a copy does not.
 *
 * Writes to the segments never sync the table. It is synced only by a start or a repair, when a segment is opened,
 * and when the progress of the commit journal is recorded.
 *
 * A copy that is restored over the files it was taken from has their identity, and can be taken for a power loss.
 * Nothing tells a segment that was copied early from one that has lost its end later, so aof-load-truncated decides.
 * The boot ID is no evidence of a power loss: a clean reboot can follow a crash of the process. */
#include "persist/aof/tail_table.h"

#include "core/base/mem.h"
#include "core/io/io_fs.h"

#include <endian.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>

/* Little-endian. */
struct tail_record {
    uint64_t segment_id;
    uint64_t started;
    uint64_t finished;
    uint64_t identity; /* with `inode`, the struct io_fs_identity of the table's file; or TAIL_MARKED_COPY */
    /* Only in the first entry: a block that the commit journal with this ID has made durable. */
    uint64_t journal_id, journal_block;
    uint64_t inode;
    uint64_t cut; /* 1 + the last frame that a start has decided to keep; 0: none */
};

static constexpr uint64_t TAIL_MARKED_COPY = UINT64_MAX;

static_assert(sizeof(struct tail_record) == 64, "an entry is one cache line");

void tail_table_path(const struct manifest_location *location, const struct manifest_generation *g,
                     char *path_out) {
    snprintf(path_out, MANIFEST_PATH_MAX, "%s/%s.%" PRIu64 TAIL_TABLE_SUFFIX, location->dir, location->name,
             g->number);
}

static enum err open_table(const struct manifest_location *location, const struct manifest_generation *g,
                           int flags, int *fd_out) {
    char path[MANIFEST_PATH_MAX];
    tail_table_path(location, g, path);
    return io_fs_open(location->fs, path, flags, 0644, fd_out);
}

enum err tail_entry_open(const struct manifest_location *location, const struct manifest_generation *g,
                         unsigned shard, uint64_t seq, struct tail_entry *entry_out) {
    struct tail_record record = {
        .segment_id = htole64(g->segments[shard].id), .started = htole64(seq), .finished = htole64(seq)};
    int fd;
    *entry_out = (struct tail_entry){.offset = shard * sizeof record};
    enum err e = open_table(location, g, O_RDWR | O_CREAT, &fd);
    if (e != ERR_OK)
        return e;
    struct io_fs_identity identity = io_fs_identify(location->fs, fd);
    record.identity = htole64(identity.id);
    record.inode = htole64(identity.inode);
    e = io_fs_write(location->fs, fd, bytes_of(&record, sizeof record), entry_out->offset);
    if (e == ERR_OK)
        e = io_fs_fsync(location->fs, fd); /* I2 */
    if (e == ERR_OK)
        io_map_open(&entry_out->map, location->fs, fd, entry_out->offset + sizeof record);
    else
        io_fs_close(location->fs, fd);
    return e;
}

void tail_entry_close(struct tail_entry *entry) {
    io_map_close(&entry->map);
}

static enum err store(struct tail_entry *entry, size_t field, uint64_t seq) {
    return entry->map.fs ? io_map_store(&entry->map, entry->offset + field, seq) : ERR_OK;
}

enum err tail_entry_begin_write(struct tail_entry *entry, uint64_t seq) {
    return store(entry, offsetof(struct tail_record, started), seq);
}

enum err tail_entry_end_write(struct tail_entry *entry, uint64_t seq) {
    return store(entry, offsetof(struct tail_record, finished), seq);
}

static bool is_copied(const struct tail_record *record, struct io_fs_identity found) {
    struct io_fs_identity stored = {le64toh(record->identity), le64toh(record->inode)};
    return stored.id == TAIL_MARKED_COPY || !io_fs_is_same_file(stored, found);
}

enum err tail_table_check(const struct manifest_location *location, const struct manifest_generation *g,
                          struct segment_scan *scans) {
    int fd;
    enum err e = open_table(location, g, O_RDONLY, &fd);
    if (e != ERR_OK)
        return e == ERR_NOTFOUND ? ERR_OK : e;
    struct io_fs_identity identity = io_fs_identify(location->fs, fd);
    for (unsigned k = 0; k < g->shard_count && e == ERR_OK; k++) {
        struct tail_record record = {0};
        size_t got;
        e = io_fs_read(location->fs, fd, &record, sizeof record, k * sizeof record, &got);
        if (got != sizeof record || le64toh(record.segment_id) != g->segments[k].id)
            continue;
        scans[k].is_complete =
            le64toh(record.finished) <= scans[k].seq && scans[k].seq <= le64toh(record.started); /* I1 */
        scans[k].is_copy = is_copied(&record, identity);
        scans[k].cut_seq = le64toh(record.cut) - 1;
        scans[k].is_cut = record.cut != 0 && scans[k].cut_seq <= scans[k].seq;
    }
    io_fs_close(location->fs, fd);
    return e;
}

enum err tail_table_read_journal(const struct manifest_location *location,
                                 const struct manifest_generation *g,
                                 struct tail_table_journal *journal_out) {
    struct tail_record record = {0};
    size_t got;
    int fd;
    *journal_out = (struct tail_table_journal){0};
    enum err e = open_table(location, g, O_RDONLY, &fd);
    if (e != ERR_OK)
        return e == ERR_NOTFOUND ? ERR_OK : e;
    e = io_fs_read(location->fs, fd, &record, sizeof record, 0, &got);
    if (le64toh(record.journal_id) == g->journal.id)
        journal_out->number = le64toh(record.journal_block);
    journal_out->is_copy = is_copied(&record, io_fs_identify(location->fs, fd));
    io_fs_close(location->fs, fd);
    return e;
}

/* Changes fields durably, without an open entry. `fields` is little-endian. */
static enum err store_offline(const struct manifest_location *location, const struct manifest_generation *g,
                              int flags, size_t offset, struct bytes fields) {
    int fd;
    enum err e = open_table(location, g, O_RDWR | O_NOFOLLOW | flags, &fd);
    if (e != ERR_OK)
        return e == ERR_NOTFOUND ? ERR_OK : e;
    e = io_fs_write(location->fs, fd, fields, offset);
    if (e == ERR_OK)
        e = io_fs_fsync(location->fs, fd);
    io_fs_close(location->fs, fd);
    return e;
}

enum err tail_table_store_cut(const struct manifest_location *location, const struct manifest_generation *g,
                              const uint64_t *seqs) {
    int fd;
    enum err e = open_table(location, g, O_RDONLY | O_NOFOLLOW, &fd);
    if (e != ERR_OK)
        return e == ERR_NOTFOUND ? ERR_OK : e;
    size_t bytes = g->shard_count * sizeof(struct tail_record), got;
    struct tail_record *records = mem_zalloc(bytes);
    e = io_fs_read(location->fs, fd, records, bytes, 0, &got);
    io_fs_close(location->fs, fd);
    for (unsigned k = 0; k < g->shard_count; k++) {
        if (le64toh(records[k].segment_id) != g->segments[k].id)
            records[k] =
                (struct tail_record){.segment_id = htole64(g->segments[k].id), .finished = UINT64_MAX};
        records[k].cut = htole64(seqs[k] + 1);
    }
    if (e == ERR_OK)
        e = store_offline(location, g, 0, 0, bytes_of(records, bytes));
    mem_free(records);
    return e;
}

enum err tail_table_mark_copy(const struct manifest_location *location, const struct manifest_generation *g) {
    uint64_t identity = TAIL_MARKED_COPY;
    return store_offline(location, g, 0, offsetof(struct tail_record, identity),
                         bytes_of(&identity, sizeof identity));
}

enum err tail_table_store_journal(const struct manifest_location *location,
                                  const struct manifest_generation *g, uint64_t number) {
    uint64_t fields[] = {htole64(g->journal.id), htole64(number)};
    return store_offline(location, g, 0, offsetof(struct tail_record, journal_id),
                         bytes_of(fields, sizeof fields));
}

/* The two fields follow the entries, so opening a segment leaves them alone. */
enum err tail_table_store_input_frames_start(const struct manifest_location *location,
                                             const struct manifest_generation *g, uint64_t seq) {
    uint64_t fields[] = {htole64(g->segments[0].id), htole64(seq)};
    enum err e = store_offline(location, g, O_CREAT, g->shard_count * sizeof(struct tail_record),
                               bytes_of(fields, sizeof fields));
    return e == ERR_OK ? io_fs_sync_dir(location->fs, location->dir) : e;
}

enum err tail_table_read_input_frames_start(const struct manifest_location *location,
                                            const struct manifest_generation *g, uint64_t *seq_out) {
    uint64_t fields[2] = {0};
    size_t got;
    int fd;
    *seq_out = 0;
    enum err e = open_table(location, g, O_RDONLY, &fd);
    if (e != ERR_OK)
        return e == ERR_NOTFOUND ? ERR_OK : e;
    e = io_fs_read(location->fs, fd, fields, sizeof fields, g->shard_count * sizeof(struct tail_record),
                   &got);
    if (le64toh(fields[0]) == g->segments[0].id)
        *seq_out = le64toh(fields[1]);
    io_fs_close(location->fs, fd);
    return e;
}
