/* script_reach.c: token-based analysis of the keys that a script uses.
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
#include "core/script/script_reach.h"

#include "core/command/command.h"
#include "core/script/lua_words.h"

enum {
    REACH_WORDS_MAX = 2048,
    REACH_NAMES_MAX = 32, /* of keys */
};

/* A name that has been given a value from KEYS. */
struct key_name {
    struct bytes name;
    int bindings;     /* number of assignments */
    int key_bindings; /* those where the value is a key */
};

struct reach {
    struct lua_word words[REACH_WORDS_MAX + 4]; /* ends with WORD_END */
    int count;
    struct key_name names[REACH_NAMES_MAX];
    int name_count;
};

/* ---- words ---- */

/* Returns false if there are too many tokens. Token 0 is a sentinel, so every token has a predecessor. */
static bool read_words(struct reach *reach, struct bytes text) {
    reach->words[0] = (struct lua_word){.kind = WORD_END};
    reach->count = 1;
    while (text.len != 0) {
        size_t len = lua_words_skip(text);
        if (len == 0) {
            if (reach->count == REACH_WORDS_MAX)
                return false;
            len = lua_words_read(text, &reach->words[reach->count++]);
        }
        text = bytes_of(text.ptr + len, text.len - len);
    }
    for (int i = reach->count; i < reach->count + 3; i++)
        reach->words[i] = (struct lua_word){.kind = WORD_END};
    return true;
}

static bool word_is(const struct lua_word *word, const char *text) {
    return word->kind != WORD_STRING && bytes_equal(word->text, bytes_cstr(text));
}

static bool word_is_one_of(const struct lua_word *word, const char *const *texts, size_t count) {
    for (size_t i = 0; i < count; i++)
        if (word_is(word, texts[i]))
            return true;
    return false;
}

/* True for a variable, false for a field name. */
static bool word_is_variable(const struct lua_word *word) {
    return word->kind == WORD_NAME && !word_is(word - 1, ".") && !word_is(word - 1, ":");
}

/* ---- names of keys ---- */

/* Matches KEYS[token]. */
static bool is_key_element(const struct lua_word *word) {
    return word_is(word, "KEYS") && word_is(word + 1, "[") && word_is(word + 3, "]");
}

/* True if an expression can end before this token. */
static bool ends_expression(const struct lua_word *word) {
    static const char *const signs[] = {",", ";", ")", "}"};
    static const char *const operators[] = {"and", "or"};
    if (word->kind == WORD_SIGN)
        return word_is_one_of(word, signs, COUNT_OF(signs));
    return word->kind != WORD_STRING && !word_is_one_of(word, operators, COUNT_OF(operators));
}

/* Returns false if the name table is full. */
static bool add_key_name(struct reach *reach, struct bytes name) {
    for (int i = 0; i < reach->name_count; i++) {
        if (bytes_equal(reach->names[i].name, name)) {
            reach->names[i].key_bindings++;
            return true;
        }
    }
    if (reach->name_count == REACH_NAMES_MAX)
        return false;
    reach->names[reach->name_count++] = (struct key_name){.name = name, .key_bindings = 1};
    return true;
}

/* `local a, b = KEYS[1], KEYS[2]`: as many names as there are keys in front. */
static bool read_local(struct reach *reach, const struct lua_word *first) {
    const struct lua_word *value = first;
    while (value->kind == WORD_NAME && word_is(value + 1, ","))
        value += 2;
    if (value->kind != WORD_NAME || !word_is(value + 1, "="))
        return true;
    value += 2;
    for (const struct lua_word *name = first; is_key_element(value) && ends_expression(value + 4);
         name += 2) {
        if (!add_key_name(reach, name->text))
            return false;
        if (!word_is(value + 4, ",") || !word_is(name + 1, ","))
            return true;
        value += 5;
    }
    return true;
}

/* `for _, name in ipairs(KEYS) do`. */
static bool read_for(struct reach *reach, const struct lua_word *first) {
    static const char *const form[] = {"in", "ipairs", "(", "KEYS", ")", "do"};
    if (first->kind != WORD_NAME || !word_is(first + 1, ",") || first[2].kind != WORD_NAME)
        return true;
    for (size_t i = 0; i < COUNT_OF(form); i++)
        if (!word_is(first + 3 + i, form[i]))
            return true;
    return add_key_name(reach, first[2].text);
}

static void note_binding(struct reach *reach, const struct lua_word *word) {
    for (int i = 0; i < reach->name_count; i++)
        if (bytes_equal(reach->names[i].name, word->text))
            reach->names[i].bindings++;
}

/* Counts a binding for each name of the list that starts here. */
static void note_list(struct reach *reach, const struct lua_word *word) {
    for (; word->kind == WORD_NAME; word += 2) {
        note_binding(reach, word);
        if (!word_is(word + 1, ","))
            return;
    }
}

