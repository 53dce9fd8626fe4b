/* script_keys.c: the rules of the proof. The parser that compiles the script applies them, so both agree on its syntax
 * and on the scope of each variable.
 *
 * A script starts with only the globals, which are read-only, and new tables KEYS and ARGV. Reading a global that is
 * not known to be harmless raises a doubt. Only these forms remove one:
 *
 *   KEYS[...]  #KEYS  unpack(KEYS, ...)  for _, key in ipairs(KEYS)      KEYS is read, and does not escape
 *   redis.log  redis.sha1hex  ...                                        no command runs
 *   cjson.encode  cjson.decode  ...                                      no setting changes
 *   redis.call("name", ...)  redis.pcall("name", ...)                    with a key wherever the command may take one
 *
 *   I1  Each expression of a harmful kind stands for one doubt. No variable, field or operator keeps such a kind, so
 *       any use that is not listed here leaves its doubt.
 *   I2  A key is KEYS[...], a result of unpack(KEYS), or a local variable that starts as a key. An assignment to one
 *       raises a doubt that nothing removes.
 *
 * Functions never have a proof. Neither do scripts that pass KEYS to a function, or that call a command whose keys are
 * not at fixed positions.
 *
 * A script that calls a command of time series has no proof, because a compaction rule may lead to another key, and so
 * runs with an undo log. Once rules are used, that also holds for RENAME. */
#include "core/script/script_keys.h"

#include "core/command/command_id.h"
#include "core/command/command_names.h"
#include "core/script/lua_translate.h"

enum { KEY_BITS = 64 };

struct known_name {
    const char *name;
    enum script_value_kind kind;
};

static const struct known_name known_globals[] = {
    {"KEYS", SCRIPT_VALUE_KEYS},     {"redis", SCRIPT_VALUE_REDIS},  {"server", SCRIPT_VALUE_REDIS},
    {"unpack", SCRIPT_VALUE_UNPACK}, {"ipairs", SCRIPT_VALUE_PAIRS}, {"pairs", SCRIPT_VALUE_PAIRS},
    {"cjson", SCRIPT_VALUE_CJSON},
};

/* None of these can reach a global, or compile code. */
static const char *const harmless_globals[] = {
    "ARGV",   "assert", "bit",    "cmsgpack", "error", "math",     "next",     "pcall", "rawequal",
    "rawget", "select", "string", "struct",   "table", "tonumber", "tostring", "type",  "xpcall",
};

static const char *const harmless_cjson_fields[] = {"decode", "encode", "new", "null"};

static const char *const harmless_redis_fields[] = {
    "acl_check_cmd", "error_reply",  "log",       "replicate_commands", "set_repl",    "setresp",
    "sha1hex",       "status_reply", "LOG_DEBUG", "LOG_NOTICE",         "LOG_VERBOSE", "LOG_WARNING",
    "REPL_ALL",      "REPL_AOF",     "REPL_NONE", "REPL_REPLICA",       "REPL_SLAVE",
};

static bool is_one_of(struct bytes name, const char *const *names, size_t count) {
    for (size_t i = 0; i < count; i++)
        if (bytes_equal(name, bytes_cstr(names[i])))
            return true;
    return false;
}

static struct script_value value_of(enum script_value_kind kind) {
    return (struct script_value){.kind = kind};
}

/* ---- lists ---- */

void script_keys_append(struct script_values *values, struct script_value value) {
    if (values->count < COUNT_OF(values->first))
        values->first[values->count] = value;
    if (values->count < KEY_BITS && value.kind == SCRIPT_VALUE_KEY)
        values->key_bits |= UINT64_C(1) << values->count;
    values->last = value;
    values->count++;
}

/* True if the value at this position is a key or missing. The last expression may supply any number of values. */
static bool is_key_at(const struct script_values *values, size_t position) {
    if (position >= values->count)
        return !values->last.is_list || values->last.kind == SCRIPT_VALUE_KEY;
    return position < KEY_BITS && (values->key_bits >> position & 1);
}

struct script_value script_keys_local(const struct script_values *values, size_t position) {
    bool has_value = position < values->count || values->last.is_list;
    return value_of(has_value && is_key_at(values, position) ? SCRIPT_VALUE_KEY : SCRIPT_VALUE_OTHER);
}

struct script_value script_keys_loop_variable(struct script_keys *proof, const struct script_values *values,
                                              size_t position) {
    if (values->count != 1 || values->last.kind != SCRIPT_VALUE_KEYS_ITERATOR)
        return value_of(SCRIPT_VALUE_OTHER);
    proof->doubts -= position == 0;
    return value_of(position == 1 ? SCRIPT_VALUE_KEY : SCRIPT_VALUE_OTHER);
}

/* ---- commands ---- */

/* Does the command access only keys at fixed positions, in the current database? */
static bool command_is_plain(const struct command *command) {
    switch (command->id) {
    case COMMAND_ECHO:
    case COMMAND_PING: return true;
    case COMMAND_COPY:
    case COMMAND_MOVE:
    case COMMAND_SORT:
    case COMMAND_SORT_RO: return false;
    default: break;
    }
    for (int i = 0; i < command->keyspec_count; i++)
        if (command->keys[i].find != KEYFIND_RANGE)
            return false;
    return command->keyspec_count != 0 && !(command->flags & CMD_NOSCRIPT) &&
           !(command_has(command, TRAIT_FOLLOWS_LINKS) && command_has_type(command)) &&
           (command->scope == SCOPE_KEY || command->scope == SCOPE_SPLIT || command->scope == SCOPE_LEND);
}

