/* json_doc_test.c: random changes to an array and an object, against a list of numbers from which their text follows.
 * They grow from packed to several levels of nodes and shrink again, also under a frozen reader and an undo buffer. */
#include "core/base/rng.h"
#include "core/ds/cow.h"
#include "core/json/json_build.h"
#include "core/json/json_write.h"

#include <criterion/criterion.h>
#include <math.h>

enum { ITEMS_MAX = 3000 };

struct model {
    bool is_object;
    uint32_t count, next_id;
    struct item {
        uint32_t name, value;
    } items[ITEMS_MAX];
};

static struct json_doc parse(struct bytes text) {
    struct json_build b;
    json_build_init(&b, 7, text.len);
    cr_assert_eq(json_parse(text, json_build_add, &b, NULL), JSON_PARSED);
    struct json_doc doc = json_build_take(&b);
    json_build_deinit(&b);
    return doc;
}

static void put_name(struct buf *out, uint32_t id) {
    buf_printf(out, "n%0*u", id % 211 == 210 ? 1100 : 1, id);
}

static void put_value(struct buf *out, uint32_t id) {
    if (id % 97 == 96)
        buf_printf(out, "{\"long\":[\"\\n%01500u\"]}", id);
    else if (id % 31 == 30)
        buf_printf(out, "[\"%0900u\",\"\\\"%0900u\"]", id, id);
    else
        buf_printf(out, id % 2 != 0 ? "%u" : "[%u.5,null]", id);
}

static void put_model(struct buf *out, const struct model *m) {
    buf_printf(out, "{\"a\":[1,%c", m->is_object ? '{' : '[');
    for (uint32_t i = 0; i < m->count; i++) {
        buf_printf(out, "%s%s", i != 0 ? "," : "", m->is_object ? "\"" : "");
        if (m->is_object) {
            put_name(out, m->items[i].name);
            BUF_PUT_LIT(out, "\":");
        }
        put_value(out, m->items[i].value);
    }
    buf_printf(out, "%c,2],\"z\":3}", m->is_object ? '}' : ']');
}

static void expect_text(const struct json_value *root, const struct cow *cow, const struct model *m) {
    struct buf got = {0}, right = {0};
    struct json_write_cursor cursor = {0};
    while (
        !json_write_step(&(struct json_writer){.out = &got, .len_max = got.len + 500}, root, cow, &cursor)) {
    }
    put_model(&right, m);
    cr_assert(bytes_equal(buf_bytes(&got), buf_bytes(&right)));
    buf_deinit(&got);
    buf_deinit(&right);
}

static void change(struct json_doc *doc, struct model *m, struct rng *rng, unsigned add_percent) {
    struct json_place place = {3, {{BYTES_LIT("a"), 0}, {BYTES_NONE, 1}}};
    struct buf name = {0}, text = {0};
    bool is_add = m->count == 0 || (rng_below(rng, 100) < add_percent && m->count < ITEMS_MAX);
    uint32_t at = is_add && m->is_object ? m->count : (uint32_t)rng_below(rng, m->count + is_add);
    struct item item = {is_add ? m->next_id : m->items[at].name, m->next_id};
    m->next_id++;
    put_name(&name, item.name);
    put_value(&text, item.value);
    struct json_doc value = parse(buf_bytes(&text));
    place.steps[2] = (struct json_step){m->is_object ? buf_bytes(&name) : BYTES_NONE, at};
    if (is_add && !m->is_object) {
        place.depth = 2;
        json_doc_insert(doc, &place, at, json_doc_root(value));
        memmove(m->items + at + 1, m->items + at, (m->count++ - at) * sizeof item);
        m->items[at] = item;
    } else if (is_add || rng_below(rng, 4) == 0) {
        json_doc_put(doc, &place, json_doc_root(value));
        m->items[at] = item;
        m->count += is_add;
    } else if (m->is_object) {
        json_doc_remove(doc, &place);
        m->items[at] = m->items[--m->count];
    } else {
        uint32_t count = rng_below(rng, 200) == 0 && add_percent < 50 ? (m->count - at + 1) / 2 : 1;
        place.depth = 2;
        json_doc_cut(doc, &place, at, count);
        m->count -= count;
        memmove(m->items + at, m->items + at + count, (m->count - at) * sizeof item);
    }
    json_doc_free(value);
    buf_deinit(&name);
    buf_deinit(&text);
}

