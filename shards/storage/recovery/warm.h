/* warm.h: decides whether a start continues from the *keys file* of the last shutdown.
 *
 * warm_save.h writes that file, and recovery_warm.c loads it. A flash tier takes part through tier_restart.h.
 * Functions that use files block. One thread at a time. */
#pragma once

#include "core/rdb/rdb_stub.h"
#include "persist/rdb/keys_file.h"

struct config;
struct server;

/* The AUX fields that only a keys file has. */
#define WARM_REPL_STATE_FIELD                                                                                \
    "basalt-repl-state"                        /* with an AOF, it is beside that instead (aof_repl_state.h) */
#define WARM_SCRIPTS_FIELD    "basalt-scripts" /* from script_store_save */
#define WARM_HIT_COUNTS_FIELD "basalt-hit-counts" /* a struct hit_counts */

/* server->warm. It is NULL in a sentinel, and in the offline tools except after warm_open_dry. */
struct warm {
    struct tier_restart *tier;   /* NULL without a flash tier */
    struct rdb_stub_check stubs; /* for loading the keys file */
    const struct server *server;
    char *path, *temporary;     /* of the keys file */
    char *dir;                  /* the directive at the start */
    int lock;                   /* the directory of the start, or -1 */
    bool has_left_dir;          /* CONFIG SET has chosen another one */
    bool is_dry_run;            /* no file may change, and `tier` is NULL after warm_open_dry */
    bool is_pending;            /* from warm_open until warm_finish, if the start is warm */
    bool is_guarded;            /* the pending file has the only copy of data that must not be given up */
    const char *node_id;        /* valid during warm_open */
    struct keys_file_note note; /* of the last shutdown; valid if is_pending */
    struct io_worker *closer;   /* these three are for warm_close_later; NULL: none */
    struct link close_task;
    int closing_fd;
};

/* True if the server rather refuses to stop or to start than gives up data that only the keys file has. That holds
 * with a flash tier, unless the policy may evict any key. Every other server without persistence is a cache. */
bool warm_guards_data(const struct config *config);

/* Sets server->warm, opens the flash tier if one is configured, and deletes a keys file that cannot be used. `node_id`
 * is the ID in the cluster, or empty. Returns false after logging the reason. */
bool warm_open(struct server *server, const char *node_id);
void warm_close(struct server *server);

/* For a dry run (recovery.h): makes the choice of warm_open in a server with `shard_count` shards, but opens no tier,
 * and locks and changes nothing. */
bool warm_open_dry(struct server *server, const char *node_id, unsigned shard_count);

/* Releases the directory of the start if it is no longer the working directory. Call it after CONFIG SET. */
void warm_follow_dir(struct server *server);

/* True if this start has yet to load the keys file. */
bool warm_is_pending(const struct server *server);

/* Deletes the keys file durably, if it exists. */
enum err warm_delete(const struct server *server) ATTR_MUST_USE;

/* Takes the descriptor of the deleted keys file, and closes it on another thread. Freeing the file's pages and blocks
 * takes a quarter as long as loading it. */
void warm_close_later(struct server *server, int fd);

/* Logs that the keys file is not used, and why. */
void warm_log_discarded(const struct server *server, const char *why);

/* Ends a pending start for good. Call it when all keys of the file, or none, are in their tables, and before any can
 * change. After an error, the server must not serve. */
enum err warm_finish(struct server *server) ATTR_MUST_USE;

/* For offline tools: true if a keys file has data that no snapshot or AOF has. It locks and changes nothing. */
bool warm_has_only_copy(const struct server *server);

/* ---- for warm_save.c ---- */

/* Describes what a start without a keys file would load now. */
struct keys_file_context warm__context(const struct server *server, const char *node_id);

/* Returns why the path of the keys file is not this server's to write, or NULL. */
const char *warm__check_path(const struct server *server);

/* Waits until the file of warm_close_later no longer takes space. */
void warm__await_close(struct warm *warm);
