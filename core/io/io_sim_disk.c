/* io_sim_disk.c: a simulated disk with a page cache and power loss.
 *
 * A file has cached contents (`data`), durable contents (`stable`) and a dirty flag per page. The namespace has a
 * current map (`now`), a durable map (`stable`) and a journal of the changes between them. fsync copies dirty pages;
 * io_fs_sync_dir applies the journal. Pages are also written back at random. See io_sim_power_cut for power loss.
 *
 * The model is stricter than most file systems: fsync on a new file does not make its name durable.
 * A write with O_DIRECT needs an fsync too, as on a device with a volatile cache.
 *
 * As on Linux, a failed fsync marks the pages clean without writing them. A second fsync succeeds although the data
 * is not durable, which is why a failed fsync must not simply be retried.
 *   I1  Unless an fsync failed, data and stable agree on every clean page.
 *   I2  A file lives while a map, a change or a descriptor refers to it (refs).
 *   I3  Applying all changes in order to the stable map yields the current map. */
#include "core/io/io_sim_internal.h"
#include "core/io/io_sim_names.h"

#include "core/base/buf.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"

#include <fcntl.h>

#define PAGE_BYTES   ((size_t)4096)
#define SECTOR_BYTES ((size_t)512)

enum sim_change_kind { CHANGE_PUT, CHANGE_REMOVE, CHANGE_MOVE };

struct sim_change {
    struct link link;
    enum sim_change_kind kind;
    char *path;
    char *to;              /* the new path, for CHANGE_MOVE */
    struct sim_file *file; /* for CHANGE_PUT; NULL creates a directory */
};

struct sim_handle {
    struct sim_disk *disk;
    struct sim_file *file;
    bool can_write;
    bool is_direct; /* opened with O_DIRECT */
};

struct sim_disk {
    struct io_fs fs;
    struct io_sim *sim;
    struct sim_names now;
    struct sim_names stable;
    struct link changes;
    struct io_sim_faults faults;
};

static struct sim_disk *disk_of(struct io_fs *fs) {
    return CONTAINER_OF(fs, struct sim_disk, fs);
}

/* ---- files ---- */

static void resize(struct buf *b, size_t len) {
    if (len > b->len) {
        memset(buf_room(b, len - b->len), 0, len - b->len);
        buf_commit(b, len - b->len);
    }
    b->len = len;
}

static size_t page_count(size_t bytes) {
    return (bytes + PAGE_BYTES - 1) / PAGE_BYTES;
}

/* Makes bytes [from, to) durable, extending the durable file if needed. */
static void write_back(struct sim_file *file, size_t from, size_t to) {
    to = MIN_OF(to, file->data.len);
    if (from >= to)
        return;
    if (file->stable.len < to)
        resize(&file->stable, to);
    memcpy(file->stable.ptr + from, file->data.ptr + from, to - from);
}

static void write_back_page(struct sim_file *file, size_t page) {
    write_back(file, page * PAGE_BYTES, (page + 1) * PAGE_BYTES);
    file->dirty.ptr[page] = 0;
}

static void write_back_all(struct sim_file *file) {
    for (size_t page = 0; page < file->dirty.len; page++) {
        if (file->dirty.ptr[page])
            write_back_page(file, page);
    }
    resize(&file->stable, file->data.len);
    file->is_size_unsynced = false;
}

static void mark_dirty(struct sim_file *file, size_t from, size_t to) {
    resize(&file->dirty, page_count(file->data.len));
    for (size_t page = from / PAGE_BYTES; page < page_count(to); page++)
        file->dirty.ptr[page] = 1; /* I1 */
}

/* Bytes of all files that are visible now. */
static uint64_t used_bytes(const struct sim_disk *disk) {
    uint64_t sum = 0;
    for (size_t i = 0; i < disk->now.count; i++)
        sum += disk->now.items[i].file ? disk->now.items[i].file->data.len : 0;
    return sum;
}

/* How many of `len` bytes at offset the disk has room for. */
static size_t space_for(const struct sim_disk *disk, const struct sim_file *file, uint64_t offset,
                        size_t len) {
    uint64_t end = offset + len;
    if (disk->faults.capacity_bytes == 0 || end <= file->data.len)
        return len;
    uint64_t used = used_bytes(disk);
    uint64_t free_bytes = disk->faults.capacity_bytes > used ? disk->faults.capacity_bytes - used : 0;
    uint64_t last = file->data.len + free_bytes;
    if (end <= last)
        return len;
    return last > offset ? (size_t)(last - offset) : 0;
}

