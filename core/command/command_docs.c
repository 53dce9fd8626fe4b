/* command_docs.c: the documentation table. It is separate from the command table so that the rows read on every
 * request stay small. */
#include "core/command/command_docs.h"

static const struct command_docs rows[] = {
#define DOC(name, syntax, tips)                         {name, syntax, tips, NULL, NULL, false},
#define DOC_SYSTEM(name, syntax, tips)                  {name, syntax, tips, NULL, NULL, true},
#define DOC_OLD(name, syntax, tips, since, replaced_by) {name, syntax, tips, since, replaced_by, false},
#include "core/command/command_docs.def"
#undef DOC
#undef DOC_SYSTEM
#undef DOC_OLD
};

static const struct command_docs no_docs = {"", "", "", NULL, NULL, false};

const struct command_docs *command_docs_get(const struct command *c) {
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        if (strcmp(rows[i].fullname, c->fullname) == 0)
            return &rows[i];
    }
    return &no_docs;
}
