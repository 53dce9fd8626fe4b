/* The index and the matcher: examples, and random documents, changes and queries against a naive scan. */
#include "core/base/heap.h"
#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/ds/glob.h"
#include "core/search/index/search_match.h"
#include "core/search/index/search_postings.h"
#include "core/types/json/json.h"
#include "core/value/hash.h"
#include "test/unit/core/search/index/search_fixture.h"
#include "test/unit/seed.h"

#include <criterion/criterion.h>
#include <math.h>

static struct outcome search(struct fixture *f, const char *text) {
    return run(f, prepare(f, parse(f, bytes_cstr(text), ""), "BM25STD"), NULL);
}

static void expect(struct fixture *f, const char *text, const char *ids) {
    struct outcome outcome = search(f, text);
    cr_expect_str_eq(outcome.ids, ids, "%s gives '%s'", text, outcome.ids);
}

static void expect_text(struct search_value value, const char *text) {
    char scratch[NUM_DOUBLE_SHORT_MAX];
    cr_expect(bytes_equal(search_value_text(value, scratch), bytes_cstr(text)), "%s", text);
}

static void expect_failures(struct fixture *f, const char *const *documents, size_t count) {
    for (size_t i = 0; i < count; i++) {
        uint64_t before = search_index_info(f->index).documents;
        put(f, 9, f->schema->is_json ? "{}" : "other|1");
        put(f, 9, documents[i]);
        struct search_index_info info = search_index_info(f->index);
        cr_assert(info.failures == i + 1 && info.documents == before, "%s", documents[i]);
        cr_assert(info.last_error.len > 0 && id_of(info.last_error_key) == 9);
    }
}

#define VECTOR "VECTOR FLAT 6 TYPE UINT8 DIM 2 DISTANCE_METRIC L2"

/* ---- examples ---- */

Test(search_index, scores_are_those_of_redis) {
    static const struct {
        const char *query, *scorer;
        double first, second;
    } cases[] = {
        {"cat", "BM25STD", 1.8934752374564265, 0.7069183168512362},
        {"@u:cat", "BM25STD", 1.8934752374564265, 0},
        {"@u:cat*", "BM25STD", 1.8934752374564265, 0},
        {"running", "BM25STD", 2.239945486969048, 0.7069183168512362},
        {"cat*=>{$weight:3}", "BM25STD", 5.68042571236928, 2.1207549505537084},
        {"@g:{x}", "BM25STD", 0.5594281775636014, 0.44643109841156065},
        {"@g:{x|y}", "BM25STD", 1.445276020801967, 0.44643109841156065},
        {"*", "BM25STD", 0.6390041452110872, 0.5099337750174258},
        {"@n:[1 2]", "BM25STD", 0, 0},
        {"dog ~eel", "BM25STD", 1.7528715837426767, 0.44643109841156065},
        {"\"cat dog\"", "BM25STD", 2.7604989779607374, 0},
        {"cat|eel", "BM25STD.TANH", 0.6010764089971796, 0.17491232745648913},
        {"cat|eel", "TFIDF", 2.5, 1},
        {"cat|eel", "TFIDF.DOCNORM", 1, 0.25},
        {"cat|eel", "BM25", 1.6090323646495464, 0.24271843929813972},
        {"cat|eel", "DISMAX", 4, 1},
        {"cat|eel", "DOCSCORE", 1, 0.5},
        {"dog @n:[2 2] @g:{x} -fox", "TFIDF", 0, 0.8333333333333334},
    };
    struct fixture f = open_index("i SCORE_FIELD s SCHEMA t TEXT INDEXEMPTY u TEXT WEIGHT 2.5 w TEXT WEIGHT "
                                  "0.4 NOSTEM g TAG n NUMERIC");
    put(&f, 0, "t|running the runs cat|u|cat dog|w|cat eel running|g|x,y,x|n|1");
    put(&f, 1, "t|run dog catalog cats|g|x|n|2|s|0.5");
    put(&f, 2, "t||n|3");
    put(&f, 3, "u|runs fox fox");
    put(&f, 4, "g|xz");
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        double scores[5] = {0};
        run(&f, prepare(&f, parse(&f, bytes_cstr(cases[i].query), ""), cases[i].scorer), scores);
        /* The values are those of RediSearch 8.0, whose IDF for BM25STD has the precision of a float. */
        double error_max = strstr(cases[i].scorer, "BM25STD") != NULL ? 1e-6 : 1e-14;
        cr_expect(fabs(scores[0] - cases[i].first) + fabs(scores[1] - cases[i].second) < error_max,
                  "%s %s: %.17g %.17g", cases[i].query, cases[i].scorer, scores[0], scores[1]);
    }
    expect(&f, "@t:\"\"", "2");
    cr_expect_null(search_scorer_find(BYTES_LIT("HAMMING")));
    close_index(&f);
}

