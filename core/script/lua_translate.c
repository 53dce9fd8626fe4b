/* lua_translate.c: parses the grammar of Lua 5.1 (manual, section 8) and rewrites what means something else in 5.4.
 *
 *   5.1 source                 5.4 source                      why
 *   a % b                      _ENVmod(a, b, "local 'a'", nil)  5.4 computes it with fmod
 *   #t                         (#t+0)                          the length would be an integer
 *   function(...) ... arg      local arg = _ENVpack(...)       5.4 has no implicit `arg`
 *   _ENV, as a variable        _ENV_                           the name is special in 5.4
 *   (f)(), as a statement      ;(f)()                          the previous statement may now end with ")"
 *   for k in f, at 200 locals  a while loop                    5.4 needs one more hidden local variable
 *   a.f(x), ( on a later line  a.f(x)@LINE                     lua_bugs.c: 5.4.4 reports the line of `a`
 *   a._ENV.x, or a long chain  _ENVhide(a._ENV, "...").x       lua_bugs.c: 5.4.4 cannot name the field
 *
 *   I1  A script cannot name the helpers: its variables that start with _ENV get a trailing underscore.
 *   I2  Only valid 5.1 reaches the compiler, so a script can neither use 5.4's integer operators nor close the function
 *       that encloses it.
 *
 * The parser also feeds the proof of script_keys.h. An expression whose value it does not pass on counts as unknown.
 *
 * After an error the source yields only TOKEN_END, which ends every loop here.
 *
 * Each `%` costs a function call.
 *
 * Syntax that only 5.4 has is an error, so a script that runs here also compiles in Redis. */
#include "core/script/lua_translate.h"

#include "core/base/dynarray.h"
#include "core/script/lua_internals.h"
#include "core/script/lua_operators.h"
#include "core/script/lua_source.h"
#include "core/script/script_keys.h"

#include <lauxlib.h>

enum { SYNTAX_DEPTH_MAX = 195, LOCALS_MAX = 200, ORIGIN_NAME_MAX = 200 };
enum { ORIGIN_LOOKUPS_MAX = 256, CONSTRUCTOR_ITEMS_MAX = INT32_MAX / 2 };

/* The levels of operators, lowest first (manual, section 2.5.6). */
enum precedence {
    PRECEDENCE_NONE,
    PRECEDENCE_OR,
    PRECEDENCE_AND,
    PRECEDENCE_COMPARISON,
    PRECEDENCE_CONCATENATION,
    PRECEDENCE_SUM,
    PRECEDENCE_PRODUCT,
    PRECEDENCE_UNARY,
    PRECEDENCE_POWER,
};

/* The function whose body is being parsed. The states of nested functions form a stack through `outer`. */
struct function_state {
    struct function_state *outer;
    size_t first_local; /* index of the function's first variable in parser.locals */
    int line;           /* where the function starts; 0 for the main chunk */
    int loop_depth;
    size_t iterator_depth; /* the generic `for` loops that are open */
    bool is_crowded;       /* with one more variable for each of those loops, it has exceeded LOCALS_MAX */
    bool is_vararg;
    bool uses_varargs; /* the body uses `...` */
    bool uses_arg;     /* the body uses the implicit `arg` */
};

struct local {
    struct bytes name;
    bool is_in_scope;              /* false while the declaring statement is still being parsed */
    struct function_state *arg_of; /* for an implicit `arg`: the function that it belongs to */
    struct script_value value;     /* what the key proof knows about the variable */
};

struct parser {
    struct lua_source source;
    struct function_state *function;
    struct DYNARRAY(struct local) locals; /* innermost last */
    int depth;                            /* current nesting of blocks and expressions */
    bool needs_helpers;                   /* the translation calls _ENVmod, _ENVpack or _ENVhide */
    struct script_keys *proof;
};

