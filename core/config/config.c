/* config.c: initializing, copying and freeing a configuration, and CONFIG GET.
 *
 * config_copy formats each directive and parses it into the copy, so a new directive type needs no copy function.
 * Copies are made only at startup and after a change.
 *
 * struct config holds its sections, and does not point to them. So reading a directive is one load, and a zeroed or
 * assigned struct is a valid and separate configuration. */
#include "core/config/config.h"

#include "core/base/mem.h"
#include "core/config/config_db_limits.h"
#include "core/config/config_id.h"
#include "core/config/config_internal.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/cluster.h"
#include "core/config/sections/compression.h"
#include "core/config/sections/flash.h"
#include "core/config/sections/memory.h"
#include "core/config/sections/network.h"
#include "core/config/sections/process.h"
#include "core/config/sections/replication.h"
#include "core/config/sections/snapshots.h"
#include "core/config/sections/tls.h"
#include "core/ds/glob.h"

void config_init_defaults(struct config *cfg) {
    memset(cfg, 0, sizeof(*cfg));
    for (unsigned id = 0; id < CONFIG_COUNT; id++)
        config__set_default(cfg, id);
}

static void free_renames(struct config *cfg) {
    for (size_t i = 0; i < cfg->rename_count; i++) {
        mem_free(cfg->renames[i].from);
        mem_free(cfg->renames[i].to);
    }
    mem_free(cfg->renames);
    cfg->renames = NULL;
    cfg->rename_count = 0;
}

void config_lines_add(struct config_lines *lines, const struct bytes *words, size_t count) {
    lines->items = mem_realloc(lines->items, (lines->count + 1) * sizeof *lines->items);
    lines->items[lines->count++] = config__list_of(words, count);
}

void config_lines_clear(struct config_lines *lines) {
    for (size_t i = 0; i < lines->count; i++)
        config__list_deinit(&lines->items[i]);
    mem_free(lines->items);
    *lines = (struct config_lines){0};
}

void config_deinit(struct config *cfg) {
    for (unsigned id = 0; id < CONFIG_COUNT; id++)
        config__free_field(cfg, id);
    free_renames(cfg);
    config_lines_clear(&cfg->acl_lines);
    config_lines_clear(&cfg->sentinel_lines);
    config_lines_clear(&cfg->pipes);
    mem_free(cfg->start_dir);
    mem_free(cfg->overrides);
    mem_free(cfg->default_user_place);
    mem_free(cfg->doubts);
    mem_free(cfg->config_file);
    memset(cfg, 0, sizeof(*cfg));
}

static void copy_row(const struct config *cfg, unsigned id, struct config *copy_out, struct buf *text) {
    const struct config__row *row = &config__rows[id];
    text->len = 0;
    config_print(cfg, id, text);
    if (row->kind == CONFIG__STRING) {
        *(char **)config__field(copy_out, row) = text->len ? mem_dup_text(buf_bytes(text)) : NULL;
        return;
    }
    struct buf error;
    buf_init(&error);
    bool is_set = config__set_text(copy_out, id, buf_bytes(text), CONFIG__RESTORE, &error);
    must(is_set);
    buf_deinit(&error);
}

void config_copy(const struct config *cfg, struct config *copy_out) {
    memset(copy_out, 0, sizeof(*copy_out));
    struct buf text;
    buf_init(&text);
    for (unsigned id = 0; id < CONFIG_COUNT; id++)
        copy_row(cfg, id, copy_out, &text);
    buf_deinit(&text);
    copy_out->renames = cfg->rename_count ? mem_alloc(cfg->rename_count * sizeof(*cfg->renames)) : NULL;
    copy_out->rename_count = cfg->rename_count;
    for (size_t i = 0; i < cfg->rename_count; i++)
        copy_out->renames[i] = (struct config_rename){mem_dup_text(bytes_cstr(cfg->renames[i].from)),
                                                      mem_dup_text(bytes_cstr(cfg->renames[i].to))};
    copy_out->config_file = cfg->config_file ? mem_dup_text(bytes_cstr(cfg->config_file)) : NULL;
    copy_out->is_sentinel = cfg->is_sentinel;
    copy_out->save_is_given = cfg->save_is_given;
}

bool config_put(struct config *cfg, unsigned id, struct bytes value, struct buf *error_out) {
    must(id < CONFIG_COUNT);
    return config__set_text(cfg, id, value, CONFIG__RESTORE, error_out);
}

/* ---- CONFIG GET */

/* State of one CONFIG GET. is_shown suppresses duplicates, tracking name and alias separately. */
struct getter {
    const struct config *cfg;
    config_get_fn *fn;
    void *context;
    struct buf text;
    bool is_shown[CONFIG_COUNT][2];
};

static void show(struct getter *get, unsigned id, bool is_alias, struct bytes name) {
    if (get->is_shown[id][is_alias])
        return;
    get->is_shown[id][is_alias] = true;
    get->text.len = 0;
    config_print(get->cfg, id, &get->text);
    get->fn(get->context, name, buf_bytes(&get->text));
}

