/* cmd_ft_define.c: FT.CREATE, FT.ALTER, FT.DROPINDEX and the aliases. Each command runs on every shard.
 *
 * Unlike in Redis, -@write denies each command that changes an index, and -@read each other command on an index. A
 * cursor stops working when its user's rules or passwords change. The creator of a TEMPORARY index is found by name,
 * also after a restart or a failover. Redis shows it as the index's payload_field, and an index that Redis has created
 * counts as created by `default`. An alias must not begin with "basalt-note:".
 *
 *   I1  Whether a command succeeds depends only on what all shards have in common, so their definitions stay equal.
 *       Where shards could differ, as on permissions and free memory, one shard decides for all.
 *   I2  A command from an AOF or the primary never fails, because that would stop the replay of the data too. An
 *       index that cannot be reproduced is dropped and reported, and later commands on that index do nothing.
 *   I3  A client changes an index or its aliases only if it may read all keys with the index's prefixes. Otherwise a
 *       FILTER and the counts of FT.INFO would reveal any value. To delete the keys, it needs write access.
 *   I4  In a cluster with several primaries, definitions change only through cmd_ft_define_run, for all nodes.
 *   I5  The expiry of a TEMPORARY index stands for FT.DROPINDEX with its keys. A user who creates or alters such an
 *       index must be allowed that command. The schema names the creator, who is checked again at the expiry.
 *   I6  A drop deletes only keys that a query would find. If those may include keys that SKIPINITIALSCAN had left out,
 *       only a client's command deletes them, and neither an expiry nor a replay does.
 *   I7  Effects describe the schema instead of repeating the client's arguments. Those may have options that are
 *       ignored here, and for which an older replica would refuse the index.
 *
 * The errors "Index already exists" and "Unknown Index name" have no error code, because clients compare the whole
 * text.
 *
 * Redis's formats have no place for the name of a TEMPORARY index's creator, so it travels in the option PAYLOAD_FIELD.
 * Users are not replicated, so a promoted replica keeps the keys of an expired index, unless it has a user of that name
 * who may delete them.
 *
 * If the creator of a TEMPORARY index is missing, off or no longer allowed at its expiry, the index is dropped with a
 * warning, and its keys stay.
 *
 * Every shard keeps a copy of a definition, so its size counts towards maxmemory once for each shard. That is
 * about 4 kB for an empty index. */
#include "core/search/catalog/cmd_ft_define.h"

#include "core/base/mem.h"
#include "core/command/command_id.h"
#include "core/config/sections/cluster.h"
#include "core/handlers/cmd_memory.h"
#include "core/search/catalog/search_catalog_internal.h"
#include "core/search/catalog/search_definitions.h"
#include "core/search/schema/search_args.h"
#include "core/search/schema/search_describe.h"
#include "core/search/schema/search_rdb.h"

/* The limit for the JSON paths in one command. Compiling them takes up to 40 times as much memory, before maxmemory
 * can be checked. */
enum { PATHS_BYTES_MAX = 128 << 10 };

typedef bool definition_change(struct exec *x, struct search_define *how, struct buf *why);

static void run(struct exec *x, definition_change *change) {
    struct buf why = {0};
    bool is_replay = exec_is_replay(x);
    size_t mark = x->out->buf->len;
    bool is_done =
        (is_replay || search_definitions_check_db(x->db, &why)) &&
        (!cmd_ft_define_has(x->command) || search_definitions_check_unshared(x, true, &why)) && /* I4 */
        change(x, &(struct search_define){.step = SEARCH_DEFINE_WHOLE}, &why);
    bool has_replied = x->out->buf->len != mark; /* with exec_reply_write_step */
    if ((is_done || is_replay) && !has_replied)  /* I2 */
        resp_ok(x->out);
    else if (!has_replied)
        resp_error(x->out, buf_bytes(&why));
    buf_deinit(&why);
}

/* Handles a change that has failed. If the command is replayed, reports the index and drops `definition`, which may
 * be NULL (I2). Returns false. */
static bool skip_if_replayed(struct exec *x, struct search_definition *definition, const struct buf *why) {
    if (!exec_is_replay(x))
        return false;
    search_definitions_report_skipped(x->engine, x->argv[1], buf_bytes(why));
    if (definition != NULL)
        search_definitions_drop(x, definition, false);
    return false;
}

static bool may_change(const struct exec *x, const struct search_definition *definition) {
    return search_definitions_may_use(x, definition->handle->schema, false);
}

