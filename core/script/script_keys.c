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
 * runs with an undo log. Once rules are used, that also holds for RENAME.
 *
 * The sizes of values matter only in a script without loops and functions, which runs in source order. ARGV raises a
 * doubt about them, which only ARGV[...], #ARGV and unpack(ARGV, ...) remove. */
#include "core/script/script_keys.h"

#include "core/base/min_max.h"
#include "core/command/command_id.h"
#include "core/command/command_names.h"
#include "core/script/lua_translate.h"

enum { KEY_BITS = 64, SHORT_LITERAL_BYTES_MAX = 64 };

struct known_name {
    const char *name;
    enum script_value_kind kind;
    enum script_size_kind size;
};

static const struct known_name known_globals[] = {
    {"KEYS", .kind = SCRIPT_VALUE_KEYS},        {"redis", .kind = SCRIPT_VALUE_REDIS},
    {"server", .kind = SCRIPT_VALUE_REDIS},     {"unpack", .kind = SCRIPT_VALUE_UNPACK},
    {"ipairs", .kind = SCRIPT_VALUE_PAIRS},     {"pairs", .kind = SCRIPT_VALUE_PAIRS},
    {"cjson", .kind = SCRIPT_VALUE_CJSON},      {"ARGV", .size = SCRIPT_SIZE_ARGV},
    {"math", .size = SCRIPT_SIZE_MATH},         {"tonumber", .size = SCRIPT_SIZE_NUMERIC},
    {"tostring", .size = SCRIPT_SIZE_TOSTRING},
};

/* None of these can reach a global, or compile code. */
static const char *const harmless_globals[] = {
    "assert", "bit",    "cmsgpack", "error",  "next",  "pcall", "rawequal",
    "rawget", "select", "string",   "struct", "table", "type",  "xpcall",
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

/* ---- sizes ---- */

static constexpr struct script_size size_of_argument = {.kind = SCRIPT_SIZE_BOUNDED, .copies = 1};

static struct script_size size_sum(struct script_size a, struct script_size b) {
    if (a.kind != SCRIPT_SIZE_BOUNDED || b.kind != SCRIPT_SIZE_BOUNDED ||
        MAX_OF(a.copies + b.copies, a.pops + b.pops) >= SCRIPT_COPIES_UNBOUNDED)
        return (struct script_size){0};
    return (struct script_size){SCRIPT_SIZE_BOUNDED, (uint16_t)(a.copies + b.copies),
                                (uint16_t)(a.pops + b.pops)};
}

/* The additional copy stands for the few bytes of each side, which `s .. s` doubles too. */
struct script_size script_keys_join(struct script_size a, struct script_size b) {
    return size_sum(size_sum(a, b), size_of_argument);
}

struct script_value script_keys_literal(struct bytes text) {
    struct script_size size =
        text.len <= SHORT_LITERAL_BYTES_MAX ? SCRIPT_SIZE_SHORT : (struct script_size){0};
    return (struct script_value){.kind = SCRIPT_VALUE_STRING, .size = size, .text = text};
}

/* ---- lists ---- */

void script_keys_append(struct script_values *values, struct script_value value) {
    values->size = size_sum(values->count == 0 ? SCRIPT_SIZE_SHORT : values->size, value.size);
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
    bool is_key = has_value && is_key_at(values, position);
    return (struct script_value){.kind = is_key ? SCRIPT_VALUE_KEY : SCRIPT_VALUE_OTHER,
                                 .size = values->size};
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

/* Notes what a call adds, and gives the size of its reply. */
static struct script_size call_note_growth(struct script_keys *proof, const struct command *command,
                                           const struct script_values *arguments) {
    bool adds = command->flags & (CMD_DENYOOM | CMD_GROWS);
    bool has_effect = command->flags & (CMD_WRITE | CMD_MAY_WRITE | CMD_MAY_REPLICATE);
    if (adds && proof->has_effects) {
        struct script_size size = proof->size_doubts == 0 ? arguments->size : (struct script_size){0};
        if (size.copies != 0 && arguments->first[1].kind == SCRIPT_VALUE_KEY)
            size.copies--; /* a key is stored only once */
        proof->added = size_sum(proof->added, size);
    }
    proof->adds |= adds;
    proof->multiplies |= (command->flags & CMD_AMPLIFIES) != 0;
    proof->has_effects |= has_effect;
    proof->size_doubts += has_effect && !(command->flags & CMD_WRITE); /* no guard may begin after PFCOUNT */
    bool pops = command->id == COMMAND_LPOP || command->id == COMMAND_RPOP || command->id == COMMAND_SPOP;
    return (struct script_size){.kind = pops ? SCRIPT_SIZE_BOUNDED : SCRIPT_SIZE_UNKNOWN, .pops = pops};
}

/* True if the arguments of redis.call name a known command and have a key from KEYS at each of its key positions. A
 * container command such as OBJECT has no key specifications itself, so it passes only with a literal subcommand. */
static bool call_is_declared(struct script_keys *proof, const struct script_values *arguments,
                             struct script_size *reply_out) {
    if (!is_plain_literal(arguments->first[0]))
        return false;
    struct bytes words[2] = {arguments->first[0].text, arguments->first[1].text};
    const struct command *command =
        command_names_find(proof->names, is_plain_literal(arguments->first[1]) ? 2 : 1, words);
    if (!command || !command_is_plain(command))
        return false;
    proof->follows_links |= command_has(command, TRAIT_FOLLOWS_LINKS);
    *reply_out = call_note_growth(proof, command, arguments);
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
            proof->size_doubts += known_globals[i].size == SCRIPT_SIZE_ARGV;
            return (struct script_value){.kind = known_globals[i].kind, .size.kind = known_globals[i].size};
        }
    }
    proof->doubts += !is_one_of(name, harmless_globals, COUNT_OF(harmless_globals));
    return value_of(SCRIPT_VALUE_OTHER);
}

