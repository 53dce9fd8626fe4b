/* rdb_index.c: writes, finds and parses the index of an RDB file.
 *
 * The index is text, because tools print AUX values or expect them to be UTF-8. basalt-index-at is searched for instead
 * of having a fixed place, because a replica appends fields of its own to the file that it has received.
 *
 * Records have no length prefix, so without an index a reader must parse one to find the next. A marker before each
 * block would make other servers parse thousands of AUX fields. */
#include "persist/rdb/rdb_index.h"

#include "core/base/min_max.h"
#include "core/rdb/rdb_file_writer.h"

#include <inttypes.h>
#include <stdlib.h>

#define INDEX_NAME   "basalt-index"
#define LOCATOR_NAME "basalt-index-at"

enum {
    INDEXED_BYTES_MIN = 256 << 10,
    SEARCHED_BYTES = 1024,
    WRITERS_MAX = 4096,
    /* Bounds the number of blocks, apart from the short ones with which each writer ends. */
    BLOCK_BYTES_MEAN_MIN = 4096,
    SHORT_BLOCKS_MAX = 2 * WRITERS_MAX,
};

/* ---- writing ---- */

void rdb_index_begin_section(struct buf *section, unsigned writer) {
    buf_printf(section, "s%u ", writer);
}

void rdb_index_add_keys(struct buf *section, int db, uint64_t keys) {
    buf_printf(section, "d%d:%" PRIu64 " ", db, keys);
}

void rdb_index_add_block(struct buf *section, uint64_t offset) {
    buf_printf(section, "%" PRIu64 " ", offset);
}

static void put_field(struct buf *out, const char *name, struct bytes value, uint64_t end) {
    struct rdb_writer w;
    rdb_writer_init(&w, out, false);
    if (end >= INDEXED_BYTES_MIN)
        rdb_file_put_aux(&w, name, value);
}

void rdb_index_put(struct buf *out, struct bytes sections, uint64_t end) {
    put_field(out, INDEX_NAME, sections, end);
}

void rdb_index_put_locator(struct buf *out, uint64_t end) {
    char text[NUM_INT_TEXT_MAX];
    put_field(out, LOCATOR_NAME, bytes_of(text, num_from_uint(text, end)), end);
}

/* ---- reading ---- */

/* True if the next item is this AUX field. The caller frees the value in any case. */
static bool read_field(struct rdb_reader *r, struct bytes name, struct rdb_string *value_out) {
    *value_out = (struct rdb_string){0};
    if (rdb_reader_byte(r) != RDB_OP_AUX || rdb_reader_byte(r) != name.len)
        return false;
    const unsigned char *found = rdb_reader_raw(r, name.len);
    if (found == NULL || !bytes_equal(bytes_of(found, name.len), name))
        return false;
    rdb_reader_string(r, value_out);
    return !rdb_reader_has_failed(r);
}

/* Returns the offset that the last locator names, or 0. */
static uint64_t find_index(struct rdb_source source, uint64_t bytes) {
    char tail[SEARCHED_BYTES];
    size_t len = MIN_OF(bytes, sizeof tail), got;
    uint64_t offset = 0;
    bool is_found = false;
    if (source.read(source.ctx, tail, len, bytes - len, &got) != ERR_OK)
        return 0;
    for (size_t at = got; at-- > 0 && !is_found;) {
        struct rdb_reader r;
        struct rdb_string value;
        rdb_reader_init(&r, bytes_of(tail + at, got - at));
        is_found = read_field(&r, BYTES_LIT(LOCATOR_NAME), &value) && num_parse_uint(value.bytes, &offset);
        rdb_string_deinit(&value);
    }
    return is_found && offset < bytes ? offset : 0;
}

struct parser {
    struct rdb_index *index;
    struct rdb_index_block next;
    size_t cap, count_max;
    int db_count;
};

static bool parse_writer(struct parser *p, struct bytes word) {
    uint64_t writer;
    if (!num_parse_uint(word, &writer) || writer >= WRITERS_MAX)
        return false;
    p->next = (struct rdb_index_block){.writer = (unsigned)writer};
    p->index->writer_count = MAX_OF(p->index->writer_count, (unsigned)writer + 1);
    return true;
}

static bool parse_keys(struct parser *p, struct bytes word) {
    const char *colon = memchr(word.ptr, ':', word.len);
    uint64_t db, keys;
    if (colon == NULL || !num_parse_uint(bytes_of(word.ptr, (size_t)(colon - word.ptr)), &db) ||
        !num_parse_uint(bytes_of(colon + 1, (size_t)(word.ptr + word.len - colon - 1)), &keys))
        return false;
    if (db < (uint64_t)p->db_count)
        p->index->db_keys[db] += keys; /* a hint, so it may wrap */
    return true;
}

static bool parse_block(struct parser *p, struct bytes word) {
    struct rdb_index *index = p->index;
    if (index->writer_count == 0 || index->count == p->count_max || !num_parse_uint(word, &p->next.offset))
        return false;
    if (index->count == p->cap) {
        p->cap = 2 * p->cap + 1;
        index->blocks = mem_realloc(index->blocks, p->cap * sizeof *index->blocks);
    }
    index->blocks[index->count++] = p->next;
    p->next.sequence++;
    return true;
}

static bool parse_words(struct parser *p, struct bytes text) {
    for (size_t at = 0, len; at < text.len; at += len + 1) {
        const char *word = text.ptr + at, *space = memchr(word, ' ', text.len - at);
        if (space == NULL || space == word)
            return false;
        len = (size_t)(space - word);
        if (!(word[0] == 's'   ? parse_writer(p, bytes_of(word + 1, len - 1))
              : word[0] == 'd' ? parse_keys(p, bytes_of(word + 1, len - 1))
                               : parse_block(p, bytes_of(word, len))))
            return false;
    }
    return p->index->count != 0;
}

static int compare_blocks(const void *a, const void *b) {
    const struct rdb_index_block *x = a, *y = b;
    return (x->offset > y->offset) - (x->offset < y->offset);
}

static bool order_blocks(struct rdb_index *index, uint64_t end) {
    qsort(index->blocks, index->count, sizeof *index->blocks, compare_blocks);
    for (size_t i = index->count; i-- > 0; end = index->blocks[i].offset) {
        index->blocks[i].end = end;
        if (index->blocks[i].offset >= end)
            return false;
    }
    return end >= RDB_FILE_MAGIC_BYTES;
}

void rdb_index_read(struct rdb_source source, uint64_t bytes, int db_count, struct rdb_index *index_out) {
    struct rdb_window window;
    struct rdb_string text;
    uint64_t end = find_index(source, bytes);
    *index_out = (struct rdb_index){0};
    if (end == 0)
        return;
    struct parser p = {.index = index_out,
                       .count_max = (size_t)(end / BLOCK_BYTES_MEAN_MIN) + SHORT_BLOCKS_MAX,
                       .db_count = db_count};
    index_out->db_keys = mem_zalloc((size_t)db_count * sizeof *index_out->db_keys);
    rdb_window_init(&window, source);
    rdb_window_jump(&window, end, bytes);
    if (!read_field(&window.reader, BYTES_LIT(INDEX_NAME), &text) || !parse_words(&p, text.bytes) ||
        !order_blocks(index_out, end))
        rdb_index_deinit(index_out);
    rdb_string_deinit(&text);
    rdb_window_deinit(&window);
}

void rdb_index_deinit(struct rdb_index *index) {
    mem_free(index->blocks);
    mem_free(index->db_keys);
    *index = (struct rdb_index){0};
}
