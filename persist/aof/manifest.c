/* manifest.c: reading and replacing the manifest.
 *
 * One line per segment, and a last line with a checksum over the ones before:
 *
 *   file appendonly.aof.1.base.rdb seq 1 type b end BYTES sum CRC64      only after a rewrite
 *   file appendonly.aof.1.0-of-2.seg seq 1 type s shard 0 of 2 id 92c1... [end BYTES frames COUNT]
 *       [placement NAME] [prefixes PATTERN ...]                          on the same line
 *   file appendonly.aof.1.1-of-2.seg seq 1 type s shard 1 of 2 id 01f4...
 *   file appendonly.aof.1.journal seq 1 type j id 77e0... end BYTES (ADVICE)    only while it may be needed
 *   check 5b0c...
 *
 * Each parsed line must print back to the same bytes, so the encoding is canonical and no byte of a line is
 * ignored.
 *
 *   I1  Generations are numbered consecutively, from 1 or from the number of the base. Each lists all its shards in
 *       order; all but the last are closed.
 *
 * The manifest is replaced through core/io/atomic_file.h, so a crash leaves the old or the new one. */
#include "persist/aof/manifest.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/version.h"
#include "core/io/atomic_file.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { MANIFEST_BYTES_MAX = 64 << 20 };

/* The end of the journal's line. Version 0.1.0 refuses that line and prints it, so the line says what to do. */
#define MANIFEST_JOURNAL_ADVICE "(before a downgrade, start the newer version and shut it down)"

uint64_t manifest_next_number(const struct manifest *m) {
    if (m->count > 0)
        return m->generations[m->count - 1].number + 1;
    return m->base.number != 0 ? m->base.number : 1;
}

struct manifest_generation *manifest_add(struct manifest *m, struct placement placement,
                                         const uint64_t *ids) {
    unsigned shard_count = placement.shard_count;
    uint64_t number = manifest_next_number(m);
    must(shard_count >= 1 && shard_count <= SHARDS_MAX);
    if (m->count > 0)
        m->generations[m->count - 1].journal = (struct manifest_journal){0};
    m->generations = mem_realloc(m->generations, (m->count + 1) * sizeof *m->generations);
    struct manifest_generation *g = &m->generations[m->count++];
    *g = (struct manifest_generation){.number = number, .shard_count = shard_count, .placement = placement};
    g->segments = mem_zalloc(shard_count * sizeof *g->segments);
    for (unsigned k = 0; k < shard_count; k++)
        g->segments[k].id = ids[k];
    return g;
}

void manifest_deinit(struct manifest *m) {
    for (size_t i = 0; i < m->count; i++)
        mem_free(m->generations[i].segments);
    mem_free(m->generations);
    *m = (struct manifest){0};
}

struct manifest manifest_split(struct manifest *m, size_t count) {
    must(count < m->count);
    size_t bytes = (m->count - count) * sizeof *m->generations;
    struct manifest later = {.generations = mem_alloc(bytes), .count = m->count - count};
    memcpy(later.generations, m->generations + count, bytes);
    m->count = count;
    return later;
}

uint64_t manifest_closed_bytes(const struct manifest *m) {
    uint64_t bytes = m->base.bytes;
    for (size_t i = 0; i < m->count; i++)
        for (unsigned k = 0; k < m->generations[i].shard_count; k++)
            bytes += m->generations[i].segments[k].end_bytes; /* 0 while it is open */
    return bytes;
}

void manifest_rebase(struct manifest *m, const struct manifest_base *base) {
    size_t old = 0;
    while (old < m->count && m->generations[old].number < base->number)
        mem_free(m->generations[old++].segments);
    must(old < m->count);
    m->count -= old;
    memmove(m->generations, m->generations + old, m->count * sizeof *m->generations);
    m->base = *base;
}

/* ---- text ---- */

static void manifest_put_base(struct buf *to, const char *name, const struct manifest_base *base) {
    if (base->number != 0)
        buf_printf(to,
                   "file %s.%" PRIu64 ".base.rdb seq %" PRIu64 " type b end %" PRIu64 " sum %016" PRIx64 "\n",
                   name, base->number, base->number, base->bytes, base->crc);
}

static void manifest_put_file_name(struct buf *to, const char *name, uint64_t number, unsigned shard,
                                   unsigned shard_count) {
    buf_printf(to, "%s.%" PRIu64 ".%u-of-%u.seg", name, number, shard, shard_count);
}

