/* io_sim_names.c: an unsorted array; a simulated disk has only a few dozen paths. */
#include "test/sim/io/io_sim_names.h"

#include "core/base/mem.h"

#include <stdio.h>

void io_sim_names__unref(struct sim_file *file) {
    if (!file || --file->refs > 0)
        return;
    buf_deinit(&file->data);
    buf_deinit(&file->stable);
    buf_deinit(&file->dirty);
    mem_free(file);
}

struct sim_file *io_sim_names__ref(struct sim_file *file) {
    if (file)
        file->refs++;
    return file;
}

static struct sim_name *find_place(const struct sim_names *names, const struct sim_place *place) {
    for (size_t i = 0; i < names->count; i++)
        if (names->items[i].place.dir == place->dir && strcmp(names->items[i].place.name, place->name) == 0)
            return &names->items[i];
    return NULL;
}

static const struct sim_name *find_inode(const struct sim_names *names, uint64_t inode) {
    for (size_t i = 0; i < names->count; i++)
        if (names->items[i].file->inode == inode)
            return &names->items[i];
    return NULL;
}

enum err io_sim_names__resolve(const struct sim_names *names, uint64_t from, const char *path,
                               struct sim_place *place_out, struct sim_file **file_out) {
    const struct sim_name *at = find_inode(names, path[0] == '/' ? SIM_ROOT_INODE : from);
    *file_out = NULL;
    if (at == NULL)
        return ERR_NOTFOUND;
    *place_out = at->place;
    for (size_t len; *(path += strspn(path, "/")) != '\0'; path += len) {
        len = strcspn(path, "/");
        if (at == NULL || !at->file->is_directory)
            return at == NULL ? ERR_NOTFOUND : ERR_NOT_DIRECTORY;
        if (len > NAME_MAX)
            return ERR_NAME_TOO_LONG;
        if (len == 1 && path[0] == '.')
            continue;
        *place_out = (struct sim_place){.dir = at->file->inode};
        memcpy(place_out->name, path, len);
        at = find_place(names, place_out);
    }
    *file_out = at != NULL ? at->file : NULL;
    return ERR_OK;
}

void io_sim_names__put_path(const struct sim_names *names, const struct sim_place *place, char *path) {
    if (place->dir > SIM_ROOT_INODE) {
        const struct sim_name *parent = find_inode(names, place->dir);
        must(parent != NULL);
        io_sim_names__put_path(names, &parent->place, path);
    }
    size_t len = strlen(path);
    snprintf(path + len, PATH_MAX - len, "/%s", place->name);
}

void io_sim_names__remove(struct sim_names *names, const struct sim_place *place) {
    struct sim_name *name = find_place(names, place);
    if (!name)
        return;
    io_sim_names__unref(name->file);
    *name = DYNARRAY_POP(names);
}

void io_sim_names__put(struct sim_names *names, const struct sim_place *place, struct sim_file *file) {
    io_sim_names__ref(file);
    io_sim_names__remove(names, place);
    DYNARRAY_PUSH(names, (struct sim_name){*place, file});
}

void io_sim_names__clear(struct sim_names *names) {
    while (names->count > 0)
        io_sim_names__unref(DYNARRAY_POP(names).file);
}