/* What an expression is, for assignments and for error messages. */
struct operand {
    enum { OPERAND_VALUE, OPERAND_VARIABLE, OPERAND_CALL } form;
    const char *kind; /* "local", "upvalue", "global", "field" or NULL */
    struct bytes name;
    struct script_value value;
    int lookups;    /* the table lookups that Lua retraces to name the operand in an error message */
    bool is_string; /* a string constant */
};

static struct operand parse_subexpression(struct parser *p, enum precedence enclosing);
static void parse_statements(struct parser *p);

/* ---- tokens ---- */

static bool is(const struct parser *p, const char *word) {
    return lua_source_is(&p->source, word);
}

static void next(struct parser *p) {
    lua_source_next(&p->source);
}

static bool skip(struct parser *p, const char *word) {
    bool is_there = is(p, word);
    if (is_there)
        next(p);
    return is_there;
}

static void expect(struct parser *p, const char *word) {
    if (!skip(p, word))
        lua_source_fail_near(&p->source, "'%s' expected", word);
}

static void expect_closing(struct parser *p, const char *word, const char *opening, int line) {
    if (line != p->source.line && !is(p, word))
        lua_source_fail_near(&p->source, "'%s' expected (to close '%s' at line %d)", word, opening, line);
    expect(p, word);
}

static struct bytes expect_name(struct parser *p) {
    if (!lua_source_is_name(&p->source))
        lua_source_fail_near(&p->source, "'<name>' expected");
    struct bytes name = p->source.token.text;
    next(p);
    return name;
}

static bool enter(struct parser *p) {
    if (++p->depth > SYNTAX_DEPTH_MAX)
        lua_source_fail(&p->source, "chunk has too many syntax levels");
    return p->source.error.len == 0;
}

/* ---- variables ---- */

static void local_add(struct parser *p, struct bytes name, struct function_state *arg_of) {
    if (p->locals.count - p->function->first_local >= LOCALS_MAX && p->function->line == 0)
        lua_source_fail(&p->source, "main function has more than %d local variables", LOCALS_MAX);
    else if (p->locals.count - p->function->first_local >= LOCALS_MAX)
        lua_source_fail(&p->source, "function at line %d has more than %d local variables", p->function->line,
                        LOCALS_MAX);
    DYNARRAY_PUSH(&p->locals, (struct local){.name = name, .arg_of = arg_of});
    p->function->is_crowded |=
        p->locals.count - p->function->first_local + p->function->iterator_depth > LOCALS_MAX;
}

/* The scope of the locals from index `first` on begins here. */
static void locals_begin(struct parser *p, size_t first) {
    for (size_t i = first; i < p->locals.count; i++)
        p->locals.items[i].is_in_scope = true;
}

static void locals_end(struct parser *p, size_t first) {
    p->locals.count = first;
}

static bool is_reserved_name(struct bytes name) {
    return name.len >= 4 && memcmp(name.ptr, "_ENV", 4) == 0;
}

static struct bytes expect_variable_name(struct parser *p) {
    struct bytes name = p->source.token.text;
    if (p->source.token.kind == TOKEN_NAME && is_reserved_name(name))
        lua_source_edit(&p->source, p->source.token_end, 0, "_"); /* I1 */
    return expect_name(p);
}

static void parse_new_local(struct parser *p) {
    local_add(p, expect_variable_name(p), NULL);
}

static struct operand variable_of(const char *kind, struct bytes name, struct script_value value) {
    return (struct operand){.form = OPERAND_VARIABLE, .kind = kind, .name = name, .value = value};
}

static struct operand parse_variable(struct parser *p) {
    struct bytes name = expect_variable_name(p);
    for (size_t i = p->locals.count; i-- > 0;) {
        const struct local *local = &p->locals.items[i];
        if (!local->is_in_scope || !bytes_equal(local->name, name))
            continue;
        if (local->arg_of)
            local->arg_of->uses_arg = true;
        return variable_of(i >= p->function->first_local ? "local" : "upvalue", name, local->value);
    }
    return variable_of("global", name, script_keys_global(p->proof, name));
}