static enum err write_file(const struct sim_handle *handle, struct bytes data, uint64_t offset,
                           size_t *written_out) {
    struct sim_disk *disk = handle->disk;
    struct sim_file *file = handle->file;
    *written_out = 0;
    if (disk->faults.fail_writes > 0) {
        disk->faults.fail_writes--;
        return ERR_IO;
    }
    size_t len = space_for(disk, file, offset, data.len);
    if (len > 0) {
        size_t old = file->data.len;
        if (old < offset + len)
            resize(&file->data, offset + len);
        memcpy(file->data.ptr + offset, data.ptr, len);
        mark_dirty(file, MIN_OF(old, offset), offset + len); /* a hole is dirty too */
        if (!handle->is_direct && io_sim__one_in(disk->sim, 8))
            write_back_page(file, rng_below(&disk->sim->rng, file->dirty.len));
    }
    *written_out = len;
    return len < data.len ? ERR_NOSPACE : ERR_OK;
}

static enum err sync_file(struct sim_disk *disk, struct sim_file *file) {
    if (disk->faults.lie_fsyncs > 0) {
        disk->faults.lie_fsyncs--;
        return ERR_OK;
    }
    if (disk->faults.fail_fsyncs > 0) {
        disk->faults.fail_fsyncs--;
        for (size_t page = 0; page < file->dirty.len; page++)
            file->dirty.ptr[page] = 0;
        return ERR_IO;
    }
    write_back_all(file);
    return ERR_OK;
}

/* ---- O_DIRECT ---- */

static void assert_aligned(const void *address, size_t len, uint64_t offset) {
    must((uintptr_t)address % SECTOR_BYTES == 0);
    must(len % SECTOR_BYTES == 0);
    must(offset % SECTOR_BYTES == 0);
}

static bool draw_fault(struct sim_disk *disk, unsigned one_in) {
    bool is_hit = one_in != 0 && io_sim__one_in(disk->sim, one_in);
    disk->faults.direct_fault_count += is_hit;
    return is_hit;
}

/* A random multiple of the sector size below `bytes`, which is not 0. */
static size_t draw_sectors(struct sim_disk *disk, size_t bytes) {
    return rng_below(&disk->sim->rng, bytes) / SECTOR_BYTES * SECTOR_BYTES;
}

/* Reads `len` bytes, not 0, that lie within the file. */
static enum err read_direct(const struct sim_handle *handle, unsigned char *to, size_t len, uint64_t offset,
                            size_t *read_out) {
    struct sim_disk *disk = handle->disk;
    const struct io_sim_faults *faults = &disk->faults;
    const struct buf *data = &handle->file->data;
    size_t last_offset = (data->len - len) / SECTOR_BYTES * SECTOR_BYTES;
    *read_out = 0;
    if (draw_fault(disk, faults->direct_read_fails_one_in))
        return ERR_IO;
    *read_out = draw_fault(disk, faults->direct_read_short_one_in) ? draw_sectors(disk, len) : len;
    memcpy(to, data->ptr + offset, *read_out);
    if (*read_out < len)
        return ERR_OK;
    if (draw_fault(disk, faults->direct_read_flipped_one_in)) {
        size_t bit = rng_below(&disk->sim->rng, len * 8);
        to[bit / 8] ^= (unsigned char)(1U << bit % 8);
    } else if (last_offset > 0 && draw_fault(disk, faults->direct_read_misplaced_one_in)) {
        size_t other = draw_sectors(disk, last_offset);
        memcpy(to, data->ptr + (other == offset ? last_offset : other), len);
    } else if (draw_fault(disk, faults->direct_read_zeros_one_in)) {
        memset(to, 0, len);
    }
    return ERR_OK;
}

/* write_file with the checks and faults of O_DIRECT, if the descriptor has that flag. */
static enum err write_handle(const struct sim_handle *handle, struct bytes data, uint64_t offset,
                             size_t *written_out) {
    if (handle->is_direct && data.len > 0) {
        assert_aligned(data.ptr, data.len, offset);
        if (draw_fault(handle->disk, handle->disk->faults.direct_write_fails_one_in)) {
            data.len = draw_sectors(handle->disk, data.len);
            (void)write_file(handle, data, offset, written_out);
            return ERR_IO;
        }
    }
    return write_file(handle, data, offset, written_out);
}