static void manifest_put_line(struct buf *to, const char *name, uint64_t number, unsigned shard,
                              struct placement placement, const struct manifest_segment *s) {
    unsigned shard_count = placement.shard_count;
    BUF_PUT_LIT(to, "file ");
    manifest_put_file_name(to, name, number, shard, shard_count);
    buf_printf(to, " seq %" PRIu64 " type s shard %u of %u id %016" PRIx64, number, shard, shard_count,
               s->id);
    if (s->is_closed)
        buf_printf(to, " end %" PRIu64 " frames %" PRIu64, s->end_bytes, s->end_frames);
    if (placement.kind != PLACEMENT_RANGES)
        buf_printf(to, " placement %s", placement_name(placement.kind));
    if (placement.prefixes[0] != '\0')
        buf_printf(to, " prefixes %s", placement.prefixes);
    buf_put_char(to, '\n');
}

static void manifest_put_journal(struct buf *to, const char *name, const struct manifest_generation *g) {
    if (g->journal.id != 0)
        buf_printf(to,
                   "file %s.%" PRIu64 ".journal seq %" PRIu64 " type j id %016" PRIx64 " end %" PRIu64
                   " " MANIFEST_JOURNAL_ADVICE "\n",
                   name, g->number, g->number, g->journal.id, g->journal.bytes);
}

static void manifest_put_check(struct buf *to) {
    buf_printf(to, "check %016" PRIx64 "\n", (uint64_t)XXH3_64bits(to->len ? to->ptr : "", to->len));
}

void manifest_print(const struct manifest *m, const char *name, struct buf *to) {
    struct buf text;
    buf_init(&text);
    manifest_put_base(&text, name, &m->base);
    for (size_t i = 0; i < m->count; i++) {
        const struct manifest_generation *g = &m->generations[i];
        for (unsigned k = 0; k < g->shard_count; k++)
            manifest_put_line(&text, name, g->number, k, g->placement, &g->segments[k]);
        manifest_put_journal(&text, name, g);
    }
    manifest_put_check(&text);
    buf_put_bytes(to, buf_bytes(&text));
    buf_deinit(&text);
}

/* A parsed line. */
struct manifest_line {
    uint64_t number;
    unsigned shard;
    unsigned shard_count;
    struct placement placement;
    struct manifest_segment segment;
};

/* Returns the length of the prefix "file " plus `name`, or 0 if it is absent. `name` may contain spaces and
 * newlines. */
static size_t manifest_head_bytes(struct bytes line, const char *name) {
    size_t head = 5 + strlen(name);
    return line.len >= head && memcmp(line.ptr, "file ", 5) == 0 && memcmp(line.ptr + 5, name, head - 5) == 0
               ? head
               : 0;
}

/* Copies the line from " seq " on, for sscanf. Returns false if that is missing or too long. */
static bool manifest_cut_line(struct bytes line, const char *name, char *text, size_t text_size) {
    size_t head = manifest_head_bytes(line, name);
    const char *found = memmem(line.ptr + head, line.len - head, " seq ", 5);
    size_t at = found ? (size_t)(found - line.ptr) : 0;
    if (!found || line.len - at >= text_size)
        return false;
    memcpy(text, found, line.len - at);
    text[line.len - at] = '\0';
    return true;
}

static bool manifest_is_same(const struct buf *again, struct bytes line) {
    return again->len == line.len + 1 && bytes_starts_with(buf_bytes(again), line);
}

/* Parses a line that names a base, which only the first line may do. Returns false for any other line. */
static bool manifest_read_base(struct bytes line, const char *name, struct manifest_base *base_out) {
    char text[512];
    struct manifest_base base = {0};
    if (!manifest_cut_line(line, name, text, sizeof text) ||
        sscanf(text, " seq %" SCNu64 " type b end %" SCNu64 " sum %" SCNx64, &base.number, &base.bytes,
               &base.crc) != 3)
        return false;
    struct buf again;
    buf_init(&again);
    manifest_put_base(&again, name, &base);
    bool is_same = base.number != 0 && manifest_is_same(&again, line);
    buf_deinit(&again);
    if (is_same)
        *base_out = base;
    return is_same;
}

/* Parses a line that names the journal of `g`. Returns false for any other line. */
static bool manifest_read_journal(struct bytes line, const char *name, struct manifest_generation *g) {
    char text[512];
    struct manifest_generation listed = {.number = g->number};
    if (g->journal.id != 0 || g->segments[0].is_closed || !manifest_cut_line(line, name, text, sizeof text) ||
        sscanf(text, " seq %*s type j id %" SCNx64 " end %" SCNu64, &listed.journal.id,
               &listed.journal.bytes) != 2)
        return false;
    struct buf again = {0};
    manifest_put_journal(&again, name, &listed);
    bool is_same = manifest_is_same(&again, line);
    buf_deinit(&again);
    if (is_same)
        g->journal = listed.journal;
    return is_same;
}

