/* Fuzz target: an untrusted path, then a line feed and a JSON text. A document is valid, and its text is within its
 * bound and reads back unchanged. The path that is propagated for a match selects that value alone. */
#include "core/json/json_build.h"
#include "core/json/json_path.h"
#include "core/json/json_write.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { FUZZ_SEED = 17, FUZZ_STEPS_MAX = 100000, FUZZ_MATCHES_MAX = 100 };

/* Gives a document, whose block is NULL if the text is invalid. Otherwise appends it to `written`. */
static struct json_doc parse_and_write(struct bytes text, struct buf *written) {
    struct json_build build;
    struct json_doc doc = {0};
    struct buf why = {0};
    json_build_init(&build, FUZZ_SEED, text.len);
    if (json_parse(text, json_build_add, &build, &why) == JSON_PARSED) {
        struct json_writer w = {.out = written, .len_max = SIZE_MAX};
        doc = json_build_take(&build);
        json_doc_check(doc);
        must(json_write(&w, json_doc_root(doc)) && written->len <= json_doc_text_bound(doc));
    }
    json_build_deinit(&build);
    buf_deinit(&why);
    return doc;
}

/* Returns false if the path is invalid or too costly. Deinitialise the matches in any case. */
static bool find(struct json_doc doc, struct bytes text, struct json_matches *matches_out) {
    struct json_path path;
    struct buf why = {0};
    *matches_out = (struct json_matches){
        .wants_places = true,
        .steps_left = FUZZ_STEPS_MAX,
        .count_max = FUZZ_MATCHES_MAX,
    };
    bool is_found =
        json_path_init(&path, text, &why) && json_path_find(&path, json_doc_root(doc), matches_out);
    must(!is_found || !path.is_singular || matches_out->count <= 1);
    json_path_deinit(&path);
    buf_deinit(&why);
    return is_found;
}

static void check_match(struct json_doc doc, const struct json_matches *matches, size_t nth) {
    struct json_place place;
    struct json_matches again;
    struct buf text = {0};
    json_matches_place(matches, nth, &place);
    must(json_doc_find(doc, &place) == matches->at[nth].value);
    json_path_put_place(&text, &place);
    must(find(doc, buf_bytes(&text), &again));
    must(again.count == 1 && again.at[0].value == matches->at[nth].value);
    json_matches_deinit(&again);
    buf_deinit(&text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    const uint8_t *end = size == 0 ? NULL : memchr(data, '\n', size);
    if (end == NULL)
        return 0;
    struct bytes path = bytes_of(data, (size_t)(end - data));
    struct buf first = {0}, second = {0};
    struct json_doc doc = parse_and_write(bytes_of(end + 1, size - path.len - 1), &first);
    if (doc.block == NULL)
        return 0;
    json_doc_free(parse_and_write(buf_bytes(&first), &second));
    must(bytes_equal(buf_bytes(&first), buf_bytes(&second)));
    struct json_matches matches;
    bool is_found = find(doc, path, &matches);
    for (size_t i = 0; is_found && i < matches.count; i++)
        check_match(doc, &matches, i);
    json_matches_deinit(&matches);
    json_doc_free(doc);
    buf_deinit(&first);
    buf_deinit(&second);
    return 0;
}
