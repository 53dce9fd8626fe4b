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
#include "test/sim/io/io_sim_internal.h"
#include "test/sim/io/io_sim_names.h"

#include "core/base/buf.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/io/io_system.h"

#include <fcntl.h>
#include <sys/stat.h>

#define PAGE_BYTES   ((size_t)4096)
#define SECTOR_BYTES ((size_t)512)

/* Removes one entry, adds one, or does both at once. */
struct sim_change {
    struct link link;
    struct sim_place from; /* directory 0: nothing is removed */
    struct sim_place to;
    struct sim_file *file; /* NULL: nothing is added */
};

struct sim_handle {
    struct sim_disk *disk;
    struct sim_file *file;
    bool can_write;
    bool is_direct; /* opened with O_DIRECT */
    bool has_byte_lock;
    uint64_t locked_byte;
};

struct sim_disk {
    struct io_fs fs;
    struct io_sim *sim;
    struct sim_names now;
    struct sim_names stable;
    struct link changes;
    struct io_sim_faults faults;
    uint64_t last_inode;
    uint64_t working_dir; /* its inode */
};

static struct sim_disk *disk_of(struct io_fs *fs) {
    return CONTAINER_OF(fs->whole, struct sim_disk, fs);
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
        sum += disk->now.items[i].file->data.len;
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
        file->modified_ns = io_sim_clock_ns(disk->sim, CLOCK_REALTIME);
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

static struct sim_file *new_file(struct sim_disk *disk, bool is_directory) {
    struct sim_file *file = mem_zalloc_uncounted(sizeof *file);
    file->inode = ++disk->last_inode;
    file->is_directory = is_directory;
    file->modified_ns = io_sim_clock_ns(disk->sim, CLOCK_REALTIME);
    return file;
}

static void apply(struct sim_names *names, const struct sim_change *c) {
    if (c->file)
        io_sim_names__put(names, &c->to, c->file);
    if (c->from.dir != 0)
        io_sim_names__remove(names, &c->from);
}

static void free_change(struct sim_change *c) {
    link_remove(&c->link);
    io_sim_names__unref(c->file);
    mem_free(c);
}

/* Applies a change to the current names and appends it to the journal. */
static void change_names(struct sim_disk *disk, struct sim_change change) {
    struct sim_change *c = mem_alloc_uncounted(sizeof *c);
    *c = change;
    io_sim_names__ref(c->file);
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

/* name_out->file is NULL if only the last part of the path is missing. */
static enum err resolve_name(struct io_fs *fs, const char *path, struct sim_name *name_out) {
    const struct sim_disk *disk = disk_of(fs);
    const struct sim_handle *dir = handle_of(disk->sim, fs->dir_fd);
    must(dir != NULL || fs->dir_fd == AT_FDCWD);
    return io_sim_names__resolve(&disk->now, dir ? dir->file->inode : disk->working_dir, path,
                                 &name_out->place, &name_out->file);
}

static enum err find_name(struct io_fs *fs, const char *path, struct sim_name *name_out) {
    enum err e = resolve_name(fs, path, name_out);
    return e == ERR_OK && !name_out->file ? ERR_NOTFOUND : e;
}

static enum err check_open_flags(const struct sim_file *file, int flags) {
    if (!file)
        return flags & O_CREAT ? ERR_OK : ERR_NOTFOUND;
    if ((flags & O_CREAT) && (flags & O_EXCL))
        return ERR_EXISTS;
    if (flags & O_DIRECTORY)
        return file->is_directory ? ERR_OK : ERR_NOT_DIRECTORY;
    return file->is_directory ? ERR_IS_DIRECTORY : ERR_OK;
}

static enum err sim_open(struct io_fs *fs, const char *path, int flags, [[maybe_unused]] mode_t mode,
                         int *fd_out) {
    struct sim_disk *disk = disk_of(fs);
    struct sim_name name;
    *fd_out = -1;
    enum err e = resolve_name(fs, path, &name);
    if (e != ERR_OK || (e = check_open_flags(name.file, flags)) != ERR_OK)
        return e;
    struct sim_handle *handle = mem_alloc_uncounted(sizeof *handle);
    *handle = (struct sim_handle){.disk = disk,
                                  .file = io_sim_names__ref(name.file ? name.file : new_file(disk, false)),
                                  .can_write = (flags & O_ACCMODE) != O_RDONLY,
                                  .is_direct = (flags & O_DIRECT) != 0};
    if (!name.file)
        change_names(disk, (struct sim_change){.to = name.place, .file = handle->file});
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

static enum err sim_stat(struct io_fs *fs, int fd, const char *path, int flags, struct stat *status_out) {
    const struct sim_handle *handle = handle_of(disk_of(fs)->sim, fd);
    struct sim_name name = {.file = handle ? handle->file : NULL};
    enum err e = !(flags & AT_EMPTY_PATH) ? find_name(fs, path, &name) : handle ? ERR_OK : ERR_IO;
    *status_out = (struct stat){0};
    if (e == ERR_OK)
        *status_out = (struct stat){.st_ino = name.file->inode,
                                    .st_mode = name.file->is_directory ? S_IFDIR | 0755 : S_IFREG | 0644,
                                    .st_size = (off_t)name.file->data.len,
                                    .st_mtim = io_timespec(name.file->modified_ns)};
    return e;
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
    file->modified_ns = io_sim_clock_ns(handle->disk->sim, CLOCK_REALTIME);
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

static enum err sim_read_file(struct io_fs *fs, const char *path, struct buf *text) {
    struct sim_name name;
    enum err e = find_name(fs, path, &name);
    if (e == ERR_OK)
        buf_put_bytes(text, buf_bytes(&name.file->data));
    return e == ERR_OK && name.file->is_directory ? ERR_IS_DIRECTORY : e;
}

static enum err sim_access(struct io_fs *fs, const char *path, [[maybe_unused]] int mode) {
    return find_name(fs, path, &(struct sim_name){0});
}

static enum err sim_lock_byte(struct io_fs *fs, int dir_fd, uint64_t offset) {
    const struct io_sim *sim = disk_of(fs)->sim;
    struct sim_handle *handle = handle_of(sim, dir_fd);
    must(handle != NULL && !handle->has_byte_lock);
    for (size_t i = 0; i < sim->fds.count; i++) {
        const struct sim_handle *other = handle_of(sim, IO_SIM_FD_BASE + (int)i);
        if (other && other->file == handle->file && other->has_byte_lock && other->locked_byte == offset)
            return ERR_AGAIN;
    }
    handle->has_byte_lock = true;
    handle->locked_byte = offset;
    return ERR_OK;
}

/* A directory can get only an unused name. */
static enum err sim_rename(struct io_fs *fs, const char *from, const char *to) {
    struct sim_name old, target;
    enum err e = find_name(fs, from, &old);
    if (e != ERR_OK || (e = resolve_name(fs, to, &target)) != ERR_OK || old.file == target.file)
        return e;
    if (target.file && (old.file->is_directory || target.file->is_directory))
        return ERR_UNSUPPORTED;
    change_names(disk_of(fs), (struct sim_change){.from = old.place, .to = target.place, .file = old.file});
    return ERR_OK;
}

static enum err sim_link(struct io_fs *fs, const char *from, const char *to) {
    struct sim_name old, target;
    enum err e = find_name(fs, from, &old);
    if (e != ERR_OK || (e = resolve_name(fs, to, &target)) != ERR_OK)
        return e;
    if (target.file || old.file->is_directory)
        return target.file ? ERR_EXISTS : ERR_PERM;
    change_names(disk_of(fs), (struct sim_change){.to = target.place, .file = old.file});
    return ERR_OK;
}

static enum err sim_unlink(struct io_fs *fs, const char *path) {
    struct sim_name name;
    enum err e = find_name(fs, path, &name);
    if (e != ERR_OK || name.file->is_directory)
        return e != ERR_OK ? e : ERR_IS_DIRECTORY;
    change_names(disk_of(fs), (struct sim_change){.from = name.place});
    return ERR_OK;
}

static enum err sim_mkdir(struct io_fs *fs, const char *path, [[maybe_unused]] mode_t mode) {
    struct sim_name name;
    enum err e = resolve_name(fs, path, &name);
    if (e != ERR_OK || name.file)
        return e != ERR_OK ? e : ERR_EXISTS;
    change_names(disk_of(fs), (struct sim_change){.to = name.place, .file = new_file(disk_of(fs), true)});
    return ERR_OK;
}

/* Stores the directory's inode in *inode, which an error leaves as it is. */
static enum err find_directory(struct io_fs *fs, const char *path, uint64_t *inode) {
    struct sim_name name;
    enum err e = find_name(fs, path, &name);
    if (e != ERR_OK || !name.file->is_directory)
        return e != ERR_OK ? e : ERR_NOT_DIRECTORY;
    *inode = name.file->inode;
    return ERR_OK;
}

static enum err sim_sync_dir(struct io_fs *fs, const char *path) {
    struct sim_disk *disk = disk_of(fs);
    uint64_t dir = 0;
    enum err e = find_directory(fs, path, &dir);
    if (e != ERR_OK)
        return e;
    /* The journal is ordered: commit everything up to this directory's last change. */
    size_t index = 0, count = 0;
    LINK_FOR_EACH (const struct sim_change, c, &disk->changes, link) {
        index++;
        if (c->from.dir == dir || c->to.dir == dir)
            count = index;
    }
    while (count-- > 0) {
        struct sim_change *c = LINK_POP(struct sim_change, &disk->changes, link);
        apply(&disk->stable, c);
        free_change(c);
    }
    return ERR_OK;
}

/* Copies the names first, because `each` may change the directory. */
static enum err sim_list(struct io_fs *fs, const char *path, void (*each)(void *ctx, const char *name),
                         void *ctx) {
    const struct sim_names *now = &disk_of(fs)->now;
    struct buf names = {0};
    uint64_t dir = 0;
    enum err e = find_directory(fs, path, &dir);
    for (size_t i = 0; e == ERR_OK && i < now->count; i++)
        if (now->items[i].place.dir == dir)
            buf_printf(&names, "%s%c", now->items[i].place.name, '\0');
    for (size_t at = 0; at < names.len; at += strlen(names.ptr + at) + 1)
        each(ctx, names.ptr + at);
    buf_deinit(&names);
    return e;
}

static enum err sim_chdir(struct io_fs *fs, int dir_fd, const char *path) {
    struct io_fs view = {fs->ops, dir_fd, fs->whole};
    return find_directory(path ? fs : &view, path ? path : ".", &disk_of(fs)->working_dir);
}

static enum err sim_realpath(struct io_fs *fs, const char *path, char *path_out) {
    struct sim_name name;
    enum err e = find_name(fs, path, &name);
    path_out[0] = '\0';
    if (e == ERR_OK)
        io_sim_names__put_path(&disk_of(fs)->now, &name.place, path_out);
    return e;
}

static const struct io_fs_ops sim_fs_ops = {
    .open = sim_open,
    .close = sim_close_file,
    .stat = sim_stat,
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
    .link = sim_link,
    .access = sim_access,
    .read_file = sim_read_file,
    .lock_byte = sim_lock_byte,
    .chdir = sim_chdir,
    .realpath = sim_realpath,
};

/* ---- disks ---- */

static struct sim_disk *get_disk(struct io_sim *sim, unsigned node) {
    while (sim->disks.count <= node)
        DYNARRAY_PUSH(&sim->disks, NULL);
    if (!sim->disks.items[node]) {
        struct sim_disk *disk = mem_zalloc_uncounted(sizeof *disk);
        disk->fs = (struct io_fs){&sim_fs_ops, AT_FDCWD, &disk->fs};
        disk->sim = sim;
        struct sim_file *root = new_file(disk, true);
        io_sim_names__put(&disk->now, &(struct sim_place){0}, root);
        io_sim_names__put(&disk->stable, &(struct sim_place){0}, root);
        disk->working_dir = root->inode;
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
        struct sim_handle *handle = handle_of(sim, fd);
        if (handle && io_sim_disk__is_on_node(sim, fd, node)) {
            handle->file->locker = NULL;
            handle->has_byte_lock = false;
        }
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
        io_sim_names__put(&disk->now, &name->place, name->file);
        if (!name->file->is_directory)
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
