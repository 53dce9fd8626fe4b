/* replaced_dir.c: an operator moves a directory of the running server away, and puts a new one in its place.
 *
 * The server must write a new AOF where the next start will look for it, and must keep a snapshot that came with the
 * new directory. The workloads check the new AOF's contents after the next crash. */
#include "core/base/time_units.h"
#include "core/io/atomic_file.h"
#include "shards/storage/persistence/aof_rewrite.h"
#include "test/sim/harness/harness.h"

#include <limits.h>
#include <stdio.h>

#define REPLACED_AOF_DIR REPLACED_DIR "/appendonlydir"
#define REPLACED_TEXT    "the only copy of another server's data"

enum {
    REPLACED_LEAD_STEPS_MAX = 5000,
    REPLACED_STEP_NS = 500000, /* the server checks its directory once per second */
    REPLACED_STEPS_MAX = 500000,
};

static void replaced_swap(struct harness *h, const char *dir) {
    struct io_fs *fs = h->node.server->fs;
    char aside[32];
    snprintf(aside, sizeof aside, "/old-%llu", (unsigned long long)h->step);
    must(io_fs_rename(fs, dir, aside) == ERR_OK);
    must(io_fs_mkdir(fs, dir) == ERR_OK);
    must(atomic_file_sync_parent(fs, dir) == ERR_OK);
}

static void replaced_await_aof(struct harness *h) {
    const struct server *server = h->node.server;
    for (unsigned i = 0; i < REPLACED_STEPS_MAX && !h->has_failed; i++) {
        if (io_fs_exists(server->fs, REPLACED_AOF_DIR "/appendonly.aof.manifest") &&
            aof_rewrite_is_aof_loadable(server))
            return;
        harness_step(h);
    }
    harness_fail(h, "the new directory gets no AOF");
}

static void replaced_save(struct harness *h) {
    struct client c = client_of_port(h, NODE_PORT);
    client_command(&c, "SAVE");
    if (client_await(&c) && !bytes_equal(client_reply(&c, 0), BYTES_LIT("+OK\r\n")))
        harness_fail(h, "SAVE in the new directory: %.*s", (int)c.parsed, c.received.ptr);
    client_drop(&c);
    client_free(&c);
}

struct replaced_search {
    struct io_fs *fs;
    unsigned foreign_count, own_count; /* of snapshots */
};

static void replaced_count_snapshot(void *ctx, const char *name) {
    struct replaced_search *search = ctx;
    struct buf text = {0};
    char path[PATH_MAX];
    snprintf(path, sizeof path, REPLACED_DIR "/%s", name);
    if (strstr(name, "dump.rdb") == name && io_fs_read_file(search->fs, path, &text) == ERR_OK) {
        bool is_foreign = bytes_equal(buf_bytes(&text), BYTES_LIT(REPLACED_TEXT));
        search->foreign_count += is_foreign;
        search->own_count += !is_foreign && strcmp(name, "dump.rdb") == 0;
    }
    buf_deinit(&text);
}

void replaced_dir_run(struct harness *h) {
    struct replaced_search search = {.fs = h->node.server->fs};
    struct atomic_file foreign = {
        .fs = search.fs, .path = REPLACED_DIR "/dump.rdb", .temporary = "/foreign.tmp"};
    bool is_whole = rng_below(&h->rng, 3) != 0;
    h->step_ns_max = REPLACED_STEP_NS;
    /* A second replacement may hit the repair of the first. */
    for (uint64_t swaps = 1 + rng_below(&h->rng, 2); swaps > 0; swaps--) {
        for (uint64_t i = 1 + rng_below(&h->rng, REPLACED_LEAD_STEPS_MAX); i > 0; i--)
            harness_step(h);
        replaced_swap(h, is_whole ? REPLACED_DIR : REPLACED_AOF_DIR);
        must(!is_whole || atomic_file_replace(&foreign, BYTES_LIT(REPLACED_TEXT)) == ERR_OK);
    }
    replaced_await_aof(h);
    replaced_save(h);
    must(io_fs_list(search.fs, REPLACED_DIR, replaced_count_snapshot, &search) == ERR_OK);
    if (search.own_count != 1)
        harness_fail(h, "SAVE has not written to the new directory");
    if (is_whole && search.foreign_count == 0)
        harness_fail(h, "the snapshot that came with the new directory is lost");
}
