/* command.c: the command table, lookup by name, and key extraction.
 *
 * Every request needs a case-insensitive name lookup, with a budget of about ten nanoseconds. `table` is
 * commands.def expanded into constant data and indexed by id. Top-level names are found through command_index, an
 * open-addressing table generated at build time (command_index_gen.c) to avoid mutable global state. Containers have
 * few subcommands, so those are searched linearly.
 *
 *   I1  table[id].id == id; row 0 is unused.
 *   I2  The subcommands of a container are exactly the rows that directly follow it and name it as parent.
 *   I3  Every top-level command is reachable in command_index by linear probing from its hash.
 *
 * Key positions come only from the key specifications. Where the kind of access depends on the arguments (SET,
 * BITFIELD), the specification has KEY_VARIABLE_FLAGS and exact_flags resolves it.
 *
 * Cost: a typical lookup reads two machine words of the name, one index slot and one row.
 *
 * A row's `flags` are those that Redis defines and COMMAND prints, and that word is nearly full, so Basalt's own facts
 * are `traits`. The last columns are named, because each positional one would add a zero to every row. */
#include "core/command/command.h"

#include "command_index.inc"
#include "core/base/mem.h"
#include "core/base/num.h"
#include "core/command/command_category.h"
#include "core/command/command_hash.h"
#include "core/command/command_id.h"

/* Expand the `keys` column of commands.def into initializers of struct command. */
#define NO_KEYS .keyspec_count = 0
#define KEYS__RANGE(first_, last_, step_, flags_)                                                            \
    {.first = first_, .last = last_, .step = step_, .flags = flags_, .find = KEYFIND_RANGE}
#define KEYS__COUNTED(numkeys_, first_, step_, flags_)                                                       \
    {.first = first_, .step = step_, .numkeys = numkeys_, .flags = flags_, .find = KEYFIND_NUMKEYS}
#define KEYS__WORD(word_, from_, flags_, find_)                                                              \
    {.first = from_, .step = 1, .flags = flags_, .find = find_, .word = word_}

#define KEYS(first_, last_, step_, flags_)                                                                   \
    .keyspec_count = 1, .keys = {KEYS__RANGE(first_, last_, step_, flags_)}
#define KEYS2(first1, last1, step1, flags1, first2, last2, step2, flags2)                                    \
    .keyspec_count = 2,                                                                                      \
    .keys = {KEYS__RANGE(first1, last1, step1, flags1), KEYS__RANGE(first2, last2, step2, flags2)}
#define NUMKEYS(numkeys_, first_, step_, flags_)                                                             \
    .keyspec_count = 1, .keys = {KEYS__COUNTED(numkeys_, first_, step_, flags_)}
#define KEYS_NUMKEYS(first1, last1, step1, flags1, numkeys2, first2, step2, flags2)                          \
    .keyspec_count = 2,                                                                                      \
    .keys = {KEYS__RANGE(first1, last1, step1, flags1), KEYS__COUNTED(numkeys2, first2, step2, flags2)}
#define KEYS_OPTION(first1, last1, step1, flags1, word2, from2, flags2)                                      \
    .keyspec_count = 2,                                                                                      \
    .keys = {KEYS__RANGE(first1, last1, step1, flags1), KEYS__WORD(word2, from2, flags2, KEYFIND_OPTION)}
#define KEYS_OPTION2(first1, last1, step1, flags1, word2, from2, flags2, word3, from3, flags3)               \
    .keyspec_count = 3,                                                                                      \
    .keys = {KEYS__RANGE(first1, last1, step1, flags1), KEYS__WORD(word2, from2, flags2, KEYFIND_OPTION),    \
             KEYS__WORD(word3, from3, flags3, KEYFIND_OPTION)}
#define MIGRATE_KEYS(flags_)                                                                                 \
    .keyspec_count = 2,                                                                                      \
    .keys = {KEYS__RANGE(3, 3, 1, flags_), KEYS__WORD("KEYS", -2, flags_ | KEY_INCOMPLETE, KEYFIND_MIGRATE)}
#define STREAMS(word_, from_, flags_)                                                                        \
    .keyspec_count = 1, .keys = {KEYS__WORD(word_, from_, flags_, KEYFIND_STREAMS)}

/* A subcommand's name is its full name minus "parent|". The parent's ID has the same length as its name. The
 * variable arguments are the summary and the optional columns. */
