/* segment.c: frames as text.
 *
 * The annotation line is text so that an AOF can be read with a pager, and tools that skip lines beginning with
 * '#' see nothing but commands. Numbers are lower-case hexadecimal without leading zeros, and the line of a plain
 * frame costs about 35 bytes per event loop iteration.
 *
 *   #e SEQ BYTES KNOWN SUM                          effects
 *   #t SEQ BYTES KNOWN TXN PARTICIPANTS SUM         part of a transaction
 *   #b SEQ BYTES KNOWN TXN PARTICIPANTS SUM         beginning of a transaction of several frames
 *   #r SEQ BYTES KNOWN SUM                          a replica's input
 *   #m SEQ BYTES KNOWN EPOCH SETTLED SUM            epoch marker
 *   #m SEQ BYTES KNOWN EPOCH SETTLED TIME SUM       epoch marker, with aof-timestamp-enabled
 *
 * Any frame but a marker may have one more field before SUM: APPLIED. Three optional fields with a sign follow, in this
 * order: ^ISSUED in a marker, +TICKET, and =DURABLE after a ticket. No optional field is 0. Pairs of
 * &INDEX BITS may follow DURABLE.
 * The letter is upper case when the frame was written under appendfsync always. SUM has 16 digits.
 *
 *   I1  SUM = XXH3(line up to and including the space before SUM, seed XXH3(payload, seed segment id)).
 *
 * A length alone is not enough, because a crash may leave a file of the right size with wrong blocks. The checksum is
 * seeded by the id, because a recycled block may hold a frame that was valid in another file. */
#include "persist/aof/segment.h"

#include "core/base/digest/xxh3_avx2.h"
#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/base/simd.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

#define SEGMENT_MAGIC "#BASALT-SEGMENT "

enum { SEGMENT_SUM_DIGITS = 16, SEGMENT_AVX2_BYTES_MIN = 4096 };

static const char segment_digits[] = "0123456789abcdef";

/* ---- writing ---- */

static char *segment_write_fixed(char *to, uint64_t value) {
    for (int shift = 60; shift >= 0; shift -= 4)
        *to++ = segment_digits[(value >> shift) & 15];
    return to;
}

static char *segment_write_hex(char *to, uint64_t value) {
    int shift = value ? (63 - __builtin_clzll(value)) & ~3 : 0;
    for (; shift >= 0; shift -= 4)
        *to++ = segment_digits[(value >> shift) & 15];
    *to++ = ' ';
    return to;
}

static char *segment_write_signed(char *to, char sign, uint64_t value) {
    if (value == 0)
        return to;
    *to++ = sign;
    return segment_write_hex(to, value);
}

/* Writes a hexadecimal bit mask in which bit k is shard k. */
static char *segment_write_set(char *to, const struct shard_set *set) {
    int w = SHARD_SET_WORDS - 1;
    while (w > 0 && set->words[w] == 0)
        w--;
    to = segment_write_hex(to, set->words[w]);
    for (w--; w >= 0; w--) {
        to = segment_write_fixed(to - 1, set->words[w]);
        *to++ = ' ';
    }
    return to;
}

static uint64_t segment_hash_payload(uint64_t seed, struct bytes payload) {
#ifdef __x86_64__
    if (payload.len >= SEGMENT_AVX2_BYTES_MIN && SIMD_HAS("avx2"))
        return xxh3_avx2(payload, seed);
#endif
    return XXH3_64bits_withSeed(payload.len ? payload.ptr : "", payload.len, seed);
}

/* Writes the checksum of `line`, which ends where it goes. */
static char *segment_write_sum(char *to, struct bytes line, uint64_t payload_hash) {
    return segment_write_fixed(to, XXH3_64bits_withSeed(line.ptr, line.len, payload_hash)); /* I1 */
}

static struct segment_place segment_end_line(struct buf *to, char *line, char *at, uint64_t seed,
                                             struct bytes payload) {
    size_t len = (size_t)(at - line);
    struct segment_place place = {to->len, to->len + len, segment_hash_payload(seed, payload)};
    at = segment_write_sum(at, bytes_of(line, len), place.payload_hash);
    *at++ = '\r';
    *at++ = '\n';
    buf_commit(to, (size_t)(at - line));
    return place;
}

