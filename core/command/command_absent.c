/* command_absent.c: a list of names, and the prefixes of module commands. */
#include "core/command/command_absent.h"

#include "core/base/attr.h"

#include <ctype.h>

/* clang-format off */
static const char *const names[] = {
    "clusterscan", "cluster|flushslot",
    "cluster|migrateslots", "cluster|getslotmigrations", "cluster|cancelslotmigrations",
};
/* clang-format on */

static const char *const module_prefixes[] = {"ft."};

static bool is_module_command(struct bytes name, struct bytes prefix) {
    if (name.len <= prefix.len || !bytes_equal_nocase(bytes_of(name.ptr, prefix.len), prefix))
        return false;
    for (size_t i = prefix.len; i < name.len; i++)
        if (!isalnum((unsigned char)name.ptr[i]) && name.ptr[i] != '_' && name.ptr[i] != '|')
            return false;
    return true;
}

bool command_absent_has(struct bytes name) {
    for (size_t i = 0; i < COUNT_OF(names); i++)
        if (bytes_is_word(name, names[i]))
            return true;
    for (size_t i = 0; i < COUNT_OF(module_prefixes); i++)
        if (is_module_command(name, bytes_cstr(module_prefixes[i])))
            return true;
    return false;
}
