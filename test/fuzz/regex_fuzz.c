/* Fuzz target: an untrusted pattern, then a line feed and a text. A regular expression is compiled or gets a message.
 * So does a JSONPath; its matches in the text must be at their places, and can be replaced or removed there. */
#include "core/ds/regex.h"
#include "core/json/json_build.h"
#include "core/json/json_path.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { STEPS = 10000 };

static void search(struct bytes pattern, struct bytes text) {
    char why[REGEX_ERROR_MAX];
    uint64_t steps = STEPS;
    struct regex *regex = regex_new(pattern, (pattern.len + text.len) % 2 == 0, why);
    must((regex == NULL) == (why[0] != '\0'));
    if (regex != NULL && regex_search(regex, text, &steps, BUDGET_UNLIMITED))
        must(steps != 0);
    regex_free(regex);
}

/* The path that is propagated for a place finds the same value. */
static void check_place(struct json_doc doc, const struct json_place *place, const struct json_value *value) {
    struct buf text = {0};
    struct json_path path;
    struct json_matches again = {.steps_left = UINT64_MAX, .count_max = 1};
    must(json_doc_find(doc, place) == value);
    json_path_put_place(&text, place);
    must(json_path_init(&path, buf_bytes(&text), &text));
    must(json_path_find(&path, json_doc_root(doc), &again));
    must(again.count == 1 && again.at[0].value == value);
    json_matches_deinit(&again);
    json_path_deinit(&path);
    buf_deinit(&text);
}

static void change_matches(struct json_path *path, struct json_build *build) {
    struct json_matches matches = {.wants_places = true, .steps_left = STEPS, .count_max = 50};
    struct json_doc doc = json_doc_new(json_build_value(build), 1);
    struct json_place place;
    size_t count = json_path_find(path, json_doc_root(doc), &matches) ? matches.count : 0;
    for (size_t i = 0; i < count; i++) {
        json_matches_place(&matches, i, &place);
        check_place(doc, &place, matches.at[i].value);
    }
    for (size_t i = 0; i < count; i++) {
        json_matches_place(&matches, i, &place);
        if (place.depth == 0 || json_doc_find(doc, &place) == NULL)
            continue;
        if (i % 2 == 0 && place.depth + build->depth_max <= JSON_DEPTH_MAX)
            json_doc_put(&doc, &place, json_build_value(build));
        else
            json_doc_remove(&doc, &place);
    }
    json_doc_check(doc);
    json_doc_free(doc);
    json_matches_deinit(&matches);
}

static void query(struct bytes pattern, struct bytes text) {
    struct json_path path;
    struct json_build build;
    struct buf why = {0};
    json_build_init(&build, 1, text.len);
    bool is_valid =
        json_path_init(&path, pattern, &why) && json_parse(text, json_build_add, &build, &why) == JSON_PARSED;
    must(is_valid == (why.len == 0));
    if (is_valid)
        change_matches(&path, &build);
    json_build_deinit(&build);
    json_path_deinit(&path);
    buf_deinit(&why);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    const uint8_t *end = size == 0 ? NULL : memchr(data, '\n', size);
    if (end == NULL)
        return 0;
    struct bytes pattern = bytes_of(data, (size_t)(end - data));
    struct bytes text = bytes_of(end + 1, size - pattern.len - 1);
    search(pattern, text);
    query(pattern, text);
    return 0;
}
