/* gossip_file.h: the place of nodes.conf, and the lock that keeps two nodes from sharing it.
 *
 * All calls block. Owner: the main thread at start-up, then the bus thread. */
#pragma once

#include "core/base/buf.h"

struct gossip_file {
    struct io_fs *fs;
    struct buf path; /* the path of nodes.conf, with a NUL */
    int lock_fd;     /* -1: none */
};

enum gossip_file_place {
    GOSSIP_FILE_LOCKED,    /* `path` is the wanted one */
    GOSSIP_FILE_UNCHANGED, /* the wanted file cannot be locked; `path` is unchanged */
    GOSSIP_FILE_TAKEN,     /* `path` is now another node's, or in a foreign directory */
};

/* Locks the file `name` for this node, and releases the earlier lock. A relative name is looked up in `dir`, the value
 * of that directive (workdir.h). Unless the result is GOSSIP_FILE_LOCKED, appends the reason to `error_out`. */
enum gossip_file_place gossip_file_lock(struct gossip_file *file, const char *dir, const char *name,
                                        struct buf *error_out);

void gossip_file_deinit(struct gossip_file *file);
