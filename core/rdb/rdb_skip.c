/* rdb_skip.c: interprets layout strings, which replace one skip function per type.
 *
 * Each iteration consumes at least one byte, so a corrupt count stops at the end of the file. */
#include "core/rdb/rdb_skip.h"

enum { ID_BYTES = 16, DOUBLE_TEXT_MAX = 252 };

/* Parts of a module's value. */
enum module_part {
    MODULE_END,
    MODULE_SIGNED,
    MODULE_UNSIGNED,
    MODULE_FLOAT,
    MODULE_DOUBLE,
    MODULE_STRING,
};

static void skip_string(struct rdb_window *w) {
    rdb_window_want(w);
    rdb_window_pass(w, rdb_reader_string_head(&w->reader));
}

static void skip_double_text(struct rdb_window *w) {
    rdb_window_want(w);
    unsigned len = rdb_reader_byte(&w->reader);
    rdb_window_pass(w, len <= DOUBLE_TEXT_MAX ? len : 0);
}

static void skip_length(struct rdb_window *w) {
    rdb_window_want(w);
    (void)rdb_reader_length(&w->reader);
}

static void skip_module(struct rdb_window *w) {
    skip_length(w);
    while (!rdb_reader_is_broken(&w->reader)) {
        rdb_window_want(w);
        switch (rdb_reader_length(&w->reader)) {
        case MODULE_END: return;
        case MODULE_SIGNED:
        case MODULE_UNSIGNED: skip_length(w); break;
        case MODULE_FLOAT: rdb_window_pass(w, 4); break;
        case MODULE_DOUBLE: rdb_window_pass(w, 8); break;
        case MODULE_STRING: skip_string(w); break;
        default: rdb_reader_break(&w->reader); return;
        }
    }
}

/* Returns the position after the parenthesis that closes the current group. */
static const char *behind_group(const char *shape) {
    for (int depth = 1; depth != 0; shape++)
        depth += (*shape == '(') - (*shape == ')');
    return shape;
}

static void skip_parts(struct rdb_window *w, const char *shape);

static void skip_group(struct rdb_window *w, const char *inside) {
    rdb_window_want(w);
    uint64_t count = rdb_reader_length(&w->reader);
    for (uint64_t i = 0; i < count && !rdb_reader_is_broken(&w->reader); i++)
        skip_parts(w, inside);
}

/* Skips fields up to the end of the layout or of the current group. */
static void skip_parts(struct rdb_window *w, const char *shape) {
    while (*shape != '\0' && *shape != ')') {
        char part = *shape++;
        switch (part) {
        case 'l': skip_length(w); break;
        case 's': skip_string(w); break;
        case 'd': skip_double_text(w); break;
        case 'i': rdb_window_pass(w, ID_BYTES); break;
        case 'm': skip_module(w); break;
        case '(':
            skip_group(w, shape);
            shape = behind_group(shape);
            break;
        default: rdb_window_pass(w, (uint64_t)(part - '0')); break;
        }
    }
}

void rdb_skip(struct rdb_window *w, const char *shape) {
    skip_parts(w, shape);
}
