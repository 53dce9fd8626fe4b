/* script_keys.c: token-based analysis of the keys that a script uses.
 *
 * A script passes if all of these hold:
 *
 *   I1  `redis` appears only in redis.call("name", ...), redis.pcall("name", ...) or calls that run no command.
 *       load, loadstring and _G do not appear.
 *   I2  Every key argument is KEYS[...] or a variable bound only by `local name = KEYS[...]` or
 *       `for _, name in ipairs(KEYS)`.
 *   I3  KEYS is only read: indexed, after #, or as the sole argument of ipairs, pairs or unpack.
 *
 * Anything else takes the slow path. A script that passes wrongly gets an error instead of a retry when it
 * uses a key of another shard. */
#include "core/script/script_keys.h"

#include "core/command/command.h"
#include "core/script/lua_lexer.h"

enum {
    ANALYSIS_TOKENS_MAX = 2048,
    ANALYSIS_NAMES_MAX = 32, /* of keys */
};

/* A name that has been given a value from KEYS. */
struct key_name {
    struct bytes name;
    int bindings;     /* number of assignments */
    int key_bindings; /* those where the value is a key */
};

struct analysis {
    struct lua_token tokens[ANALYSIS_TOKENS_MAX + 4]; /* ends with TOKEN_END */
    int count;
    struct key_name names[ANALYSIS_NAMES_MAX];
    int name_count;
};

/* ---- tokens ---- */

/* Returns false if there are too many tokens. Token 0 is a sentinel, so every token has a predecessor. */
static bool read_tokens(struct analysis *analysis, struct bytes text) {
    analysis->tokens[0] = (struct lua_token){.kind = TOKEN_END};
    analysis->count = 1;
    while (text.len != 0) {
        size_t len = lua_lexer_skip(text);
        if (len == 0) {
            if (analysis->count == ANALYSIS_TOKENS_MAX)
                return false;
            len = lua_lexer_read(text, &analysis->tokens[analysis->count++]);
        }
        text = bytes_of(text.ptr + len, text.len - len);
    }
    for (int i = analysis->count; i < analysis->count + 3; i++)
        analysis->tokens[i] = (struct lua_token){.kind = TOKEN_END};
    return true;
}

static bool token_is(const struct lua_token *token, const char *text) {
    return token->kind != TOKEN_STRING && bytes_equal(token->text, bytes_cstr(text));
}

static bool token_is_one_of(const struct lua_token *token, const char *const *texts, size_t count) {
    for (size_t i = 0; i < count; i++)
        if (token_is(token, texts[i]))
            return true;
    return false;
}

/* True for a variable, false for a field name. */
static bool token_is_variable(const struct lua_token *token) {
    return token->kind == TOKEN_NAME && !token_is(token - 1, ".") && !token_is(token - 1, ":");
}

/* ---- names of keys ---- */

/* Matches KEYS[token]. */
static bool is_key_element(const struct lua_token *token) {
    return token_is(token, "KEYS") && token_is(token + 1, "[") && token_is(token + 3, "]");
}

/* True if an expression can end before this token. */
static bool ends_expression(const struct lua_token *token) {
    static const char *const symbols[] = {",", ";", ")", "}"};
    static const char *const operators[] = {"and", "or"};
    if (token->kind == TOKEN_SYMBOL)
        return token_is_one_of(token, symbols, COUNT_OF(symbols));
    return token->kind != TOKEN_STRING && !token_is_one_of(token, operators, COUNT_OF(operators));
}

/* Returns false if the name table is full. */
static bool add_key_name(struct analysis *analysis, struct bytes name) {
    for (int i = 0; i < analysis->name_count; i++) {
        if (bytes_equal(analysis->names[i].name, name)) {
            analysis->names[i].key_bindings++;
            return true;
        }
    }
    if (analysis->name_count == ANALYSIS_NAMES_MAX)
        return false;
    analysis->names[analysis->name_count++] = (struct key_name){.name = name, .key_bindings = 1};
    return true;
}

