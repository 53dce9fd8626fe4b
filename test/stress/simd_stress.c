/* simd_stress.c: compares this CPU's kernels with the portable ones, at every short length and every alignment.
 *
 * The arrays lie at either end of a mapping between inaccessible pages, so reading outside them faults. The program
 * needs no library, so test/ci/portability.py also runs it under QEMU. Unit tests compare the callers with models. */
#include "test/stress/stress.h"

#include "core/base/rng.h"
#include "core/base/simd.h"

#include <string.h>
#include <sys/mman.h>

enum {
    ROOM_BYTES = 1 << 16, /* a multiple of any page size */
    SHORT_MAX = 1100,     /* more than two steps of the longest loop over bits */
    ALIGNMENTS = 32,
    LONG_MAX_BYTES = 9000,
    SORTED_MAX = 600,
    MARGIN_BYTES = 64,
};

struct arrays {
    struct rng rng;
    uint8_t *rooms[3];
    size_t len;
    size_t gap; /* between an array and the end of its room */
    bool is_at_start;
};

static uint8_t *place(const struct arrays *t, unsigned room, size_t len) {
    return t->rooms[room] + (t->is_at_start ? t->gap : ROOM_BYTES - len - t->gap);
}

static uint8_t *place_random(struct arrays *t, unsigned room, size_t len, uint8_t mask) {
    uint8_t *at = place(t, room, len);
    for (size_t i = 0; i < len; i += 8) {
        uint64_t word = rng_next(&t->rng) & mask * UINT64_C(0x0101010101010101);
        memcpy(at + i, &word, len - i < 8 ? len - i : 8);
    }
    return at;
}

/* An output with a copy of `from`. A write outside it faults or fails is_output. */
static uint8_t *place_output(const struct arrays *t, const uint8_t *from, size_t len) {
    memset(t->rooms[2] + (t->is_at_start ? 0 : ROOM_BYTES - len - MARGIN_BYTES), 0xa5, len + MARGIN_BYTES);
    return memcpy(place(t, 2, len), from, len);
}

static bool is_output(const struct arrays *t, const uint8_t *wanted, size_t len) {
    const uint8_t *at = place(t, 2, len);
    return memcmp(at, wanted, len) == 0 && (at == t->rooms[2] || at[-1] == 0xa5) &&
           (at + len == t->rooms[2] + ROOM_BYTES || at[len] == 0xa5);
}

static bool count_bits_agrees(struct arrays *t) {
    uint8_t *at = place_random(t, 0, t->len, 0xff);
    return simd()->count_bits(at, t->len) == simd_portable.count_bits(at, t->len) &&
           simd()->count_bits(memset(at, 0xff, t->len), t->len) == 8 * t->len;
}

static bool span_agrees(struct arrays *t) {
    uint8_t byte = rng_below(&t->rng, 2) ? 0 : 0xff;
    uint8_t *at = memset(place(t, 0, t->len), byte, t->len);
    size_t other = rng_below(&t->rng, t->len + 1);
    bool is_whole = simd()->span(at, t->len, byte) == t->len;
    if (other < t->len)
        at[other] ^= (uint8_t)(1u << rng_below(&t->rng, 8));
    return is_whole && simd()->span(at, t->len, byte) == other &&
           simd_portable.span(at, t->len, byte) == other;
}

static bool combine_agrees(struct arrays *t) {
    uint8_t wanted[LONG_MAX_BYTES];
    const uint8_t *a = place_random(t, 0, t->len, 0xff);
    const uint8_t *b = place_random(t, 1, t->len, 0xff);
    enum simd_op op = (enum simd_op)rng_below(&t->rng, SIMD_NOT + 1);
    uint64_t alias = rng_below(&t->rng, 3);
    uint8_t *to = place_output(t, alias == 1 ? b : a, t->len);
    simd_portable.combine(op, wanted, a, b, t->len);
    simd()->combine(op, to, alias == 0 ? to : a, alias == 1 ? to : b, t->len);
    return is_output(t, wanted, t->len);
}

static bool sextets_agree(struct arrays *t) {
    uint8_t wanted[LONG_MAX_BYTES];
    uint32_t counts[2][SIMD_SEXTET_VALUES] = {{0}};
    size_t count = t->len / 4 * 4;
    const uint8_t *packed = place_random(t, 0, count / 4 * 3, 0xff);
    const uint8_t *values = place_random(t, 1, count, (uint8_t)rng_below(&t->rng, SIMD_SEXTET_VALUES));
    simd_portable.raise_sextets(memcpy(wanted, values, count), packed, count);
    simd()->raise_sextets(place_output(t, values, count), packed, count);
    bool is_raised = is_output(t, wanted, count);
    simd_portable.pack_sextets(wanted, values, count);
    simd()->pack_sextets(place_output(t, packed, count / 4 * 3), values, count);
    simd_portable.count_sextets(counts[0], values, count);
    simd()->count_sextets(counts[1], values, count);
    return is_raised && is_output(t, wanted, count / 4 * 3) &&
           memcmp(counts[0], counts[1], sizeof counts[0]) == 0;
}

/* Takes a random part of the integers at the bottom, around zero or at the top of the width's range as the sorted
 * array, and another as the values. */