static void change_while_frozen(struct json_doc *doc, struct model *m, struct rng *rng,
                                unsigned add_percent) {
    static struct model before;
    struct json_value root[JSON_REFERENCE_BYTES_MAX];
    struct undo_buffer undo_buffer = {0};
    struct cow_account *account = cow_account_new();
    struct cow **slot = json_doc_cow(*doc);
    struct cow *cow = cow_begin(slot, (struct cow_charge){.account = account});
    memcpy(root, json_doc_root(*doc), sizeof root);
    before = *m;
    cow_begin_undo_buffer(slot, &undo_buffer);
    undo_buffer_preserve(&undo_buffer, doc->block);
    for (int i = 0; i < 150; i++)
        change(doc, m, rng, add_percent);
    undo_buffer_rollback(&undo_buffer);
    cow_end_undo_buffer(slot);
    *m = before;
    for (int i = 0; i < 300; i++)
        change(doc, m, rng, add_percent);
    expect_text(root, cow, &before);
    cr_assert_not(cow_finish(cow));
    cr_assert(cow_free_step(cow, BUDGET_UNLIMITED));
    cr_assert_not(cow_is_frozen(slot));
    mem_free(account);
}

static void grow_and_shrink(bool is_object) {
    static struct model m;
    struct rng rng;
    struct buf text = {0};
    m = (struct model){.is_object = is_object};
    rng_init(&rng, 1);
    put_model(&text, &m);
    struct json_doc doc = parse(buf_bytes(&text));
    for (int round = 0; round < 60; round++) {
        unsigned add_percent = round < 42 ? 85 : 10;
        uint64_t positions[2] = {0};
        for (int i = 0; i < 5; i++)
            change(&doc, &m, &rng, add_percent);
        if (round >= 30)
            change_while_frozen(&doc, &m, &rng, add_percent);
        while (!json_doc_defrag(
            &doc, positions, 2,
            &(struct mem_defrag){.mode = MEM_DEFRAG_ALL, .budget = BUDGET_FIXED(9 * BUDGET_BLOCK_WORK)})) {
        }
        json_doc_check(doc);
        expect_text(json_doc_root(doc), NULL, &m);
        struct json_doc copy = json_doc_dup(doc);
        cr_assert(json_value_equal(json_doc_root(copy), json_doc_root(doc), true, &(uint64_t){0}));
        for (size_t steps = 0, blocks = json_doc_blocks(copy);
             !json_doc_free_step(copy, BUDGET_FIXED(BUDGET_BLOCK_WORK)); steps++)
            cr_assert_lt(steps, blocks);
    }
    json_doc_free(doc);
    buf_deinit(&text);
}

Test(json_doc, an_array_follows_the_model) {
    grow_and_shrink(false);
}

Test(json_doc, an_object_follows_the_model) {
    grow_and_shrink(true);
}

