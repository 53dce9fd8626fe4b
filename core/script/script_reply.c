/* script_reply.c: a reply as a Lua value, and a Lua value as a reply, by Redis's rules.
 *
 *   reply                                Lua                              reply again
 *   :5  number                           5                                :5, cut towards zero
 *   $1 x                                 "x"                              $1 x
 *   $-1 and *-1                          false                            null
 *   +OK                                  {ok="OK"}                        +OK
 *   -ERR no                              {err="ERR no"}                   -ERR no
 *   *2 ...                               {..., ...}                       array up to the first nil
 *   %1 k v                               {map={k=v}}                      map
 *   ~1 e                                 {set={e=true}}                   set
 *   ,1.5                                 {double=1.5}                     double
 *   (123                                 {big_number="123"}               big number
 *   =7 txt:abc                           {verbatim_string={format="txt",string="abc"}}  verbatim
 *   _                                    nil                              null
 *   #t                                   true                             after setresp(3) a boolean, else :1 or null
 *
 * Attributes are skipped. Tables with an empty hash part, as most arrays have, skip the lookup of the special
 * fields (lua_readonly_hash_part). */
#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/script/lua_numbers.h"
#include "core/script/lua_readonly.h"
#include "core/script/script_lua.h"

#include <stdlib.h>

/* ---- reply to Lua ---- */

enum { REPLY_STACK = 5, REPLY_DEPTH_MAX = 1000, FORMAT_CHARS = 4 };

/* The line after the type byte, without CR LF. */
static struct bytes reply_line(struct bytes data) {
    const char *end = memchr(data.ptr, '\r', data.len);
    must(end);
    return bytes_of(data.ptr + 1, (size_t)(end - data.ptr - 1));
}

static int64_t reply_number(struct bytes line) {
    int64_t number = 0;
    bool is_read = num_parse_int(line, &number);
    must(is_read);
    return number;
}

static void push_field(lua_State *L, const char *name, struct bytes text) {
    lua_createtable(L, 0, 1);
    lua_pushlstring(L, text.ptr, text.len);
    lua_setfield(L, -2, name);
}

void script_lua_push_error(lua_State *L, struct bytes text) {
    push_field(L, "err", text);
}

static void push_error_reply(lua_State *L, struct bytes text) {
    lua_createtable(L, 0, 4); /* room for the fields that vm_on_error adds */
    lua_pushlstring(L, text.ptr, text.len);
    lua_setfield(L, -2, "err");
    lua_pushboolean(L, 1);
    lua_setfield(L, -2, "ignore_error_stats_update");
}

static size_t push_elements(lua_State *L, struct bytes data, size_t at, int64_t count) {
    lua_createtable(L, (int)count, 0);
    for (int i = 1; i <= count; i++) {
        at += script_lua_push_reply(L, bytes_of(data.ptr + at, data.len - at));
        lua_rawseti(L, -2, i);
    }
    return at;
}

/* Builds {map = {...}} from key-value pairs, or {set = {...}} from elements. */
static size_t push_fields(lua_State *L, struct bytes data, size_t at, int64_t count, bool is_map) {
    lua_createtable(L, 0, 1);
    lua_createtable(L, 0, (int)count);
    for (int64_t i = 0; i < count; i++) {
        at += script_lua_push_reply(L, bytes_of(data.ptr + at, data.len - at));
        if (is_map)
            at += script_lua_push_reply(L, bytes_of(data.ptr + at, data.len - at));
        else
            lua_pushboolean(L, 1);
        if (lua_isnil(L, -2)) /* nil cannot be a key */
            lua_pop(L, 2);
        else
            lua_rawset(L, -3);
    }
    lua_setfield(L, -2, is_map ? "map" : "set");
    return at;
}

static void push_verbatim(lua_State *L, struct bytes text) {
    must(text.len >= FORMAT_CHARS);
    lua_createtable(L, 0, 1);
    push_field(L, "string", bytes_of(text.ptr + FORMAT_CHARS, text.len - FORMAT_CHARS));
    lua_pushlstring(L, text.ptr, FORMAT_CHARS - 1);
    lua_setfield(L, -2, "format");
    lua_setfield(L, -2, "verbatim_string");
}

static void push_double(lua_State *L, struct bytes line) {
    char text[NUM_DOUBLE_SHORT_MAX + 1];
    size_t len = MIN_OF(line.len, sizeof text - 1);
    memcpy(text, line.ptr, len);
    text[len] = '\0';
    lua_createtable(L, 0, 1);
    lua_pushnumber(L, strtod(text, NULL));
    lua_setfield(L, -2, "double");
}