/* ---- names ---- */

static void apply(struct sim_names *names, const struct sim_change *c) {
    const struct sim_name *moved;
    switch (c->kind) {
    case CHANGE_PUT: io_sim_names__put(names, c->path, c->file); return;
    case CHANGE_REMOVE: io_sim_names__remove(names, c->path); return;
    case CHANGE_MOVE:
        moved = io_sim_names__find(names, c->path);
        if (!moved)
            return;
        io_sim_names__put(names, c->to, moved->file);
        io_sim_names__remove(names, c->path);
        return;
    }
}

static void free_change(struct sim_change *c) {
    link_remove(&c->link);
    mem_free(c->path);
    mem_free(c->to);
    io_sim_names__unref(c->file);
    mem_free(c);
}

/* Applies a change to the current names and appends it to the journal. Takes `path` and `to`. */
static void change_names(struct sim_disk *disk, enum sim_change_kind kind, char *path, char *to,
                         struct sim_file *file) {
    struct sim_change *c = mem_zalloc_uncounted(sizeof *c);
    c->kind = kind;
    c->path = path;
    c->to = to;
    c->file = io_sim_names__ref(file);
    link_push_back(&disk->changes, &c->link);
    apply(&disk->now, c); /* I3 */
}

/* Makes the first `count` changes durable and forgets the others. */
static void commit_changes(struct sim_disk *disk, size_t count) {
    LINK_POP_EACH (struct sim_change, c, &disk->changes, link) {
        if (count > 0) {
            apply(&disk->stable, c);
            count--;
        }
        free_change(c);
    }
}

/* ---- io_fs operations ---- */

static struct sim_handle *handle_of(const struct io_sim *sim, int fd) {
    return io_sim__fd_object(sim, fd, SIM_FD_FILE);
}

static enum err sim_open(struct io_fs *fs, const char *path, int flags, mode_t mode, int *fd_out) {
    (void)mode;
    struct sim_disk *disk = disk_of(fs);
    char *normal = io_sim_names__normalize(path);
    const struct sim_name *name = io_sim_names__find(&disk->now, normal);
    enum err e = ERR_OK;
    *fd_out = -1;
    if (name && (flags & O_CREAT) && (flags & O_EXCL))
        e = ERR_EXISTS;
    else if (name && !name->file)
        e = ERR_IO; /* a directory */
    else if (!name && (!(flags & O_CREAT) || !io_sim_names__has_parent(&disk->now, normal)))
        e = ERR_NOTFOUND;
    if (e != ERR_OK) {
        mem_free(normal);
        return e;
    }
    struct sim_file *file = name ? name->file : mem_zalloc_uncounted(sizeof *file);
    struct sim_handle *handle = mem_alloc_uncounted(sizeof *handle);
    *handle = (struct sim_handle){disk, io_sim_names__ref(file), (flags & O_ACCMODE) != O_RDONLY,
                                  (flags & O_DIRECT) != 0};
    if (!name)
        change_names(disk, CHANGE_PUT, normal, NULL, file);
    else
        mem_free(normal);
    *fd_out = io_sim__take_fd(disk->sim, SIM_FD_FILE, handle);
    return flags & O_TRUNC ? io_fs_truncate(fs, *fd_out, 0) : ERR_OK;
}

static enum err sim_close_file(struct io_fs *fs, int fd) {
    struct io_sim *sim = disk_of(fs)->sim;
    struct sim_handle *handle = handle_of(sim, fd);
    if (!handle)
        return ERR_IO;
    io_sim__free_fd(sim, fd);
    if (handle->file->locker == handle)
        handle->file->locker = NULL;
    io_sim_names__unref(handle->file);
    mem_free(handle);
    return ERR_OK;
}

static enum err sim_size(struct io_fs *fs, int fd, uint64_t *bytes_out) {
    const struct sim_handle *handle = handle_of(disk_of(fs)->sim, fd);
    *bytes_out = handle ? handle->file->data.len : 0;
    return handle ? ERR_OK : ERR_IO;
}

