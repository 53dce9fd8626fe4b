/* fieldsets.c: a linked list, newest first; a client has only a few fieldsets. */
#include "net/fieldsets.h"

#include "core/base/mem.h"

/* Copies text to *end and advances it. */
static struct bytes fieldset_keep(char **end, struct bytes text) {
    struct bytes copy = bytes_of(*end, text.len);
    memcpy(*end, text.ptr, text.len);
    *end += text.len;
    return copy;
}

static struct fieldset *fieldset_new(struct bytes name, int count, const struct bytes *fields) {
    size_t head = sizeof(struct fieldset) + (size_t)count * sizeof *fields;
    size_t bytes = head + name.len;
    for (int i = 0; i < count; i++)
        bytes += fields[i].len;
    struct fieldset *set = mem_alloc(bytes);
    char *end = (char *)set + head;
    set->next = NULL;
    set->count = count;
    set->name = fieldset_keep(&end, name);
    for (int i = 0; i < count; i++)
        set->fields[i] = fieldset_keep(&end, fields[i]);
    return set;
}

const struct fieldset *fieldsets_find(const struct conn *conn, struct bytes name) {
    const struct fieldset *set = conn->fieldsets;
    while (set != NULL && !bytes_equal(set->name, name))
        set = set->next;
    return set;
}

bool fieldsets_drop(struct conn *conn, struct bytes name) {
    for (struct fieldset **at = &conn->fieldsets; *at != NULL; at = &(*at)->next) {
        struct fieldset *set = *at;
        if (!bytes_equal(set->name, name))
            continue;
        *at = set->next;
        conn->feature_bytes -= mem_usable(set);
        mem_free(set);
        return true;
    }
    return false;
}

int fieldsets_drop_all(struct conn *conn) {
    int count = 0;
    while (conn->fieldsets != NULL) {
        struct fieldset *set = conn->fieldsets;
        conn->fieldsets = set->next;
        conn->feature_bytes -= mem_usable(set);
        mem_free(set);
        count++;
    }
    return count;
}

void fieldsets_put(struct conn *conn, struct bytes name, int count, const struct bytes *fields) {
    (void)fieldsets_drop(conn, name);
    struct fieldset *set = fieldset_new(name, count, fields);
    set->next = conn->fieldsets;
    conn->fieldsets = set;
    conn->feature_bytes += mem_usable(set);
}