/* ---- expressions ---- */

static struct operand parse_expression(struct parser *p) {
    return parse_subexpression(p, PRECEDENCE_NONE);
}

static struct script_values parse_expressions(struct parser *p) {
    struct script_values values = {0};
    do
        script_keys_append(&values, parse_expression(p).value);
    while (skip(p, ","));
    return values;
}

static void parse_table(struct parser *p) {
    int line = p->source.line;
    expect(p, "{");
    for (int count = 0; !is(p, "}"); count++) {
        if (count == CONSTRUCTOR_ITEMS_MAX)
            lua_source_fail(&p->source, "constructor too long");
        if (skip(p, "[")) {
            parse_expression(p);
            expect(p, "]");
            expect(p, "=");
        } else if (lua_source_is_name(&p->source) && lua_source_is_followed_by(&p->source, "=")) {
            next(p);
            next(p);
        }
        parse_expression(p);
        if (!skip(p, ",") && !skip(p, ";"))
            break;
    }
    expect_closing(p, "}", "{", line);
}

static void parse_function(struct parser *p, bool is_method, int line) {
    struct function_state function = {.outer = p->function, .first_local = p->locals.count, .line = line};
    p->function = &function;
    p->proof->multiplies = true;
    expect(p, "(");
    if (is_method)
        local_add(p, BYTES_LIT("self"), NULL);
    for (bool has_more = !is(p, ")"); has_more; has_more = !function.is_vararg && skip(p, ",")) {
        if ((function.is_vararg = skip(p, "...")))
            local_add(p, BYTES_LIT("arg"), &function);
        else if (lua_source_is_name(&p->source))
            parse_new_local(p);
        else
            lua_source_fail_near(&p->source, "<name> or '...' expected");
    }
    locals_begin(p, function.first_local);
    expect(p, ")");
    size_t body_at = p->source.previous_end;
    parse_statements(p);
    expect_closing(p, "end", "function", line);
    if (function.uses_arg) {
        lua_source_prefix(&p->source, body_at,
                          function.uses_varargs ? "local arg;" : "local arg=_ENVpack(...);");
        p->needs_helpers = true;
    }
    locals_end(p, function.first_local);
    p->function = function.outer;
}

static bool is_at_arguments(const struct parser *p) {
    return is(p, "(") || is(p, "{") || p->source.token.kind == TOKEN_STRING;
}

/* `first_line` is where the expression for the function has begun. */
static struct operand parse_arguments(struct parser *p, struct script_value function, int first_line) {
    struct script_values arguments = {0};
    int line = p->source.line;
    if (!is_at_arguments(p)) {
        lua_source_fail_near(&p->source, "function arguments expected");
    } else if (is(p, "{")) {
        parse_table(p);
    } else if (!is(p, "(")) {
        next(p);
    } else {
        if (line != p->source.previous_line)
            lua_source_fail_near(&p->source, "ambiguous syntax (function call x new statement)");
        next(p);
        if (!is(p, ")"))
            arguments = parse_expressions(p);
        expect_closing(p, ")", "(", line);
    }
    if (line != first_line)
        lua_source_edit(&p->source, p->source.previous_end, 0, "%c%d ", LUA_TRANSLATE_LINE_MARK, line);
    return (struct operand){.form = OPERAND_CALL, .value = script_keys_call(p->proof, function, &arguments)};
}

/* Adds an argument that tells a helper what an operand is. */
static void add_origin(struct parser *p, struct operand operand) {
    struct bytes name = operand.name;
    for (size_t i = 0; i < name.len; i++)
        if (name.len > ORIGIN_NAME_MAX || name.ptr[i] < ' ' || name.ptr[i] == '"' || name.ptr[i] == '\\')
            name = BYTES_LIT("?");
    if (operand.kind)
        lua_source_edit(&p->source, p->source.previous_end, 0, ",\"%s '%.*s'\"", operand.kind, (int)name.len,
                        name.len ? name.ptr : "");
    else
        lua_source_edit(&p->source, p->source.previous_end, 0, ",nil");
}