/* Counts bindings by local, for, parameters and assignments. Assignments are scanned backwards from the `=`. */
static void note_bindings(struct reach *reach) {
    for (const struct lua_word *word = reach->words + 1; word->kind != WORD_END; word++) {
        if (word_is(word, "local") || word_is(word, "for")) {
            const struct lua_word *end = word + 1;
            while (end->kind == WORD_NAME && word_is(end + 1, ","))
                end += 2;
            if (!word_is(end + 1, "="))
                note_list(reach, word + 1);
        } else if (word_is(word, "function")) {
            const struct lua_word *at = word + 1;
            for (; at->kind == WORD_NAME || word_is(at, ".") || word_is(at, ":"); at++)
                note_binding(reach, at);
            note_list(reach, at + 1);
        } else if (word_is(word, "=")) {
            const struct lua_word *name = word - 1;
            for (; name->kind == WORD_NAME; name -= 2) {
                if (!word_is(name - 1, "."))
                    note_binding(reach, name);
                if (!word_is(name - 1, ",") && !word_is(name - 1, "."))
                    break;
            }
        }
    }
}

static bool find_key_names(struct reach *reach) {
    for (const struct lua_word *word = reach->words + 1; word->kind != WORD_END; word++) {
        if (word_is(word, "local") && !read_local(reach, word + 1))
            return false;
        if (word_is(word, "for") && !read_for(reach, word + 1))
            return false;
    }
    note_bindings(reach);
    return true;
}

static bool is_key_name(const struct reach *reach, const struct lua_word *word) {
    for (int i = 0; i < reach->name_count; i++)
        if (word->kind == WORD_NAME && bytes_equal(reach->names[i].name, word->text))
            return reach->names[i].bindings == reach->names[i].key_bindings; /* I2 */
    return false;
}

/* ---- calls ---- */

/* Returns the comma or parenthesis that ends this argument, or NULL. */
static const struct lua_word *end_of_argument(const struct lua_word *word) {
    int depth = 0;
    for (; word->kind != WORD_END; word++) {
        if (word->kind != WORD_SIGN)
            continue;
        char sign = word->text.ptr[0];
        if (depth == 0 && (sign == ',' || sign == ')'))
            return word;
        depth += sign == '(' || sign == '{' || sign == '[';
        depth -= sign == ')' || sign == '}' || sign == ']';
    }
    return NULL;
}

static bool argument_is_key(const struct reach *reach, const struct lua_word *from,
                            const struct lua_word *end) {
    if (end - from == 1)
        return is_key_name(reach, from);
    if (is_key_element(from))
        return end - from == 4;
    return word_is(from, "unpack") && word_is(from + 1, "(") && word_is(from + 2, "KEYS") &&
           end - from == 4 && word_is(end, ")");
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
static bool call_is_declared(const struct reach *reach, const struct lua_word *word) {
    struct bytes names[2] = {word->text, word[2].text};
    bool has_second = word_is(word + 1, ",") && word[2].kind == WORD_STRING;
    if (word->kind != WORD_STRING || (!word_is(word + 1, ",") && !word_is(word + 1, ")")))
        return false;
    const struct command *command = command_find(has_second ? 2 : 1, names);
    if (!command || !command_is_plain(command))
        return false;
    for (int position = 0;; position++) {
        const struct lua_word *end = end_of_argument(word);
        if (!end || (position_is_key(command, position) && !argument_is_key(reach, word, end)))
            return false;
        if (word_is(end, ")"))
            return true;
        word = end + 1;
    }
}

static bool redis_is_declared(const struct reach *reach, const struct lua_word *word) {
    static const char *const harmless[] = {"sha1hex",    "error_reply",        "status_reply", "log",
                                           "setresp",    "replicate_commands", "LOG_DEBUG",    "LOG_VERBOSE",
                                           "LOG_NOTICE", "LOG_WARNING"};
    if (!word_is(word + 1, "."))
        return false;
    if (word_is(word + 2, "call") || word_is(word + 2, "pcall"))
        return word_is(word + 3, "(") && call_is_declared(reach, word + 4);
    return word_is_one_of(word + 2, harmless, COUNT_OF(harmless));
}

/* I3 */
static bool keys_are_read(const struct lua_word *word) {
    static const char *const readers[] = {"ipairs", "pairs", "unpack"};
    if (is_key_element(word))
        return !word_is(word + 4, "=");
    return word_is(word - 1, "#") || (word_is(word - 1, "(") && word_is(word + 1, ")") &&
                                      word_is_one_of(word - 2, readers, COUNT_OF(readers)));
}

static bool reach_is_declared(struct reach *reach) {
    static const char *const makers[] = {"load", "loadstring", "_G", "getfenv", "setfenv"};
    if (!find_key_names(reach))
        return false;
    for (const struct lua_word *word = reach->words + 1; word->kind != WORD_END; word++) {
        if (!word_is_variable(word))
            continue;
        if (word_is_one_of(word, makers, COUNT_OF(makers))) /* I1 */
            return false;
        if ((word_is(word, "redis") || word_is(word, "server")) && !redis_is_declared(reach, word))
            return false;
        if (word_is(word, "KEYS") && !keys_are_read(word))
            return false;
    }
    return true;
}

bool script_reach_is_declared(struct bytes text) {
    struct reach reach;
    reach.name_count = 0;
    return read_words(&reach, text) && reach_is_declared(&reach);
}
