/* Fuzz target: an untrusted FILTER expression, then a line feed and an attribute. An evaluation leaves nothing behind
 * that changes the next, and has the same result in steps. */
#include "core/types/vectorset/vectorset_filter.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    const uint8_t *end = size == 0 ? NULL : memchr(data, '\n', size);
    if (end == NULL)
        return 0;
    struct bytes text = bytes_of(data, (size_t)(end - data)),
                 attribute = bytes_of(end + 1, size - text.len - 1);
    struct vectorset_filter_error error;
    struct vectorset_filter *filter = vectorset_filter_new(text, &error);
    if (filter == NULL) {
        must(error.near.ptr + error.near.len == text.ptr + text.len);
        return 0;
    }
    struct budget budget = budget_fixed(INT64_MAX);
    enum hnsw_verdict stepped, verdict = vectorset_filter_matches(filter, attribute, &budget);
    (void)vectorset_filter_matches(filter, bytes_of(attribute.ptr, attribute.len / 2), &budget);
    do {
        budget = budget_fixed(0);
        stepped = vectorset_filter_matches(filter, attribute, &budget);
        must(budget_allowance(&budget) < 0);
    } while (stepped == HNSW_UNDECIDED);
    must(stepped == verdict);
    vectorset_filter_free(filter);
    return 0;
}