/* True for a literal whose value is its text. */
static bool is_plain_literal(struct script_value value) {
    for (size_t i = 0; i < value.text.len; i++)
        if (value.text.ptr[i] == '\\' || value.text.ptr[i] < ' ')
            return false;
    return value.kind == SCRIPT_VALUE_STRING;
}

/* True if the arguments of redis.call name a known command and have a key from KEYS at each of its key positions. A
 * container command such as OBJECT has no key specifications itself, so it passes only with a literal subcommand. */
static bool call_is_declared(struct script_keys *proof, const struct script_values *arguments) {
    if (!is_plain_literal(arguments->first[0]))
        return false;
    struct bytes words[2] = {arguments->first[0].text, arguments->first[1].text};
    const struct command *command =
        command_names_find(proof->names, is_plain_literal(arguments->first[1]) ? 2 : 1, words);
    if (!command || !command_is_plain(command))
        return false;
    proof->follows_links |= command_has(command, TRAIT_FOLLOWS_LINKS);
    bool adds = command->flags & (CMD_DENYOOM | CMD_GROWS);
    proof->adds |= adds;
    proof->multiplies |= (command->flags & CMD_AMPLIFIES) || (adds && proof->has_effects);
    proof->has_effects |= (command->flags & (CMD_WRITE | CMD_MAY_WRITE | CMD_MAY_REPLICATE)) != 0;
    for (int i = 0; i < command->keyspec_count; i++) {
        const struct command_keyspec *spec = &command->keys[i];
        for (size_t at = (size_t)spec->first; spec->last < 0 || at <= (size_t)spec->last;
             at += (size_t)spec->step) {
            if (!is_key_at(arguments, at))
                return false;
            if (at >= arguments->count)
                break; /* all later positions are alike */
        }
    }
    return true;
}

/* ---- expressions ---- */

struct script_value script_keys_global(struct script_keys *proof, struct bytes name) {
    for (size_t i = 0; i < COUNT_OF(known_globals); i++) {
        if (bytes_equal(name, bytes_cstr(known_globals[i].name))) {
            proof->doubts += known_globals[i].kind >= SCRIPT_VALUE_KEYS; /* I1 */
            return value_of(known_globals[i].kind);
        }
    }
    proof->doubts += !is_one_of(name, harmless_globals, COUNT_OF(harmless_globals));
    return value_of(SCRIPT_VALUE_OTHER);
}

struct script_value script_keys_field(struct script_keys *proof, struct script_value table,
                                      struct bytes name) {
    if (table.kind == SCRIPT_VALUE_CJSON)
        proof->doubts -= is_one_of(name, harmless_cjson_fields, COUNT_OF(harmless_cjson_fields));
    if (table.kind != SCRIPT_VALUE_REDIS)
        return value_of(SCRIPT_VALUE_OTHER);
    if (bytes_equal(name, BYTES_LIT("call")) || bytes_equal(name, BYTES_LIT("pcall")))
        return value_of(SCRIPT_VALUE_CALL);
    proof->doubts -= is_one_of(name, harmless_redis_fields, COUNT_OF(harmless_redis_fields));
    return value_of(SCRIPT_VALUE_OTHER);
}

struct script_value script_keys_index(struct script_keys *proof, struct script_value table) {
    if (table.kind != SCRIPT_VALUE_KEYS)
        return value_of(SCRIPT_VALUE_OTHER);
    proof->doubts--;
    return value_of(SCRIPT_VALUE_KEY);
}

struct script_value script_keys_call(struct script_keys *proof, struct script_value function,
                                     const struct script_values *arguments) {
    struct script_value results = {.is_list = true};
    bool reads_keys = arguments->first[0].kind == SCRIPT_VALUE_KEYS;
    if (function.kind == SCRIPT_VALUE_CALL) {
        proof->doubts -= call_is_declared(proof, arguments);
    } else if (function.kind == SCRIPT_VALUE_UNPACK && reads_keys) {
        proof->doubts--;
        results.kind = SCRIPT_VALUE_KEY;
    } else if (function.kind == SCRIPT_VALUE_PAIRS && reads_keys) {
        results.kind = SCRIPT_VALUE_KEYS_ITERATOR; /* the results include the table */
    }
    return results;
}

void script_keys_member(struct script_keys *proof, struct bytes name) {
    proof->multiplies |= bytes_equal(name, BYTES_LIT("rep"));
}

void script_keys_length(struct script_keys *proof, struct script_value table) {
    proof->doubts -= table.kind == SCRIPT_VALUE_KEYS;
}

void script_keys_assign(struct script_keys *proof, struct script_value target) {
    proof->doubts += target.kind != SCRIPT_VALUE_OTHER; /* I2 */
}

enum script_proof script_keys_prove(struct bytes text, const struct command_names *names,
                                    bool *adds_little_out) {
    struct script_keys proof = {.names = names};
    bool holds = lua_translate_parse(text, &proof) && proof.doubts == 0;
    if (adds_little_out != NULL)
        *adds_little_out = holds && !(proof.adds && proof.multiplies);
    if (!holds)
        return SCRIPT_PROOF_NONE;
    return proof.follows_links ? SCRIPT_PROOF_WITHOUT_LINKS : SCRIPT_PROOF_FULL;
}