static enum err sim_read(struct io_fs *fs, int fd, void *to, size_t len, uint64_t offset, size_t *read_out) {
    const struct sim_handle *handle = handle_of(disk_of(fs)->sim, fd);
    *read_out = 0;
    if (!handle)
        return ERR_IO;
    const struct buf *data = &handle->file->data;
    if (handle->is_direct)
        assert_aligned(to, len, offset);
    if (offset >= data->len)
        return ERR_OK;
    *read_out = MIN_OF(len, data->len - offset);
    if (handle->is_direct && len > 0)
        return read_direct(handle, to, *read_out, offset, read_out);
    memcpy(to, data->ptr + offset, *read_out);
    return ERR_OK;
}

static enum err sim_write(struct io_fs *fs, int fd, struct bytes data, uint64_t offset) {
    struct sim_handle *handle = handle_of(disk_of(fs)->sim, fd);
    size_t written;
    if (!handle || !handle->can_write)
        return ERR_IO;
    return write_handle(handle, data, offset, &written);
}

static enum err sim_fsync(struct io_fs *fs, int fd) {
    struct sim_handle *handle = handle_of(disk_of(fs)->sim, fd);
    return handle ? sync_file(handle->disk, handle->file) : ERR_IO;
}

static enum err sim_truncate(struct io_fs *fs, int fd, uint64_t bytes) {
    struct sim_handle *handle = handle_of(disk_of(fs)->sim, fd);
    if (!handle || !handle->can_write)
        return ERR_IO;
    struct sim_file *file = handle->file;
    size_t old = file->data.len;
    resize(&file->data, bytes);
    resize(&file->dirty, page_count(bytes));
    if (bytes > old)
        mark_dirty(file, old, bytes);
    else if (bytes < old)
        file->is_size_unsynced = true;
    /* The truncated part of the last page must read as zeros if the file grows again. */
    if (bytes < old && bytes % PAGE_BYTES != 0)
        mark_dirty(file, bytes - 1, bytes);
    return ERR_OK;
}

static enum err sim_allocate(struct io_fs *fs, int fd, uint64_t bytes) {
    struct sim_handle *handle = handle_of(disk_of(fs)->sim, fd);
    if (!handle || !handle->can_write)
        return ERR_IO;
    if (bytes == 0)
        return ERR_INVALID;
    if (space_for(handle->disk, handle->file, 0, bytes) < bytes)
        return ERR_NOSPACE;
    return bytes > handle->file->data.len ? sim_truncate(fs, fd, bytes) : ERR_OK;
}

static enum err sim_lock(struct io_fs *fs, int fd) {
    struct sim_handle *handle = handle_of(disk_of(fs)->sim, fd);
    if (!handle)
        return ERR_IO;
    if (!handle->file->locker)
        handle->file->locker = handle;
    return handle->file->locker == handle ? ERR_OK : ERR_EXISTS;
}

static enum err sim_direct_alignment(struct io_fs *fs, int fd, unsigned *bytes_out) {
    *bytes_out = SECTOR_BYTES;
    return handle_of(disk_of(fs)->sim, fd) ? ERR_OK : ERR_IO;
}

static enum err sim_rename(struct io_fs *fs, const char *from, const char *to) {
    struct sim_disk *disk = disk_of(fs);
    char *old_path = io_sim_names__normalize(from);
    char *new_path = io_sim_names__normalize(to);
    const struct sim_name *name = io_sim_names__find(&disk->now, old_path);
    const struct sim_name *target = io_sim_names__find(&disk->now, new_path);
    enum err e = ERR_OK;
    if (!name || !io_sim_names__has_parent(&disk->now, new_path))
        e = ERR_NOTFOUND;
    else if (!name->file || (target && !target->file))
        e = ERR_UNSUPPORTED; /* renaming directories is not simulated */
    if (e == ERR_OK && strcmp(old_path, new_path) != 0) {
        change_names(disk, CHANGE_MOVE, old_path, new_path, NULL);
        return ERR_OK;
    }
    mem_free(old_path);
    mem_free(new_path);
    return e;
}

static enum err sim_unlink(struct io_fs *fs, const char *path) {
    struct sim_disk *disk = disk_of(fs);
    char *normal = io_sim_names__normalize(path);
    const struct sim_name *name = io_sim_names__find(&disk->now, normal);
    if (name && name->file) {
        change_names(disk, CHANGE_REMOVE, normal, NULL, NULL);
        return ERR_OK;
    }
    mem_free(normal);
    return name ? ERR_IO : ERR_NOTFOUND;
}