/* Passes the operand that has just ended through a call, beyond which Lua does not trace where a value came from. */
static void hide_origin(struct parser *p, size_t begin, struct operand operand) {
    lua_source_prefix(&p->source, begin, " _ENVhide(");
    add_origin(p, operand);
    lua_source_edit(&p->source, p->source.previous_end, 0, ")");
    p->needs_helpers = true;
}

/* Parses `.name` or `[index]` after `table`, which starts at `begin`. An error message names the field only if the
 * index is a string constant.
 *
 * For that message, Lua retraces the lookups that led to the table and the index. It recurses, and scans the function's
 * code for each of them. It also takes any table with the name _ENV for that of the globals. */
static struct operand parse_field(struct parser *p, size_t begin, struct operand table) {
    bool is_like_globals = table.is_string || bytes_equal(table.name, BYTES_LIT("_ENV"));
    if (is_like_globals || table.lookups >= ORIGIN_LOOKUPS_MAX) {
        hide_origin(p, begin, table);
        table.lookups = 0;
    }
    struct operand field = {.form = OPERAND_VARIABLE, .kind = "field", .lookups = table.lookups + 1};
    if (skip(p, ".")) {
        field.name = expect_name(p);
        script_keys_member(p->proof, field.name);
        field.value = script_keys_field(p->proof, table.value, field.name);
        return field;
    }
    expect(p, "[");
    bool is_constant = p->source.token.kind == TOKEN_STRING && lua_source_is_followed_by(&p->source, "]");
    size_t index_begin = p->source.token_begin;
    field.name = is_constant ? p->source.token.text : BYTES_LIT("?");
    field.value = script_keys_index(p->proof, table.value);
    int index_lookups = parse_expression(p).lookups;
    if (index_lookups >= ORIGIN_LOOKUPS_MAX)
        hide_origin(p, index_begin, (struct operand){0});
    else
        field.lookups += index_lookups;
    expect(p, "]");
    return field;
}

static struct operand parse_prefix_expression(struct parser *p) {
    struct operand operand = {0};
    size_t begin = p->source.token_begin;
    int line = p->source.line;
    if (skip(p, "(")) {
        operand = parse_expression(p);
        operand.form = OPERAND_VALUE;
        operand.value = (struct script_value){.size = operand.value.size};
        expect_closing(p, ")", "(", line);
    } else if (lua_source_is_name(&p->source)) {
        operand = parse_variable(p);
    } else {
        lua_source_fail_near(&p->source, "unexpected symbol");
    }
    for (;;) {
        if (is(p, ".") || is(p, "[")) {
            operand = parse_field(p, begin, operand);
        } else if (skip(p, ":")) {
            script_keys_member(p->proof, expect_name(p));
            operand = parse_arguments(p, (struct script_value){0}, line);
        } else if (is_at_arguments(p)) {
            operand = parse_arguments(p, operand.value, line);
        } else {
            return operand;
        }
    }
}

static struct operand parse_simple_expression(struct parser *p) {
    enum token_kind kind = p->source.token.kind;
    struct script_value value = {0};
    if (is(p, "...")) {
        if (!p->function->is_vararg)
            lua_source_fail_near(&p->source, "cannot use '...' outside a vararg function");
        p->function->uses_varargs = true;
        value.is_list = true;
        next(p);
    } else if (kind == TOKEN_STRING) {
        value = script_keys_literal(p->source.token.text);
        next(p);
    } else if (kind == TOKEN_NUMBER || is(p, "nil") || is(p, "true") || is(p, "false")) {
        value.size = SCRIPT_SIZE_SHORT;
        next(p);
    } else if (is(p, "{")) {
        parse_table(p);
    } else if (skip(p, "function")) {
        parse_function(p, false, p->source.line);
    } else {
        return parse_prefix_expression(p);
    }
    return (struct operand){.value = value, .is_string = kind == TOKEN_STRING};
}