void segment_put_header(struct buf *to, const struct segment_header *header) {
    char *line = buf_room(to, SEGMENT_HEADER_MAX);
    char *at = line + sizeof SEGMENT_MAGIC - 1;
    memcpy(line, SEGMENT_MAGIC, sizeof SEGMENT_MAGIC - 1);
    at = segment_write_hex(at, SEGMENT_VERSION);
    at = segment_write_hex(at, header->id);
    at = segment_write_hex(at, header->generation);
    at = segment_write_hex(at, header->shard);
    at = segment_write_hex(at, header->shard_count);
    segment_end_line(to, line, at, header->id, BYTES_NONE);
}

struct segment_place segment_put_line(struct buf *to, uint64_t segment_id, const struct segment_frame *frame,
                                      struct bytes payload) {
    static const char letters[] = {[SEGMENT_EFFECTS] = 'e',
                                   [SEGMENT_PART] = 't',
                                   [SEGMENT_MARKER] = 'm',
                                   [SEGMENT_BEGIN] = 'b',
                                   [SEGMENT_RECEIVED] = 'r'};
    char *line = buf_room(to, SEGMENT_LINE_MAX);
    char *at = line;
    *at++ = '#';
    *at++ = (char)(letters[frame->kind] - (frame->is_always ? 'a' - 'A' : 0));
    *at++ = ' ';
    at = segment_write_hex(at, frame->seq);
    at = segment_write_hex(at, payload.len);
    at = segment_write_hex(at, frame->known);
    switch (frame->kind) {
    case SEGMENT_EFFECTS:
    case SEGMENT_RECEIVED: break;
    case SEGMENT_BEGIN:
    case SEGMENT_PART:
        at = segment_write_hex(at, frame->txn_id);
        at = segment_write_set(at, &frame->participants);
        break;
    case SEGMENT_MARKER:
        at = segment_write_hex(at, frame->epoch);
        at = segment_write_hex(at, frame->settled);
        if (frame->time_ms)
            at = segment_write_hex(at, frame->time_ms);
        at = segment_write_signed(at, '^', frame->issued);
        break;
    }
    if (frame->applied != 0)
        at = segment_write_hex(at, frame->applied);
    return segment_end_line(to, line, at, segment_id, payload);
}

struct segment_place segment_put_frame(struct buf *to, uint64_t segment_id, const struct segment_frame *frame,
                                       struct bytes payload) {
    (void)buf_room(to, SEGMENT_LINE_MAX + payload.len);
    struct segment_place place = segment_put_line(to, segment_id, frame, payload);
    buf_put_bytes(to, payload);
    return place;
}

void segment_ticket_add_durable(struct segment_ticket *ticket, uint64_t durable) {
    unsigned at = 0;
    while (at < ticket->word_count && ticket->words[at].index != durable / 64)
        at++;
    must(at < COUNT_OF(ticket->words));
    if (at == ticket->word_count)
        ticket->words[ticket->word_count++] = (struct segment_ticket_word){.index = durable / 64};
    ticket->words[at].bits |= UINT64_C(1) << durable % 64;
}

void segment_add_ticket(struct buf *frames, struct segment_place last, const struct segment_ticket *ticket) {
    char fields[SEGMENT_LONG_LINE_MAX];
    char *end = segment_write_signed(segment_write_signed(fields, '+', ticket->number), '=', ticket->durable);
    dcheck(ticket->durable != 0 || ticket->word_count == 0);
    for (unsigned i = 0; i < ticket->word_count; i++) {
        *end++ = '&';
        end = segment_write_hex(segment_write_hex(end, ticket->words[i].index), ticket->words[i].bits);
    }
    size_t added = (size_t)(end - fields);
    (void)buf_room(frames, added);
    char *at = frames->ptr + last.sum_at;
    memmove(at + added, at, frames->len - last.sum_at);
    memcpy(at, fields, added);
    buf_commit(frames, added);
    struct bytes line = bytes_of(frames->ptr + last.line_at, last.sum_at + added - last.line_at);
    (void)segment_write_sum(at + added, line, last.payload_hash);
}

/* ---- reading ---- */

struct segment_cursor {
    const char *at;
    const char *end;
};

static int segment_digit(char c) {
    if (c >= '0' && c <= '9')
        return c - '0';
    return c >= 'a' && c <= 'f' ? c - 'a' + 10 : -1;
}