static enum err sim_mkdir(struct io_fs *fs, const char *path) {
    struct sim_disk *disk = disk_of(fs);
    char *normal = io_sim_names__normalize(path);
    enum err e = ERR_OK;
    if (normal[0] == '\0' || io_sim_names__find(&disk->now, normal))
        e = ERR_EXISTS;
    else if (!io_sim_names__has_parent(&disk->now, normal))
        e = ERR_NOTFOUND;
    if (e == ERR_OK)
        change_names(disk, CHANGE_PUT, normal, NULL, NULL);
    else
        mem_free(normal);
    return e;
}

static enum err sim_sync_dir(struct io_fs *fs, const char *path) {
    struct sim_disk *disk = disk_of(fs);
    char *dir = io_sim_names__normalize(path);
    /* The journal is ordered: commit everything up to this directory's last change. */
    size_t index = 0, count = 0;
    LINK_FOR_EACH (const struct sim_change, c, &disk->changes, link) {
        index++;
        if (io_sim_names__is_in(c->path, dir) || (c->to && io_sim_names__is_in(c->to, dir)))
            count = index;
    }
    mem_free(dir);
    while (count-- > 0) {
        struct sim_change *c = LINK_POP(struct sim_change, &disk->changes, link);
        apply(&disk->stable, c);
        free_change(c);
    }
    return ERR_OK;
}

static enum err sim_list(struct io_fs *fs, const char *path, void (*each)(void *ctx, const char *name),
                         void *ctx) {
    struct sim_disk *disk = disk_of(fs);
    char *dir = io_sim_names__normalize(path);
    const struct sim_name *self = io_sim_names__find(&disk->now, dir);
    bool exists = dir[0] == '\0' || (self && !self->file);
    for (size_t i = 0; exists && i < disk->now.count; i++) {
        const char *name = disk->now.items[i].path;
        if (io_sim_names__is_in(name, dir))
            each(ctx, dir[0] ? name + strlen(dir) + 1 : name);
    }
    mem_free(dir);
    return exists ? ERR_OK : ERR_NOTFOUND;
}

static const struct io_fs_ops sim_fs_ops = {
    .open = sim_open,
    .close = sim_close_file,
    .size = sim_size,
    .read = sim_read,
    .write = sim_write,
    .fsync = sim_fsync,
    .truncate = sim_truncate,
    .allocate = sim_allocate,
    .lock = sim_lock,
    .direct_alignment = sim_direct_alignment,
    .rename = sim_rename,
    .unlink = sim_unlink,
    .mkdir = sim_mkdir,
    .sync_dir = sim_sync_dir,
    .list = sim_list,
};

/* ---- disks ---- */

static struct sim_disk *get_disk(struct io_sim *sim, unsigned node) {
    while (sim->disks.count <= node)
        DYNARRAY_PUSH(&sim->disks, NULL);
    if (!sim->disks.items[node]) {
        struct sim_disk *disk = mem_zalloc_uncounted(sizeof *disk);
        disk->fs.ops = &sim_fs_ops;
        disk->sim = sim;
        link_init_head(&disk->changes);
        sim->disks.items[node] = disk;
    }
    return sim->disks.items[node];
}

struct io_fs *io_sim_fs(struct io_sim *sim, unsigned node) {
    return &get_disk(sim, node)->fs;
}

struct io_sim_faults *io_sim_faults(struct io_sim *sim, unsigned node) {
    return &get_disk(sim, node)->faults;
}

void io_sim_unlock_files(struct io_sim *sim, unsigned node) {
    for (int fd = IO_SIM_FD_BASE; fd < IO_SIM_FD_BASE + (int)sim->fds.count; fd++) {
        const struct sim_handle *handle = handle_of(sim, fd);
        if (handle && io_sim_disk__is_on_node(sim, fd, node))
            handle->file->locker = NULL;
    }
}

static void close_all(struct io_sim *sim, const struct sim_disk *disk) {
    for (size_t i = 0; i < sim->fds.count; i++) {
        struct sim_handle *handle = handle_of(sim, IO_SIM_FD_BASE + (int)i);
        if (handle && handle->disk == disk)
            (void)sim_close_file(&handle->disk->fs, IO_SIM_FD_BASE + (int)i);
    }
}