#define COMMAND(id_, name_, handler_, arity_, flags_, scope_, merge_, group_, keys_, since_, complexity_,    \
                ...)                                                                                         \
    [COMMAND_##id_] = {.name = name_,                                                                        \
                       .fullname = name_,                                                                    \
                       .name_len = sizeof(name_) - 1,                                                        \
                       .since = since_,                                                                      \
                       .complexity = complexity_,                                                            \
                       .summary = __VA_ARGS__,                                                               \
                       .flags = flags_,                                                                      \
                       .arity = arity_,                                                                      \
                       .id = COMMAND_##id_,                                                                  \
                       .parent = COMMAND_NONE,                                                               \
                       .scope = scope_,                                                                      \
                       .merge = merge_,                                                                      \
                       .group = group_,                                                                      \
                       keys_},
#define SUBCOMMAND(parent_, id_, name_, handler_, arity_, flags_, scope_, merge_, group_, keys_, since_,     \
                   complexity_, ...)                                                                         \
    [COMMAND_##parent_##_##id_] = {.name = &name_[sizeof(#parent_)],                                         \
                                   .fullname = name_,                                                        \
                                   .name_len = sizeof(name_) - 1 - sizeof(#parent_),                         \
                                   .since = since_,                                                          \
                                   .complexity = complexity_,                                                \
                                   .summary = __VA_ARGS__,                                                   \
                                   .flags = flags_,                                                          \
                                   .arity = arity_,                                                          \
                                   .id = COMMAND_##parent_##_##id_,                                          \
                                   .parent = COMMAND_##parent_,                                              \
                                   .scope = scope_,                                                          \
                                   .merge = merge_,                                                          \
                                   .group = group_,                                                          \
                                   keys_},

static const struct command table[COMMAND_COUNT] = {
#include "core/command/commands.def"
};
#undef NO_KEYS
#undef KEYS__RANGE
#undef KEYS__COUNTED
#undef KEYS__WORD
#undef KEYS
#undef KEYS2
#undef NUMKEYS
#undef KEYS_NUMKEYS
#undef KEYS_OPTION
#undef KEYS_OPTION2
#undef MIGRATE_KEYS
#undef STREAMS
#undef COMMAND
#undef SUBCOMMAND

const uint16_t command_id_end = COMMAND_COUNT;
static_assert((int)COMMAND_COUNT <= (int)COMMAND_IDS_MAX, "raise COMMAND_IDS_MAX");

const struct command *command_get(unsigned id) {
    must(id > COMMAND_NONE && id < COMMAND_COUNT);
    dcheck(table[id].id == id); /* I1 */
    return &table[id];
}

/* Compares eight bytes case-insensitively. `own` comes from a lower-case command name, whose letters are the bytes
 * with bits 5 and 6 set. `text` may differ only in bit 5 of those bytes. */
static inline bool is_word_equal(uint64_t own, uint64_t text) {
    uint64_t letters = own & own >> 1 & COMMAND_HASH_FOLD;
    return ((own ^ text) & ~letters) == 0;
}

static inline bool is_named(const struct command *c, struct bytes name, struct command_words words) {
    if (name.len != c->name_len)
        return false;
    struct bytes own = bytes_of(c->name, name.len);
    struct command_words own_words = command_words(own);
    if (!is_word_equal(own_words.head, words.head) || !is_word_equal(own_words.tail, words.tail))
        return false;
    return LIKELY(own.len <= COMMAND_WORDS_MAX) || bytes_equal_nocase(own, name);
}

static inline const struct command *find_top(struct bytes name) {
    struct command_words words = command_words(name);
    size_t at = command_hash(words, name.len) & (COMMAND_INDEX_SIZE - 1);
    for (; command_index[at] != COMMAND_NONE; at = (at + 1) & (COMMAND_INDEX_SIZE - 1)) { /* I3 */
        const struct command *c = &table[command_index[at]];
        dcheck(c->parent == COMMAND_NONE);
        if (LIKELY(is_named(c, name, words)))
            return c;
    }
    return NULL;
}

const struct command *command_sub_next(const struct command *container, const struct command *previous) {
    size_t at = (previous == NULL ? container->id : previous->id) + (size_t)1;
    return at < COMMAND_COUNT && table[at].parent == container->id ? &table[at] : NULL; /* I2 */
}

bool command_is_container(const struct command *command) {
    const struct command *sub = command_sub_next(command, NULL);
    return sub != NULL && !(sub->flags & CMD_INTERNAL);
}

const struct command *command_visible(const struct command *row) {
    return UNLIKELY(row->flags & CMD_INTERNAL) && row->parent != COMMAND_NONE ? &table[row->parent] : row;
}

ATTR_NOINLINE static const struct command *find_sub(const struct command *container, struct bytes name) {
    struct command_words words = command_words(name);
    const struct command *sub = NULL;
    while ((sub = command_sub_next(container, sub)) != NULL) {
        if (is_named(sub, name, words))
            return sub;
    }
    return NULL;
}

const struct command *command_find(int argc, const struct bytes *argv) {
    const struct command *c = find_top(argv[0]);
    if (UNLIKELY(c == NULL || (c->flags & CMD_ONLY_SENTINEL)))
        return NULL;
    if (argc < 2 || command_sub_next(c, NULL) == NULL)
        return c;
    const struct command *sub = find_sub(c, argv[1]);
    return sub != NULL || command_is_container(c) ? sub : c;
}

const struct command *command_find_name(struct bytes name) {
    const char *bar = name.len == 0 ? NULL : memchr(name.ptr, '|', name.len);
    if (bar == NULL)
        return find_top(name);
    size_t parent_len = (size_t)(bar - name.ptr);
    const struct command *parent = find_top(bytes_of(name.ptr, parent_len));
    return parent == NULL ? NULL : find_sub(parent, bytes_of(bar + 1, name.len - parent_len - 1));
}

bool command_is_available(const struct command *c, bool is_sentinel) {
    uint32_t flags = c->parent == COMMAND_NONE ? c->flags : table[c->parent].flags;
    if (c->id == COMMAND_CLIENT_NO_TOUCH) /* the only subcommand that a Redis 8.8 sentinel lacks */
        return !is_sentinel;
    return is_sentinel ? (flags & (CMD_SENTINEL | CMD_ONLY_SENTINEL)) != 0 : !(flags & CMD_ONLY_SENTINEL);
}

/* ---- keys ---- */

void command_keys_init(struct command_keys *keys) {
    keys->count = 0;
    keys->index = keys->inline_index;
    keys->flags = keys->inline_flags;
    keys->cap = (int)COUNT_OF(keys->inline_index);
}

void command_keys_deinit(struct command_keys *keys) {
    if (keys->index != keys->inline_index) {
        mem_free(keys->index);
        mem_free(keys->flags);
    }
    command_keys_init(keys);
}

static void keys_reserve(struct command_keys *keys, int cap) {
    if (cap <= keys->cap)
        return;
    int *index = mem_alloc((size_t)cap * sizeof(*index));
    uint16_t *flags = mem_alloc((size_t)cap * sizeof(*flags));
    memcpy(index, keys->index, (size_t)keys->count * sizeof(*index));
    memcpy(flags, keys->flags, (size_t)keys->count * sizeof(*flags));
    int count = keys->count;
    command_keys_deinit(keys);
    keys->count = count;
    keys->index = index;
    keys->flags = flags;
    keys->cap = cap;
}

/* The argv indexes that one key specification selects. */
struct key_range {
    int first;
    int last; /* less than `first` if there are no keys */
    int step;
};

static bool find_range(const struct command_keyspec *spec, int argc, struct key_range *range) {
    range->last = spec->last >= 0 ? spec->last : argc + spec->last;
    bool is_complete = spec->last >= 0 || (range->last + 1 - spec->first) % spec->step == 0; /* MSET k v k */
    bool is_empty = spec->last == -1 && spec->first == argc; /* empty key list: PFMERGE k */
    return is_empty ||
           (spec->first < argc && range->last < argc && range->last >= spec->first && is_complete);
}

static bool find_numkeys(const struct command_keyspec *spec, int argc, const struct bytes *argv,
                         struct key_range *range) {
    int64_t count;
    if (spec->numkeys >= argc || !num_parse_int(argv[spec->numkeys], &count) || count < 0 || count > argc)
        return false;
    int64_t last = spec->first + (count - 1) * spec->step;
    range->last = count == 0 ? spec->first - 1 : (int)last;
    return range->last < argc;
}

/* Returns the number of values of a SORT, GEORADIUS or XREAD option. The keyword search skips them, so that a key,
 * pattern or group named like a keyword is not mistaken for one. */
static int option_args(struct bytes word) {
    static const struct {
        const char *word;
        int count;
    } options[] = {{"store", 1}, {"storedist", 1}, {"by", 1},    {"get", 1},  {"limit", 2},
                   {"count", 1}, {"group", 2},     {"block", 1}, {"claim", 1}};
    for (size_t i = 0; i < COUNT_OF(options); i++)
        if (bytes_is_word(word, options[i].word))
            return options[i].count;
    return 0;
}

/* Finds the key after the last occurrence of the keyword. A missing keyword yields no key and is not an error. */
static void find_option(const struct command_keyspec *spec, int argc, const struct bytes *argv,
                        struct key_range *range) {
    *range = (struct key_range){.first = 0, .last = -1, .step = 1};
    for (int i = spec->first; i + 1 < argc; i += 1 + option_args(argv[i])) {
        if (bytes_is_word(argv[i], spec->word))
            *range = (struct key_range){.first = i + 1, .last = i + 1, .step = 1};
    }
}

static bool find_streams(const struct command_keyspec *spec, int argc, const struct bytes *argv,
                         struct key_range *range) {
    for (int i = 1; i + 1 < argc; i += 1 + option_args(argv[i])) {
        if (bytes_is_word(argv[i], spec->word)) {
            int rest = argc - i - 1;
            *range = (struct key_range){.first = i + 1, .last = i + rest / 2, .step = 1};
            return rest % 2 == 0;
        }
    }
    return false;
}

/* Finds the keys of MIGRATE. Its options start at argument 6. The values of AUTH and AUTH2 are skipped, because a
 * password may be the word KEYS. */
static bool find_migrate(int argc, const struct bytes *argv, struct key_range *range) {
    int i = 6;
    while (i < argc && !bytes_is_word(argv[i], "keys"))
        i += bytes_is_word(argv[i], "auth") ? 2 : bytes_is_word(argv[i], "auth2") ? 3 : 1;
    *range = i < argc ? (struct key_range){i + 1, argc - 1, 1} : (struct key_range){3, 3, 1};
    return i >= argc || argv[3].len == 0;
}

/* Returns false if the arguments do not match the specification. */
static bool spec_find(const struct command_keyspec *spec, int argc, const struct bytes *argv,
                      struct key_range *range_out) {
    *range_out = (struct key_range){.first = spec->first, .step = spec->step};
    switch (spec->find) {
    case KEYFIND_RANGE: return find_range(spec, argc, range_out);
    case KEYFIND_NUMKEYS: return find_numkeys(spec, argc, argv, range_out);
    case KEYFIND_OPTION: find_option(spec, argc, argv, range_out); return true;
    case KEYFIND_MIGRATE: return find_migrate(argc, argv, range_out);
    case KEYFIND_STREAMS: return find_streams(spec, argc, argv, range_out);
    }
    return false;
}

static bool has_keyword(int argc, const struct bytes *argv, int from, const char *word) {
    for (int i = from; i < argc; i++) {
        if (bytes_is_word(argv[i], word))
            return true;
    }
    return false;
}

static bool has_comparison(int argc, const struct bytes *argv, int from) {
    return has_keyword(argc, argv, from, "ifeq") || has_keyword(argc, argv, from, "ifne") ||
           has_keyword(argc, argv, from, "ifdeq") || has_keyword(argc, argv, from, "ifdne");
}

static bool bitfield_only_reads(int argc, const struct bytes *argv) {
    int i = 2;
    while (i < argc) {
        if (bytes_is_word(argv[i], "get") && i + 2 < argc)
            i += 3;
        else if (bytes_is_word(argv[i], "overflow") && i + 1 < argc)
            i += 2;
        else
            return false;
    }
    return true;
}

bool command_path_is_query(struct bytes path) {
    char quote = 0;
    bool is_in_brackets = false;
    for (size_t i = 0; i < path.len; i++) {
        char c = path.ptr[i];
        if (quote != 0) {
            i += c == '\\';
            quote = c == quote ? 0 : quote;
        } else if (c == '"' || c == '\'') {
            quote = c;
        } else if (c == '[' || c == ']') {
            is_in_brackets = c == '[';
        } else if (c == '?' || c == '*' || (is_in_brackets && (c == ',' || c == ':')) ||
                   (c == '.' && i != 0 && path.ptr[i - 1] == '.')) {
            return true;
        }
    }
    return false;
}

static bool has_query(const struct command *c, int argc, const struct bytes *argv, struct key_range keys) {
    if (c->query == QUERY_IGNORE)
        return has_keyword(argc, argv, keys.last + 1, "ignore");
    for (int at = keys.first; at <= keys.last && at + 1 < argc; at += keys.step)
        if (command_path_is_query(argv[at + 1]))
            return true;
    return false;
}

/* Resolves KEY_VARIABLE_FLAGS for the given arguments. */
static uint16_t exact_flags(const struct command *c, int argc, const struct bytes *argv,
                            struct key_range keys, uint16_t flags) {
    if (c->query != QUERY_NONE && !has_query(c, argc, argv, keys))
        flags &= (uint16_t)~KEY_ACCESS;
    if (c->id == COMMAND_SET && has_keyword(argc, argv, 3, "get"))
        return KEY_RW | KEY_ACCESS | KEY_UPDATE;
    if (c->id == COMMAND_SET)
        return (has_comparison(argc, argv, 3) ? KEY_RW : KEY_OW) | KEY_UPDATE;
    if (c->id == COMMAND_DELEX)
        return (has_comparison(argc, argv, 2) ? KEY_RW : KEY_RM) | KEY_DELETE;
    if (c->id == COMMAND_BITFIELD) {
        return bitfield_only_reads(argc, argv) ? KEY_RO | KEY_ACCESS : KEY_RW | KEY_ACCESS | KEY_UPDATE;
    }
    return (uint16_t)(flags & ~KEY_VARIABLE_FLAGS);
}

static void keys_add_range(struct command_keys *keys, const struct key_range *range, uint16_t flags) {
    if (range->last < range->first)
        return;
    keys_reserve(keys, keys->count + (range->last - range->first) / range->step + 1);
    for (int i = range->first; i <= range->last; i += range->step) {
        keys->index[keys->count] = i;
        keys->flags[keys->count] = flags;
        keys->count++;
    }
}

bool command_keys_find(const struct command *c, int argc, const struct bytes *argv,
                       struct command_keys *keys) {
    keys->count = 0;
    struct key_range option = {.first = 0, .last = -1, .step = 1};
    uint16_t option_flags = 0;
    for (int s = 0; s < c->keyspec_count; s++) {
        const struct command_keyspec *spec = &c->keys[s];
        struct key_range range;
        if (!spec_find(spec, argc, argv, &range)) {
            keys->count = 0;
            return false;
        }
        uint16_t flags = spec->flags;
        if (UNLIKELY(flags & KEY_VARIABLE_FLAGS))
            flags = exact_flags(c, argc, argv, range, flags);
        if (UNLIKELY(spec->find == KEYFIND_MIGRATE)) {
            keys->count = 0;
            flags = c->keys[0].flags;
        }
        if (UNLIKELY(spec->find == KEYFIND_OPTION)) {
            if (range.first > option.first) {
                option = range;
                option_flags = flags;
            }
            continue;
        }
        keys_add_range(keys, &range, flags);
    }
    keys_add_range(keys, &option, option_flags);
    return true;
}

bool command_keys_may_block(const struct command *command, int argc, const struct bytes *argv) {
    if (!(command->flags & CMD_BLOCKING) || command->keyspec_count == 0)
        return false;
    if (command->keys[0].find != KEYFIND_STREAMS)
        return true;
    for (int i = 1; i < argc; i++)
        if (bytes_is_word(argv[i], "block"))
            return true;
    return false;
}

/* ---- group names ---- */

const char *command_group_name(enum command_group group) {
    static const char *const names[GROUP_COUNT] = {
#define TYPE(id, prefix, name, group, ...) [GROUP_##id] = group,
#define MODULE_TYPE(id, ...)               [GROUP_##id] = "module",
#include "core/types/types.def"
        [GROUP_BITMAP] = "bitmap",
        [GROUP_GENERIC] = "generic",
        [GROUP_CONNECTION] = "connection",
        [GROUP_SERVER] = "server",
        [GROUP_GEO] = "geo",
        [GROUP_HYPERLOGLOG] = "hyperloglog",
        [GROUP_PUBSUB] = "pubsub",
        [GROUP_SCRIPTING] = "scripting",
        [GROUP_TRANSACTIONS] = "transactions",
        [GROUP_CLUSTER] = "cluster",
        [GROUP_SENTINEL] = "sentinel",
        [GROUP_SEARCH] = "module",
    };
    return names[group];
}
