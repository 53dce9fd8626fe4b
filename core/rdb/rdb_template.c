/* rdb_template.c: checks the names of templates, and keeps the templates of one file in a hash table. */
#include "core/rdb/rdb_template.h"

#include "core/base/keyhash.h"
#include "core/ds/hashtable.h"
#include "core/rdb/rdb_listpack.h"
#include "core/rdb/rdb_writer.h"
#include "core/value/hash_names.h"

enum { NAMES_AS_LISTPACK, NAMES_AS_STRINGS };

struct rdb_template_table {
    struct hashtable by_id;
    bool has_unshared;
};

struct template_row {
    struct hashtable_node node;
    uint64_t id;
    struct rdb_template template;
};

/* Appends a name, which must be greater than the last one. That one has *last_len bytes. */
static void template_put_name(struct rdb_reader *r, struct rdb_template *t, struct bytes name,
                              size_t *last_len) {
    struct rdb_writer w;
    if (t->count != 0 && name.len <= *last_len &&
        (name.len < *last_len ||
         bytes_compare(name, bytes_of(t->names.ptr + t->names.len - name.len, name.len)) <= 0))
        rdb_reader_fail(r);
    rdb_writer_init(&w, &t->names, false);
    rdb_writer_length(&w, name.len);
    buf_put_bytes(&t->names, name);
    *last_len = name.len;
    t->count++;
}

static void template_read_strings(struct rdb_reader *r, struct rdb_template *t) {
    size_t last_len = 0;
    for (uint64_t left = rdb_reader_count(r, 1); left != 0 && !rdb_reader_has_failed(r); left--) {
        struct rdb_string name;
        rdb_reader_string(r, &name);
        template_put_name(r, t, name.bytes, &last_len);
        rdb_string_deinit(&name);
    }
}

static void template_read_listpack(struct rdb_reader *r, struct rdb_template *t) {
    char scratch[NUM_INT_TEXT_MAX];
    size_t last_len = 0;
    unsigned char *lp = rdb_listpack_read(r);
    const unsigned char *at = lp != NULL ? listpack_first(lp) : NULL;
    for (; at != NULL && !rdb_reader_has_failed(r); at = listpack_next(lp, at))
        template_put_name(r, t, listpack_element_get(at, scratch), &last_len);
    listpack_free(lp);
}

void rdb_template_read(struct rdb_reader *r, struct rdb_template *template_out) {
    uint64_t form = rdb_reader_length(r);
    *template_out = (struct rdb_template){0};
    if (form == NAMES_AS_LISTPACK)
        template_read_listpack(r, template_out);
    else if (form == NAMES_AS_STRINGS)
        template_read_strings(r, template_out);
    if (template_out->count == 0)
        rdb_reader_fail(r);
}

/* The table's address is the seed, so that the author of a file cannot choose IDs that collide. */
static uint64_t template_hash(const struct rdb_template_table *table, uint64_t id) {
    return keyhash_hash(bytes_of(&id, sizeof id), (uintptr_t)table);
}

static const struct rdb_template *template_find(const struct rdb_template_table *table, uint64_t id) {
    struct hashtable_node *node =
        table != NULL ? hashtable_find(&table->by_id, template_hash(table, id)) : NULL;
    for (; node != NULL; node = hashtable_find_next(node)) {
        const struct template_row *row = CONTAINER_OF(node, struct template_row, node);
        if (row->id == id)
            return &row->template;
    }
    return NULL;
}

const struct rdb_template *rdb_template_get(struct rdb_reader *r, uint64_t id) {
    static const struct rdb_template empty = {0};
    const struct rdb_template *found = template_find(r->templates, id);
    if (found == NULL)
        rdb_reader_fail(r);
    return found != NULL ? found : &empty;
}

uint64_t rdb_template_id_of(struct rdb_reader *r, const unsigned char *lp) {
    const unsigned char *first = lp != NULL ? listpack_first(lp) : NULL;
    int64_t id = 0;
    if (first == NULL || !listpack_get_int(first, &id))
        rdb_reader_fail(r);
    return (uint64_t)id;
}

size_t rdb_template_unshared_bytes(const struct rdb_template *template) {
    return template->names.len > HASH_NAMES_TEXT_BYTES_MAX ? template->names.len : 0;
}

bool rdb_template_has_unshared(const struct rdb_template_table *table) {
    return table != NULL && table->has_unshared;
}

void rdb_template_add(struct rdb_reader *r, struct rdb_template_table **table) {
    struct template_row *row = mem_zalloc(sizeof *row);
    if (*table == NULL) {
        *table = mem_zalloc(sizeof **table);
        hashtable_init(&(*table)->by_id);
    }
    row->id = rdb_reader_length(r);
    template_read_strings(r, &row->template);
    if (row->template.count == 0 || template_find(*table, row->id) != NULL)
        rdb_reader_fail(r);
    (*table)->has_unshared |= rdb_template_unshared_bytes(&row->template) != 0;
    row->node.hash = template_hash(*table, row->id);
    hashtable_add(&(*table)->by_id, &row->node);
}

static bool template_free_row([[maybe_unused]] void *ctx, struct hashtable_node *node) {
    struct template_row *row = CONTAINER_OF(node, struct template_row, node);
    buf_deinit(&row->template.names);
    mem_free(row);
    return true;
}

void rdb_template_free_table(struct rdb_template_table *table) {
    if (table == NULL)
        return;
    hashtable_remove_if(&table->by_id, template_free_row, NULL);
    hashtable_deinit(&table->by_id);
    mem_free(table);
}