void io_sim_disk__free_all(struct io_sim *sim) {
    for (size_t i = 0; i < sim->disks.count; i++) {
        struct sim_disk *disk = sim->disks.items[i];
        if (!disk)
            continue;
        close_all(sim, disk);
        commit_changes(disk, 0);
        io_sim_names__clear(&disk->now);
        io_sim_names__clear(&disk->stable);
        DYNARRAY_DEINIT(&disk->now);
        DYNARRAY_DEINIT(&disk->stable);
        mem_free(disk);
    }
    DYNARRAY_DEINIT(&sim->disks);
}

/* ---- power cuts ---- */

static void crash_page(struct io_sim *sim, struct sim_file *file, size_t page) {
    switch (rng_below(&sim->rng, 3)) {
    case 0: return; /* lost */
    case 1: write_back_page(file, page); return;
    default: /* torn */
        for (size_t at = page * PAGE_BYTES; at < (page + 1) * PAGE_BYTES; at += SECTOR_BYTES) {
            if (io_sim__one_in(sim, 2))
                write_back(file, at, at + SECTOR_BYTES);
        }
        return;
    }
}

static void crash_file(struct io_sim *sim, struct sim_file *file) {
    size_t len = file->data.len;
    for (size_t page = 0; page < file->dirty.len; page++) {
        if (file->dirty.ptr[page])
            crash_page(sim, file, page);
    }
    if (file->is_size_unsynced && file->stable.len > len && io_sim__one_in(sim, 2))
        resize(&file->stable, len);
    buf_clear(&file->data, SIZE_MAX);
    buf_put_bytes(&file->data, buf_bytes(&file->stable));
    file->dirty.len = 0;
    resize(&file->dirty, page_count(file->data.len));
    file->is_size_unsynced = false;
}

void io_sim_disk__power_cut(struct io_sim *sim, unsigned node) {
    struct sim_disk *disk = get_disk(sim, node);
    close_all(sim, disk);
    size_t changes = 0;
    LINK_FOR_EACH (const struct sim_change, c, &disk->changes, link)
        changes++;
    commit_changes(disk, rng_below(&sim->rng, changes + 1));
    io_sim_names__clear(&disk->now);
    for (size_t i = 0; i < disk->stable.count; i++) {
        const struct sim_name *name = &disk->stable.items[i];
        io_sim_names__put(&disk->now, name->path, name->file);
        if (name->file)
            crash_file(sim, name->file);
    }
}

/* ---- operations of the backend ---- */

void io_sim_disk__perform(struct io_sim *sim, struct io_file_op *op) {
    struct sim_handle *handle = handle_of(sim, op->fd);
    if (handle && op->queue == IO_QUEUE_DIRECT)
        must(handle->is_direct);
    if (handle && op->kind == IO_FILE_READ) {
        op->result = sim_read(io_sim_fs(sim, 0), op->fd, (char *)(uintptr_t)op->data.ptr, op->data.len,
                              op->offset, &op->done_bytes);
        return;
    }
    if (!handle || (op->kind != IO_FILE_FSYNC && !handle->can_write)) {
        op->result = ERR_IO;
        return;
    }
    if (op->kind != IO_FILE_FSYNC)
        op->result = write_handle(handle, op->data, op->offset, &op->done_bytes);
    if (op->kind != IO_FILE_WRITE && op->result == ERR_OK) {
        op->result = sync_file(handle->disk, handle->file);
        op->fsync_failed = op->result != ERR_OK;
    }
}

int64_t io_sim_disk__stalled_until(const struct io_sim *sim, int fd) {
    const struct sim_handle *handle = handle_of(sim, fd);
    return handle ? handle->disk->faults.stall_until_ns : 0;
}

bool io_sim_disk__is_on_node(const struct io_sim *sim, int fd, unsigned node) {
    const struct sim_handle *handle = handle_of(sim, fd);
    return handle && node < sim->disks.count && handle->disk == sim->disks.items[node];
}

void io_sim_disk__interrupt(struct io_sim *sim, struct io_file_op *op) {
    const struct sim_handle *handle = handle_of(sim, op->fd);
    if (op->kind == IO_FILE_FSYNC || op->kind == IO_FILE_READ || !handle->can_write)
        return;
    size_t part = (size_t)rng_below(&sim->rng, op->data.len + 1);
    size_t written;
    (void)write_file(handle, bytes_of(op->data.ptr, part), op->offset, &written);
}
