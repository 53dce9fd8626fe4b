/* request.c: copies a command's arguments. */
#include "shards/runtime/request.h"

#include "core/base/mem.h"

/* The result is one allocation: the array of views, followed by the argument bytes. */
struct bytes *request_share_args(int argc, const struct bytes *argv, const struct blob_list *from,
                                 struct blob_list *to) {
    size_t long_bytes = to ? BLOB_SHARE_MIN_BYTES : SIZE_MAX;
    size_t views = (size_t)argc * sizeof *argv;
    size_t text = 0;
    for (int i = 0; i < argc; i++)
        text += argv[i].len < long_bytes ? argv[i].len : 0;
    struct bytes *copy = mem_alloc_uncounted(views + text);
    char *at = (char *)copy + views;
    for (int i = 0; i < argc; i++) {
        if (UNLIKELY(argv[i].len >= long_bytes)) {
            copy[i] = blob_list_keep(to, from, argv[i]);
            continue;
        }
        if (argv[i].len)
            memcpy(at, argv[i].ptr, argv[i].len);
        copy[i] = bytes_of(at, argv[i].len);
        at += argv[i].len;
    }
    return copy;
}

struct bytes *request_copy_args(int argc, const struct bytes *argv) {
    return request_share_args(argc, argv, NULL, NULL);
}