size_t script_lua_push_reply(lua_State *L, struct bytes data) {
    luaL_checkstack(L, REPLY_STACK, "the reply is nested too deeply");
    struct bytes line = reply_line(data);
    size_t at = line.len + 3;
    switch ((enum resp_type)data.ptr[0]) {
    case RESP_SIMPLE: push_field(L, "ok", line); return at;
    case RESP_FAILURE: push_error_reply(L, line); return at;
    case RESP_INT: lua_pushnumber(L, (lua_Number)reply_number(line)); return at;
    case RESP_NULL: lua_pushnil(L); return at;
    case RESP_BOOL: lua_pushboolean(L, line.ptr[0] == 't'); return at;
    case RESP_DOUBLE: push_double(L, line); return at;
    case RESP_BIGNUM: push_field(L, "big_number", line); return at;
    case RESP_BULK:
    case RESP_BLOB_ERROR:
    case RESP_VERBATIM:
    case RESP_ARRAY:
    case RESP_MAP:
    case RESP_SET:
    case RESP_PUSH:
    case RESP_ATTRIBUTE: break;
    }
    int64_t count = reply_number(line);
    if (count < 0) {
        lua_pushboolean(L, 0);
        return at;
    }
    struct bytes text = bytes_of(data.ptr + at, (size_t)count);
    switch ((enum resp_type)data.ptr[0]) {
    case RESP_BULK: lua_pushlstring(L, text.ptr, text.len); return at + text.len + 2;
    case RESP_BLOB_ERROR: push_error_reply(L, text); return at + text.len + 2;
    case RESP_VERBATIM: push_verbatim(L, text); return at + text.len + 2;
    case RESP_ARRAY:
    case RESP_PUSH: return push_elements(L, data, at, count);
    case RESP_MAP: return push_fields(L, data, at, count, true);
    case RESP_SET: return push_fields(L, data, at, count, false);
    case RESP_ATTRIBUTE:
        at = push_fields(L, data, at, count, true);
        lua_pop(L, 1);
        return at + script_lua_push_reply(L, bytes_of(data.ptr + at, data.len - at));
    case RESP_SIMPLE:
    case RESP_FAILURE:
    case RESP_INT:
    case RESP_NULL:
    case RESP_BOOL:
    case RESP_DOUBLE:
    case RESP_BIGNUM: break;
    }
    must(false); /* a reply of unknown type */
    return 0;
}

/* ---- Lua to reply ---- */

/* The functions of this section convert the value on top of the stack. They leave the stack unchanged, unless their
 * comment says that they pop. */

struct reply_writer {
    lua_State *L;
    struct resp_out *out;
    size_t begin;  /* where the reply begins in out->buf */
    bool is_resp3; /* the script said setresp(3) */
    bool is_too_large;
    int depth;
    size_t bytes_max;
    const void *no_fields;
    const struct script_host *host;
    uint64_t commands_errors; /* errors in the reply that come from commands, which already counted them */
    bool has_own_errors;      /* the reply has an error that the script made itself */
};

static void write_value(struct reply_writer *writer);

/* Pushes the field if the table at the top has it with this type; else pushes nothing. */
static bool get_field(lua_State *L, const char *name, int type) {
    lua_pushstring(L, name);
    lua_rawget(L, -2);
    if (lua_type(L, -1) == type)
        return true;
    lua_pop(L, 1);
    return false;
}

/* Writes an error, at any depth of the reply. The error statistics count it now, unless it came from a command
 * (`is_commands`), which has already counted it. */
static void write_error(struct reply_writer *writer, struct bytes text, bool is_commands) {
    resp_error(writer->out, text);
    if (is_commands) {
        writer->commands_errors++;
        return;
    }
    writer->has_own_errors = true;
    if (writer->host->refused)
        writer->host->refused(writer->host->ctx, NULL, text);
}

/* Text up to its first NUL, as Redis takes it. */
static struct bytes top_line(lua_State *L) {
    return bytes_cstr(lua_tostring(L, -1));
}

/* Writes the `err` field of an error table. The field's text is on top of the stack, and the table below it. */
static void write_error_field(struct reply_writer *writer) {
    lua_pushvalue(writer->L, -2);
    bool is_commands = script_lua_is_counted(writer->L);
    lua_pop(writer->L, 1);
    write_error(writer, top_line(writer->L), is_commands);
}

static void write_big_number(struct reply_writer *writer) {
    size_t len;
    const char *digits = lua_tolstring(writer->L, -1, &len);
    resp_bignum(writer->out, bytes_of(digits, len));
    if (resp_is_dropped(writer->out))
        return;
    /* In both protocols the output now ends with the digits and CR LF. Line breaks in the digits must not stay. */
    char *line = writer->out->buf->ptr + writer->out->buf->len - 2 - len;
    for (size_t i = 0; i < len; i++)
        if (line[i] == '\r' || line[i] == '\n')
            line[i] = ' ';
}

/* Writes the table {format = ..., string = ...} on top of the stack as a verbatim string. Returns false, having written
 * nothing, if a field is missing. */
static bool write_verbatim(struct reply_writer *writer) {
    lua_State *L = writer->L;
    if (!get_field(L, "format", LUA_TSTRING))
        return false;
    char format[FORMAT_CHARS] = "   ";
    struct bytes word = top_line(L);
    memcpy(format, word.ptr, MIN_OF(word.len, sizeof format - 1));
    lua_pop(L, 1);
    if (!get_field(L, "string", LUA_TSTRING))
        return false;
    size_t len;
    const char *text = lua_tolstring(L, -1, &len);
    resp_verbatim(writer->out, format, bytes_of(text, len));
    lua_pop(L, 1);
    return true;
}

