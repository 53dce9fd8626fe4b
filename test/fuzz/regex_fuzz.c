/* Fuzz target: an untrusted regular expression, then a line feed and a text. It is compiled or gets a message. */
#include "core/ds/regex.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    const uint8_t *end = size == 0 ? NULL : memchr(data, '\n', size);
    if (end == NULL)
        return 0;
    char why[REGEX_ERROR_MAX];
    size_t len = (size_t)(end - data);
    uint64_t steps = 10000;
    struct regex *regex = regex_new(bytes_of(data, len), size % 2 != 0, why);
    must((regex == NULL) == (why[0] != '\0'));
    if (regex != NULL && regex_search(regex, bytes_of(end + 1, size - len - 1), &steps))
        must(steps != 0);
    regex_free(regex);
    return 0;
}
