/* prefix_finder.c: builds a prefix_tree level by level, so that a full tree lacks only details.
 *
 * All sampled keys descend together. For each form of their next segment, the most specific first, the finder makes two
 * sweeps over the keys that have not moved yet. The first tallies the keys and bytes that want each edge. The second
 * moves a key along its edge if the tally justifies a node (deserves_node). Every key may take the last form, a star.
 * A stem also takes keys that want a longer stem or none, so its node is added in the first sweep.
 *
 *   I1  The keys are in order of priority, the highest first. So the order of the nodes, and which of them a full tree
 *       lacks, does not depend on how the sample was collected.
 *
 * A word stays in a pattern if enough sampled keys share it, or if its keys have many bytes, and otherwise becomes a
 * star. Numbers and hashes need a large share of the keys that have come this far. Where many keys have rare words, the
 * place holds identifiers, and a large key is just one more of them. The shortest stem wins, because a random
 * identifier may begin with letters. So `user1` and `username1` can share the group `user*`. The priorities' hash is
 * fixed, so a client can choose names that enter the sample; that changes the rows, but not their figures.
 *
 * A word in which a letter follows a digit never stays because of its bytes. Sizes can differ slightly with the number
 * of shards, because hashes share their field names within a shard, and so can a group near a threshold.
 *
 * So a large key with a name, such as `queue:default`, can have its own row, while numbered tenants usually share one.
 * The option PREFIX tells those apart, and shows small groups and keys without a convention, which end in the rest. */
#include "shards/server/prefixes/prefix_finder.h"

#include "core/base/mem.h"
#include "shards/server/prefixes/prefix_tree.h"

enum {
    SHARED_KEYS_MIN = 8, /* so many sampled keys make a word a convention */
    COMMON_DIVISOR = 8, /* an identifier, or a run of separators, needs this part of the keys of its parent */
    /* Fewer keys suffice for a word if they have the bytes of SHARED_KEYS_MIN average keys, within these parts of all
     * bytes. Among identifiers, they need the larger part. */
    HEAVY_DIVISOR_MAX = 256,
    HEAVY_DIVISOR_MIN = 32,
    FINDER_KEY_WORK = 60,
    FINDER_SKIP_WORK = 2,
};

enum finder_sweep { SWEEP_SORT, SWEEP_TALLY, SWEEP_MOVE };

struct finder_key {
    struct sampled_key *sampled; /* owned */
    float tally_bytes;           /* of the keys that want this key's edge, if it was the first of them */
    uint16_t tally_count;
    bool has_mixed_word; /* some key of the tally has: key_segment_is_mixed */
    uint16_t first;      /* the key that has the tally of this key's edge */
    uint16_t node;
    uint8_t at;    /* in the name: where its next segment begins */
    uint8_t level; /* the level at which the key moves next; LEVEL_ENDED: never */
};

enum { LEVEL_ENDED = UINT8_MAX };

struct prefix_finder {
    struct prefix_sample sample;
    struct prefix_tree *tree; /* NULL once it has been given */
    size_t bytes;
    double total_bytes, total_keys; /* estimated, of all keys */

    unsigned level; /* 0: the databases */
    enum key_segment_form form;
    enum finder_sweep sweep;
    unsigned next, count, moving_count; /* of `keys` */

    uint16_t node_keys[PREFIX_TREE_NODES_MAX]; /* the sampled keys that have reached each node */
    uint16_t
        rare_keys[PREFIX_TREE_NODES_MAX]; /* those whose next word is rare (rare_count), and not numbered */
    /* The edges of this sweep, with linear probing: 1 + the first key that wants each; 0: empty. */
    uint16_t tallies[2 * PREFIX_SAMPLE_KEYS];
    struct finder_key keys[]; /* I1 */
};

struct prefix_finder *prefix_finder_new(struct prefix_sample *sample, uint64_t seed) {
    size_t bytes = sizeof(struct prefix_finder) + sample->heap.count * sizeof(struct finder_key);
    struct prefix_finder *finder = mem_zalloc(bytes);
    finder->bytes = bytes + sample->bytes;
    finder->count = finder->moving_count = (unsigned)sample->heap.count;
    finder->sample = *sample;
    finder->tree = prefix_tree_new(seed);
    *sample = (struct prefix_sample){0};
    return finder;
}

size_t prefix_finder_bytes(const struct prefix_finder *finder) {
    return finder->bytes + (finder->tree != NULL ? prefix_tree_bytes(finder->tree) : 0);
}

void prefix_finder_free(struct prefix_finder *finder) {
    if (finder == NULL)
        return;
    for (unsigned i = 0; i < finder->count; i++)
        mem_free(finder->keys[i].sampled);
    prefix_candidates_deinit(&finder->sample.heap);
    if (finder->tree != NULL)
        prefix_tree_free(finder->tree);
    mem_free(finder);
}