/* True if the client may read the schema's keys and, for a TEMPORARY index, also drop it with its keys (I3, I5). */
static bool may_define(const struct exec *x, const struct search_schema *schema) {
    struct exec expiry = *x;
    expiry.command = command_get(COMMAND_FT_DROPINDEX);
    expiry.argv = (struct bytes[]){BYTES_LIT("FT.DROPINDEX"), schema->name};
    expiry.argc = 2;
    return search_definitions_may_use(x, schema, false) &&
           (schema->idle_ms_max == 0 || search_definitions_may_use(&expiry, schema, true));
}

/* True if the client may give `name` to a new index or alias. That takes over the queries of an existing alias with
 * the name, so the client must be allowed to change that alias. */
static bool may_take_name(const struct exec *x, struct bytes name) {
    const struct search_alias *alias = search_definitions_find_alias(x->engine, name);
    return alias == NULL || may_change(x, alias->definition);
}

/* Fails with false on all shards or on none (I1), according to `is_allowed_here` on one of them (I3). Call it at
 * most once per command. */
static bool check_access_on_all_shards(const struct exec *x, bool is_allowed_here, struct buf *why) {
    const struct engine_ops *ops = &x->engine->ops;
    return exec_is_replay(x) || ops->search == NULL ||
           ops->search->agree(ops->ctx, SEARCH_IS_ALLOWED, is_allowed_here) ||
           search_fail(why, SEARCH_NOPERM_PREFIXES);
}

static bool check_definition(struct exec *x, const struct search_schema *schema, bool is_allowed_here,
                             struct buf *why) {
    bool is_allowed = check_access_on_all_shards(x, is_allowed_here && may_define(x, schema), why);
    if (!is_allowed && schema->idle_ms_max != 0)
        BUF_PUT_LIT(why, ", or to delete them with FT.DROPINDEX, as TEMPORARY does");
    return is_allowed;
}

static struct search_definition *resolve(const struct exec *x, struct bytes name, struct buf *why) {
    return search_catalog_find(x->engine, 0, name, why) != NULL ? search_definitions_resolve(x->engine, name)
                                                                : NULL;
}

/* ---- indexes ---- */

/* Scans for one allowance, so that a small database is indexed before the reply. During a replay the scan is left
 * for later, when the keys have their final values. */
static void begin_scan(const struct exec *x, struct search_handle *handle) {
    if (!x->engine->is_replaying)
        (void)search_catalog_catch_up(handle, BUDGET_FIXED(x->engine->allowance));
}

static bool check_paths(const struct exec *x, struct buf *why) {
    size_t bytes = 0;
    for (int i = 2; i < x->argc; i++)
        bytes += x->argv[i].len != 0 && x->argv[i].ptr[0] == '$' ? x->argv[i].len : 0;
    return bytes <= PATHS_BYTES_MAX || exec_is_replay(x) ||
           search_fail(why, "SEARCH_LIMIT_OVER The JSON paths of one command have at most %d bytes",
                       PATHS_BYTES_MAX);
}

/* Fails with false unless a schema of `bytes`, the size that this shard has just allocated, fits on every shard. */
static bool check_maxmemory(const struct exec *x, int64_t bytes, struct buf *why) {
    const struct engine_ops *ops = &x->engine->ops;
    bool fits = bytes <= 0 || cmd_memory_fits_limit(x, (uint64_t)bytes * x->engine->shard_count, 0);
    return exec_is_replay(x) || ops->search == NULL ||
           ops->search->agree(ops->ctx, SEARCH_FITS_MAXMEMORY, fits) || /* I1 */
           search_fail(why, "OOM The definition of the index does not fit into maxmemory; use fewer fields "
                            "or shorter JSON paths, or raise maxmemory");
}

/* Takes a schema, which may be NULL, and gives it back if there is room for it. Otherwise frees it, and fails with
 * NULL. `counted_before` is the value of mem_counted_bytes before the schema was made. */
static struct search_schema *admit(const struct exec *x, struct search_schema *schema, int64_t counted_before,
                                   struct buf *why) {
    int64_t bytes = mem_counted_bytes() - counted_before;
    if (schema == NULL ||
        (search_definitions_check_size(x->engine, schema, why) && check_maxmemory(x, bytes, why)))
        return schema;
    search_schema_free(schema);
    return NULL;
}

