/* config_locale.c: the directive locale-collate.
 *
 * The empty name stands for the environment's LC_ALL, LC_COLLATE or LANG. CONFIG SET refuses a locale that is not
 * installed. A start compares bytes then, and unlike in Redis does not fail, because a stored file must always open. */
#include "core/config/config_locale.h"

#include "core/base/mem.h"
#include "core/config/config_internal.h"
#include "core/config/sections/process.h"

#include <langinfo.h>
#include <locale.h>
#include <string.h>

bool config_locale_collates(const struct config *cfg) {
    return config_process(cfg)->locale_collate.object != NULL;
}

int config_locale_compare(const struct config *cfg, const char *a, const char *b) {
    locale_t object = config_process(cfg)->locale_collate.object;
    return object != NULL ? strcoll_l(a, b, object) : strcmp(a, b);
}

static void locale_deinit(void *field) {
    struct config_locale *locale = field;
    mem_free(locale->name);
    if (locale->object != NULL)
        freelocale(locale->object);
    *locale = (struct config_locale){0};
}

static bool locale_set([[maybe_unused]] struct config *cfg, void *field, const struct bytes *args,
                       size_t count, enum config__source source, struct buf *error_out) {
    if (count != 1)
        return config__reject(error_out, "wrong number of arguments");
    struct config_locale locale = {.name = mem_dup_text(args[0])};
    if (strlen(locale.name) == args[0].len)
        locale.object = newlocale(LC_COLLATE_MASK, locale.name, NULL);
    locale.is_missing = locale.object == NULL && args[0].len != 0;
    if (locale.is_missing && source == CONFIG__COMMAND) {
        locale_deinit(&locale);
        return config__reject(error_out, "Invalid locale name");
    }
    /* A locale without rules, such as C or C.UTF-8, has the order of strcmp. */
    if (locale.object != NULL && (uint32_t)(uintptr_t)nl_langinfo_l(_NL_COLLATE_NRULES, locale.object) == 0) {
        freelocale(locale.object);
        locale.object = NULL;
    }
    locale_deinit(field);
    *(struct config_locale *)field = locale;
    return true;
}

static void locale_print(const void *field, struct buf *out) {
    buf_printf(out, "%s", ((const struct config_locale *)field)->name);
}

const struct config__special config__special_locale_collate = {locale_set, locale_print, locale_deinit};