/* The bytes of all the keys that a sampled key stands for. */
static double estimated_bytes(const struct prefix_finder *finder, const struct sampled_key *key) {
    return MAX_OF((double)key->bytes, finder->sample.threshold);
}

static void sort_next_key(struct prefix_finder *finder) {
    struct sampled_key *key = prefix_sample_pop(&finder->sample);
    finder->keys[finder->sample.heap.count].sampled = key; /* I1 */
    finder->total_bytes += estimated_bytes(finder, key);
    finder->total_keys += estimated_bytes(finder, key) / (double)key->bytes;
}

static struct key_segment segment_of(const struct finder_key *key) {
    return key_segment_at(bytes_of(key->sampled->name, key->sampled->name_len), key->at);
}

/* Outputs the edge that the key wants in this sweep. False if its segment lacks the form. */
static bool wanted_edge(const struct prefix_finder *finder, const struct finder_key *key,
                        struct prefix_edge *edge_out) {
    struct key_segment segment = segment_of(key);
    *edge_out = (struct prefix_edge){key->node, finder->form, bytes_of(&key->sampled->db, sizeof(int))};
    return finder->level == 0 ? finder->form == KEY_SEGMENT_WORD
                              : key_segment_text(&segment, finder->form, &edge_out->text);
}

/* True if the keys of a tally are 1/COMMON_DIVISOR of `count`, or more. */
static bool is_common(const struct finder_key *first, unsigned count) {
    return first->tally_count * (unsigned)COMMON_DIVISOR >= count;
}

static bool is_heavy(const struct prefix_finder *finder, const struct finder_key *first) {
    double total = finder->total_bytes, usual = SHARED_KEYS_MIN * total / finder->total_keys;
    return (double)first->tally_bytes >= CLAMP(usual, total / HEAVY_DIVISOR_MAX, total / HEAVY_DIVISOR_MIN);
}

/* The number of keys in a tally if they are too few and too small for a node; otherwise 0. */
static unsigned rare_count(const struct prefix_finder *finder, const struct finder_key *first) {
    return first->tally_count < SHARED_KEYS_MIN && !is_heavy(finder, first) ? first->tally_count : 0;
}

/* True if the words after a node differ from key to key. Then any one of them is probably an identifier too. */
static bool has_identifiers(const struct prefix_finder *finder, unsigned node) {
    unsigned rare = finder->rare_keys[node];
    return rare >= SHARED_KEYS_MIN && rare * COMMON_DIVISOR >= finder->node_keys[node];
}

static bool deserves_word(const struct prefix_finder *finder, const struct finder_key *key,
                          const struct key_segment *segment) {
    const struct finder_key *first = &finder->keys[key->first];
    bool is_shared = first->tally_count >= SHARED_KEYS_MIN;
    bool is_among_identifiers = has_identifiers(finder, key->node);
    if (key_segment_is_identifier(segment) || (is_among_identifiers && key_segment_is_fragment(segment)))
        return is_shared && is_common(first, finder->node_keys[key->node]);
    if (is_shared)
        return true;
    if (is_among_identifiers)
        return (double)first->tally_bytes >= finder->total_bytes / HEAVY_DIVISOR_MIN &&
               key_segment_is_plain(segment);
    return is_heavy(finder, first) && !first->has_mixed_word && !key_segment_is_numbered(segment);
}

static bool deserves_stem(const struct prefix_finder *finder, const struct finder_key *key) {
    const struct finder_key *first = &finder->keys[key->first];
    bool is_shared = first->tally_count >= SHARED_KEYS_MIN;
    if (first->has_mixed_word) /* the last letters may belong to the identifier, as in `ida7f` and `idb3c` */
        return is_shared && is_common(first, finder->rare_keys[key->node]);
    return is_shared || (is_heavy(finder, first) && !has_identifiers(finder, key->node));
}

static bool deserves_node(const struct prefix_finder *finder, const struct finder_key *key,
                          const struct key_segment *segment) {
    const struct finder_key *first = &finder->keys[key->first];
    if (finder->level == 0)
        return rare_count(finder, first) == 0;
    switch (finder->form) {
    case KEY_SEGMENT_WORD: return deserves_word(finder, key, segment);
    case KEY_SEGMENT_STEM: return deserves_stem(finder, key);
    case KEY_SEGMENT_LEAD: /* in `token:/Zm9v`, the slash belongs to the identifier */
        return is_common(first, finder->node_keys[key->node]);
    case KEY_SEGMENT_ANY: break;
    }
    return true;
}