/* `local a, b = KEYS[1], KEYS[2]`: as many names as there are keys in front. */
static bool read_local(struct analysis *analysis, const struct lua_token *first) {
    const struct lua_token *value = first;
    while (value->kind == TOKEN_NAME && token_is(value + 1, ","))
        value += 2;
    if (value->kind != TOKEN_NAME || !token_is(value + 1, "="))
        return true;
    value += 2;
    for (const struct lua_token *name = first; is_key_element(value) && ends_expression(value + 4);
         name += 2) {
        if (!add_key_name(analysis, name->text))
            return false;
        if (!token_is(value + 4, ",") || !token_is(name + 1, ","))
            return true;
        value += 5;
    }
    return true;
}

/* `for _, name in ipairs(KEYS) do`. */
static bool read_for(struct analysis *analysis, const struct lua_token *first) {
    static const char *const form[] = {"in", "ipairs", "(", "KEYS", ")", "do"};
    if (first->kind != TOKEN_NAME || !token_is(first + 1, ",") || first[2].kind != TOKEN_NAME)
        return true;
    for (size_t i = 0; i < COUNT_OF(form); i++)
        if (!token_is(first + 3 + i, form[i]))
            return true;
    return add_key_name(analysis, first[2].text);
}

static void note_binding(struct analysis *analysis, const struct lua_token *token) {
    for (int i = 0; i < analysis->name_count; i++)
        if (bytes_equal(analysis->names[i].name, token->text))
            analysis->names[i].bindings++;
}

/* Counts a binding for each name of the list that starts here. */
static void note_list(struct analysis *analysis, const struct lua_token *token) {
    for (; token->kind == TOKEN_NAME; token += 2) {
        note_binding(analysis, token);
        if (!token_is(token + 1, ","))
            return;
    }
}

/* Counts bindings by local, for, parameters and assignments. Assignments are scanned backwards from the `=`. */
static void note_bindings(struct analysis *analysis) {
    for (const struct lua_token *token = analysis->tokens + 1; token->kind != TOKEN_END; token++) {
        if (token_is(token, "local") || token_is(token, "for")) {
            const struct lua_token *end = token + 1;
            while (end->kind == TOKEN_NAME && token_is(end + 1, ","))
                end += 2;
            if (!token_is(end + 1, "="))
                note_list(analysis, token + 1);
        } else if (token_is(token, "function")) {
            const struct lua_token *at = token + 1;
            for (; at->kind == TOKEN_NAME || token_is(at, ".") || token_is(at, ":"); at++)
                note_binding(analysis, at);
            note_list(analysis, at + 1);
        } else if (token_is(token, "=")) {
            const struct lua_token *name = token - 1;
            for (; name->kind == TOKEN_NAME; name -= 2) {
                if (!token_is(name - 1, "."))
                    note_binding(analysis, name);
                if (!token_is(name - 1, ",") && !token_is(name - 1, "."))
                    break;
            }
        }
    }
}

static bool find_key_names(struct analysis *analysis) {
    for (const struct lua_token *token = analysis->tokens + 1; token->kind != TOKEN_END; token++) {
        if (token_is(token, "local") && !read_local(analysis, token + 1))
            return false;
        if (token_is(token, "for") && !read_for(analysis, token + 1))
            return false;
    }
    note_bindings(analysis);
    return true;
}

static bool is_key_name(const struct analysis *analysis, const struct lua_token *token) {
    for (int i = 0; i < analysis->name_count; i++)
        if (token->kind == TOKEN_NAME && bytes_equal(analysis->names[i].name, token->text))
            return analysis->names[i].bindings == analysis->names[i].key_bindings; /* I2 */
    return false;
}

/* ---- calls ---- */

/* Returns the comma or parenthesis that ends this argument, or NULL. */
static const struct lua_token *end_of_argument(const struct lua_token *token) {
    int depth = 0;
    for (; token->kind != TOKEN_END; token++) {
        if (token->kind != TOKEN_SYMBOL)
            continue;
        char symbol = token->text.ptr[0];
        if (depth == 0 && (symbol == ',' || symbol == ')'))
            return token;
        depth += symbol == '(' || symbol == '{' || symbol == '[';
        depth -= symbol == ')' || symbol == '}' || symbol == ']';
    }
    return NULL;
}

