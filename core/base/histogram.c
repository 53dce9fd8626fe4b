/* histogram.c: reading log-linear histograms.
 *
 * With a precision of 4 bits, bucket b < 16 holds the value b.
 * Bucket b = 16 * (o + 1) + s holds the values whose highest bit is bit o + 4 and
 * whose next four bits are s: from (16 + s) << o to ((17 + s) << o) - 1. Exact quantiles would need every value;
 * these are at most 1/16 too large, never too small.
 *
 * I1  histogram_bucket is monotone, and histogram_bucket_end(histogram_bucket(v)) >= v but for the last bucket. */
#include "core/base/histogram.h"

#include "core/base/attr.h"
#include "core/base/mem.h"

#include <string.h>

struct histogram *histogram_new(unsigned precision) {
    struct histogram *h = mem_zalloc(sizeof *h + histogram_bucket_count(precision) * sizeof *h->counts);
    h->precision = precision;
    return h;
}

struct histogram *histogram_clone(const struct histogram *h) {
    struct histogram *copy = histogram_new(h->precision);
    memcpy(copy->counts, h->counts, histogram_bucket_count(h->precision) * sizeof *h->counts);
    return copy;
}

uint64_t histogram_bucket_end(unsigned precision, unsigned bucket) {
    if (bucket >> precision == 0)
        return bucket;
    unsigned octave = (bucket >> precision) - 1;
    uint64_t mantissa = bucket - (octave << precision);
    return ((mantissa + 1) << octave) - 1;
}

void histogram_merge(struct histogram *h, const struct histogram *other) {
    must(h->precision == other->precision);
    for (unsigned i = 0; i < histogram_bucket_count(h->precision); i++)
        h->counts[i] += other->counts[i];
}

uint64_t histogram_count(const struct histogram *h) {
    uint64_t sum = 0;
    for (unsigned i = 0; i < histogram_bucket_count(h->precision); i++)
        sum += h->counts[i];
    return sum;
}

uint64_t histogram_percentile(const struct histogram *h, double percent) {
    uint64_t total = histogram_count(h);
    if (total == 0)
        return 0;
    uint64_t wanted = (uint64_t)(percent / 100 * (double)total + 0.5);
    if (wanted < 1)
        wanted = 1;
    if (wanted > total)
        wanted = total;
    uint64_t seen = 0;
    unsigned i = 0;
    while ((seen += h->counts[i]) < wanted)
        i++;
    return histogram_bucket_end(h->precision, i);
}

uint64_t histogram_count_to(const struct histogram *h, uint64_t limit) {
    uint64_t sum = 0;
    for (unsigned i = 0;
         i < histogram_bucket_count(h->precision) && histogram_bucket_end(h->precision, i) <= limit; i++)
        sum += h->counts[i];
    return sum;
}