static void join_tag(void *out, struct bytes tag) {
    buf_printf(out, "<%.*s>", (int)tag.len, tag.ptr);
}

Test(search_index, hashes) {
    struct fixture f = open_index("i SCHEMA g TAG INDEXEMPTY SORTABLE c TAG CASESENSITIVE t TEXT SORTABLE "
                                  "UNF NOINDEX n NUMERIC p GEO v " VECTOR);
    put(&f, 0, "g| A , b,,a|c|Ab|t|Hello|n|-2.5|p|1, 2");
    put(&f, 1, "c|ab|n|-0");
    put(&f, 2, "{}");
    expect(&f, "*", "01");
    expect(&f, "@g:{\"\"} @c:{Ab} @p:[1 2 1 m] -hello", "0");
    expect(&f, "@n:[0 0]", "1");
    expect_text(search_index_sort_value(f.index, 0, 0), " a , b,,a");
    expect_text(search_index_sort_value(f.index, 0, 2), "Hello");
    expect_text(search_index_sort_value(f.index, 0, 3), "-2.5");
    cr_expect_eq(search_index_sort_value(f.index, 1, 0).kind, SEARCH_VALUE_ABSENT);
    struct buf tags = {0};
    search_index_visit_tags(f.index, 0, 0, join_tag, &tags);
    expect_text(search_value_of_string(buf_bytes(&tags)), "<a><b><>");
    buf_deinit(&tags);
    static const char *const bad[] = {"n|", "n|nan", "n|1 ", "p|1", "p|1,86", "v|abc"};
    expect_failures(&f, bad, COUNT_OF(bad));
    close_index(&f);
}

Test(search_index, json) {
    struct fixture f = open_index("i ON JSON SCHEMA $.t AS t TEXT $..g AS g TAG INDEXMISSING $.n AS n "
                                  "NUMERIC $.p AS p GEO $.v AS v " VECTOR " $.w[*] AS w " VECTOR);
    struct entry *entry = entry_of(
        "{\"t\":[\"red car\",null,\"blue\"],\"g\":true,\"n\":[7,1.5,7],\"v\":[3,4],\"w\":[[9,9],[1,0]]}");
    update(&f, 0, entry);
    put(&f, 1, "{\"g\":\"a,b\",\"o\":{\"g\":\"c\"},\"p\":[\"1,1\",\"5,5\"],\"v\":[1,1],\"w\":[2,2]}");
    put(&f, 2, "{\"g\":null,\"n\":[],\"v\":null}");
    put(&f, 3, "{}");
    expect(&f, "\"red car\" @g:{true} @n:[1 2] @n:[7 7]", "0");
    expect(&f, "(car blue)=>{$slop:98}", "");
    expect(&f, "(car blue)=>{$slop:99}", "0");
    expect(&f, "@g:{a\\,b} @g:{c} @p:[5 5 1 km]", "1");
    expect(&f, "ismissing(@g)", "3");
    expect(&f, "*=>[KNN 5 @v $v]", "10");
    expect(&f, "*=>[KNN 5 @w $v]", "01");
    expect(&f, "@g:{true}=>[KNN 1 @v $v]", "0");
    expect_text(search_document_get(&(struct search_loader){.document.entry = entry}, BYTES_NONE,
                                    f.schema->fields[2].path, SEARCH_JSON_FIRST_MATCH, &f.arena,
                                    BUDGET_FIXED(0)),
                "[7,1.5,7]");
    entry_free(entry);
    static const char *const bad[] = {"{\"t\":1}",        "{\"t\":[[\"a\"]]}", "{\"g\":{}}",
                                      "{\"n\":\"1\"}",    "{\"n\":true}",      "{\"v\":[1]}",
                                      "{\"v\":[1,\"a\"]}"};
    expect_failures(&f, bad, COUNT_OF(bad));
    close_index(&f);
}

Test(search_index, filter_and_expiry) {
    struct fixture f = open_index("i FILTER @none!=1||(@n>9&&@__key!='2') SCHEMA n NUMERIC g TAG");
    struct entry *entry = entry_set_expire(entry_of("n|10"), 200);
    must(hash_put(entry, &limits, BYTES_LIT("g"), BYTES_LIT("x"), 100) == HASH_ADDED);
    update(&f, 0, entry);
    put(&f, 1, "n|9");
    put(&f, 2, "n|10");
    expect(&f, "@g:{x}", "0");
    struct bytes key;
    for (f.now_ms = 100; f.now_ms <= 200; f.now_ms += 100) {
        expect(&f, "*", "0");
        cr_assert(!search_index_find_due(f.index, f.now_ms - 1, &key));
        cr_assert(search_index_find_due(f.index, f.now_ms, &key));
        search_index_check(f.index);
        search_index_update(f.index, key, keyhash_hash(key, SEED),
                            (struct search_document){.entry = entry, .now_ms = f.now_ms}, BUDGET_UNLIMITED);
        expect(&f, "@g:{x}", "");
    }
    cr_assert(!search_index_find_due(f.index, INT64_MAX, &key));
    cr_assert_eq(search_index_number_end(f.index), 0);
    entry_free(entry);
    close_index(&f);
}

