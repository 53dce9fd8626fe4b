/* command_absent.c: a list of names, and the prefix of search commands. */
#include "core/command/command_absent.h"

#include "core/base/attr.h"

#include <ctype.h>

/* clang-format off */
static const char *const names[] = {
    "clusterscan", "cluster|flushslot",
    "cluster|migrateslots", "cluster|getslotmigrations", "cluster|cancelslotmigrations",
};
/* clang-format on */

bool command_absent_is_search(struct bytes name) {
    struct bytes prefix = BYTES_LIT("ft.");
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
    return command_absent_is_search(name);
}
