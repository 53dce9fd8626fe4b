/* acceptor_record.c: a write is acknowledged once the primary and `needed` other members hold it. Any
 * acceptor_quorum members include one of those. If all of them have promised a new term, the old primary is short of
 * one acknowledgement from now on; and if none has more data than the candidate, the candidate has every such write.
 *
 * Data is ordered by term, then membership version, then offset. Offsets alone cannot be compared, because a replaced
 * primary and its replicas may have gone on with writes that were never acknowledged. */
#include "cluster/acceptor/acceptor_record.h"

#include "core/base/min_max.h"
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

/* Takes the text before the next separator, and the separator. `rest->ptr` becomes NULL if there was none. */
static struct bytes take_field(struct bytes *rest, char separator) {
    const char *end = rest->len != 0 ? memchr(rest->ptr, separator, rest->len) : NULL;
    struct bytes field = bytes_of(rest->ptr, end ? (size_t)(end - rest->ptr) : rest->len);
    *rest = end ? bytes_of(end + 1, rest->len - field.len - 1) : BYTES_NONE;
    return field;
}

/* Returns their number; 0 if the text is malformed. */
static unsigned split_numbers(struct bytes text, uint64_t *numbers, unsigned count_max) {
    unsigned count = 0;
    for (; text.ptr != NULL; count++)
        if (count == count_max || !num_parse_uint(take_field(&text, '-'), &numbers[count]))
            return 0;
    return count;
}

static bool parse_group_and_addresses(struct bytes text, struct acceptor_record *r) {
    if (!num_parse_uint(take_field(&text, ','), &r->group))
        return false;
    for (unsigned i = 0; i < r->count; i++)
        if (text.ptr == NULL || !acceptor_address_parse(take_field(&text, ','), &r->addresses[i]))
            return false;
    return text.ptr == NULL;
}

bool acceptor_record_parse(struct bytes text, struct acceptor_record *record_out) {
    uint64_t n[FIXED_FIELDS + ACCEPTOR_MEMBERS_MAX];
    unsigned count = split_numbers(take_field(&text, ','), n, COUNT_OF(n));
    *record_out = (struct acceptor_record){0};
    if (count < FIXED_FIELDS || n[0] == 0 || (n[0] & ACCEPTOR_ANONYMOUS) || n[4] > INT64_MAX ||
        n[5] > INT32_MAX || n[6] > count - FIXED_FIELDS)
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

void acceptor_record_put_member(const struct acceptor_record *record, unsigned index, struct buf *text) {
    if (record->addresses[index].port == 0)
        buf_printf(text, "%" PRIu64, record->members[index]);
    acceptor_address_put(&record->addresses[index], text);
}

/* ---- terms and proofs ---- */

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

static bool has_more_data(const struct acceptor_record *a, const struct acceptor_record *b) {
    if (a->term != b->term)
        return a->term > b->term;
    return a->version != b->version ? a->version > b->version : a->offset > b->offset;
}

struct acceptor_proof acceptor_proof_begin(const struct acceptor_record *candidate, uint64_t term) {
    struct acceptor_proof proof = {.candidate = candidate, .term = term};
    acceptor_proof_add(&proof, candidate);
    return proof;
}

/* True if the record has a later membership without the candidate. After an ordinary change, such a candidate has no
 * quorum anyway. But an operator can drop a whole quorum, whose members then still vouch for each other. */
static bool shows_removal(const struct acceptor_record *record, const struct acceptor_record *candidate) {
    return record->group != 0 && record->group == candidate->group && has_more_data(record, candidate) &&
           acceptor_record_find(record, candidate->id) < 0;
}

void acceptor_proof_add(struct acceptor_proof *proof, const struct acceptor_record *record) {
    int index = acceptor_record_find(proof->candidate, record->id);
    proof->is_removed |= record->term != 0 && shows_removal(record, proof->candidate);
    if (index < 0 || record->term == 0 || (proof->term != 0 && record->promised != proof->term) ||
        acceptor_record_is_foreign(record, proof->candidate->group))
        return;
    *(has_more_data(record, proof->candidate) ? &proof->ahead : &proof->supporting) |= 1U << index;
    proof->supporting &=
        ~proof->ahead; /* a node with a copy of the member's state file does not speak for it */
}

/* A member that is joining or leaving may have the most data, so it must be able to win. It acknowledges nothing until
 * it has settled itself (I3). But only settled members are sure to hear of a later membership (I4), and a quorum can
 * miss them all if there are no more than `needed`. */
static bool has_settled_support(const struct acceptor_proof *proof) {
    const struct acceptor_record *c = proof->candidate;
    return acceptor_record_is_settled(c, c->id) ||
           (acceptor_record_find(c, c->id) >= 0 && (proof->supporting & ((1U << c->settled) - 1)) != 0);
}

bool acceptor_proof_holds(const struct acceptor_proof *proof) {
    const struct acceptor_record *c = proof->candidate;
    return c->term != 0 && !proof->is_foreign && !proof->is_removed && has_settled_support(proof) &&
           (proof->term == 0 || c->promised == proof->term) &&
           (unsigned)__builtin_popcount(proof->supporting) >= acceptor_quorum(c->count, c->needed);
}

static void put_members(const struct acceptor_record *record, unsigned set, const char *label,
                        struct buf *text) {
    if (set != 0)
        buf_printf(text, "; %s:", label);
    for (unsigned i = 0; i < record->count; i++) {
        if (set >> i & 1) {
            buf_put_char(text, ' ');
            acceptor_record_put_member(record, i, text);
        }
    }
}

void acceptor_proof_explain(const struct acceptor_proof *proof, struct buf *text) {
    const struct acceptor_record *c = proof->candidate;
    unsigned anonymous = 0;
    for (unsigned i = 0; i < c->count; i++)
        anonymous |= (unsigned)(c->members[i] & ACCEPTOR_ANONYMOUS) << i;
    if (c->id == 0) {
        BUF_PUT_LIT(text, "the candidate is not Basalt or lacks min-replicas-to-ack");
        return;
    }
    if (c->id == ACCEPTOR_STARTING) {
        BUF_PUT_LIT(text, "the candidate is still loading its data");
        return;
    }
    if (c->term == 0) {
        BUF_PUT_LIT(text, "the candidate has not caught up with a primary since it started or lost its data");
        return;
    }
    if (proof->is_foreign) {
        BUF_PUT_LIT(text, "the candidate is not known to be of this primary's group");
        return;
    }
    if (proof->is_removed || !has_settled_support(proof)) {
        BUF_PUT_LIT(text, "the candidate is not a settled member");
        return;
    }
    buf_printf(text, "%u of the %u members must vouch for the candidate but only %d can",
               acceptor_quorum(c->count, c->needed), c->count, __builtin_popcount(proof->supporting));
    unsigned missing = ((1U << c->count) - 1) & ~(proof->supporting | proof->ahead | anonymous);
    int primary = acceptor_record_find(c, proof->primary_id);
    if (primary >= 0)
        missing &= ~(1U << primary);
    put_members(c, missing, "missing or not caught up", text);
    put_members(c, proof->ahead, "possibly with more data than the candidate", text);
    put_members(c, anonymous, "not Basalt or without min-replicas-to-ack", text);
}
