/* acceptor_record.c: addresses, the text of a record, and the order of terms and of data. */
#include "cluster/acceptor/acceptor_record.h"

#include "core/base/num.h"

#include <ctype.h>
#include <inttypes.h>

enum { FIXED_FIELDS = 7, TERM_RANDOM_BITS = 32 };

/* ---- addresses ---- */

struct acceptor_address acceptor_address_of(struct bytes host, int64_t port) {
    struct acceptor_address address = {0};
    if (host.len == 0 || host.len >= sizeof address.host || port <= 0 || port > UINT16_MAX)
        return address;
    for (size_t i = 0; i < host.len; i++)
        if (!isalnum((unsigned char)host.ptr[i]) && memchr(".-_:%", host.ptr[i], strlen(".-_:%")) == NULL)
            return address;
    memcpy(address.host, host.ptr, host.len);
    address.port = (int)port;
    return address;
}

bool acceptor_address_parse(struct bytes text, struct acceptor_address *address_out) {
    size_t port_at = text.len;
    int64_t port;
    while (port_at != 0 && text.ptr[port_at - 1] != ':')
        port_at--;
    *address_out = (struct acceptor_address){0};
    if (port_at != 0 && num_parse_int(bytes_of(text.ptr + port_at, text.len - port_at), &port))
        *address_out = acceptor_address_of(bytes_of(text.ptr, port_at - 1), port);
    return address_out->port != 0 || text.len == 0;
}

void acceptor_address_put(const struct acceptor_address *address, struct buf *text) {
    buf_put_bytes(text, bytes_cstr(address->host));
    if (address->port != 0)
        buf_printf(text, ":%d", address->port);
}

bool acceptor_address_equal(const struct acceptor_address *a, const struct acceptor_address *b) {
    return a->port != 0 && a->port == b->port && strcmp(a->host, b->host) == 0;
}

/* ---- records ---- */

void acceptor_record_put(const struct acceptor_record *r, struct buf *text) {
    buf_printf(text, "%" PRIu64 "-%" PRIu64 "-%" PRIu64 "-%" PRIu64 "-%" PRId64 "-%u-%u", r->id, r->promised,
               r->term, r->version, r->offset, r->needed, r->settled);
    for (unsigned i = 0; i < r->count; i++)
        buf_printf(text, "-%" PRIu64, r->members[i]);
    buf_printf(text, ",%" PRIu64, r->group);
    for (unsigned i = 0; i < r->count; i++) {
        buf_put_char(text, ',');
        acceptor_address_put(&r->addresses[i], text);
    }
}

bool acceptor_order_parse(struct bytes text, uint64_t *term_out, struct acceptor_address *source_out) {
    return num_parse_uint(bytes_take_field(&text, '@'), term_out) && text.len != 0 &&
           acceptor_address_parse(text, source_out);
}

/* Returns their number; 0 if the text is malformed. */
static unsigned split_numbers(struct bytes text, uint64_t *numbers, unsigned count_max) {
    unsigned count = 0;
    for (; text.ptr != NULL; count++)
        if (count == count_max || !num_parse_uint(bytes_take_field(&text, '-'), &numbers[count]))
            return 0;
    return count;
}

static bool parse_group_and_addresses(struct bytes text, struct acceptor_record *r) {
    if (!num_parse_uint(bytes_take_field(&text, ','), &r->group))
        return false;
    for (unsigned i = 0; i < r->count; i++)
        if (text.ptr == NULL || !acceptor_address_parse(bytes_take_field(&text, ','), &r->addresses[i]))
            return false;
    return text.ptr == NULL;
}

