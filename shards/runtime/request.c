/* request.c: copies a command's arguments. */
#include "shards/runtime/request.h"

#include "core/base/mem.h"

/* One allocation: the array, followed by the argument bytes. */
struct bytes *request_copy_args(int argc, const struct bytes *argv) {
    size_t views = (size_t)argc * sizeof *argv;
    size_t text = 0;
    for (int i = 0; i < argc; i++)
        text += argv[i].len;
    struct bytes *copy = mem_alloc(views + text);
    char *at = (char *)copy + views;
    for (int i = 0; i < argc; i++) {
        if (argv[i].len)
            memcpy(at, argv[i].ptr, argv[i].len);
        copy[i] = bytes_of(at, argv[i].len);
        at += argv[i].len;
    }
    return copy;
}