/* Parses FT.CREATE, and records the creator of a TEMPORARY index (I5). Only a replayed command may name the creator
 * itself. Fails with NULL. */
static struct search_schema *parse_schema(const struct exec *x, struct buf *why) {
    const struct engine_ops *ops = &x->engine->ops;
    struct search_schema *schema = search_schema_new(x->argv + 1, x->argc - 1, why);
    if (schema == NULL || exec_is_replay(x))
        return schema;
    if (schema->creator.len != 0) {
        search_schema_free(schema);
        search_fail_unsupported(why, "PAYLOAD_FIELD");
        return NULL;
    }
    if (schema->idle_ms_max != 0 && ops->search != NULL)
        search_schema_set_creator(schema, ops->search->user_name(ops->ctx));
    return schema;
}

static bool create(struct exec *x, struct search_define *how, struct buf *why) {
    struct engine *engine = x->engine;
    struct search_definition *old = search_definitions_find(engine, x->argv[1]);
    if (!exec_is_replay(x) && old != NULL)
        return search_fail(why, "Index already exists");
    if (!exec_is_replay(x) && engine->indexes.count >= SEARCH_INDEXES_MAX)
        return search_fail(why, "SEARCH_LIMIT_OVER Maximum number of indexes (%d) reached",
                           SEARCH_INDEXES_MAX);
    if (!check_paths(x, why))
        return false;
    int64_t counted_before = mem_counted_bytes();
    struct search_schema *schema = admit(x, parse_schema(x, why), counted_before, why);
    if (schema == NULL)
        return skip_if_replayed(x, old, why);
    bool is_allowed = check_definition(x, schema, may_take_name(x, x->argv[1]), why);
    how->changes_marks = (schema->flags & SEARCH_SKIPINITIALSCAN) != 0;
    if (!is_allowed || how->step == SEARCH_DEFINE_CHECK) {
        search_schema_free(schema);
        return is_allowed;
    }
    struct search_handle *handle = search_definitions_put(engine, schema, engine->is_replaying)->handle;
    search_written__skip_existing(handle);
    begin_scan(x, handle);
    search_definitions_describe_schema(schema, search_definitions_propagate, x); /* I7 */
    return true;
}

/* FT.CREATE index [option ...] SCHEMA field ... */
void cmd_ft_create(struct exec *x) {
    run(x, create);
}

static void skip_restored(void *ctx, struct bytes name, struct bytes why) {
    const struct exec *x = ctx;
    search_definitions_report_skipped(x->engine, name, why);
}

static void put_restored(void *ctx, const struct search_rdb_index *index) {
    struct exec *x = ctx;
    struct buf why = {0};
    if (search_definitions_find(x->engine, index->schema->name) != NULL)
        return;
    if (search_definitions_check_size(x->engine, index->schema, &why)) {
        struct search_definition *definition =
            search_definitions_put(x->engine, search_schema_copy(index->schema), x->engine->is_replaying);
        search_written__skip_existing(definition->handle);
        for (size_t i = 0; i < index->alias_count; i++)
            search_definitions_put_alias(definition, index->aliases[i]);
        search_definitions_describe(definition, search_definitions_propagate, x);
    } else {
        skip_restored(x, index->schema->name, buf_bytes(&why));
    }
    buf_deinit(&why);
}

static bool restore(struct exec *x, [[maybe_unused]] struct search_define *how, struct buf *why) {
    struct rdb_reader r;
    uint64_t version;
    if (!exec_is_replay(x))
        return search_fail_unsupported(why, "FT._RESTOREIFNX from a client");
    rdb_reader_init(&r, x->argv[3]);
    if (bytes_is_word(x->argv[1], "schema") && num_parse_uint(x->argv[2], &version) && version <= UINT32_MAX)
        search_rdb_read_index(&r, (unsigned)version,
                              (struct search_rdb_visitor){put_restored, skip_restored, x});
    else
        rdb_reader_fail(&r);
    if (rdb_reader_has_failed(&r))
        skip_restored(x, BYTES_LIT("?"), BYTES_LIT("the definition is damaged or has an unknown format"));
    return true;
}

/* FT._RESTOREIFNX SCHEMA version payload, with which Redis 8.4 and later copy an index in a slot migration. */
void cmd_ft_restoreifnx(struct exec *x) {
    run(x, restore);
}