struct script_value script_keys_field(struct script_keys *proof, struct script_value table,
                                      struct bytes name) {
    if (table.size.kind == SCRIPT_SIZE_MATH)
        return (struct script_value){.size.kind = SCRIPT_SIZE_NUMERIC};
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
    if (table.size.kind == SCRIPT_SIZE_ARGV) {
        proof->size_doubts--;
        return (struct script_value){.size = size_of_argument};
    }
    if (table.kind != SCRIPT_VALUE_KEYS)
        return value_of(SCRIPT_VALUE_OTHER);
    proof->doubts--;
    return (struct script_value){.kind = SCRIPT_VALUE_KEY, .size = size_of_argument};
}

struct script_value script_keys_call(struct script_keys *proof, struct script_value function,
                                     const struct script_values *arguments) {
    struct script_value results = {.is_list = true};
    bool reads_keys = arguments->first[0].kind == SCRIPT_VALUE_KEYS;
    if (function.kind == SCRIPT_VALUE_CALL) {
        proof->doubts -= call_is_declared(proof, arguments, &results.size);
    } else if (function.kind == SCRIPT_VALUE_UNPACK && reads_keys) {
        proof->doubts--;
        results.kind = SCRIPT_VALUE_KEY;
        results.size = size_of_argument;
    } else if (function.kind == SCRIPT_VALUE_PAIRS && reads_keys) {
        results.kind = SCRIPT_VALUE_KEYS_ITERATOR; /* the results include the table */
    } else if (function.kind == SCRIPT_VALUE_UNPACK && arguments->first[0].size.kind == SCRIPT_SIZE_ARGV) {
        proof->size_doubts--;
        results.size = size_of_argument;
    } else if (function.size.kind == SCRIPT_SIZE_NUMERIC) {
        results.size = SCRIPT_SIZE_SHORT;
    } else if (function.size.kind == SCRIPT_SIZE_TOSTRING) {
        results.size = arguments->size;
    }
    return results;
}

void script_keys_member(struct script_keys *proof, struct bytes name) {
    proof->multiplies |= bytes_equal(name, BYTES_LIT("rep"));
}

void script_keys_length(struct script_keys *proof, struct script_value table) {
    proof->doubts -= table.kind == SCRIPT_VALUE_KEYS;
    proof->size_doubts -= table.size.kind == SCRIPT_SIZE_ARGV;
}

void script_keys_assign(struct script_keys *proof, struct script_value target, struct script_size size) {
    proof->doubts += target.kind != SCRIPT_VALUE_OTHER; /* I2 */
    /* No argument fits, because unpack(ARGV) counts as one copy, whatever its elements have been set to. */
    bool fits = size.kind == SCRIPT_SIZE_BOUNDED && size.copies == 0 && size.pops <= target.size.pops;
    proof->size_doubts += target.size.kind != SCRIPT_SIZE_UNKNOWN && !fits;
}

enum script_proof script_keys_prove(struct bytes text, const struct command_names *names,
                                    uint16_t *copies_out) {
    struct script_keys proof = {.names = names, .added = SCRIPT_SIZE_SHORT};
    bool holds = lua_translate_parse(text, &proof) && proof.doubts == 0;
    bool is_bounded = holds && !(proof.adds && proof.multiplies) && proof.added.kind == SCRIPT_SIZE_BOUNDED &&
                      proof.added.pops <= 1;
    if (copies_out != NULL)
        *copies_out = is_bounded ? proof.added.copies : SCRIPT_COPIES_UNBOUNDED;
    if (!holds)
        return SCRIPT_PROOF_NONE;
    return proof.follows_links ? SCRIPT_PROOF_WITHOUT_LINKS : SCRIPT_PROOF_FULL;
}
