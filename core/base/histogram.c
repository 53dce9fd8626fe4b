/* histogram.c: log-linear histograms.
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
#include "core/base/min_max.h"

enum { GROUP_BUCKETS = 8 }; /* this many buckets are tested for zero at once */

static struct histogram *new_range(unsigned precision, unsigned first, unsigned end) {
    struct histogram *h = mem_zalloc(sizeof *h + (end - first) * sizeof *h->counts);
    *h = (struct histogram){.precision = precision, .first = first, .end = end};
    return h;
}

struct histogram *histogram_new(unsigned precision) {
    return new_range(precision, 0, histogram_bucket_count(precision));
}

void histogram_add(struct histogram *h, uint64_t value, uint32_t count) {
    h->counts[histogram_bucket(h->precision, value)] += count;
}

static bool is_group_empty(const struct histogram *h, unsigned bucket) {
    const uint64_t *c = h->counts + (bucket - h->first);
    return (c[0] | c[1] | c[2] | c[3] | c[4] | c[5] | c[6] | c[7]) == 0;
}

static void add_range(struct histogram *sum, const struct histogram *h, unsigned first, unsigned end) {
    uint64_t *to = sum->counts + (first - sum->first);
    const uint64_t *from = h->counts + (first - h->first);
    for (size_t i = 0; i < end - first; i++)
        to[i] += from[i];
}

struct histogram *histogram_sum(struct histogram *sum, const struct histogram *h) {
    unsigned first = h->first, end = h->end;
    while (end - first >= GROUP_BUCKETS && is_group_empty(h, end - GROUP_BUCKETS))
        end -= GROUP_BUCKETS;
    while (end - first >= GROUP_BUCKETS && is_group_empty(h, first))
        first += GROUP_BUCKETS;
    if (!sum)
        sum = new_range(h->precision, first, end);
    must(sum->precision == h->precision);
    if (first < sum->first || end > sum->end) {
        struct histogram *narrow = sum;
        sum = new_range(h->precision, MIN_OF(first, sum->first), MAX_OF(end, sum->end));
        add_range(sum, narrow, narrow->first, narrow->end);
        mem_free(narrow);
    }
    add_range(sum, h, first, end);
    return sum;
}

uint64_t histogram_bucket_end(unsigned precision, unsigned bucket) {
    if (bucket >> precision == 0)
        return bucket;
    unsigned octave = (bucket >> precision) - 1;
    uint64_t mantissa = bucket - (octave << precision);
    return ((mantissa + 1) << octave) - 1;
}

uint64_t histogram_count(const struct histogram *h) {
    uint64_t sum = 0;
    for (unsigned i = 0; i < h->end - h->first; i++)
        sum += h->counts[i];
    return sum;
}

uint64_t histogram_percentile(const struct histogram *h, double percent) {
    uint64_t total = histogram_count(h);
    if (total == 0)
        return 0;
    uint64_t wanted = CLAMP((uint64_t)(percent / 100 * (double)total + 0.5), 1, total);
    uint64_t seen = 0;
    unsigned i = 0;
    while ((seen += h->counts[i]) < wanted)
        i++;
    return histogram_bucket_end(h->precision, h->first + i);
}

uint64_t histogram_count_to(const struct histogram *h, uint64_t limit) {
    uint64_t sum = 0;
    for (unsigned i = h->first; i < h->end && histogram_bucket_end(h->precision, i) <= limit; i++)
        sum += h->counts[i - h->first];
    return sum;
}
