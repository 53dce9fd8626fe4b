/* search_definitions.h: the names and aliases of an engine's indexes.
 *
 * Every engine of a server must get the same changes, while none of its keys is lent (see search_catalog.h). The
 * caller checks the limits. Thread: the one that runs the engine. */
#pragma once

#include "core/base/link.h"
#include "core/ds/hashtable.h"
#include "core/search/catalog/search_catalog.h"

enum { SEARCH_INDEXES_MAX = 10000, SEARCH_ALIASES_MAX = 10000, SEARCH_ALIAS_BYTES_MAX = 1024 };

/* The limit for all schemas in an RDB file. Together with the aliases, they must stay below the size up to which
 * core/rdb keeps a module's record. */
enum { SEARCH_DEFINITIONS_BYTES_MAX = 64 << 20 };

/* An index as clients name it. Other modules may read the fields, but not change them. */
struct search_definition {
    struct link link;
    struct hashtable_node name_node, id_node;
    struct search_handle *handle; /* replaced by FT.ALTER and SWAPDB */
    struct link aliases;          /* struct search_alias */
    size_t saved_bytes;           /* of its schema in an RDB file */
    uint64_t hash;                /* see struct search_measure */
    uint64_t use_count;           /* lookups of the index; any change restarts its idle time */
    uint64_t noticed_use_count;   /* `use_count` at the last search_definitions_has_expired */
    int64_t noticed_use_ms;       /* when search_definitions_has_expired last saw a new use */
    bool is_expiring;             /* the expiry is deleting keys, so a use does not restart the idle time */
    bool is_db_replaced;          /* by SWAPDB, for example, since the latest deletion of the keys began */
    bool is_kept;                 /* scratch space of search_persist_adopt */
};

struct search_alias {
    struct link link;
    struct hashtable_node node;
    struct search_definition *definition;
    struct bytes name;
    bool is_kept; /* scratch space of search_persist_adopt */
};

/* Summarizes all definitions and aliases, so that the nodes of a cluster can compare them. It
 * is equal on all shards, and all zero on a server that has never had an index. */
struct search_state {
    uint64_t revision; /* grows by 1 with each propagated change, also in a replay, unless it is set */
    uint64_t count;    /* of indexes */
    uint64_t digest;   /* of the schemas and aliases, in any order */
};

struct search_state search_definitions_state(const struct engine *engine);

/* The unix time of the last flush that has kept the definitions for other primaries. 0 if there was none, or if the
 * definitions have been changed or loaded from a snapshot since. */
int64_t search_definitions_flushed_at_ms(const struct engine *engine);

/* A revision from this one on is *shared*: it stems from a change in a cluster with several nodes. A lower one counts
 * the changes of a single server, so it does not tell which of two servers has the newer definitions. */
#define SEARCH_REVISION_SHARED (UINT64_C(1) << 40)

static inline bool search_state_is_shared(struct search_state state) {
    return state.revision >= SEARCH_REVISION_SHARED;
}

/* Orders states by their revision, and then by their other fields. Returns <0, 0 or >0. */
int search_state_compare(struct search_state a, struct search_state b);

/* What is derived from a schema's form in an RDB file. It is equal on all shards and nodes, and ignores the creator. */
struct search_measure {
    size_t bytes;  /* counts towards SEARCH_DEFINITIONS_BYTES_MAX */
    uint64_t hash; /* never 0 */
};

struct search_measure search_definitions_measure(const struct search_schema *schema);

/* These functions return NULL if the name or ID is unknown. search_definitions_resolve accepts the name of an index
 * or of an alias, and prefers the index. */
struct search_definition *search_definitions_find(const struct engine *engine, struct bytes name);
struct search_definition *search_definitions_find_id(const struct engine *engine, uint64_t id);
struct search_alias *search_definitions_find_alias(const struct engine *engine, struct bytes name);
struct search_definition *search_definitions_resolve(const struct engine *engine, struct bytes name);

/* Iterates over the indexes, oldest first. Pass NULL to start; returns NULL at the end. */
struct search_definition *search_definitions_next(const struct engine *engine,
                                                  const struct search_definition *previous);

/* Fails with false if adding the schema would exceed SEARCH_DEFINITIONS_BYTES_MAX. An index with the same name
 * counts as replaced. */
bool search_definitions_check_size(const struct engine *engine, const struct search_schema *schema,
                                   struct buf *why);

/* Takes the schema and defines an index, which replaces any index of the same name. Its scan has not begun.
 * `is_loaded` says that the schema is from a file or a full sync. */
struct search_definition *search_definitions_put(struct engine *engine, struct search_schema *schema,
                                                 bool is_loaded);

