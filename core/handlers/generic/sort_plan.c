/* sort_plan.c: parses the arguments of SORT.
 *
 * Parsing is a single left-to-right pass, so that the first error is reported, as in Redis. */
#include "core/handlers/generic/sort_plan.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/num.h"
#include "core/command/command_id.h"

static const char *find_byte(struct bytes text, char c) {
    return text.len == 0 ? NULL : memchr(text.ptr, c, text.len);
}

static bool read_limit(struct sort_plan *plan, const struct bytes *argv, struct resp_out *out) {
    if (num_parse_int(argv[0], &plan->limit_start) && num_parse_int(argv[1], &plan->limit_count))
        return true;
    if (out != NULL)
        resp_err(out, REPLY_ERR_NOT_INT);
    return false;
}

static void read_by(struct sort_plan *plan, const struct bytes *argv, int at) {
    bool has_star = find_byte(argv[at], '*') != NULL;
    plan->is_unsorted = plan->is_unsorted || !has_star;
    plan->by_at = at;
}

/* Returns the number of arguments an option takes up, including its name, or 0 if it is unknown or incomplete. */
static int option_arg_count(bool is_readonly, struct bytes arg, int remaining) {
    if (bytes_is_word(arg, "asc") || bytes_is_word(arg, "desc") || bytes_is_word(arg, "alpha"))
        return 1;
    if (bytes_is_word(arg, "limit"))
        return remaining >= 2 ? 3 : 0;
    if (bytes_is_word(arg, "store"))
        return remaining >= 1 && !is_readonly ? 2 : 0;
    if (bytes_is_word(arg, "by") || bytes_is_word(arg, "get"))
        return remaining >= 1 ? 2 : 0;
    return 0;
}

bool sort_plan_parse(struct sort_plan *plan, const struct command *command, int argc,
                     const struct bytes *argv, struct resp_out *out) {
    bool is_readonly = (command->flags & CMD_READONLY) != 0;
    *plan = (struct sort_plan){.limit_count = -1};
    plan->gets = mem_alloc((size_t)argc * sizeof *plan->gets);
    for (int i = 2, args; i < argc; i += args) {
        struct bytes arg = argv[i];
        args = option_arg_count(is_readonly, arg, argc - i - 1);
        if (args == 0) {
            if (out != NULL)
                resp_err(out, REPLY_ERR_SYNTAX);
            return false;
        }
        if (bytes_is_word(arg, "asc"))
            plan->is_desc = false;
        else if (bytes_is_word(arg, "desc"))
            plan->is_desc = true;
        else if (bytes_is_word(arg, "alpha"))
            plan->is_alpha = true;
        else if (bytes_is_word(arg, "store"))
            plan->store_at = i + 1;
        else if (bytes_is_word(arg, "by"))
            read_by(plan, argv, i + 1);
        else if (bytes_is_word(arg, "get"))
            plan->gets[plan->get_count++] = i + 1;
        else if (!read_limit(plan, &argv[i + 1], out))
            return false;
    }
    if (plan->is_unsorted)
        plan->by_at = 0;
    return true;
}

void sort_plan_deinit(struct sort_plan *plan) {
    mem_free(plan->gets);
    plan->gets = NULL;
}

struct sort_pattern sort_pattern_of(struct bytes text) {
    struct sort_pattern p = {.kind = SORT_NOTHING};
    if (bytes_equal(text, BYTES_LIT("#"))) {
        p.kind = SORT_ELEMENT;
        return p;
    }
    const char *star = find_byte(text, '*');
    if (star == NULL)
        return p;
    const char *end = text.ptr + text.len;
    p.kind = SORT_KEY;
    p.prefix = bytes_of(text.ptr, (size_t)(star - text.ptr));
    p.suffix = bytes_of(star + 1, (size_t)(end - star - 1));
    const char *arrow = p.suffix.len < 3 ? NULL : memmem(p.suffix.ptr, p.suffix.len, "->", 2);
    if (arrow != NULL && arrow + 2 < end) {
        p.kind = SORT_FIELD;
        p.suffix.len = (size_t)(arrow - p.suffix.ptr);
        p.field = bytes_of(arrow + 2, (size_t)(end - arrow - 2));
    }
    return p;
}

bool sort_plan_has_patterns(const struct command *command, int argc, const struct bytes *argv) {
    if (LIKELY(command->id != COMMAND_SORT && command->id != COMMAND_SORT_RO))
        return false;
    struct sort_plan plan;
    bool has_keys = false;
    if (sort_plan_parse(&plan, command, argc, argv, NULL)) {
        has_keys = plan.by_at != 0;
        for (int i = 0; i < plan.get_count && !has_keys; i++) {
            struct sort_pattern pattern = sort_pattern_of(argv[plan.gets[i]]);
            has_keys = sort_pattern_has_keys(&pattern);
        }
    }
    sort_plan_deinit(&plan);
    return has_keys;
}

/* True if `prefix` contains a complete hash tag, so that all keys of the pattern map to one slot. */
static bool sort_pattern_is_tagged(const struct sort_pattern *p) {
    const char *open = find_byte(p->prefix, '{');
    if (open == NULL)
        return false;
    struct bytes rest = bytes_of(open + 1, (size_t)(p->prefix.ptr + p->prefix.len - open - 1));
    const char *close = find_byte(rest, '}');
    return close != NULL && close != rest.ptr;
}

static bool pattern_is_in_slot(struct bytes text, unsigned slot) {
    struct sort_pattern p = sort_pattern_of(text);
    return p.kind == SORT_ELEMENT ||
           ((p.kind == SORT_NOTHING || sort_pattern_is_tagged(&p)) && keyhash_slot(text) == slot);
}

bool sort_plan_check_slots(const struct sort_plan *plan, const struct bytes *argv, struct resp_out *out) {
    unsigned slot = keyhash_slot(argv[1]);
    const char *denied = plan->by_at != 0 && !pattern_is_in_slot(argv[plan->by_at], slot) ? "BY" : NULL;
    for (int i = 0; i < plan->get_count && !denied; i++)
        if (!pattern_is_in_slot(argv[plan->gets[i]], slot))
            denied = "GET";
    if (denied)
        resp_errorf(out,
                    "ERR %s option of SORT denied in Cluster mode when keys formed by the pattern may be in "
                    "different slots.",
                    denied);
    return !denied;
}