static bool has_field(const struct search_schema *schema, struct search_args field) {
    bool has_name = field.count > 2 && bytes_is_word(field.at[1], "as");
    return field.count != 0 && search_schema_find_field(schema, field.at[has_name ? 2 : 0]) != NULL;
}

/* Propagates FT.ALTER with its first `kept_count` arguments, and the fields that `schema` has more than `old` (I7). */
static void propagate_added_fields(struct exec *x, int kept_count, const struct search_schema *old,
                                   const struct search_schema *schema) {
    struct arena arena = {0};
    int old_count, count;
    (void)search_describe_arguments(old, &arena, &old_count);
    const struct bytes *added = search_describe_arguments(schema, &arena, &count) + old_count;
    int argc = kept_count + count - old_count;
    struct bytes *argv = arena_alloc(&arena, (size_t)argc * sizeof *argv);
    for (int i = 0; i < argc; i++)
        argv[i] = i < kept_count ? x->argv[i] : added[i - kept_count];
    search_definitions_propagate(x, NULL, argc, argv);
    arena_deinit(&arena);
}

/* True if a skip mark that names this index also stands for a newer index. */
static bool is_mark_shared(const struct engine *engine, const struct search_definition *definition) {
    if (definition->handle->written == NULL)
        return false;
    while ((definition = search_definitions_next(engine, definition)) != NULL)
        if (definition->handle->written != NULL)
            return true;
    return false;
}

static bool alter(struct exec *x, struct search_define *how, struct buf *why) {
    struct search_args args = {x->argv + 2, x->argc - 2, why};
    struct search_definition *definition = resolve(x, x->argv[1], why);
    if (definition == NULL || !check_definition(x, definition->handle->schema, true, why))
        return false;
    /* A primary that misses the command gets a new index instead, which would skip the written keys too. */
    bool skips_scan = search_args_accept(&args, "skipinitialscan");
    if (skips_scan && !exec_is_replay(x) && config_cluster(x->engine->config)->cluster_enabled &&
        (definition->handle->schema->flags & SEARCH_SKIPINITIALSCAN))
        return search_fail_unsupported(why, "SKIPINITIALSCAN in both FT.CREATE and FT.ALTER in cluster mode");
    if (!search_args_accept(&args, "schema"))
        return search_fail(why, "ALTER must be followed by SCHEMA");
    if (!search_args_accept(&args, "add"))
        return search_fail(why, "Unknown action passed to ALTER SCHEMA");
    if (args.count == 0)
        return search_fail(why, "No fields provided");
    if (exec_is_replay(x) && has_field(definition->handle->schema, args))
        return true; /* Redis propagates an FT._ALTERIFNX that has done nothing */
    if (!check_paths(x, why))
        return false;
    int64_t counted_before = mem_counted_bytes();
    struct search_schema *schema = admit(
        x, search_schema_extend(definition->handle->schema, args.at, args.count, why), counted_before, why);
    if (schema == NULL)
        return skip_if_replayed(x, definition, why);
    if (how->step == SEARCH_DEFINE_CHECK) {
        how->changes_marks = is_mark_shared(x->engine, definition);
        search_schema_free(schema);
        return true;
    }
    propagate_added_fields(x, x->argc - args.count, definition->handle->schema, schema);
    if (!skips_scan)
        schema->flags &= ~(unsigned)SEARCH_SKIPINITIALSCAN; /* I6 */
    search_definitions_alter(definition, schema, skips_scan);
    begin_scan(x, definition->handle);
    return true;
}

/* FT.ALTER index [SKIPINITIALSCAN] SCHEMA ADD field ... */
void cmd_ft_alter(struct exec *x) {
    run(x, alter);
}

static bool refuse_synonyms(struct exec *x, [[maybe_unused]] struct search_define *how, struct buf *why) {
    struct search_definition *definition = search_definitions_resolve(x->engine, x->argv[1]);
    bool is_synonym = bytes_is_word(x->argv[0], "ft.synupdate") || bytes_is_word(x->argv[0], "_ft.synupdate");
    search_fail_unsupported(why, "FT.SYNUPDATE");
    return is_synonym && definition != NULL && skip_if_replayed(x, definition, why);
}

/* FT.SYNUPDATE index group term ...
 * This handler also gets the replayed changes of spelling dictionaries, which affect no index. */
void cmd_ft_synupdate(struct exec *x) {
    run(x, refuse_synonyms);
}

/* True for the form in which the server drops an index by itself: FT.DROPINDEX index DD|_FORCEKEEPDOCS id. The ID
 * must match, because the name may belong to a new index by now. */