static bool argument_is_key(const struct analysis *analysis, const struct lua_token *from,
                            const struct lua_token *end) {
    if (end - from == 1)
        return is_key_name(analysis, from);
    if (is_key_element(from))
        return end - from == 4;
    return token_is(from, "unpack") && token_is(from + 1, "(") && token_is(from + 2, "KEYS") &&
           end - from == 4 && token_is(end, ")");
}

/* Must the argument at this position be a key? */
static bool position_is_key(const struct command *command, int position) {
    for (int i = 0; i < command->keyspec_count; i++) {
        const struct command_keyspec *spec = &command->keys[i];
        int last = spec->last < 0 ? INT16_MAX : spec->last;
        if (position >= spec->first && position <= last && (position - spec->first) % spec->step == 0)
            return true;
    }
    return false;
}

/* Does the command, given its arguments, touch its keys and nothing else? */
static bool command_is_plain(const struct command *command) {
    for (int i = 0; i < command->keyspec_count; i++)
        if (command->keys[i].find != KEYFIND_RANGE)
            return false;
    switch ((enum command_scope)command->scope) {
    case SCOPE_KEY:
    case SCOPE_SPLIT:
    case SCOPE_LEND:
        return command->id != COMMAND_COPY && command->id != COMMAND_MOVE; /* into another database */
    case SCOPE_CONN: return command->id != COMMAND_SELECT && !command_queries_all_shards(command);
    case SCOPE_ALL:
    case SCOPE_SUBSCRIBERS:
    case SCOPE_NODE:
    case SCOPE_MULTI: break;
    }
    return false;
}

/* redis.call(...), from its first argument. */
static bool call_is_declared(const struct analysis *analysis, const struct lua_token *token) {
    struct bytes names[2] = {token->text, token[2].text};
    bool has_second = token_is(token + 1, ",") && token[2].kind == TOKEN_STRING;
    if (token->kind != TOKEN_STRING || (!token_is(token + 1, ",") && !token_is(token + 1, ")")))
        return false;
    const struct command *command = command_find(has_second ? 2 : 1, names);
    if (!command || !command_is_plain(command))
        return false;
    for (int position = 0;; position++) {
        const struct lua_token *end = end_of_argument(token);
        if (!end || (position_is_key(command, position) && !argument_is_key(analysis, token, end)))
            return false;
        if (token_is(end, ")"))
            return true;
        token = end + 1;
    }
}

static bool redis_is_declared(const struct analysis *analysis, const struct lua_token *token) {
    static const char *const harmless[] = {"sha1hex",    "error_reply",        "status_reply", "log",
                                           "setresp",    "replicate_commands", "LOG_DEBUG",    "LOG_VERBOSE",
                                           "LOG_NOTICE", "LOG_WARNING"};
    if (!token_is(token + 1, "."))
        return false;
    if (token_is(token + 2, "call") || token_is(token + 2, "pcall"))
        return token_is(token + 3, "(") && call_is_declared(analysis, token + 4);
    return token_is_one_of(token + 2, harmless, COUNT_OF(harmless));
}

/* I3 */
static bool keys_are_read(const struct lua_token *token) {
    static const char *const readers[] = {"ipairs", "pairs", "unpack"};
    if (is_key_element(token))
        return !token_is(token + 4, "=");
    return token_is(token - 1, "#") || (token_is(token - 1, "(") && token_is(token + 1, ")") &&
                                        token_is_one_of(token - 2, readers, COUNT_OF(readers)));
}

static bool analysis_is_declared(struct analysis *analysis) {
    static const char *const makers[] = {"load", "loadstring", "_G", "getfenv", "setfenv"};
    if (!find_key_names(analysis))
        return false;
    for (const struct lua_token *token = analysis->tokens + 1; token->kind != TOKEN_END; token++) {
        if (!token_is_variable(token))
            continue;
        if (token_is_one_of(token, makers, COUNT_OF(makers))) /* I1 */
            return false;
        if ((token_is(token, "redis") || token_is(token, "server")) && !redis_is_declared(analysis, token))
            return false;
        if (token_is(token, "KEYS") && !keys_are_read(token))
            return false;
    }
    return true;
}

bool script_keys_are_declared(struct bytes text) {
    struct analysis analysis;
    analysis.name_count = 0;
    return read_tokens(&analysis, text) && analysis_is_declared(&analysis);
}
