/* fieldsets.c: a linked list, newest first; a client has only a few fieldsets. */
#include "net/fieldsets.h"

#include "core/base/mem.h"

#include <stdlib.h>

/* Copies text to *end and advances it. */
static struct bytes fieldset_keep(char **end, struct bytes text) {
    struct bytes copy = bytes_of(*end, text.len);
    memcpy(*end, text.ptr, text.len);
    *end += text.len;
    return copy;
}

static int fieldset_compare(const void *left, const void *right) {
    const struct fieldset_field *a = left, *b = right;
    if (a->name.len != b->name.len)
        return a->name.len < b->name.len ? -1 : 1;
    return bytes_compare(a->name, b->name);
}

static struct fieldset *fieldset_new(size_t bytes, struct bytes name, int count, const struct bytes *fields) {
    struct fieldset *set = mem_alloc(bytes);
    char *end = (char *)(set->fields + count);
    set->bytes = mem_usable(set);
    set->count = count;
    set->name = fieldset_keep(&end, name);
    for (int i = 0; i < count; i++)
        set->fields[i] = (struct fieldset_field){fieldset_keep(&end, fields[i]), i};
    qsort(set->fields, (size_t)count, sizeof *set->fields, fieldset_compare);
    return set;
}

const struct fieldset *fieldsets_find(struct fieldsets owner, struct bytes name) {
    const struct fieldset *set = *owner.list;
    while (set != NULL && !bytes_equal(set->name, name))
        set = set->next;
    return set;
}

bool fieldsets_drop(struct fieldsets owner, struct bytes name) {
    for (struct fieldset **at = owner.list; *at != NULL; at = &(*at)->next) {
        struct fieldset *set = *at;
        if (!bytes_equal(set->name, name))
            continue;
        *at = set->next;
        *owner.bytes -= set->bytes;
        mem_free(set);
        return true;
    }
    return false;
}

int fieldsets_drop_all(struct fieldsets owner) {
    int count = 0;
    while (*owner.list != NULL) {
        struct fieldset *set = *owner.list;
        *owner.list = set->next;
        *owner.bytes -= set->bytes;
        mem_free(set);
        count++;
    }
    return count;
}

const char *fieldsets_put(struct fieldsets owner, struct bytes name, int count, const struct bytes *fields) {
    size_t bytes = sizeof(struct fieldset) + name.len;
    for (int i = 0; i < count; i++)
        bytes += sizeof(struct fieldset_field) + fields[i].len;
    const struct fieldset *old = fieldsets_find(owner, name);
    if (*owner.bytes - (old != NULL ? old->bytes : 0) + bytes > owner.bytes_max)
        return "ERR the script's fieldsets are too large; discard some, or raise script-memory-limit";
    struct fieldset *set = fieldset_new(bytes, name, count, fields);
    for (int i = 1; i < count; i++) {
        if (bytes_equal(set->fields[i - 1].name, set->fields[i].name)) {
            mem_free(set);
            return "ERR duplicate field name in fieldset";
        }
    }
    (void)fieldsets_drop(owner, name);
    set->next = *owner.list;
    *owner.list = set;
    *owner.bytes += set->bytes;
    return NULL;
}