/* The level of the current token as a binary operator, or PRECEDENCE_NONE. */
static enum precedence binary_precedence(const struct parser *p) {
    static const char *const operators[PRECEDENCE_POWER + 1][7] = {
        [PRECEDENCE_OR] = {"or"},
        [PRECEDENCE_AND] = {"and"},
        [PRECEDENCE_COMPARISON] = {"<", ">", "<=", ">=", "~=", "=="},
        [PRECEDENCE_CONCATENATION] = {".."},
        [PRECEDENCE_SUM] = {"+", "-"},
        [PRECEDENCE_PRODUCT] = {"*", "/", "%"},
        [PRECEDENCE_POWER] = {"^"},
    };
    for (size_t level = 0; level < COUNT_OF(operators); level++)
        for (const char *const *word = operators[level]; *word; word++)
            if (is(p, *word))
                return (enum precedence)level;
    return PRECEDENCE_NONE;
}

/* Parses an expression whose binary operators are all above the level `enclosing`. */
static struct operand parse_subexpression(struct parser *p, enum precedence enclosing) {
    struct lua_source *s = &p->source;
    struct operand left = {.value.size = SCRIPT_SIZE_SHORT}; /* as a number or a boolean is */
    size_t begin = s->token_begin;
    if (!enter(p))
        return left;
    if (skip(p, "#")) {
        script_keys_length(p->proof, parse_subexpression(p, PRECEDENCE_UNARY).value);
        lua_source_prefix(s, begin, "(");
        lua_source_edit(s, s->previous_end, 0, "+0)");
    } else if (skip(p, "not") || skip(p, "-")) {
        parse_subexpression(p, PRECEDENCE_UNARY);
    } else {
        left = parse_simple_expression(p);
    }
    for (enum precedence level; (level = binary_precedence(p)) > enclosing;) {
        size_t operator_at = s->token_begin;
        bool is_modulo = is(p, "%");
        bool is_right_associative = level == PRECEDENCE_CONCATENATION || level == PRECEDENCE_POWER;
        next(p);
        struct operand right = parse_subexpression(p, is_right_associative ? level - 1 : level);
        if (is_modulo) {
            lua_source_prefix(s, begin, " _ENVmod(");
            lua_source_edit(s, operator_at, 1, ",");
            add_origin(p, left);
            add_origin(p, right);
            lua_source_edit(s, s->previous_end, 0, ")");
            p->needs_helpers = true;
        }
        bool may_be_string = level <= PRECEDENCE_AND || level == PRECEDENCE_CONCATENATION;
        left = (struct operand){
            .value.size =
                may_be_string ? script_keys_join(left.value.size, right.value.size) : SCRIPT_SIZE_SHORT,
            .lookups = level <= PRECEDENCE_AND ? right.lookups : 0, /* `nil or x` is `x` */
        };
    }
    p->depth--;
    return left;
}

/* ---- statements; each function starts after its keyword, which was on `line` ---- */

static bool is_at_block_end(const struct parser *p) {
    return p->source.token.kind == TOKEN_END || is(p, "end") || is(p, "else") || is(p, "elseif") ||
           is(p, "until");
}

static void parse_block(struct parser *p) {
    size_t first = p->locals.count;
    parse_statements(p);
    locals_end(p, first);
}

static void parse_loop_body(struct parser *p, const char *keyword, int line) {
    expect(p, "do");
    p->function->loop_depth++;
    p->proof->multiplies = true;
    parse_block(p);
    p->function->loop_depth--;
    expect_closing(p, "end", keyword, line);
}

static void parse_if(struct parser *p, int line) {
    do {
        parse_expression(p);
        expect(p, "then");
        parse_block(p);
    } while (skip(p, "elseif"));
    if (skip(p, "else"))
        parse_block(p);
    expect_closing(p, "end", "if", line);
}