/* Parses the optional placement at the end of a line, and overwrites `text`. Anything invalid reads as the default, so
 * the line then fails the check that it prints back to the same bytes. */
static struct placement manifest_read_placement(char *text, unsigned shard_count) {
    static const char keyword[] = " prefixes ";
    char *prefixes = strstr(text, keyword);
    if (prefixes != NULL) {
        *prefixes = '\0';
        prefixes += sizeof keyword - 1;
    }
    const char *last_word = strrchr(text, ' ') + 1;
    struct placement placement = placement_of(PLACEMENT_RANGES, shard_count);
    for (enum placement_kind kind = 0; kind < PLACEMENT_KIND_COUNT; kind++)
        if (strcmp(last_word, placement_name(kind)) == 0)
            placement = placement_of(kind, shard_count);
    if (prefixes != NULL && placement_check_prefixes(prefixes) == NULL)
        placement_set_prefixes(&placement, prefixes);
    return placement;
}

static bool manifest_read_line(struct bytes line, const char *name, struct manifest_line *l) {
    char text[512];
    if (!manifest_cut_line(line, name, text, sizeof text))
        return false;
    *l = (struct manifest_line){0};
    int fields =
        sscanf(text, " seq %" SCNu64 " type s shard %u of %u id %" SCNx64 " end %" SCNu64 " frames %" SCNu64,
               &l->number, &l->shard, &l->shard_count, &l->segment.id, &l->segment.end_bytes,
               &l->segment.end_frames);
    if (fields != 4 && fields != 6)
        return false;
    l->segment.is_closed = fields == 6;
    l->placement = manifest_read_placement(text, l->shard_count);
    struct buf again;
    buf_init(&again);
    manifest_put_line(&again, name, l->number, l->shard, l->placement, &l->segment);
    bool is_same = manifest_is_same(&again, line);
    buf_deinit(&again);
    return is_same && l->shard_count >= 1 && l->shard_count <= SHARDS_MAX && l->shard < l->shard_count;
}

/* Adds a parsed line; returns false if it is out of sequence (I1). *next is the expected shard. */
static bool manifest_take_line(struct manifest *m, const struct manifest_line *l, unsigned *next) {
    if (*next == 0) {
        uint64_t ids[SHARDS_MAX] = {0};
        if (l->number != manifest_next_number(m))
            return false;
        if (m->count > 0)
            for (unsigned k = 0; k < m->generations[m->count - 1].shard_count; k++)
                if (!m->generations[m->count - 1].segments[k].is_closed)
                    return false;
        manifest_add(m, l->placement, ids);
    }
    struct manifest_generation *g = &m->generations[m->count - 1];
    if (l->number != g->number || !placement_equal(l->placement, g->placement) || l->shard != *next)
        return false;
    g->segments[l->shard] = l->segment;
    *next = (*next + 1) % g->shard_count;
    return true;
}

/* True if the line comes from a Redis manifest. */
static bool manifest_is_redis_line(struct bytes line) {
    const char *type = memmem(line.ptr, line.len, " type ", 6);
    return type && type + 6 < line.ptr + line.len && strchr("bhi", type[6]) != NULL;
}

/* True if the last line of `text` is the checksum of the others. */
static bool manifest_is_intact(struct bytes text) {
    struct buf sum = {0};
    buf_put(&sum, text.ptr, text.len - MIN_OF(text.len, sizeof "check 0123456789abcdef"));
    manifest_put_check(&sum);
    bool is_intact = bytes_equal(buf_bytes(&sum), text);
    buf_deinit(&sum);
    return is_intact;
}

static bool manifest_refuse_line(struct bytes text, struct bytes line, unsigned number, char *why,
                                 size_t why_size) {
    if (manifest_is_intact(text))
        snprintf(why, why_size, NEWER_FILE_REFUSAL ". The unknown line is line %u: %.*s", number,
                 (int)line.len, line.ptr);
    else if (manifest_is_redis_line(line))
        snprintf(why, why_size,
                 "line %u names a file written by Redis, which this version cannot load yet: %.*s", number,
                 (int)line.len, line.ptr);
    else
        snprintf(why, why_size, "line %u is invalid or out of order: %.*s", number, (int)line.len, line.ptr);
    return false;
}