/* Takes a schema with the definition's name, and replaces the index by an empty one that scans the keys again.
 * With `keeps_skipping`, the keys that SKIPINITIALSCAN has left out stay out. */
void search_definitions_alter(struct search_definition *definition, struct search_schema *schema,
                              bool keeps_skipping);

/* Removes an index and its aliases, and propagates that to the AOF and the replicas. `deletes_documents` also
 * deletes the indexed keys. */
void search_definitions_drop(struct exec *x, struct search_definition *definition, bool deletes_documents);

/* Deletes the indexed keys like search_definitions_drop, but keeps the index. */
void search_definitions_purge(struct exec *x, struct search_definition *definition);

/* False if the index was created with SKIPINITIALSCAN, and may have got the older keys since: from a snapshot or
 * another node. Only a client's own command may then delete its keys. The result is equal on all shards. */
bool search_definitions_spares_skipped(const struct search_definition *definition);

/* Removes all indexes and sets the revision, without propagating anything. */
void search_definitions_clear(struct engine *engine, uint64_t revision);

/* Copies the name, and replaces any alias that has it. */
void search_definitions_put_alias(struct search_definition *definition, struct bytes name);
void search_definitions_remove_alias(struct search_alias *alias);

/* Receives one command. It borrows `argv`, which begins with the command's name. */
typedef void search_command_sink(void *ctx, const struct command *command, int argc,
                                 const struct bytes *argv);

/* The sink that propagates a change to the AOF and the replicas, and counts it in the revision. `x` is the struct exec
 * of the running command, and `command` may be NULL. */
void search_definitions_propagate(void *x, const struct command *command, int argc, const struct bytes *argv);

/* A *note* tells a replay what Redis's commands cannot express. It is propagated as FT.ALIASDEL of an alias that no
 * client can add, which Redis and older versions of Basalt ignore. */
#define SEARCH_NOTE          "basalt-note:"
#define SEARCH_NOTE_REVISION SEARCH_NOTE "revision:" /* followed by the new revision */
#define SEARCH_NOTE_SCAN SEARCH_NOTE "scan:" /* followed by an index that must scan despite SKIPINITIALSCAN */
#define SEARCH_NOTE_FLUSH SEARCH_NOTE "flush:" /* followed by search_definitions_flushed_at_ms */
#define SEARCH_NOTE_RESET SEARCH_NOTE "reset"  /* drops what a flush has kept, and sets the revision to 0 */

/* Applies a replayed note, and propagates it. Does nothing if the text is not a valid note. */
void search_definitions_apply_note(struct exec *x, struct bytes text);

/* Sets the revision, and propagates that. */
void search_definitions_set_revision(struct exec *x, uint64_t revision);

/* Calls `sink` with the FT.CREATE that defines this schema. */
void search_definitions_describe_schema(const struct search_schema *schema, search_command_sink *sink,
                                        void *ctx);

/* Calls `sink` with the commands that define the index and its aliases on another server. If the index covers all
 * keys despite SKIPINITIALSCAN, it will do so on a Basalt server too. */
void search_definitions_describe(const struct search_definition *definition, search_command_sink *sink,
                                 void *ctx);

/* Reports an index that a file or the primary has, but that this server cannot define. Only shard 0 reports it. */
void search_definitions_report_skipped(const struct engine *engine, struct bytes name, struct bytes why);

/* Returns the next index in a circular order, continuing after the last result however the indexes have changed
 * since. There must be at least one index. */
struct search_definition *search_definitions_take_turn(struct engine *engine);

/* True if a TEMPORARY index has been idle for its whole time. Idle time before `counts_from_ms` does not count. Call
 * it regularly, because a use is dated to the next call. Both times are from one monotonic clock. */
bool search_definitions_has_expired(struct search_definition *definition, int64_t now_ms,
                                    int64_t counts_from_ms);

#define SEARCH_NOPERM_PREFIXES "NOPERM No permissions to access every key with the prefixes of this index"

/* True if the client may run x->command, and read, or write, every key with the schema's prefixes. A denial is recorded
 * in ACL LOG. Shards may differ while the user is being changed. */
bool search_definitions_may_use(const struct exec *x, const struct search_schema *schema, bool is_write);

/* Fails with false unless `db` is the one that indexes cover. */
bool search_definitions_check_db(int db, struct buf *why);

/* Fails with false if the cluster has other primaries, so that a client's command cannot run on this node alone. With
 * `is_on_all_shards`, it fails on all shards or on none. */
bool search_definitions_check_unshared(const struct exec *x, bool is_on_all_shards, struct buf *why);
