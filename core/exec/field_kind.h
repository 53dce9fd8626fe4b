/* field_kind.h: the words in which the TTLs of hash fields and of set members differ.
 *
 * One mechanism expires both. Its code calls a member of a set a field, too. */
#pragma once

#include "core/exec/exec.h"

/* One kind of change to fields. */
struct field_change {
    const char *command; /* the name of its effect */
    const char *event;
};

struct field_kind {
    enum value_type type;
    enum event_class event_class;
    const char *keyword;    /* precedes the number of fields in a command */
    const char *noun;       /* for error replies */
    const char *count_name; /* for error replies */
    struct field_change remove, expire, persist;
    const char *expired_event;
};

extern const struct field_kind field_kind_hash;
extern const struct field_kind field_kind_set;

/* The kind of a hash or a set. NULL counts as a hash. */
static inline const struct field_kind *field_kind_of(const struct entry *e) {
    return e != NULL && entry_type(e) == VALUE_SET ? &field_kind_set : &field_kind_hash;
}

/* The kind that the running hash or set command works on. */
static inline const struct field_kind *field_kind_of_command(const struct exec *x) {
    return x->command->group == GROUP_SET ? &field_kind_set : &field_kind_hash;
}
