/* repl_deps.c: encodes dependencies, and keeps them undecoded until a replica has to cut its streams. */
#include "cluster/replication/repl_deps.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/pack.h"

enum { DEPS_KEEP_BYTES = 4096, DEPS_DIGIT_BITS = 7, DEPS_MORE = 1 << DEPS_DIGIT_BITS };

static_assert(SHARDS_MAX <= UINT8_MAX + 1, "the index of a stream is one byte");

/* ---- the primary ---- */

void repl_deps_writer_init(struct repl_deps_writer *writer, unsigned count) {
    *writer = (struct repl_deps_writer){.count = count, .named = mem_zalloc(count * sizeof *writer->named)};
}

void repl_deps_writer_deinit(struct repl_deps_writer *writer) {
    mem_free(writer->named);
    *writer = (struct repl_deps_writer){};
}

static char *deps_write_growth(char *to, uint64_t growth) {
    for (; growth >= DEPS_MORE; growth >>= DEPS_DIGIT_BITS)
        *to++ = (char)(growth | DEPS_MORE);
    *to++ = (char)growth;
    return to;
}

struct bytes repl_deps_encode(struct repl_deps_writer *writer, uint64_t round, const uint64_t *positions,
                              char room[static REPL_DEPS_BYTES_MAX]) {
    bool is_first = round != writer->round;
    if (is_first) /* a replica forgets the frames of the rounds that it has applied */
        memset(writer->named, 0, writer->count * sizeof *writer->named);
    writer->round = round;
    char *at = room;
    *at++ = (char)is_first;
    for (unsigned i = 0; i < writer->count; i++) {
        dcheck(positions[i] >= writer->named[i]);
        if (positions[i] == writer->named[i])
            continue;
        *at++ = (char)i;
        at = deps_write_growth(at, positions[i] - writer->named[i]);
        writer->named[i] = positions[i];
    }
    return at == room + 1 ? BYTES_NONE : bytes_of(room, (size_t)(at - room));
}

/* ---- the replica ---- */

struct deps_entry {
    uint64_t position;
    struct bytes deps;
};

static bool deps_take_entry(struct pack_reader *in, struct deps_entry *entry_out) {
    *entry_out = (struct deps_entry){};
    if (in->rest.len == 0)
        return false;
    entry_out->position = pack_take_u64(in);
    entry_out->deps = pack_take_bytes(in, pack_take_u32(in));
    return !in->has_failed;
}

void repl_deps_list_deinit(struct repl_deps_list *list) {
    buf_deinit(&list->entries);
    *list = (struct repl_deps_list){};
}

void repl_deps_add(struct repl_deps_list *list, uint64_t position, struct bytes deps) {
    if (deps.len == 0)
        return;
    pack_put_u64(&list->entries, position);
    pack_put_text(&list->entries, deps);
}

bool repl_deps_add_entries(struct repl_deps_list *list, struct bytes entries) {
    struct pack_reader in = {.rest = entries};
    for (struct deps_entry entry; deps_take_entry(&in, &entry);)
        continue;
    if (!in.has_failed)
        buf_put_bytes(&list->entries, entries);
    return !in.has_failed;
}

static struct bytes deps_from(const struct repl_deps_list *list, size_t at) {
    return at == list->entries.len ? BYTES_LIT("") : bytes_after(buf_bytes(&list->entries), at);
}

void repl_deps_drop(struct repl_deps_list *list, uint64_t position) {
    struct pack_reader in = {.rest = repl_deps_get_all(list)};
    for (struct deps_entry entry; deps_take_entry(&in, &entry) && entry.position < position;)
        list->dropped = list->entries.len - in.rest.len;
    if (list->dropped <= list->entries.len / 2) /* moving the rest more often would take quadratic time */
        return;
    buf_consume(&list->entries, list->dropped);
    list->returned -= MIN_OF(list->dropped, list->returned);
    list->dropped = 0;
    if (list->entries.len == 0)
        buf_clear(&list->entries, DEPS_KEEP_BYTES);
}

struct bytes repl_deps_get_all(const struct repl_deps_list *list) {
    return deps_from(list, list->dropped);
}

struct bytes repl_deps_get_new(struct repl_deps_list *list) {
    struct bytes entries = deps_from(list, MAX_OF(list->dropped, list->returned));
    list->returned = list->entries.len;
    return entries;
}

static uint64_t deps_take_growth(struct pack_reader *in) {
    uint64_t growth = 0;
    for (unsigned shift = 0, digit = DEPS_MORE; (digit & DEPS_MORE) && pack_require(in, shift < 64);
         shift += DEPS_DIGIT_BITS) {
        digit = pack_take_u8(in);
        growth |= (uint64_t)(digit % DEPS_MORE) << shift;
    }
    return growth;
}

/* Advances `needed` by the dependencies. Returns false if they are malformed, or take it beyond `ends`. */
static bool deps_are_met(struct bytes deps, uint64_t *needed, const uint64_t *ends, unsigned count) {
    struct pack_reader in = {.rest = deps};
    if (pack_take_u8(&in) != 0)
        memset(needed, 0, count * sizeof *needed);
    while (in.rest.len != 0) {
        unsigned i = pack_take_u8(&in);
        uint64_t growth = deps_take_growth(&in);
        if (pack_require(&in, i < count && growth <= ends[i] - needed[i]))
            needed[i] += growth;
    }
    return !in.has_failed;
}

uint64_t repl_deps_find_unmet(struct bytes entries, uint64_t start, const uint64_t *ends, unsigned count) {
    uint64_t needed[SHARDS_MAX] = {};
    struct pack_reader in = {.rest = entries};
    for (struct deps_entry entry; deps_take_entry(&in, &entry);)
        if (entry.position >= start && !deps_are_met(entry.deps, needed, ends, count))
            return entry.position;
    return UINT64_MAX;
}