bool manifest_parse(struct bytes text, const char *name, struct manifest *m, char *why, size_t why_size) {
    *m = (struct manifest){0};
    unsigned next = 0;
    unsigned number = 1;
    size_t at = 0;
    if (text.len == 0) {
        snprintf(why, why_size, "Found an empty AOF manifest");
        return false;
    }
    while (at < text.len) {
        struct bytes rest = bytes_of(text.ptr + at, text.len - at);
        size_t head = manifest_head_bytes(rest, name);
        const char *newline = memchr(rest.ptr + head, '\n', rest.len - head);
        struct bytes line = bytes_of(rest.ptr, newline ? (size_t)(newline - rest.ptr) : rest.len);
        if (line.len > 6 && memcmp(line.ptr, "check ", 6) == 0) {
            bool is_valid = rest.len == sizeof "check 0123456789abcdef" && manifest_is_intact(text);
            if (is_valid && next == 0 && m->count > 0)
                return true;
            snprintf(why, why_size, "line %u: the checksum is wrong, or files are missing before it", number);
            return false;
        }
        struct manifest_line l;
        bool may_be_journal = next == 0 && m->count > 0;
        if (!newline ||
            !((at == 0 && manifest_read_base(line, name, &m->base)) ||
              (may_be_journal && manifest_read_journal(line, name, &m->generations[m->count - 1])) ||
              (manifest_read_line(line, name, &l) && manifest_take_line(m, &l, &next))))
            return manifest_refuse_line(text, line, number, why, why_size);
        at += line.len + 1;
        number++;
    }
    snprintf(why, why_size, "the checksum line is missing");
    return false;
}

/* ---- files ---- */

static void manifest_path(const struct manifest_location *location, const char *suffix, char *path_out) {
    snprintf(path_out, MANIFEST_PATH_MAX, "%s/%s%s", location->dir, location->name, suffix);
}

void manifest_base_path(const struct manifest_location *location, uint64_t number, char *path_out) {
    snprintf(path_out, MANIFEST_PATH_MAX, "%s/%s.%" PRIu64 ".base.rdb", location->dir, location->name,
             number);
}

void manifest_segment_path(const struct manifest_location *location, const struct manifest_generation *g,
                           unsigned shard, char *path_out) {
    snprintf(path_out, MANIFEST_PATH_MAX, "%s/%s.%" PRIu64 ".%u-of-%u.seg", location->dir, location->name,
             g->number, shard, g->shard_count);
}

enum err manifest_read(const struct manifest_location *location, struct manifest *m, char *why,
                       size_t why_size) {
    char path[MANIFEST_PATH_MAX];
    *m = (struct manifest){0};
    manifest_path(location, ".manifest", path);
    int fd;
    enum err e = io_fs_open(location->fs, path, O_RDONLY, 0, &fd);
    if (e != ERR_OK) {
        snprintf(why, why_size, "%s: %s", path, err_explain(e));
        return e;
    }
    uint64_t size;
    size_t got = 0;
    char *text = NULL;
    e = io_fs_size(location->fs, fd, &size);
    if (e == ERR_OK && size > MANIFEST_BYTES_MAX)
        e = ERR_LIMIT;
    if (e == ERR_OK) {
        text = mem_alloc((size_t)size + 1);
        e = io_fs_read(location->fs, fd, text, (size_t)size, 0, &got);
    }
    io_fs_close(location->fs, fd);
    if (e != ERR_OK) {
        snprintf(why, why_size, "%s: %s", path, err_explain(e));
    } else {
        char what[512];
        if (!manifest_parse(bytes_of(text, got), location->name, m, what, sizeof what)) {
            snprintf(why, why_size, "%s: %s", path, what);
            e = ERR_CORRUPT;
        }
    }
    mem_free(text);
    return e;
}

static enum err manifest_replace(const struct manifest_location *location, const struct manifest *m,
                                 enum atomic_file_kind kind) {
    char path[MANIFEST_PATH_MAX], temporary[MANIFEST_PATH_MAX];
    struct atomic_file file = {.fs = location->fs, .path = path, .temporary = temporary, .kind = kind};
    struct buf text = {0};
    manifest_path(location, ".manifest", path);
    manifest_path(location, ".manifest.tmp", temporary);
    manifest_print(m, location->name, &text);
    enum err e = atomic_file_replace(&file, buf_bytes(&text));
    buf_deinit(&text);
    return e;
}

enum err manifest_write(const struct manifest_location *location, const struct manifest *m) {
    return manifest_replace(location, m, ATOMIC_FILE_PLAIN);
}

enum err manifest_write_offline(const struct manifest_location *location, const struct manifest *m) {
    return manifest_replace(location, m, ATOMIC_FILE_KEEP_OWNER);
}
