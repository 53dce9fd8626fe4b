/* config_set.c: atomic CONFIG SET of several directives, in three passes:
 *
 *   1. Check that every name exists and may be set.
 *   2. Write the fields, saving each old value as a string.
 *   3. Call the apply hook for each directive whose value changed, or that is CONFIG_REAPPLIED.
 *
 * A failure in pass 2 or 3 restores the old values and calls the hook again where it has already run.
 *
 *   I1  After a failure, every field has its original value. */
#include "core/config/config_internal.h"

#include "core/base/mem.h"
#include "core/config/sections/security.h"

struct setting {
    unsigned id;
    const char *canonical; /* name or alias, from the table */
    struct buf old_text;
    bool is_written;
    bool is_applied;
};

static bool fail(const char *name, struct bytes why, struct buf *error_out) {
    buf_printf(error_out, "ERR CONFIG SET failed (possibly related to argument '%s') - %.*s", name,
               (int)why.len, why.ptr ? why.ptr : "");
    return false;
}

static bool may_set_protected(const struct config *cfg, const struct config_apply *apply) {
    switch (config_security(cfg)->enable_protected_configs) {
    case PROTECTED_ACTION_NO: return false;
    case PROTECTED_ACTION_YES: return true;
    case PROTECTED_ACTION_LOCAL: return apply && apply->caller_is_local;
    }
    return false;
}

static bool has_value(const struct config *cfg, unsigned id, struct bytes value) {
    struct buf text;
    buf_init(&text);
    config_print(cfg, id, &text);
    bool is_same = bytes_equal(buf_bytes(&text), value);
    buf_deinit(&text);
    return is_same;
}

/* Pass 1: resolves the names and checks that each directive may be set. */
static bool resolve_names(const struct config *cfg, const struct config_pair *pairs, struct setting *settings,
                          size_t count, const struct config_apply *apply, struct buf *error_out) {
    for (size_t i = 0; i < count; i++) {
        struct setting *setting = &settings[i];
        setting->id = config__find_canonical(pairs[i].name, &setting->canonical);
        if (setting->id == config_id_end) {
            BUF_PUT_LIT(error_out, "ERR Unknown option or number of arguments for CONFIG SET - '");
            buf_put_bytes(error_out, pairs[i].name);
            buf_put_char(error_out, '\'');
            return false;
        }
        unsigned flags = config__rows[setting->id].flags;
        if ((flags & CONFIG_IMMUTABLE) &&
            !((flags & CONFIG_OWN) && has_value(cfg, setting->id, pairs[i].value)))
            return fail(setting->canonical, BYTES_LIT("can't set immutable config"), error_out);
        if ((flags & CONFIG_PROTECTED) && !may_set_protected(cfg, apply))
            return fail(setting->canonical, BYTES_LIT("can't set protected config"), error_out);
        for (size_t k = 0; k < i; k++)
            if (settings[k].canonical == setting->canonical)
                return fail(setting->canonical, BYTES_LIT("duplicate parameter"), error_out);
    }
    return true;
}

/* Restores old values in reverse order, so a directive set by both name and alias ends with its original value. */
static void restore(struct config *cfg, struct setting *settings, size_t count,
                    const struct config_apply *apply) {
    struct buf error;
    buf_init(&error);
    for (size_t i = count; i-- > 0;) {
        if (!settings[i].is_written)
            continue;
        bool is_set =
            config__set_text(cfg, settings[i].id, buf_bytes(&settings[i].old_text), CONFIG__RESTORE, &error);
        must(is_set);
    }
    /* The old values were in effect before, so reapplying them should succeed. Errors are ignored. */
    for (size_t i = 0; i < count; i++)
        if (settings[i].is_applied)
            (void)apply->apply(apply->owner, cfg, settings[i].id, &error);
    buf_deinit(&error);
}

/* Passes 2 and 3. On failure *failed_out is the index of the setting that failed. */
static bool write_and_apply(struct config *cfg, const struct config_pair *pairs, struct setting *settings,
                            size_t count, const struct config_apply *apply, struct config_ids *changed_out,
                            size_t *failed_out, struct buf *why) {
    for (size_t i = 0; i < count; i++) {
        *failed_out = i;
        config_print(cfg, settings[i].id, &settings[i].old_text);
        if (!config__set_text(cfg, settings[i].id, pairs[i].value, CONFIG__COMMAND, why))
            return false;
        settings[i].is_written = true;
    }
    for (size_t i = 0; i < count; i++) {
        unsigned id = settings[i].id;
        *failed_out = i;
        bool is_same = has_value(cfg, id, buf_bytes(&settings[i].old_text));
        if (config_ids_has(changed_out, id) || (is_same && !(config__rows[id].flags & CONFIG_REAPPLIED)))
            continue;
        config_ids_add(changed_out, id);
        if (!apply || !apply->apply)
            continue;
        settings[i].is_applied = true;
        if (!apply->apply(apply->owner, cfg, id, why))
            return false;
    }
    return true;
}

bool config_set(struct config *cfg, const struct config_pair *pairs, size_t count,
                const struct config_apply *apply, struct config_ids *changed_out, struct buf *error_out) {
    *changed_out = (struct config_ids){{0}};
    struct setting *settings = mem_zalloc((count ? count : 1) * sizeof(*settings));
    struct buf why;
    buf_init(&why);
    bool is_done = resolve_names(cfg, pairs, settings, count, apply, error_out);
    if (is_done) {
        size_t failed = 0;
        is_done = write_and_apply(cfg, pairs, settings, count, apply, changed_out, &failed, &why);
        if (!is_done) {
            restore(cfg, settings, count, apply); /* I1 */
            *changed_out = (struct config_ids){{0}};
            fail(settings[failed].canonical, buf_bytes(&why), error_out);
        }
    }
    for (size_t i = 0; i < count; i++)
        buf_deinit(&settings[i].old_text);
    mem_free(settings);
    buf_deinit(&why);
    return is_done;
}
