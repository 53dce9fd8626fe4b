/* acceptor_fuzz.c: arbitrary records from electors, primaries and replicas. The node's own file must always parse.
 *
 * The input is a list of steps separated by ';'. The first byte of a step selects it, and the rest is a record. */
#include "cluster/acceptor/acceptor.h"

static void run_step(struct acceptor *w, struct acceptor_facts *facts, char kind,
                     const struct acceptor_record *record) {
    struct acceptor_follower follower = {
        .host = "h", .port = (int)(record->version % 8), .serial = record->term, .has_acked = true};
    switch (kind) {
    case 'f': (void)acceptor_fence(w, record->promised); break;
    case 'l':
        acceptor_lead(w, record->promised);
        facts->upstream = 0;
        break;
    case 'a':
        (void)acceptor_call(w);
        if (facts->upstream != 0)
            (void)acceptor_accept(w, record, true);
        break;
    case 'c':
        (void)acceptor_answer(w, record, &follower.ticket, &(const char *){NULL});
        acceptor_see(w, &follower);
        (void)acceptor_counts(w, &follower);
        break;
    case 'u':
        facts->upstream = record->version;
        facts->needed = record->needed;
        facts->offset = record->offset;
        break;
    case 'd': (void)acceptor_accept_data(w); break;
    case 'r': (void)acceptor_remove(w, BYTES_LIT("h:1")); break;
    case 'x': (void)acceptor_leave(w); break;
    case 's': facts->history++; break;
    default: facts->now_ms += 3000;
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct acceptor_facts facts = {
        .needed = 1, .absence_ms = 5000, .is_supervised = true, .is_link_up = true};
    struct acceptor w;
    acceptor_init(&w, 1, &(struct acceptor_file){0}, false, &facts);
    for (const char *at = (const char *)data, *end = at + size; at < end;) {
        const char *next = memchr(at + 1, ';', (size_t)(end - at - 1));
        size_t len = (size_t)((next ? next : end) - at);
        struct acceptor_record record;
        struct acceptor_file file;
        struct bytes position;
        struct buf text = {0};
        (void)acceptor_record_parse(bytes_of(at + 1, len - 1), &record);
        run_step(&w, &facts, at[0], &record);
        acceptor_update(&w, &facts);
        (void)acceptor_file_parse(bytes_of(at + 1, len - 1), &file, &position);
        file = acceptor_export(&w);
        acceptor_note_saved(&w, &file);
        struct acceptor_proof proof = acceptor_proof_begin(&record, file.record.promised);
        acceptor_proof_add(&proof, &file.record);
        if (!acceptor_proof_holds(&proof))
            acceptor_proof_explain(&proof, &text);
        text.len = 0;
        acceptor_file_put(&file, BYTES_NONE, &text);
        must(acceptor_file_parse(buf_bytes(&text), &file, &position));
        buf_deinit(&text);
        at = next ? next + 1 : end;
    }
    return 0;
}