Test(search_index, work_is_bounded) {
    enum { COUNT = 10000 };
    struct fixture f = open_index("i SCHEMA g TAG n NUMERIC t TEXT");
    struct buf text = {0};
    for (unsigned id = 0; id < COUNT; id++, text.len = 0) {
        buf_printf(&text, "g|id%u|n|%u%c", id, id * 7919 % COUNT, 0);
        put(&f, id, text.ptr);
    }
    cr_expect_lt(search(&f, "@n:[0 inf] @g:{id9000} -@g:{id1}").work, 3000);
    struct outcome outcome = search(&f, "@g:{id*}");
    cr_expect(outcome.count == COUNT && outcome.step_work_max < 5000);
    for (unsigned id = 0; id < 2000; id++)
        buf_printf(&text, "@g:{id%u}%c", id, id < 1999 ? '|' : 0);
    outcome = search(&f, text.ptr);
    cr_expect(outcome.count == 2000 && outcome.step_work_max < 5000);

    text.len = 0;
    buf_printf(&text, "n|1|t|");
    for (unsigned i = 0; i < 1000; i++)
        buf_printf(&text, "word%c", i < 999 ? ' ' : 0);
    int64_t work = put(&f, 0, text.ptr);
    text.ptr[2] = '2';
    cr_expect_lt(put(&f, 0, text.ptr), work / 10);
    cr_expect(search(&f, text.ptr + 6).has_failed);
    buf_deinit(&text);
    close_index(&f);
}

/* ---- postings ---- */

/* The numbers of a run differ by 37, 128, 237 or over 20,000, which gives codes of each length and with a zero byte. */
static struct search_posting posting_of(unsigned nth, unsigned run_length) {
    unsigned k = nth % run_length;
    return (struct search_posting){nth / run_length * UINT64_C(0x7000300050),
                                   k * 37 + k / 61 * 91 + k / 11 * 200 + k / 300 * 20000};
}

Test(search_postings, against_an_array) {
    struct rng rng;
    rng_init(&rng, test_seed());
    for (unsigned run_length = 1; run_length < 10 * KEYS_MAX; run_length *= 20) {
        struct search_postings set = {0};
        bool has[KEYS_MAX] = {0};
        size_t bytes = 0;
        for (unsigned round = 0; round < 9; round++) { /* in order in the first and the last */
            for (unsigned i = 0; i < KEYS_MAX; i++) {
                unsigned nth = round % 8 == 0 ? i : (unsigned)rng_below(&rng, KEYS_MAX);
                bool adds = round == 0 || (round % 4 != 0 && rng_below(&rng, 100) < (round < 5 ? 2 : 70));
                must((adds ? search_postings_add : search_postings_remove)(&set, posting_of(nth, run_length),
                                                                           &bytes) == (has[nth] != adds));
                has[nth] = adds;
            }
            cr_assert_eq(search_postings_check(&set), bytes);
            struct search_posting cursor = {0}, found[SEARCH_POSTINGS_READ_MAX];
            size_t count = 0, at = 0;
            for (unsigned nth = 0; nth < KEYS_MAX; nth++) {
                struct search_posting wanted = posting_of(nth, run_length);
                if (at == count) {
                    count = search_postings_read(&set, &cursor, found);
                    at = 0;
                }
                must(has[nth] ==
                     (at < count && found[at].value == wanted.value && found[at].number == wanted.number));
                at += has[nth];
            }
        }
        cr_assert_eq(bytes, 0);
    }
}

/* ---- the model ---- */

#define MODEL_SCHEMA "i SCHEMA t TEXT u TEXT NOSTEM WEIGHT 2 g TAG INDEXMISSING n NUMERIC p GEO v " VECTOR

struct twin {
    bool exists;
    char words[WORDS_MAX][12];
    unsigned title_count, word_count; /* in t; in t and u */
    char tags[2][12];
    unsigned tag_count;
    int number, lon;
    char vector[2];
    /* during a query */
    bool must_appear, has_appeared;
};

struct model {
    struct fixture f;
    struct rng rng;
    unsigned key_count;
    struct twin twins[KEYS_MAX];
};

