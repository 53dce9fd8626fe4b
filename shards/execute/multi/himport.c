/* himport.c: pairs the names of a prepared fieldset with the values of one hash. */
#include "shards/execute/multi/himport.h"

#include "core/base/mem.h"

enum { HIMPORT_HEAD = 4 /* HIMPORT SET key fieldset */ };

struct himport himport_open(struct fieldsets owner, int argc, const struct bytes *argv) {
    struct himport import = {0};
    const struct fieldset *set = fieldsets_find(owner, argv[3]);
    if (set == NULL) {
        import.error = "ERR no such fieldset";
        return import;
    }
    if (set->count != argc - HIMPORT_HEAD) {
        import.error = "ERR value count does not match fieldset field count";
        return import;
    }
    import.argc = HIMPORT_HEAD + 2 * set->count;
    import.argv = mem_alloc((size_t)import.argc * sizeof *import.argv);
    memcpy(import.argv, argv, HIMPORT_HEAD * sizeof *argv);
    for (int i = 0; i < set->count; i++) {
        import.argv[HIMPORT_HEAD + 2 * i] = set->fields[i].name;
        import.argv[HIMPORT_HEAD + 2 * i + 1] = argv[HIMPORT_HEAD + set->fields[i].position];
    }
    return import;
}

void himport_close(struct himport *import) {
    mem_free(import->argv);
}