static bool is_own_drop(const struct exec *x, const struct search_handle *handle) {
    uint64_t id;
    return x->is_from_primary && x->argc == 4 && num_parse_uint(x->argv[3], &id) && id == handle->id;
}

static const struct exec_write_step *find_write_step(const struct exec *x) {
    const struct engine_ops *ops = &x->engine->ops;
    return ops->search != NULL && ops->search->find_write_step != NULL
               ? ops->search->find_write_step(ops->ctx)
               : NULL;
}

/* A later write step finds the index by its ID, because the name or alias may belong to another index by then.
 * After SWAPDB the index covers other keys than those that the command has begun to delete, so it must spare them. */
static bool drop(struct exec *x, struct search_define *how, struct buf *why) {
    bool is_old_form = x->command->id == COMMAND_FT_DROP;
    const struct exec_write_step *write_step = find_write_step(x);
    bool has_begun = write_step != NULL && write_step->subject != 0;
    struct search_definition *definition = has_begun
                                               ? search_definitions_find_id(x->engine, write_step->subject)
                                               : search_definitions_resolve(x->engine, x->argv[1]);
    if (definition == NULL)
        return search_fail(why, "Unknown Index name");
    const struct search_schema *schema = definition->handle->schema;
    struct bytes option = x->argc >= 3 ? x->argv[2] : BYTES_LIT(""); /* old clients send an empty one */
    bool deletes = is_old_form || schema->idle_ms_max != 0;
    if (x->argc > 3 && !is_own_drop(x, definition->handle))
        return search_fail(why, "ERR wrong number of arguments for '%s' command", x->command->fullname);
    if (bytes_is_word(option, "_forcekeepdocs") || (is_old_form && bytes_is_word(option, "keepdocs")))
        deletes = false;
    else if (!is_old_form && bytes_is_word(option, "dd"))
        deletes = true;
    else if (option.len != 0)
        return search_fail(why, "SEARCH_ARG_UNRECOGNIZED Unknown argument");
    if (!check_access_on_all_shards(x, search_definitions_may_use(x, schema, deletes), why))
        return false;
    if (has_begun && definition->is_db_replaced) {
        search_definitions_drop(x, definition, false);
        return search_fail(
            why, "ERR the index was dropped, but SWAPDB has moved away some of its keys, which remain");
    }
    how->deletes_keys =
        deletes && (!exec_is_replay(x) || search_definitions_spares_skipped(definition)); /* I6 */
    if (how->step == SEARCH_DEFINE_CHECK) {
        how->changes_marks = is_mark_shared(x->engine, definition);
        return true;
    }
    deletes = how->deletes_keys && how->step != SEARCH_DEFINE_APPLY;
    if (!deletes || write_step == NULL || write_step->is_last) {
        if (how->step != SEARCH_DEFINE_PURGE)
            search_definitions_drop(x, definition, deletes);
        else if (deletes)
            search_definitions_purge(x, definition);
        return true;
    }
    definition->is_db_replaced = false;
    definition->is_expiring |= how->is_expiry || is_own_drop(x, definition->handle);
    exec_reply_write_step(x, definition->handle->id,
                          search_deletion__run_step(x, definition->handle, !has_begun));
    return true;
}

/* FT.DROPINDEX index [DD]. A TEMPORARY index always takes its documents with it. */
void cmd_ft_dropindex(struct exec *x) {
    run(x, drop);
}

/* FT.DROP index [KEEPDOCS] */
void cmd_ft_drop(struct exec *x) {
    run(x, drop);
}

/* ---- aliases ---- */

static bool delete_alias(struct exec *x, struct search_define *how, struct buf *why) {
    struct search_alias *alias = search_definitions_find_alias(x->engine, x->argv[1]);
    if (alias == NULL && exec_is_replay(x))
        search_definitions_apply_note(x, x->argv[1]);
    if (alias == NULL)
        return search_fail(why, "Alias does not exist");
    if (!check_access_on_all_shards(x, may_change(x, alias->definition), why))
        return false;
    if (how->step == SEARCH_DEFINE_CHECK)
        return true;
    search_definitions_remove_alias(alias);
    search_definitions_propagate(x, NULL, 2, (struct bytes[]){BYTES_LIT("FT.ALIASDEL"), x->argv[1]});
    return true;
}