/* Returns the key that has the tally of the edge. If there is none, `key` begins one. */
static struct finder_key *find_tally(struct prefix_finder *finder, struct finder_key *key,
                                     const struct prefix_edge *edge) {
    struct prefix_edge other;
    size_t slot = prefix_tree_hash(finder->tree, edge) % COUNT_OF(finder->tallies);
    while (finder->tallies[slot] != 0 &&
           !(wanted_edge(finder, &finder->keys[finder->tallies[slot] - 1], &other) &&
             prefix_edge_is_same(edge, &other)))
        slot = (slot + 1) % COUNT_OF(finder->tallies);
    if (finder->tallies[slot] == 0) {
        finder->tallies[slot] = (uint16_t)(key - finder->keys + 1);
        key->tally_count = 0;
        key->tally_bytes = 0;
        key->has_mixed_word = false;
    }
    key->first = finder->tallies[slot] - 1;
    return &finder->keys[key->first];
}

static void tally_key(struct prefix_finder *finder, struct finder_key *key) {
    struct prefix_edge edge;
    if (!wanted_edge(finder, key, &edge))
        return;
    struct key_segment segment = segment_of(key);
    struct finder_key *first = find_tally(finder, key, &edge);
    unsigned rare_before = rare_count(finder, first);
    first->tally_count++;
    first->tally_bytes += (float)estimated_bytes(finder, key->sampled);
    first->has_mixed_word |= key_segment_is_mixed(&segment);
    uint16_t *rare = &finder->rare_keys[key->node];
    if (finder->level != 0 && finder->form == KEY_SEGMENT_WORD && !key_segment_is_numbered(&segment))
        *rare = (uint16_t)(*rare - rare_before + rare_count(finder, first));
    if (finder->form == KEY_SEGMENT_STEM && deserves_node(finder, key, &segment) &&
        prefix_tree_find_stem(finder->tree, key->node, &segment) == PREFIX_TREE_ROOT)
        (void)prefix_tree_put(finder->tree, &edge);
}

/* The node to which the key moves in this sweep, or PREFIX_TREE_ROOT. */
static unsigned next_node(struct prefix_finder *finder, const struct finder_key *key,
                          const struct key_segment *segment) {
    if (finder->form == KEY_SEGMENT_STEM)
        return prefix_tree_find_stem(finder->tree, key->node, segment);
    struct prefix_edge edge;
    return wanted_edge(finder, key, &edge) && deserves_node(finder, key, segment)
               ? prefix_tree_put(finder->tree, &edge)
               : PREFIX_TREE_ROOT;
}

static void end_key(struct prefix_finder *finder, struct finder_key *key, bool is_open) {
    prefix_tree_mark_end(finder->tree, key->node, is_open);
    key->level = LEVEL_ENDED;
    finder->moving_count--;
}

static void move_key(struct prefix_finder *finder, struct finder_key *key) {
    struct key_segment segment = segment_of(key);
    unsigned node = next_node(finder, key, &segment);
    if (node == PREFIX_TREE_ROOT) {
        if (finder->form == KEY_SEGMENT_ANY) /* the tree is full, or the database is too small */
            end_key(finder, key, true);
        return;
    }
    finder->node_keys[node]++;
    key->node = (uint16_t)node;
    if (key->level++ != 0)
        key->at += (uint8_t)key_segment_len(&segment, finder->form);
    if (key->at == key->sampled->name_len)
        end_key(finder, key, false);
}

static void begin_next_sweep(struct prefix_finder *finder) {
    if (finder->sweep == SWEEP_MOVE) {
        finder->form = (enum key_segment_form)((finder->form + 1) % KEY_SEGMENT_FORM_COUNT);
        finder->level += finder->form == KEY_SEGMENT_WORD;
        memset(finder->tallies, 0, sizeof finder->tallies);
    }
    finder->sweep = finder->sweep == SWEEP_TALLY ? SWEEP_MOVE : SWEEP_TALLY;
    finder->next = 0;
}

struct prefix_groups *prefix_finder_step(struct prefix_finder *finder, struct budget *budget) {
    while (finder->moving_count != 0) {
        if (finder->next == finder->count)
            begin_next_sweep(finder);
        struct finder_key *key = &finder->keys[finder->next++];
        bool is_due = key->level == finder->level;
        if (finder->sweep == SWEEP_SORT)
            sort_next_key(finder);
        else if (is_due)
            (finder->sweep == SWEEP_TALLY ? tally_key : move_key)(finder, key);
        if (!budget_spend(budget, is_due ? FINDER_KEY_WORK : FINDER_SKIP_WORK))
            return NULL;
    }
    struct prefix_groups *groups = prefix_tree_finish(finder->tree);
    finder->tree = NULL;
    return groups;
}