static unsigned below(struct model *m, unsigned bound) {
    return (unsigned)rng_below(&m->rng, bound);
}

/* A stem and perhaps an "s". A few are common, and most are rare. */
static const char *random_word(struct model *m, char word[12]) {
    unsigned nth = below(m, below(m, 3) ? 4 : 2 * m->key_count);
    snprintf(word, 12, "wa%ut%s", nth % 100000, below(m, 3) ? "" : "s");
    return word;
}

static void put_twin(struct fixture *f, unsigned id, const struct twin *twin) {
    struct buf text = {0};
    buf_printf(&text, "n|%d|p|%d,0|v|%.2s|t|", twin->number, twin->lon, twin->vector);
    for (unsigned i = 0; i < twin->word_count; i++)
        buf_printf(&text, "%s%s", i == twin->title_count ? "|u|" : " ", twin->words[i]);
    for (unsigned i = 0; i < twin->tag_count; i++)
        buf_printf(&text, "%s%s", i == 0 ? "|g|" : ",", twin->tags[i]);
    buf_put_char(&text, 0);
    if (twin->exists)
        put(f, id, text.ptr);
    else
        update(f, id, NULL);
    buf_deinit(&text);
}

static void change(struct model *m, unsigned id) {
    struct twin *twin = &m->twins[id];
    unsigned parts = twin->exists ? below(m, 16) : 15;
    twin->exists = !twin->exists || below(m, 4) > 0;
    if (parts & 1) {
        twin->word_count = below(m, below(m, 4) ? 6 : WORDS_MAX);
        for (unsigned i = 0; i < twin->word_count; i++)
            random_word(m, twin->words[i]);
    }
    if (parts & 2)
        twin->title_count = below(m, twin->word_count + 1);
    if (parts & 4) {
        twin->tag_count = below(m, 3);
        for (unsigned i = 0; i < twin->tag_count; i++)
            random_word(m, twin->tags[i]);
    }
    if (parts & 8) {
        twin->number = (int)below(m, 200) - 100;
        twin->lon = (int)below(m, 20);
        for (unsigned i = 0; i < 2; i++)
            twin->vector[i] = (char)(1 + below(m, 100));
    }
    put_twin(&m->f, id, twin);
    (void)search_index_defrag_step(
        m->f.index, &(struct mem_defrag){.mode = MEM_DEFRAG_ALL, .budget = BUDGET_FIXED(1 + below(m, 2000))});
}

static void random_query(struct model *m, struct buf *out, unsigned depth) {
    static const char *const fields[] = {"", "", "@t:", "@u:"};
    char a[12], b[12], c[12];
    const char *field = fields[below(m, 4)];
    int n = (int)below(m, 100);
    unsigned kind = below(m, depth ? 22 : 11);
    random_word(m, a);
    random_word(m, b);
    random_word(m, c);
    buf_put_char(out, '(');
    if (kind < 2)
        buf_printf(out, "%s%s", field, a);
    else if (kind == 2)
        buf_printf(out, n % 2 ? "%s%.3s*" : "%s*%s", field, n % 2 ? a : a + 2);
    else if (kind == 3)
        buf_printf(out, "%s\"%s %s\"", field, a, b);
    else if (kind == 4)
        buf_printf(out, "(%s %s (%s|wa1*))=>{$slop:%d;$inorder:%s}", a, b, c, n % 3,
                   n % 2 ? "true" : "false");
    else if (kind < 7)
        buf_printf(out, n % 4 ? "@g:{%s}" : "@g:{%.3s*}", a);
    else if (kind == 7)
        buf_printf(out, "@n:[%d (%d]", n - 100, n - 100 + (int)below(m, 150));
    else if (kind == 8)
        buf_printf(out, "@p:[%d 0 300 km]", n % 20);
    else if (kind == 9)
        buf_printf(out, "ismissing(@g)");
    else if (kind == 10)
        buf_printf(out, "@v:[VECTOR_RANGE %d $v]", n * n);
    else if (kind < 14)
        buf_put_char(out, kind == 11 ? '~' : '-');
    for (int left = kind < 11 ? 0 : kind < 14 ? 1 : 2 + n % 2; left > 0; left--) {
        random_query(m, out, depth - 1);
        buf_put_char(out, left > 1 && kind % 2 ? '|' : ' ');
    }
    buf_put_char(out, ')');
}

static struct bytes stem_of(struct bytes word) {
    return bytes_of(word.ptr, word.len - (word.ptr[word.len - 1] == 's'));
}