static void parse_while(struct parser *p, int line) {
    parse_expression(p);
    parse_loop_body(p, "while", line);
}

static void parse_do(struct parser *p, int line) {
    parse_block(p);
    expect_closing(p, "end", "do", line);
}

/* Where the parts of a generic `for` are. */
struct iterator_loop {
    size_t begin, in_end, do_begin; /* offsets in the source */
    int line_breaks;                /* between `for` and `in` */
    size_t first_local;             /* the first variable that the loop names; the others follow it */
};

/* Rewrites the loop that has just ended as the equivalent `while` loop of the manual, section 2.4.5. */
static void rewrite_as_while(struct parser *p, struct iterator_loop loop) {
    struct lua_source *s = &p->source;
    const struct local *locals = p->locals.items;
    struct bytes control = locals[loop.first_local].name;
    const char *suffix = is_reserved_name(control) ? "_" : "";
    struct buf others = {0};
    for (size_t i = loop.first_local + 1; i < p->locals.count; i++) {
        struct bytes name = locals[i].name;
        buf_printf(&others, ",%.*s%s", (int)name.len, name.ptr, is_reserved_name(name) ? "_" : "");
        if (bytes_equal(name, control)) { /* as in `for _, _ in` */
            control = BYTES_LIT("_ENVhidden");
            suffix = "";
        }
    }
    buf_put_char(&others, '\0');
    for (int i = 0; i < loop.line_breaks; i++)
        lua_source_edit(s, loop.begin, 0, " \n");
    lua_source_edit(s, loop.begin, loop.in_end - loop.begin, "do local _ENVnext,_ENVstate,_ENVat=");
    /* With `or`, an error message does not name the variable. */
    lua_source_edit(s, loop.do_begin, strlen("do"),
                    " while true do local %.*s%s%s=(_ENVnext or _ENVnext)(_ENVstate,_ENVat) "
                    "_ENVat=%.*s%s if _ENVat==nil then break end ",
                    (int)control.len, control.ptr, suffix, others.ptr, (int)control.len, control.ptr, suffix);
    lua_source_edit(s, s->previous_end, 0, " end ");
    buf_deinit(&others);
}

static void parse_generic_for(struct parser *p, int line) {
    struct iterator_loop loop = {.begin = p->source.previous_end - strlen("for"),
                                 .first_local = p->locals.count};
    p->function->iterator_depth++;
    parse_new_local(p);
    if (!is(p, ",") && !is(p, "in"))
        lua_source_fail_near(&p->source, "'=' or 'in' expected");
    while (skip(p, ","))
        parse_new_local(p);
    loop.in_end = p->source.token_end;
    loop.line_breaks = p->source.line - line;
    expect(p, "in");
    struct script_values values = parse_expressions(p);
    for (size_t i = loop.first_local; i < p->locals.count; i++)
        p->locals.items[i].value = script_keys_loop_variable(p->proof, &values, i - loop.first_local);
    locals_begin(p, loop.first_local);
    loop.do_begin = p->source.token_begin;
    parse_loop_body(p, "for", line);
    p->function->iterator_depth--;
    if (p->function->is_crowded && p->source.error.len == 0)
        rewrite_as_while(p, loop);
}

static void parse_numeric_for(struct parser *p, int line) {
    size_t first = p->locals.count;
    parse_new_local(p);
    expect(p, "=");
    parse_expression(p);
    expect(p, ",");
    parse_expression(p);
    if (skip(p, ","))
        parse_expression(p);
    locals_begin(p, first);
    parse_loop_body(p, "for", line);
}

static void parse_for(struct parser *p, int line) {
    enum { HIDDEN_LOCALS = 3 }; /* the state of the loop, which counts towards LOCALS_MAX */
    size_t first = p->locals.count;
    for (int i = 0; i < HIDDEN_LOCALS; i++)
        local_add(p, BYTES_NONE, NULL);
    if (lua_source_is_name(&p->source) && lua_source_is_followed_by(&p->source, "="))
        parse_numeric_for(p, line);
    else
        parse_generic_for(p, line);
    locals_end(p, first);
}