static bool sorted_agree(struct arrays *t) {
    uint32_t width = 2u << rng_below(&t->rng, 3);
    uint32_t count = (uint32_t)(t->len % SORTED_MAX);
    int64_t max = (int64_t)(UINT64_MAX >> (65 - 8 * width));
    int64_t range = 2 * count + 2;
    int64_t first = (int64_t[]){-max - 1, -range / 2, max - range + 1}[rng_below(&t->rng, 3)];
    uint64_t rarity = 1u << rng_below(&t->rng, 9);
    int64_t values[2][2 * SORTED_MAX];
    size_t value_count = 0;
    uint8_t *at = place(t, 0, (size_t)count * width);
    struct simd_sorted sorted = {at, count, width};
    for (int64_t i = 0, placed = 0; i < range; i++) {
        int64_t value = first + i;
        if (rng_below(&t->rng, (uint64_t)(range - i)) < (uint64_t)(count - placed))
            memcpy(at + placed++ * width, &value, width);
        if (rng_below(&t->rng, rarity) == 0)
            values[0][value_count] = values[1][value_count] = value, value_count++;
    }
    for (size_t i = 0; i < value_count; i++)
        if (simd()->rank(sorted, values[0][i]) != simd_portable.rank(sorted, values[0][i]))
            return false;
    bool is_present = rng_below(&t->rng, 2);
    size_t kept = simd_portable.filter(sorted, values[0], value_count, is_present);
    return simd()->filter(sorted, values[1], value_count, is_present) == kept &&
           memcmp(values[0], values[1], kept * sizeof(int64_t)) == 0;
}

/* Random bytes, and then the extremes, whose sums must not saturate. */
static bool byte_distances_agree(struct arrays *t) {
    uint8_t *a = place_random(t, 0, t->len, 0xff), *b = place_random(t, 1, t->len, 0xff);
    for (size_t i = 0; i < t->len; i++) {
        a[i] = a[i] == 128 ? 0 : a[i];
        b[i] = b[i] == 128 ? 0 : b[i];
    }
    return simd()->count_differences(a, b, t->len) == simd_portable.count_differences(a, b, t->len) &&
           simd()->dot_bytes((int8_t *)a, (int8_t *)b, t->len) ==
               simd_portable.dot_bytes((int8_t *)a, (int8_t *)b, t->len) &&
           simd()->dot_bytes(memset(a, 127, t->len), memset(b, -127, t->len), t->len) ==
               -127 * 127 * (int32_t)t->len;
}

/* One format for each length and alignment. Exponents are of similar size, so that the order of the sums matters. */
static bool float_distances_agree(struct arrays *t) {
    enum simd_format format = (enum simd_format)rng_below(&t->rng, SIMD_UINT8 + 1);
    uint8_t *a = place_random(t, 0, t->len, 0xff), *b = place_random(t, 1, t->len, 0xff);
    size_t count = t->len / sizeof(float), width = simd_format_bits(format) / 8;
    for (size_t i = width - 1; width > 1 && i < t->len; i += width) {
        a[i] = format == SIMD_FLOAT16 ? a[i] & 0x8f : (a[i] & 0x81) | 0x3e;
        b[i] = format == SIMD_FLOAT16 ? b[i] : (b[i] & 0x81) | 0x3e;
    }
    return simd()->dot_floats(format, a, b, count) == simd_portable.dot_floats(format, a, b, count) &&
           simd()->squared_distance(format, a, b, count) ==
               simd_portable.squared_distance(format, a, b, count);
}

static bool agrees_everywhere(struct arrays *t, bool (*agrees)(struct arrays *t)) {
    for (t->len = 0; t->len < LONG_MAX_BYTES; t->len += t->len < SHORT_MAX ? 1 : 331)
        for (size_t i = 0; i <= ALIGNMENTS; i++) {
            t->is_at_start = i == ALIGNMENTS;
            t->gap = i % ALIGNMENTS;
            if (!agrees(t)) {
                printf("length %zu, placement %zu\n", t->len, i);
                return false;
            }
        }
    return true;
}

int main(void) {
    struct stress_tally tally = {0};
    struct arrays t;
    rng_init(&t.rng, 1);
    uint8_t *map = mmap(NULL, 7 * ROOM_BYTES, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    must(map != MAP_FAILED);
    for (size_t i = 0; i < COUNT_OF(t.rooms); i++) {
        t.rooms[i] = map + (2 * i + 1) * ROOM_BYTES;
        must(mprotect(t.rooms[i], ROOM_BYTES, PROT_READ | PROT_WRITE) == 0);
    }
    printf("kernels: %s\n", simd() == &simd_portable ? "portable" : "vector");
    if (STRESS_IS_TSAN) /* there is one thread */
        return 0;
    stress_expect(&tally, "count_bits", agrees_everywhere(&t, count_bits_agrees), true);
    stress_expect(&tally, "span", agrees_everywhere(&t, span_agrees), true);
    stress_expect(&tally, "combine", agrees_everywhere(&t, combine_agrees), true);
    stress_expect(&tally, "sextets", agrees_everywhere(&t, sextets_agree), true);
    stress_expect(&tally, "rank and filter", agrees_everywhere(&t, sorted_agree), true);
    stress_expect(&tally, "count_differences and dot_bytes", agrees_everywhere(&t, byte_distances_agree),
                  true);
    stress_expect(&tally, "dot_floats and squared_distance", agrees_everywhere(&t, float_distances_agree),
                  true);
    return stress_end(&tally);
}