static bool is_term(const struct search_node *node, const char *term, bool is_stemmed) {
    struct bytes text = node->term.text;
    if (node->term.pattern == SEARCH_PREFIX)
        return strncmp(term, text.ptr, text.len) == 0;
    if (node->term.pattern == SEARCH_STEMMED && is_stemmed)
        return bytes_equal(stem_of(text), stem_of(bytes_cstr(term)));
    if (node->term.pattern == SEARCH_STEMMED && (node->term.fields.bits[0] & 3) == 3 &&
        bytes_equal(stem_of(text), bytes_cstr(term)))
        return true;
    return glob_match(text, bytes_cstr(term), GLOB_CASE);
}

static bool is_word_at(const struct search_node *node, const struct twin *twin, unsigned at) {
    for (const struct search_node *child = node->first_child; child != NULL; child = child->next_sibling)
        if (is_word_at(child, twin, at))
            return true;
    bool is_title = at < twin->title_count;
    return node->kind == SEARCH_NODE_WORD && (node->term.fields.bits[0] >> !is_title & 1) &&
           is_term(node, twin->words[at], is_title);
}

/* Tries every position for `child` and its later siblings. `span` is the slop plus the children so far. */
static bool has_phrase(const struct twin *twin, const struct search_node *child, bool is_in_order, int min,
                       int max, int span) {
    if (child == NULL)
        return max > min && max - min < span;
    for (int at = is_in_order ? max + 1 : 0; at < (int)twin->word_count; at++)
        if (is_word_at(child, twin, (unsigned)at) &&
            has_phrase(twin, child->next_sibling, is_in_order, at < min ? at : min, at > max ? at : max,
                       span + 1))
            return true;
    return false;
}

static double distance_of(const struct twin *twin) {
    return twin->vector[0] * twin->vector[0] + twin->vector[1] * twin->vector[1];
}

static bool matches(const struct model *m, const struct search_query *query, const struct search_node *node,
                    unsigned id) {
    const struct twin *twin = &m->twins[id];
    bool any = false, all = true;
    if (!twin->exists)
        return false;
    for (const struct search_node *child = node->first_child; child != NULL; child = child->next_sibling) {
        bool is_match = matches(m, query, child, id);
        any |= is_match;
        all &= is_match;
    }
    switch (node->kind) {
    case SEARCH_NODE_NONE:
    case SEARCH_NODE_OR: break;
    case SEARCH_NODE_ALL:
    case SEARCH_NODE_OPTIONAL: return true;
    case SEARCH_NODE_AND:
        return all && (node->phrase.slop < 0 || has_phrase(twin, node->first_child, node->phrase.is_in_order,
                                                           WORDS_MAX, -1, node->phrase.slop));
    case SEARCH_NODE_NOT: return !any;
    case SEARCH_NODE_WORD:
        for (unsigned i = 0; i < twin->word_count && !any; i++)
            any = is_word_at(node, twin, i);
        break;
    case SEARCH_NODE_TAG:
        for (unsigned i = 0; i < twin->tag_count; i++)
            any |= is_term(node, twin->tags[i], false);
        break;
    case SEARCH_NODE_RANGE: return twin->number >= node->range.min && twin->number <= node->range.max;
    case SEARCH_NODE_GEO: return fabs(twin->lon - node->circle.centre.lon) <= 2;
    case SEARCH_NODE_VECTOR_RANGE: return distance_of(twin) <= query->vectors[node->vector].radius;
    case SEARCH_NODE_MISSING: return twin->tag_count == 0;
    case SEARCH_NODE_KEYS:
        for (size_t i = 0; i < node->keys.count; i++)
            any |= id_of(node->keys.at[i]) == id;
        break;
    }
    return any;
}

/* A key filter that hides the key 7. `slots` may be NULL. */
static bool is_visible(void *slots, struct bytes key) {
    must(slots == NULL || slot_set_has(slots, keyhash_slot(key)));
    return id_of(key) != 7;
}

static bool accepts_any([[maybe_unused]] void *ctx, [[maybe_unused]] struct bytes key) {
    return true;
}

static bool passes(struct search_key_filter filter, unsigned id) {
    return (filter.accepts == NULL || id != 7) &&
           (filter.slots == NULL || slot_set_has(filter.slots, slot_of(id)));
}

/* No slot, half of them or all, and often with the slot of one key toggled. */
static void random_slots(struct model *m, struct slot_set *slots_out) {
    unsigned kind = below(m, 4), slot = slot_of(below(m, m->key_count));
    for (size_t i = 0; i < COUNT_OF(slots_out->words); i++)
        slots_out->words[i] = kind == 0 ? 0 : kind == 1 ? UINT64_MAX : rng_next(&m->rng);
    slots_out->words[slot / 64] ^= (uint64_t)(below(m, 4) != 0) << slot % 64;
}