/* Writes the table on top of the stack as a map, or its keys as a set. */
static void write_fields(struct reply_writer *writer, bool is_map) {
    lua_State *L = writer->L;
    size_t mark = resp_defer(writer->out);
    size_t count = 0;
    lua_pushnil(L);
    while (!writer->is_too_large && lua_next(L, -2) != 0) {
        lua_pushvalue(L, -2);
        write_value(writer);
        if (is_map)
            write_value(writer);
        else
            lua_pop(L, 1);
        count++;
    }
    if (writer->is_too_large)
        lua_pop(L, 1); /* the key at which the traversal stopped */
    else if (is_map)
        resp_defer_map(writer->out, mark, count);
    else
        resp_defer_set(writer->out, mark, count);
}

/* Writes a table with a special field; returns false for a plain array. */
static bool write_special(struct reply_writer *writer) {
    lua_State *L = writer->L;
    int top = lua_gettop(L);
    bool is_special = true;
    if (get_field(L, "err", LUA_TSTRING))
        write_error_field(writer);
    else if (get_field(L, "ok", LUA_TSTRING))
        resp_simple(writer->out, top_line(L));
    else if (get_field(L, "double", LUA_TNUMBER))
        resp_double(writer->out, lua_tonumber(L, -1));
    else if (get_field(L, "big_number", LUA_TSTRING))
        write_big_number(writer);
    else if (get_field(L, "verbatim_string", LUA_TTABLE))
        is_special = write_verbatim(writer);
    else
        is_special = false;
    lua_settop(L, top);
    if (is_special)
        return true;
    if (get_field(L, "map", LUA_TTABLE))
        write_fields(writer, true);
    else if (get_field(L, "set", LUA_TTABLE))
        write_fields(writer, false);
    else
        return false;
    lua_pop(L, 1);
    return true;
}

static void write_array(struct reply_writer *writer) {
    lua_State *L = writer->L;
    size_t count = 0;
    size_t hint = lua_rawlen(L, -1); /* usually exact, which avoids moving the elements */
    size_t mark = resp_defer(writer->out);
    resp_array(writer->out, hint);
    size_t first = writer->out->buf->len;
    for (int i = 1; !writer->is_too_large; i++) {
        lua_rawgeti(L, -1, i);
        if (lua_isnil(L, -1)) {
            lua_pop(L, 1);
            break;
        }
        write_value(writer);
        count++;
    }
    if (count == hint || writer->is_too_large)
        return;
    struct buf *b = writer->out->buf;
    memmove(b->ptr + mark, b->ptr + first, b->len - first);
    b->len -= first - mark;
    resp_defer_array(writer->out, mark, count);
}

/* Writes the value at the top and pops it. */
static void write_value(struct reply_writer *writer) {
    lua_State *L = writer->L;
    struct resp_out *out = writer->out;
    size_t len;
    const char *text;
    writer->is_too_large =
        writer->is_too_large || resp_is_dropped(out) || out->buf->len - writer->begin > writer->bytes_max;
    if (writer->depth == REPLY_DEPTH_MAX || !lua_checkstack(L, REPLY_STACK)) {
        write_error(writer, BYTES_LIT("ERR reached lua stack limit"), false);
        lua_pop(L, 1);
        return;
    }
    switch (lua_type(L, -1)) {
    case LUA_TSTRING:
        text = lua_tolstring(L, -1, &len);
        resp_bulk(out, bytes_of(text, len));
        break;
    case LUA_TNUMBER: resp_int(out, lua_numbers_truncate(lua_tonumber(L, -1))); break;
    case LUA_TBOOLEAN:
        if (writer->is_resp3)
            resp_bool(out, lua_toboolean(L, -1));
        else if (lua_toboolean(L, -1))
            resp_int(out, 1);
        else
            resp_null(out);
        break;
    case LUA_TTABLE:
        writer->depth++;
        if (lua_readonly_hash_part(L, -1) == writer->no_fields || !write_special(writer))
            write_array(writer);
        writer->depth--;
        break;
    default: resp_null(out); break;
    }
    lua_pop(L, 1);
}

void script_lua_reply(struct script_vm *vm, lua_State *L, struct resp_out *out) {
    struct reply_writer writer = {
        .L = L,
        .out = out,
        .begin = out->buf->len,
        .is_resp3 = vm->run->proto >= 3,
        .no_fields = vm->no_fields,
        .bytes_max = vm->max_bytes,
        .host = &vm->host,
    };
    int top = lua_gettop(L);
    write_value(&writer);
    dcheck(lua_gettop(L) == top - 1);
    lua_settop(L, top - 1);
    if (writer.is_too_large && !resp_is_dropped(out)) {
        resp_undo(out, writer.begin);
        write_error(
            &writer,
            BYTES_LIT("ERR the script's reply is too large; return less, or raise script-memory-limit"),
            false);
    }
    if (UNLIKELY(out->errors != 0))
        exec_set_failures(vm->run->x, writer.commands_errors + writer.has_own_errors);
}
