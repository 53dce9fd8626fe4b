/* witness_fuzz.c: arbitrary records from electors, primaries and replicas. The node's own record must always parse.
 *
 * The input is a list of steps separated by ';'. The first byte of a step selects it, and the rest is a record. */
#include "cluster/witness/witness.h"

static void run_step(struct witness *w, struct witness_facts *facts, char kind,
                     const struct witness_record *record) {
    struct witness_follower follower = {
        .address = record->version, .serial = record->term, .has_acked = true};
    switch (kind) {
    case 'f': (void)witness_fence(w, record->promised); break;
    case 'l':
        witness_lead(w, record->promised);
        facts->upstream = 0;
        break;
    case 'a':
        (void)witness_call(w);
        if (facts->upstream != 0)
            (void)witness_accept(w, record, true);
        break;
    case 'c':
        (void)witness_answer(w, record, &follower.ticket, &(const char *){NULL});
        witness_see(w, &follower);
        (void)witness_counts(w, &follower);
        break;
    case 'u':
        facts->upstream = record->version;
        facts->needed = record->needed;
        facts->offset = record->offset;
        break;
    default: facts->now_ms += 3000;
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct witness_facts facts = {.needed = 1, .absence_ms = 5000, .is_supervised = true, .is_link_up = true};
    struct witness w;
    witness_init(&w, 1, &(struct witness_record){0}, &facts);
    for (const char *at = (const char *)data, *end = at + size; at < end;) {
        const char *next = memchr(at + 1, ';', (size_t)(end - at - 1));
        size_t len = (size_t)((next ? next : end) - at);
        struct witness_record record, own;
        struct buf text = {0};
        (void)witness_record_parse(bytes_of(at + 1, len - 1), &record);
        run_step(&w, &facts, at[0], &record);
        witness_update(&w, &facts);
        own = witness_export(&w);
        witness_note_saved(&w, &own);
        struct witness_proof proof = witness_proof_begin(&record, own.promised);
        witness_proof_add(&proof, &own);
        if (!witness_proof_holds(&proof))
            witness_proof_explain(&proof, &text);
        text.len = 0;
        witness_record_put(&own, &text);
        must(witness_record_parse(buf_bytes(&text), &record));
        buf_deinit(&text);
        at = next ? next + 1 : end;
    }
    return 0;
}