static void check_query(struct model *m, const struct search_query *query, struct bytes text) {
    struct slot_set set, *slots = below(m, 2) ? &set : NULL;
    random_slots(m, &set);
    struct search_key_filter filter = {below(m, 3) ? NULL : is_visible, slots, slots};
    struct search_match_options options = {
        .query = query,
        .scorer = search_scorer_find(bytes_cstr(below(m, 4) ? "BM25STD" : "TFIDF")),
        .filter = filter,
        .is_reversed = below(m, 2)};
    struct search_match *match = search_match_new(m->f.index, &options);
    unsigned calm = 1u << below(m, 7);
    unsigned count = 0;
    double farthest = 0;
    for (unsigned id = 0; id < m->key_count; id++) {
        m->twins[id].must_appear = passes(filter, id) && matches(m, query, query->root, id);
        m->twins[id].has_appeared = false;
    }
    for (enum search_match_result result = SEARCH_MATCH_PAUSED; result != SEARCH_MATCH_END;) {
        struct budget budget = budget_fixed(below(m, 2) ? 1 : below(m, 1000));
        struct search_hit hit;
        if (search_match_prepare(match, &budget))
            result = search_match_next(match, &budget, &hit);
        if (result == SEARCH_MATCH_HIT) {
            unsigned id = id_of(search_index_key(m->f.index, hit.number));
            if (!passes(filter, id) || m->twins[id].has_appeared || !matches(m, query, query->root, id))
                cr_assert_fail("%.*s returns %u", (int)text.len, text.ptr, id);
            must(hit.score >= 0);
            must(!query->has_knn || hit.distances[query->vector_count - 1] == distance_of(&m->twins[id]));
            m->twins[id].has_appeared = true;
            farthest = fmax(farthest, distance_of(&m->twins[id]));
            count++;
        }
        if (below(m, calm + m->key_count / 500) == 0) {
            unsigned id = below(m, m->key_count);
            double distance = distance_of(&m->twins[id]);
            change(m, id);
            m->twins[id].must_appear &= matches(m, query, query->root, id) &&
                                        (!query->has_knn || distance == distance_of(&m->twins[id]));
        }
    }
    must(!query->has_knn || count <= 5);
    for (const struct twin *twin = m->twins; twin < m->twins + m->key_count; twin++)
        if (twin->must_appear && !twin->has_appeared &&
            (!query->has_knn || count < 5 || distance_of(twin) < farthest))
            cr_assert_fail("%.*s misses %td", (int)text.len, text.ptr, twin - m->twins);
    search_match_free(match);
}

/* Two queries for complementary slots, which exchange their statistics, must score like one query for all. A key
 * filter makes a query read every record, so this also checks the scores that come from summaries. */
static void check_split_scores(struct model *m, const struct search_query *query, const char *scorer,
                               const double *expected) {
    struct slot_set slots[2];
    struct search_match *parts[2];
    double scores[KEYS_MAX] = {0};
    random_slots(m, &slots[0]);
    for (size_t i = 0; i < COUNT_OF(slots[0].words); i++)
        slots[1].words[i] = ~slots[0].words[i];
    for (unsigned i = 0; i < 2; i++)
        parts[i] =
            prepare_filtered(&m->f, query, scorer,
                             (struct search_key_filter){below(m, 3) ? NULL : accepts_any, NULL, &slots[i]});
    struct search_statistics *sum = search_match_statistics(parts[0]);
    if (sum != NULL)
        search_statistics_merge(sum, search_match_statistics(parts[1]));
    for (unsigned i = 0; i < 2; i++) {
        if (below(m, 2)) { /* as in a cluster, a new matcher gets the sum before its first step */
            search_match_free(parts[i]);
            parts[i] = search_match_new(m->f.index,
                                        &(struct search_match_options){
                                            .query = query,
                                            .scorer = search_scorer_find(bytes_cstr(scorer)),
                                            .filter = {below(m, 3) ? NULL : accepts_any, NULL, &slots[i]}});
        }
        if (sum != NULL)
            search_match_use_statistics(parts[i], sum);
        must(search_match_prepare(parts[i], BUDGET_UNLIMITED));
        run(&m->f, parts[i], scores);
    }
    search_statistics_free(sum);
    cr_assert_arr_eq(expected, scores, sizeof scores);
}