/* Reads a number and the following space. */
static bool segment_read_hex(struct segment_cursor *c, uint64_t *value_out) {
    uint64_t value = 0;
    int digits = 0;
    for (; c->at < c->end && segment_digit(*c->at) >= 0; c->at++, digits++)
        value = value << 4 | (uint64_t)segment_digit(*c->at);
    *value_out = value;
    return digits > 0 && digits <= 16 && c->at < c->end && *c->at++ == ' ';
}

/* Reads an optional field, if the next one begins with a digit. */
static bool segment_read_optional(struct segment_cursor *c, uint64_t *value_out) {
    return c->at == c->end || segment_digit(*c->at) < 0 ||
           (segment_read_hex(c, value_out) && *value_out != 0);
}

/* Reads an optional field, if the next one begins with `sign`. */
static bool segment_read_signed(struct segment_cursor *c, char sign, uint64_t *value_out) {
    if (c->at == c->end || *c->at != sign)
        return true;
    c->at++;
    return segment_read_hex(c, value_out) && *value_out != 0;
}

static bool segment_read_word(struct segment_cursor *c, struct segment_ticket_word *word_out) {
    return *c->at++ == '&' && segment_read_hex(c, &word_out->index) && word_out->index <= UINT64_MAX / 64 &&
           segment_read_hex(c, &word_out->bits);
}

static bool segment_read_set(struct segment_cursor *c, struct shard_set *set_out) {
    *set_out = (struct shard_set){{0}};
    const char *from = c->at;
    while (c->at < c->end && segment_digit(*c->at) >= 0)
        c->at++;
    size_t digits = (size_t)(c->at - from);
    if (digits == 0 || digits > SHARDS_MAX / 4 || c->at == c->end || *c->at++ != ' ')
        return false;
    for (size_t i = 0; i < digits; i++) {
        size_t bit = (digits - 1 - i) * 4;
        set_out->words[bit / 64] |= (uint64_t)segment_digit(from[i]) << (bit % 64);
    }
    return true;
}

/* Finds the line's end; the cursor then spans the line up to its checksum. */
static enum segment_parse_result segment_open_line(struct bytes data, size_t line_max,
                                                   struct segment_cursor *cursor_out,
                                                   size_t *line_bytes_out) {
    size_t limit = MIN_OF(data.len, line_max);
    const char *newline = limit ? memchr(data.ptr, '\n', limit) : NULL;
    if (!newline)
        return limit < line_max ? SEGMENT_MORE : SEGMENT_BAD;
    size_t len = (size_t)(newline + 1 - data.ptr);
    if (len < SEGMENT_SUM_DIGITS + 3 || newline[-1] != '\r')
        return SEGMENT_BAD;
    *cursor_out = (struct segment_cursor){data.ptr, newline - 1 - SEGMENT_SUM_DIGITS};
    *line_bytes_out = len;
    return SEGMENT_LINE;
}

bool segment_is_newer_header(struct bytes head, const char *kind, unsigned known) {
    uint64_t version;
    return bytes_equal(bytes_take_field(&head, ' '), bytes_cstr(kind)) && head.ptr != NULL &&
           num_parse_uint(bytes_take_field(&head, ' '), &version) && version > known;
}

bool segment_parse_header(struct bytes data, struct segment_header *header_out, size_t *line_bytes_out) {
    *header_out = (struct segment_header){0};
    *line_bytes_out = 0;
    struct segment_cursor c;
    size_t line_bytes;
    if (segment_open_line(data, SEGMENT_HEADER_MAX, &c, &line_bytes) != SEGMENT_LINE)
        return false;
    size_t magic = sizeof SEGMENT_MAGIC - 1;
    if ((size_t)(c.end - c.at) < magic || memcmp(c.at, SEGMENT_MAGIC, magic) != 0)
        return false;
    c.at += magic;
    uint64_t version, shard, shard_count;
    struct segment_header h = {0};
    if (!segment_read_hex(&c, &version) || version == 0 || version > SEGMENT_VERSION)
        return false;
    h.version = (unsigned)version;
    if (!segment_read_hex(&c, &h.id) || !segment_read_hex(&c, &h.generation) ||
        !segment_read_hex(&c, &shard) || !segment_read_hex(&c, &shard_count) || c.at != c.end ||
        shard_count > SHARDS_MAX || shard >= shard_count)
        return false;
    h.shard = (unsigned)shard;
    h.shard_count = (unsigned)shard_count;
    if (!segment_verify(h.id, bytes_of(data.ptr, line_bytes), BYTES_NONE))
        return false;
    *header_out = h;
    *line_bytes_out = line_bytes;
    return true;
}

