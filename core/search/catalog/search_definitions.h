/* search_definitions.h: the names and aliases of an engine's indexes.
 *
 * Every engine of a server must get the same changes, while none of its keys is lent. The caller checks the limits.
 * Thread: the engine's. */
#pragma once

#include "core/base/link.h"
#include "core/ds/hashtable.h"
#include "core/search/catalog/search_catalog.h"

enum { SEARCH_INDEXES_MAX = 10000, SEARCH_ALIASES_MAX = 10000, SEARCH_ALIAS_BYTES_MAX = 1024 };

/* Of all schemas in an RDB file. With the aliases, it must stay below what core/rdb keeps of a module's record. */
enum { SEARCH_DEFINITIONS_BYTES_MAX = 64 << 20 };

/* Read-only for other modules. */
struct search_definition {
    struct link link;
    struct hashtable_node name_node, id_node;
    struct search_handle *handle;
    struct link aliases; /* struct search_alias */
    size_t saved_bytes;  /* of its schema in an RDB file */
    uint64_t use_count;
    uint64_t noticed_use_count; /* at the last search_definitions_has_expired */
    int64_t noticed_use_ms;     /* when that call last found a new use */
};

struct search_alias {
    struct link link;
    struct hashtable_node node;
    struct search_definition *definition;
    struct bytes name;
};

/* These return NULL if there is none. The last accepts both kinds of names, and prefers that of an index. */
struct search_definition *search_definitions_find(const struct engine *engine, struct bytes name);
struct search_alias *search_definitions_find_alias(const struct engine *engine, struct bytes name);
struct search_definition *search_definitions_resolve(const struct engine *engine, struct bytes name);

/* Iterates from the oldest. Pass NULL to start; returns NULL at the end. */
struct search_definition *search_definitions_next(const struct engine *engine,
                                                  const struct search_definition *previous);

/* Fails if the schema, in place of any of its name, would exceed SEARCH_DEFINITIONS_BYTES_MAX. */
bool search_definitions_check_size(const struct engine *engine, const struct search_schema *schema,
                                   struct buf *why);

/* Takes the schema, and replaces any index of its name. The scan has not begun. `is_loaded`: it is from a file or a
 * full sync. */
struct search_definition *search_definitions_put(struct engine *engine, struct search_schema *schema,
                                                 bool is_loaded);

/* Takes a schema with the same name, and starts a new index with it. */
void search_definitions_alter(struct search_definition *definition, struct search_schema *schema);

/* Removes an index and its aliases, and propagates that. */
void search_definitions_drop(struct exec *x, struct search_definition *definition, bool deletes_documents);

/* Removes all indexes, without an effect. */
void search_definitions_clear(struct engine *engine);

/* Copies the name, and replaces any alias that has it. */
void search_definitions_put_alias(struct search_definition *definition, struct bytes name);
void search_definitions_remove_alias(struct search_alias *alias);

/* Borrows `argv`, which begins with the command's name. */
typedef void search_command_sink(void *ctx, const struct command *command, int argc,
                                 const struct bytes *argv);

/* Passes on the FT.CREATE that gives this schema. */
void search_definitions_describe_schema(const struct search_schema *schema, search_command_sink *sink,
                                        void *ctx);

/* Passes on the commands that define the index and its aliases elsewhere, and index all existing keys there. */
void search_definitions_describe(const struct search_definition *definition, search_command_sink *sink,
                                 void *ctx);

/* Reports an index that a file or the primary has, but this server cannot. Only the first shard's report counts. */
void search_definitions_report_skipped(const struct engine *engine, struct bytes name, struct bytes why);

/* Iterates in a circle, continuing after the last result however the indexes have changed since. There must be one. */
struct search_definition *search_definitions_take_turn(struct engine *engine);

/* True if a TEMPORARY index has been idle for its time, of which the part before `counts_from_ms` does not count. Call
 * it regularly, because a use counts as made at the next call. Both times are from one monotonic clock. */
bool search_definitions_has_expired(struct search_definition *definition, int64_t now_ms,
                                    int64_t counts_from_ms);

#define SEARCH_NOPERM_PREFIXES "NOPERM No permissions to access every key with the prefixes of this index"

/* True if the client may run x->command, and read, or write, every key with the schema's prefixes. A denial is recorded
 * in ACL LOG. Shards may differ while the user is being changed. */
bool search_definitions_may_use(const struct exec *x, const struct search_schema *schema, bool is_write);

/* Fails with false unless `db` is the one that indexes cover. */
bool search_definitions_check_db(int db, struct buf *why);

/* Fails with false if other nodes of a cluster have keys, unless the command is replayed. */
bool search_definitions_check_node(struct exec *x, struct buf *why);