/* The model's index, with its history, must score like new indexes that share its documents. */
static void check_scores(struct model *m, struct fixture *shards, const struct search_query *query) {
    static const char *const scorers[] = {"BM25STD", "BM25STD", "TFIDF", "DISMAX"};
    const char *scorer = scorers[below(m, COUNT_OF(scorers))];
    double alone[KEYS_MAX] = {0}, together[KEYS_MAX] = {0};
    struct search_match *parts[SHARDS];
    struct search_statistics *sum = NULL;
    run(&m->f, prepare(&m->f, query, scorer), alone);
    check_split_scores(m, query, scorer, alone);
    for (unsigned i = 0; i < SHARDS; i++) {
        parts[i] = prepare(&shards[i], query, scorer);
        if (sum == NULL)
            sum = search_match_statistics(parts[i]);
        else
            search_statistics_merge(sum, search_match_statistics(parts[i]));
        if (sum != NULL && below(m, 2)) { /* the sum so far comes from another node */
            struct buf message = {0};
            while (!search_statistics_export_step(sum, &message))
                continue;
            search_statistics_free(sum);
            must(search_statistics_import(bytes_of(message.ptr, message.len - 1)) == NULL);
            sum = search_statistics_import(buf_bytes(&message));
            buf_deinit(&message);
        }
    }
    for (unsigned i = 0; i < SHARDS; i++) {
        if (search_match_needs_statistics(parts[i]))
            search_match_use_statistics(parts[i], sum);
        put_twin(&shards[i], i, &m->twins[i]); /* a changed document is scanned differently */
        run(&shards[i], parts[i], together);
    }
    search_statistics_free(sum);
    cr_assert_arr_eq(alone, together, sizeof alone);
}

static void run_model(unsigned key_count, unsigned rounds) {
    struct heap *heap = heap_new(); /* so that defragmentation moves blocks */
    mem_use_heap(heap);
    struct model *m = mem_zalloc(sizeof *m);
    struct buf text = {0};
    struct fixture shards[SHARDS];
    m->f = open_index(MODEL_SCHEMA);
    m->key_count = key_count;
    rng_init(&m->rng, test_seed());
    for (unsigned id = 0; id < key_count; id++)
        change(m, id);
    for (unsigned round = 0; round < rounds; round++, text.len = 0) {
        random_query(m, &text, below(m, 4));
        if (below(m, 8) == 0)
            buf_printf(&text, "=>[KNN 5 @v $v]");
        check_query(m, parse(&m->f, buf_bytes(&text), below(m, 10) ? "" : "INKEYS 5 1 2 3 3 4400"),
                    buf_bytes(&text));
        if (round % 32 == 0)
            search_index_check(m->f.index);
        arena_clear(&m->f.arena);
    }
    for (unsigned i = 0; i < SHARDS; i++)
        shards[i] = open_index(MODEL_SCHEMA);
    for (unsigned id = 0; id < key_count; id++)
        put_twin(&shards[id % SHARDS], id, &m->twins[id]);
    for (unsigned round = 0; round < rounds / 2; round++, text.len = 0) {
        random_query(m, &text, below(m, 3));
        check_scores(m, shards, parse(&m->f, buf_bytes(&text), ""));
    }
    for (unsigned id = 0; id < key_count; id++)
        update(&m->f, id, NULL);
    while (!search_index_link_step(m->f.index, BUDGET_FIXED(1000)))
        continue;
    cr_assert(search_index_unlinked_count(m->f.index) == 0);
    struct search_index_info info = search_index_info(m->f.index);
    cr_assert_eq(info.documents + info.terms + info.postings + info.document_bytes + info.posting_bytes, 0);
    for (unsigned i = 0; i < SHARDS; i++)
        close_index(&shards[i]);
    close_index(&m->f);
    buf_deinit(&text);
    mem_free(m);
    mem_use_heap(NULL);
    heap_delete(heap);
}

Test(search_index, a_vector_that_moves_away_during_knn_waits_for_its_turn) {
    struct fixture f = open_index("i SCHEMA v " VECTOR);
    put(&f, 1, "v|aa");
    put(&f, 2, "v|bb");
    put(&f, 3, "v|cc");
    put(&f, 4, "v|ee");
    struct search_match *match = prepare(&f, parse(&f, BYTES_LIT("*=>[KNN 4 @v $v]"), ""), "BM25STD");
    cr_assert_eq(search_match_next(match, BUDGET_FIXED(INT32_MAX), &(struct search_hit){0}),
                 SEARCH_MATCH_HIT);
    put(&f, 2, "v|dd");
    struct outcome rest = run(&f, match, NULL);
    cr_expect_str_eq(rest.ids, "324");
    close_index(&f);
}

Test(search_index, a_pattern_pauses_after_a_costly_term) {
    struct fixture f = open_index("i SCHEMA g TAG");
    for (unsigned id = 0; id < 16; id++) {
        char text[512];
        snprintf(text, sizeof text, "g|%0400u", id);
        put(&f, id, text);
    }
    expect(&f, "@g:{w'*0?0?15*'}", "5"); /* prepare checks the work of each step */
    close_index(&f);
}