/* FT.ALIASDEL alias */
void cmd_ft_aliasdel(struct exec *x) {
    run(x, delete_alias);
}

static bool check_alias(const struct exec *x, struct bytes name, struct buf *why) {
    if (search_definitions_find(x->engine, name) != NULL)
        return search_fail(why, "SEARCH_ALIAS_CONFLICT Alias conflicts with an existing index name");
    if (search_definitions_find_alias(x->engine, name) != NULL)
        return x->command->id == COMMAND_FT_ALIASUPDATE ||
               search_fail(why, "SEARCH_INDEX_EXISTS Alias already exists");
    if (bytes_starts_with(name, BYTES_LIT(SEARCH_NOTE)))
        return search_fail(why, "SEARCH_ALIAS_CONFLICT Aliases that begin with " SEARCH_NOTE " are reserved");
    if (name.len > SEARCH_ALIAS_BYTES_MAX)
        return search_fail(why, "SEARCH_LIMIT_OVER An alias has at most %d bytes", SEARCH_ALIAS_BYTES_MAX);
    return x->engine->indexes.catalog->aliases.count < SEARCH_ALIASES_MAX ||
           search_fail(why, "SEARCH_LIMIT_OVER Maximum number of aliases (%d) reached", SEARCH_ALIASES_MAX);
}

static bool put_alias(struct exec *x, struct search_define *how, struct buf *why) {
    struct search_definition *definition = search_definitions_find(x->engine, x->argv[2]);
    if (definition == NULL && exec_is_replay(x))
        return delete_alias(x, how, why); /* the alias must not keep naming its former index */
    if (definition == NULL)
        return search_fail(why, "SEARCH_INDEX_NOT_FOUND Unknown index name (or name is an alias itself)");
    if (!exec_is_replay(x) && !check_alias(x, x->argv[1], why))
        return false;
    if (!check_access_on_all_shards(x, may_change(x, definition) && may_take_name(x, x->argv[1]), why))
        return false;
    if (how->step == SEARCH_DEFINE_CHECK)
        return true;
    search_definitions_put_alias(definition, x->argv[1]);
    search_definitions_propagate(x, NULL, x->argc, x->argv);
    return true;
}

/* FT.ALIASADD alias index */
void cmd_ft_aliasadd(struct exec *x) {
    run(x, put_alias);
}

/* FT.ALIASUPDATE alias index */
void cmd_ft_aliasupdate(struct exec *x) {
    run(x, put_alias);
}

/* ---- for a cluster ---- */

static definition_change *find_definition_change(const struct command *command) {
    static const struct {
        enum command_id id;
        definition_change *change;
    } rows[] = {
        {COMMAND_FT_CREATE, create},         {COMMAND_FT_ALTER, alter},
        {COMMAND_FT_DROPINDEX, drop},        {COMMAND_FT_DROP, drop},
        {COMMAND_FT_ALIASADD, put_alias},    {COMMAND_FT_ALIASUPDATE, put_alias},
        {COMMAND_FT_ALIASDEL, delete_alias},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++)
        if (rows[i].id == command->id)
            return rows[i].change;
    return NULL;
}

bool cmd_ft_define_has(const struct command *command) {
    return find_definition_change(command) != NULL;
}

bool cmd_ft_define_run(struct exec *x, struct search_define *how, struct buf *why) {
    definition_change *change = find_definition_change(x->command);
    must(change != NULL);
    return (how->step == SEARCH_DEFINE_PURGE && change != drop) || change(x, how, why);
}

/* CLUSTER SKIPKEY key mark, with which MIGRATE follows the RESTORE of a skipped key. */
void cmd_cluster_skipkey(struct exec *x) {
    const struct engine *engine = x->engine;
    uint64_t mark;
    if (!cmd_require(x, num_parse_uint(x->argv[3], &mark) && mark <= INT32_MAX, REPLY_ERR_SYNTAX))
        return;
    if (!config_cluster(engine->config)->cluster_enabled) {
        resp_err(x->out, REPLY_ERR_CLUSTER_OFF);
    } else if (engine->indexes.skipping_count == 0 &&
               !search_state_is_shared(search_definitions_state(engine))) {
        resp_errorf(x->out,
                    "TRYAGAIN This node does not have the search indexes yet; repeat MIGRATE with REPLACE");
    } else {
        search_written__put_mark(x, x->argv[2], (uint32_t)mark);
        resp_ok(x->out);
    }
}