Test(json_doc, a_change_to_a_frozen_document_copies_little_of_it) {
    struct buf text = {0};
    struct json_place list = {1, {{BYTES_LIT("list"), 0}}}, member = {1, {{BYTES_LIT("new"), 0}}};
    struct json_place string = {1, {{BYTES_LIT("text"), 0}}};
    buf_printf(&text, "{\"text\":\"%0200000d\",\"list\":[0", 0);
    for (int i = 0; i < 50000; i++)
        buf_printf(&text, ",%d", i);
    for (int i = 0; i < 50000; i++)
        buf_printf(&text, "%s,\"m%d\":1", i == 0 ? "]" : "", i);
    buf_put_char(&text, '}');
    struct json_doc doc = parse(buf_bytes(&text));
    json_doc_append_text(&doc, &string, BYTES_LIT("makes room"));
    struct cow_account *account = cow_account_new();
    struct cow *cow = cow_begin(json_doc_cow(doc), (struct cow_charge){.account = account});
    json_doc_insert(&doc, &list, 25000, json_value_empty(JSON_ARRAY));
    json_doc_put(&doc, &member, json_value_empty(JSON_ARRAY));
    json_doc_append_text(&doc, &string, BYTES_LIT("more"));
    cr_expect_lt(cow_account_bytes(account), 16 << 10);
    cr_assert_not(cow_finish(cow));
    cr_assert(cow_free_step(cow, BUDGET_UNLIMITED) && !cow_is_frozen(json_doc_cow(doc)));
    json_doc_check(doc);
    json_doc_free(doc);
    mem_free(account);
    buf_deinit(&text);
}

Test(json_doc, an_object_works_without_memory_for_its_table_of_names) {
    struct json_doc doc = parse(BYTES_LIT("{\"a\":1,\"a\":2}"));
    for (uint32_t i = 0; i < 400; i++) {
        char name[] = {(char)('A' + i % 20), (char)('A' + i / 20)};
        struct json_place place = {1, {{bytes_of(name, sizeof name), 0}}};
        mem_fail_nth(i > 60 && i < 200);
        json_doc_put(&doc, &place, json_value_empty(JSON_NULL));
        cr_assert_not_null(json_doc_find(doc, &place));
    }
    json_doc_check(doc);
    json_doc_free(doc);
}

Test(json_doc, a_table_of_names_is_resized_over_several_changes) {
    struct json_doc doc = parse(BYTES_LIT("{\"a\":1,\"a\":2}"));
    const struct json_tree *tree = json_value_tree(json_doc_root(doc));
    struct rng rng;
    unsigned resizing[2] = {0};
    rng_init(&rng, 1);
    for (unsigned i = 0; i < 20000; i++) {
        uint64_t id = rng_below(&rng, 2500);
        char name[] = {(char)('A' + id % 50), (char)('A' + id / 50)};
        struct json_place place = {1, {{bytes_of(name, sizeof name), 0}}};
        bool is_growing = i < 10000;
        if (is_growing && rng_below(&rng, 4) != 0)
            json_doc_put(&doc, &place, json_value_empty(JSON_NULL));
        else if (json_doc_find(doc, &place) != NULL)
            json_doc_remove(&doc, &place);
        if (tree->old_names != NULL) {
            resizing[is_growing]++;
            json_doc_check(doc);
        }
    }
    cr_expect(resizing[false] >= 8 && resizing[true] >= 40, "%u %u", resizing[false], resizing[true]);
    json_doc_free(doc);
}

Test(json_doc, the_text_of_a_double_is_within_its_bound) {
    struct buf text = {0};
    struct rng rng;
    rng_init(&rng, 1);
    for (int i = 0; i < 30000; i++) {
        union json_scratch scratch;
        double scale = pow(10, i % 8 == 0 ? i % 630 - 322 : i % 27 - 8) * (i % 5 == 0 ? -1 : 1);
        double numbers[] = {(double)rng_next(&rng) / 0x1p64 * scale, floor(scale * 0.7), scale,
                            nextafter(scale, 0), nextafter(scale, 2 * scale)};
        for (size_t n = 0; n < COUNT_OF(numbers); n++) {
            const struct json_value *v = json_value_from_token(
                &(struct json_token){.kind = JSON_TOKEN_DOUBLE, .number = numbers[n]}, &scratch);
            text.len = 0;
            (void)json_write(&(struct json_writer){.out = &text, .len_max = SIZE_MAX}, v);
            if (text.len > json_write_bound(v))
                cr_assert_fail("%.17g", numbers[n]);
        }
    }
    buf_deinit(&text);
}
