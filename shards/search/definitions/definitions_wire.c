/* definitions_wire.c: encodes terms and reports. Both structs consist of uint64_t only, so they are copied by words. */
#include "shards/search/definitions/definitions_wire.h"

#include "core/base/keyhash.h"
#include "core/rdb/rdb_reader.h"
#include "core/rdb/rdb_writer.h"

/* No clock reaches this revision, and counting changes from it cannot overflow. */
static const uint64_t REVISION_MAX = UINT64_C(1) << 62;

static void put_words(struct resp_out *out, struct bytes words, struct bytes payload) {
    struct buf text = {0};
    struct rdb_writer w;
    rdb_writer_init(&w, &text, false);
    for (size_t at = 0; at < words.len; at += sizeof(uint64_t)) {
        uint64_t word;
        memcpy(&word, words.ptr + at, sizeof word);
        rdb_writer_u64(&w, word);
    }
    buf_put_bytes(&text, payload);
    resp_bulk(out, buf_bytes(&text));
    buf_deinit(&text);
}

static bool read_words(struct bytes text, size_t bytes, void *words_out) {
    struct rdb_reader r;
    rdb_reader_init(&r, text);
    for (size_t at = 0; at < bytes; at += sizeof(uint64_t)) {
        uint64_t word = rdb_reader_u64(&r);
        memcpy((char *)words_out + at, &word, sizeof word);
    }
    return !rdb_reader_has_failed(&r);
}

void definitions_put_terms(struct resp_out *out, const struct definitions_terms *terms) {
    put_words(out, bytes_of(terms, sizeof *terms), BYTES_LIT(""));
}

void definitions_put_report(struct resp_out *out, const struct definitions_report *report,
                            struct bytes payload) {
    put_words(out, bytes_of(report, sizeof *report), payload);
}

bool definitions_read_terms(struct bytes argument, struct definitions_terms *terms_out) {
    return read_words(argument, sizeof *terms_out, terms_out) && argument.len == sizeof *terms_out &&
           terms_out->revision <= REVISION_MAX;
}

bool definitions_read_report(struct bytes reply, struct definitions_report *report_out,
                             struct bytes *payload_out) {
    const char *line_end =
        bytes_starts_with(reply, BYTES_LIT("$")) ? memchr(reply.ptr, '\n', reply.len) : NULL;
    size_t start = line_end != NULL ? (size_t)(line_end + 1 - reply.ptr) : reply.len;
    struct bytes text =
        reply.len >= start + 2 ? bytes_of(reply.ptr + start, reply.len - start - 2) : BYTES_LIT("");
    bool is_valid = read_words(text, sizeof *report_out, report_out);
    *payload_out =
        is_valid ? bytes_of(text.ptr + sizeof *report_out, text.len - sizeof *report_out) : BYTES_NONE;
    return is_valid;
}

uint64_t definitions_hash_id(const struct cluster_view_node *node) {
    return keyhash_hash(bytes_cstr(node->id), 0) | 1;
}

uint64_t definitions_leader(const struct cluster_view *view) {
    const struct cluster_view_node *leader = NULL;
    for (const struct cluster_view_node *node = view->nodes; node < view->nodes + view->node_count; node++)
        if (node->has_slots && !node->is_failed && (leader == NULL || strcmp(node->id, leader->id) < 0))
            leader = node;
    return leader != NULL ? definitions_hash_id(leader) : 0;
}

uint64_t definitions_hash_members(const struct cluster_view *view) {
    uint64_t hash = 0;
    for (const struct cluster_view_node *node = view->nodes; node < view->nodes + view->node_count; node++) {
        uint64_t facts[] = {definitions_hash_id(node), node->port,      node->tls_port, node->is_primary,
                            node->is_replica,          node->has_slots, node->is_failed};
        hash = keyhash_hash(bytes_of(facts, sizeof facts), keyhash_hash(bytes_cstr(node->ip), hash));
    }
    return hash;
}

uint64_t definitions_sum_slots(const struct cluster_view *view, bool of_all) {
    uint64_t sum = 0;
    for (unsigned slot = 0; slot < KEYHASH_SLOT_COUNT; slot++)
        if (of_all ? view->owner[slot] != CLUSTER_VIEW_NONE : view->owner[slot] == CLUSTER_VIEW_MYSELF)
            sum += keyhash_hash(bytes_of(((uint8_t[]){(uint8_t)slot, (uint8_t)(slot >> 8)}), 2), 0);
    return sum;
}