static void parse_repeat(struct parser *p, int line) {
    size_t first = p->locals.count;
    p->function->loop_depth++;
    p->proof->multiplies = true;
    parse_statements(p);
    p->function->loop_depth--;
    expect_closing(p, "until", "repeat", line);
    parse_expression(p);
    locals_end(p, first);
}

static void parse_named_function(struct parser *p, int line) {
    script_keys_assign(p->proof, parse_variable(p).value, (struct script_size){0});
    for (int lookups = 0; skip(p, "."); lookups++) {
        if (lookups == ORIGIN_LOOKUPS_MAX) /* hide_origin would not be valid here */
            lua_source_fail(&p->source, "chunk has too many syntax levels");
        expect_name(p);
    }
    bool is_method = skip(p, ":");
    if (is_method)
        expect_name(p);
    parse_function(p, is_method, line);
}

static void parse_local(struct parser *p, [[maybe_unused]] int line) {
    size_t first = p->locals.count;
    if (skip(p, "function")) {
        parse_new_local(p);
        locals_begin(p, first);
        parse_function(p, false, p->source.line);
        return;
    }
    do
        parse_new_local(p);
    while (skip(p, ","));
    struct script_values values = skip(p, "=") ? parse_expressions(p) : (struct script_values){0};
    for (size_t i = first; i < p->locals.count; i++)
        p->locals.items[i].value = script_keys_local(&values, i - first);
    locals_begin(p, first);
}

static void parse_return(struct parser *p, [[maybe_unused]] int line) {
    if (!is_at_block_end(p) && !is(p, ";"))
        parse_expressions(p);
}

static void parse_break(struct parser *p, [[maybe_unused]] int line) {
    if (p->function->loop_depth == 0)
        lua_source_fail_near(&p->source, "no loop to break");
}

static void parse_call_or_assignment(struct parser *p) {
    size_t begin = p->source.token_begin;
    bool has_parenthesis = is(p, "(");
    struct operand target = parse_prefix_expression(p);
    if (has_parenthesis)
        lua_source_prefix(&p->source, begin, ";");
    if (target.form == OPERAND_CALL)
        return;
    while (target.form == OPERAND_VARIABLE && skip(p, ",")) {
        script_keys_assign(p->proof, target.value, (struct script_size){0});
        target = parse_prefix_expression(p);
    }
    if (target.form != OPERAND_VARIABLE)
        lua_source_fail_near(&p->source, "syntax error");
    expect(p, "=");
    script_keys_assign(p->proof, target.value, parse_expressions(p).size);
}

/* Returns true for a statement that must be the last of its block. */
static bool parse_statement(struct parser *p) {
    static const struct {
        const char *keyword;
        void (*parse)(struct parser *p, int line);
        bool is_last;
    } statements[] = {
        {"local", parse_local, false},
        {"if", parse_if, false},
        {"for", parse_for, false},
        {"while", parse_while, false},
        {"do", parse_do, false},
        {"repeat", parse_repeat, false},
        {"return", parse_return, true},
        {"break", parse_break, true},
        {"function", parse_named_function, false},
    };
    int line = p->source.line;
    for (size_t i = 0; i < COUNT_OF(statements); i++) {
        if (skip(p, statements[i].keyword)) {
            statements[i].parse(p, line);
            return statements[i].is_last;
        }
    }
    parse_call_or_assignment(p);
    return false;
}

static void parse_statements(struct parser *p) {
    if (!enter(p))
        return;
    for (bool is_last = false; !is_last && !is_at_block_end(p); skip(p, ";"))
        is_last = parse_statement(p);
    p->depth--;
}

/* ---- compiling ---- */