static void show_matching(struct getter *get, struct bytes pattern) {
    for (unsigned i = 0; i < CONFIG_COUNT; i++) {
        const struct config__row *row = &config__rows[i];
        struct bytes name = bytes_cstr(row->name);
        if (row->flags & CONFIG_HIDDEN)
            continue;
        if (glob_match(pattern, name, GLOB_NOCASE))
            show(get, i, false, name);
        struct bytes alias = row->alias ? bytes_cstr(row->alias) : BYTES_NONE;
        if (row->alias && glob_match(pattern, alias, GLOB_NOCASE))
            show(get, i, true, alias);
    }
}

void config_get(const struct config *cfg, const struct bytes *patterns, size_t count, config_get_fn *fn,
                void *context) {
    struct getter get = {.cfg = cfg, .fn = fn, .context = context};
    buf_init(&get.text);
    for (size_t i = 0; i < count; i++) {
        if (!glob_is_literal(patterns[i])) {
            show_matching(&get, patterns[i]);
            continue;
        }
        const char *canonical;
        unsigned id = config__find_canonical(patterns[i], &canonical);
        if (id != CONFIG_COUNT)
            show(&get, id, canonical != config__rows[id].name, patterns[i]);
    }
    buf_deinit(&get.text);
}

bool config_print_note(const struct config *cfg, unsigned id, struct buf *line_out) {
    if (id == CONFIG_locale_collate && config_process(cfg)->locale_collate.is_missing) {
        BUF_PUT_LIT(line_out,
                    "The locale of 'locale-collate' is not installed, so strings are ordered by their bytes");
        return true;
    }
    if (!(config__rows[id].flags & CONFIG_ACCEPTED) || config__is_default(cfg, id))
        return false;
    buf_printf(line_out, "The directive '%s' is accepted but has no effect in this server%s", config_name(id),
               id == CONFIG_io_threads ? "; set 'shards' instead" : "");
    return true;
}

void config_print_notes(const struct config *cfg, struct buf *lines_out) {
    if (cfg->doubts != NULL)
        buf_put_bytes(lines_out, bytes_cstr(cfg->doubts));
    for (unsigned id = 0; id < CONFIG_COUNT; id++)
        if (config_print_note(cfg, id, lines_out))
            buf_put_char(lines_out, '\n');
}

struct config *config_clone(const struct config *config) {
    struct config *snapshot = mem_alloc(sizeof *snapshot);
    config_copy(config, snapshot);
    return snapshot;
}

void config_free(struct config *snapshot) {
    config_deinit(snapshot);
    mem_free(snapshot);
}

const char *config_mode_name(const struct config *cfg, bool is_shard_port) {
    if (cfg->is_sentinel)
        return "sentinel";
    return config_cluster(cfg)->cluster_enabled || is_shard_port ? "cluster" : "standalone";
}

bool config_restarts_warm(const struct config *cfg) {
    if (config_snapshots(cfg)->warm_restart != WARM_RESTART_AUTO)
        return config_snapshots(cfg)->warm_restart == WARM_RESTART_YES;
    if (config_flash(cfg)->flash_dir != NULL)
        return true;
    /* An AOF records no reads, so its replay would not tell allkeys-auto which keys are hot. */
    return config_aof(cfg)->appendonly && (config_memory_policies(cfg) & 1U << MAXMEMORY_ALLKEYS_AUTO);
}

bool config_keeps_data(const struct config *cfg) {
    return config_is_persistent(cfg) ||
           (config_restarts_warm(cfg) &&
            !(config_process(cfg)->shutdown_on_sigterm & CONFIG_SHUTDOWN_NOSAVE));
}

bool config_is_persistent(const struct config *cfg) {
    return config_aof(cfg)->appendonly || config_snapshots(cfg)->save.count != 0 ||
           (config_process(cfg)->shutdown_on_sigterm & CONFIG_SHUTDOWN_SAVE);
}

bool config_flushes_before_sync(const struct config *cfg) {
    return config_replication(cfg)->repl_diskless_load == REPL_DISKLESS_LOAD_FLUSHDB ||
           config_replication(cfg)->repl_diskless_load == REPL_DISKLESS_LOAD_FLUSH_BEFORE_LOAD;
}

int config_main_port(const struct config *cfg) {
    return config_network(cfg)->port ? config_network(cfg)->port : config_tls(cfg)->tls_port;
}

int config_replication_port(const struct config *cfg) {
    return config_tls(cfg)->tls_replication && config_tls(cfg)->tls_port ? config_tls(cfg)->tls_port
                                                                         : config_network(cfg)->port;
}

uint64_t config_share_bytes(const struct config *cfg, int64_t setting) {
    return setting >= 0 ? (uint64_t)setting : (uint64_t)-setting * config_memory(cfg)->maxmemory / 100;
}