/* A query with a key filter scores every match by its record. */
Test(search_index, summaries_give_the_scores_of_records) {
    static const char *const words[] = {"walk", "walks", "walked", "walking", "wall", "tea", "", "", ""};
    static const char *const queries[] = {"walk", "walks",    "@t:walks", "@u:walked", "@w|x:walk",
                                          "wa*",  "@x:walk*", "%walk%",   "tea"};
    struct fixture f =
        open_index("i SCORE_FIELD s SCHEMA t TEXT u TEXT NOSTEM w TEXT WEIGHT 10 x TEXT y TEXT WEIGHT 70000");
    struct buf text = {0};
    struct rng rng;
    rng_init(&rng, test_seed());
    for (unsigned i = 0; i < 900; i++, text.len = 0) {
        buf_printf(&text, "s|%s", i % 7 ? "1" : "0.5");
        for (const char *field = "tuwxy"; *field != 0; field++)
            if (rng_below(&rng, 3) == 0)
                buf_printf(&text, "|%c|%s %s", *field, words[rng_below(&rng, COUNT_OF(words))],
                           words[rng_below(&rng, COUNT_OF(words))]);
        put(&f, i % 600, text.ptr);
    }
    for (size_t i = 0; i < 2 * COUNT_OF(queries); i++) {
        const struct search_query *query = parse(&f, bytes_cstr(queries[i / 2]), "");
        const char *scorer = i % 2 ? "BM25STD.TANH" : "DISMAX";
        double scores[600] = {0}, expected[600] = {0};
        cr_assert_gt(run(&f, prepare(&f, query, scorer), scores).count, 20);
        run(&f, prepare_filtered(&f, query, scorer, (struct search_key_filter){.accepts = accepts_any}),
            expected);
        cr_assert_arr_eq(scores, expected, sizeof scores, "%s", queries[i / 2]);
    }
    buf_deinit(&text);
    close_index(&f);
}

Test(search_index, model_with_few_documents) {
    run_model(12, test_rounds(1500));
    run_model(300, test_rounds(300));
}

Test(search_index, model_with_many_documents) {
    run_model(KEYS_MAX, test_rounds(30));
}

Test(search_index, defragmentation_misses_no_block) {
    struct heap *heaps[] = {heap_new(), heap_new()};
    struct fixture f = open_index("i SCHEMA t TEXT SORTABLE u TEXT g TAG n NUMERIC x TAG INDEXMISSING "
                                  "v VECTOR HNSW 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2 "
                                  "v AS w VECTOR FLAT 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2");
    mem_use_heap(heaps[0]); /* the fixed blocks of the index are in neither heap */
    for (unsigned id = 0; id < 1200; id++) {
        char text[100];
        snprintf(text, sizeof text, "t|walked%us all|u|all|g|all,%u|n|%u|v|%c%c", id, id, id, 'a' + id % 20,
                 'a' + id % 19);
        put(&f, id, text);
        if (id == 600)
            cr_assert(search_index_link_step(f.index, BUDGET_UNLIMITED));
    }
    cr_assert(search_index_link_step(f.index, BUDGET_UNLIMITED));
    mem_use_heap(heaps[1]);
    while (!search_index_defrag_step(
        f.index, &(struct mem_defrag){.mode = MEM_DEFRAG_ALL, .budget = BUDGET_FIXED(100)}))
        continue;
    heap_collect(heaps[0]);
    cr_assert_eq(heap_stats(heaps[0]).allocated, 0);
    close_index(&f);
    mem_use_heap(NULL);
    heap_delete(heaps[0]);
    heap_delete(heaps[1]);
}

Test(search_index, a_document_over_the_limit_on_growth_leaves_no_trace) {
    struct fixture f = open_index("i SCHEMA t TEXT t AS g TAG SEPARATOR - t AS u TEXT");
    struct buf text = {0};
    buf_printf(&text, "t|shared");
    for (unsigned i = 0; i < 100; i++)
        buf_printf(&text, "-word%us", i);
    put(&f, 1, "t|shared");
    struct search_index_info before = search_index_info(f.index);
    for (size_t bytes = 500, failures = 1;; bytes += 500, failures++) {
        if (failures % 2 == 0)
            put(&f, 2, "t|old");
        size_t used_bytes = 0;
        search_index_limit_growth(
            f.index, (struct search_growth_limit){.shared_bytes = bytes, .used_bytes = &used_bytes});
        put(&f, 2, text.ptr);
        search_index_check(f.index);
        struct search_index_info info = search_index_info(f.index);
        if (info.documents == 2) {
            cr_assert_gt(used_bytes, (info.posting_bytes - before.posting_bytes) / 2);
            cr_assert_leq(used_bytes, bytes);
            break;
        }
        cr_assert(info.failures == failures && info.terms == before.terms &&
                  info.postings == before.postings && used_bytes == 0);
    }
    buf_deinit(&text);
    close_index(&f);
}