bool acceptor_record_parse(struct bytes text, struct acceptor_record *record_out) {
    uint64_t n[FIXED_FIELDS + ACCEPTOR_MEMBERS_MAX];
    unsigned count = split_numbers(bytes_take_field(&text, ','), n, COUNT_OF(n));
    *record_out = (struct acceptor_record){0};
    if (count < FIXED_FIELDS || n[0] == 0 || n[4] > INT64_MAX || n[5] > INT32_MAX ||
        n[6] > count - FIXED_FIELDS)
        return false;
    struct acceptor_record r = {.id = n[0],
                                .promised = n[1],
                                .term = n[2],
                                .version = n[3],
                                .offset = (int64_t)n[4],
                                .needed = (unsigned)n[5],
                                .settled = (unsigned)n[6]};
    for (unsigned i = FIXED_FIELDS; i < count; i++) {
        if (n[i] == 0 || acceptor_record_find(&r, n[i]) >= 0)
            return false;
        r.members[r.count++] = n[i];
    }
    if (text.ptr == NULL || !parse_group_and_addresses(text, &r))
        return false;
    *record_out = r;
    return true;
}

static const char *const sender_names[] = {"primary", "replica", "source"};

void acceptor_answer_put(const struct acceptor_answer *answer, struct buf *text) {
    buf_printf(text, "%s ", sender_names[answer->from]);
    if (answer->from == ACCEPTOR_FROM_SOURCE)
        buf_printf(text, "%" PRId64 " ", answer->end);
    acceptor_record_put(&answer->record, text);
}

void acceptor_answer_parse(struct bytes text, struct acceptor_answer *answer_out) {
    struct bytes name = bytes_take_field(&text, ' ');
    *answer_out = (struct acceptor_answer){0};
    for (unsigned from = 0; from < COUNT_OF(sender_names); from++)
        if (bytes_is_word(name, sender_names[from]) &&
            (from != ACCEPTOR_FROM_SOURCE || num_parse_int(bytes_take_field(&text, ' '), &answer_out->end)) &&
            acceptor_record_parse(text, &answer_out->record))
            answer_out->from = from;
}

int acceptor_record_find(const struct acceptor_record *record, uint64_t id) {
    for (unsigned i = 0; i < record->count; i++)
        if (record->members[i] == id)
            return (int)i;
    return -1;
}

bool acceptor_record_is_settled(const struct acceptor_record *record, uint64_t id) {
    int index = acceptor_record_find(record, id);
    return index >= 0 && (unsigned)index < record->settled;
}

void acceptor_record_put_members(const struct acceptor_record *record, unsigned set, const char *label,
                                 struct buf *text) {
    for (; set != 0; set &= set - 1, label = "") {
        int i = __builtin_ctz(set);
        buf_printf(text, record->addresses[i].port != 0 ? "%s " : "%s %" PRIu64, label, record->members[i]);
        acceptor_address_put(&record->addresses[i], text);
    }
}

/* ---- terms and data ---- */

uint64_t acceptor_term_after(uint64_t term, unsigned steps, struct rng *rng) {
    uint64_t elections = (term >> TERM_RANDOM_BITS) + steps;
    return MIN_OF(elections, UINT32_MAX) << TERM_RANDOM_BITS | (1 + rng_below(rng, UINT32_MAX));
}

bool acceptor_term_is_later(uint64_t term, uint64_t than) {
    return term >> TERM_RANDOM_BITS > than >> TERM_RANDOM_BITS;
}

uint64_t acceptor_term_steps(uint64_t from, uint64_t to) {
    return acceptor_term_is_later(to, from) ? (to >> TERM_RANDOM_BITS) - (from >> TERM_RANDOM_BITS) : 0;
}

/* Offsets alone cannot be compared, because a replaced primary and its replicas may have gone on with writes that were
 * never acknowledged. */
bool acceptor_record_is_ahead(const struct acceptor_record *a, const struct acceptor_record *b) {
    uint64_t term_a = a->term != 0 ? a->term : a->version, term_b = b->term != 0 ? b->term : b->version;
    if (a->count == 0 || b->count == 0)
        return a->count != 0 && (term_a != 0 || a->offset != 0);
    if (term_a != term_b)
        return term_a > term_b;
    if (a->term != 0 && b->term != 0 && a->version != b->version)
        return a->version > b->version;
    return a->offset > b->offset;
}