static bool segment_read_kind(struct segment_cursor *c, struct segment_frame *f) {
    if (c->end - c->at < 3 || c->at[0] != '#' || c->at[2] != ' ')
        return false;
    char letter = c->at[1];
    f->is_always = letter >= 'A' && letter <= 'Z';
    switch (f->is_always ? letter - 'A' + 'a' : letter) {
    case 'e': f->kind = SEGMENT_EFFECTS; break;
    case 't': f->kind = SEGMENT_PART; break;
    case 'b': f->kind = SEGMENT_BEGIN; break;
    case 'r': f->kind = SEGMENT_RECEIVED; break;
    case 'm': f->kind = SEGMENT_MARKER; break;
    default: return false;
    }
    c->at += 3;
    return true;
}

enum segment_parse_result segment_parse_frame(struct bytes data, struct segment_frame *frame_out,
                                              size_t *line_bytes_out) {
    struct segment_frame f = {0};
    struct segment_cursor c;
    *frame_out = f;
    *line_bytes_out = 0;
    enum segment_parse_result found = segment_open_line(data, SEGMENT_LINE_MAX, &c, line_bytes_out);
    if (found == SEGMENT_BAD && data.ptr[0] == '#' &&
        memchr(data.ptr, '&', MIN_OF(data.len, SEGMENT_LINE_MAX)))
        found = segment_open_line(data, SEGMENT_LONG_LINE_MAX, &c, line_bytes_out);
    if (found != SEGMENT_LINE)
        return found;
    if (!segment_read_kind(&c, &f) || !segment_read_hex(&c, &f.seq) ||
        !segment_read_hex(&c, &f.payload_bytes) || !segment_read_hex(&c, &f.known))
        return SEGMENT_BAD;
    bool ok = true;
    if (f.kind == SEGMENT_PART || f.kind == SEGMENT_BEGIN)
        ok = segment_read_hex(&c, &f.txn_id) && segment_read_set(&c, &f.participants);
    if (f.kind == SEGMENT_MARKER)
        ok = segment_read_hex(&c, &f.epoch) && segment_read_hex(&c, &f.settled) && f.payload_bytes == 0 &&
             segment_read_optional(&c, &f.time_ms) && segment_read_signed(&c, '^', &f.issued);
    else
        ok = ok && segment_read_optional(&c, &f.applied);
    ok = ok && segment_read_signed(&c, '+', &f.ticket) &&
         (f.ticket == 0 || segment_read_signed(&c, '=', &f.durable_ticket));
    for (struct segment_ticket_word word; ok && f.durable_ticket != 0 && c.at != c.end;)
        ok = segment_read_word(&c, &word);
    if (!ok || c.at != c.end || (f.kind == SEGMENT_BEGIN && f.payload_bytes != 0))
        return SEGMENT_BAD;
    *frame_out = f;
    return SEGMENT_LINE;
}

bool segment_take_ticket_word(struct bytes *line, struct segment_ticket_word *word_out) {
    struct segment_cursor c = {memchr(line->ptr, '&', line->len), line->ptr + line->len};
    *word_out = (struct segment_ticket_word){};
    if (c.at == NULL)
        return false;
    must(segment_read_word(&c, word_out));
    *line = bytes_of(c.at, (size_t)(c.end - c.at));
    return true;
}

bool segment_verify(uint64_t segment_id, struct bytes line, struct bytes payload) {
    dcheck(line.len >= SEGMENT_SUM_DIGITS + 2);
    size_t covered = line.len - 2 - SEGMENT_SUM_DIGITS;
    char sum[SEGMENT_SUM_DIGITS];
    segment_write_sum(sum, bytes_of(line.ptr, covered), segment_hash_payload(segment_id, payload));
    return memcmp(sum, line.ptr + covered, sizeof sum) == 0;
}