/* The implicit `arg` of a vararg function. */
static int pack_arguments(lua_State *L) {
    int count = lua_gettop(L);
    lua_createtable(L, count, 1);
    lua_insert(L, 1);
    for (int i = count; i >= 1; i--)
        lua_rawseti(L, 1, i);
    lua_pushinteger(L, count);
    lua_setfield(L, 1, "n");
    return 1;
}

/* Returns its first argument. If the second says where that came from, it is about to be indexed. */
static int pass_hidden(lua_State *L) {
    if (!lua_isnil(L, 2) && !lua_istable(L, 1) && lua_type(L, 1) != LUA_TSTRING)
        return luaL_error(L, "attempt to index %s (a %s value)", lua_tostring(L, 2), luaL_typename(L, 1));
    lua_settop(L, 1);
    return 1;
}

static int compile_translation(lua_State *L, struct parser *p, const char *name) {
    struct buf text;
    buf_init(&text);
    if (p->needs_helpers) /* mentioning _ENV makes it the first upvalue */
        BUF_PUT_LIT(&text, "local _ENVmod,_ENVpack,_ENVhide=... return function(...) do local _=_ENV end ");
    lua_source_write(&p->source, &text);
    if (p->needs_helpers)
        BUF_PUT_LIT(&text, "\nend");
    int status = luaL_loadbufferx(L, text.ptr, text.len, name, "t");
    buf_deinit(&text);
    if (status != LUA_OK || !p->needs_helpers)
        return status;
    lua_pushcfunction(L, lua_operators_modulo);
    lua_pushcfunction(L, pack_arguments);
    lua_pushcfunction(L, pass_hidden);
    return lua_pcall(L, 3, 1, 0);
}

/* Returns "NAME:LINE: message". Its arguments are an empty chunk that has the script's name, and the parser's error. */
static int make_message(lua_State *L) {
    const struct buf *error = lua_touserdata(L, 2);
    lua_Debug chunk;
    lua_pushvalue(L, 1);
    lua_getinfo(L, ">S", &chunk);
    lua_pushfstring(L, "%s:", chunk.short_src);
    lua_pushlstring(L, error->ptr, error->len);
    lua_concat(L, 2);
    return 1;
}

static int push_syntax_error(lua_State *L, struct buf *error, const char *name) {
    int status = luaL_loadbufferx(L, "", 0, name, "t");
    if (status != LUA_OK)
        return status;
    lua_pushcfunction(L, make_message);
    lua_insert(L, -2);
    lua_pushlightuserdata(L, error);
    status = lua_pcall(L, 2, 1, 0);
    return status == LUA_OK ? LUA_ERRSYNTAX : status;
}

/* Returns false if the text is invalid. The caller deinitializes p->source. */
static bool parse_chunk(struct parser *p, struct bytes text) {
    struct function_state chunk = {.is_vararg = true};
    p->function = &chunk;
    lua_source_init(&p->source, text);
    parse_statements(p);
    if (p->source.token.kind != TOKEN_END) /* I2 */
        lua_source_fail_near(&p->source, "'<eof>' expected");
    p->function = NULL;
    DYNARRAY_DEINIT(&p->locals);
    return p->source.error.len == 0;
}

bool lua_translate_parse(struct bytes text, struct script_keys *proof) {
    struct parser p = {.proof = proof};
    bool is_valid = parse_chunk(&p, text);
    lua_source_deinit(&p.source);
    return is_valid;
}

int lua_translate_compile(lua_State *L, struct bytes text, const char *name) {
    struct parser p = {.proof = &(struct script_keys){0}};
    int status = parse_chunk(&p, text) ? compile_translation(L, &p, name)
                                       : push_syntax_error(L, &p.source.error, name);
    lua_source_deinit(&p.source);
    return status;
}

void lua_translate_open(lua_State *L) {
    struct lua_string_head *word = luaS_newlstr(L, "goto", strlen("goto"));
    must(word->reserved_word != 0);
    word->reserved_word = 0;
}
