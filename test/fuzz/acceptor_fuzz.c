/* acceptor_fuzz.c: arbitrary records from electors, primaries and replicas. The node's own file must always parse.
 *
 * The input is a list of steps separated by ';'. The first byte of a step selects it, and the rest is a record. */
#include "cluster/acceptor/elector.h"
#include "cluster/acceptor/node_state.h"

static void run_step(struct acceptor *w, struct acceptor_facts *facts, char kind,
                     const struct acceptor_record *record) {
    struct acceptor_ticket ticket;
    struct acceptor_follower follower = {.ticket = &ticket,
                                         .host = "h",
                                         .port = (int)(record->version % 8),
                                         .serial = record->term,
                                         .acked_offset = record->offset};
    switch (kind) {
    case 'f': (void)acceptor_fence(w, record->promised); break;
    case 'l':
        acceptor_lead(w, record->promised);
        facts->upstream = 0;
        break;
    case 'a':
        (void)acceptor_call(w);
        if (facts->upstream != 0 || acceptor_source(w)->port != 0)
            (void)acceptor_accept(w, &(struct acceptor_answer){record->settled % 3, *record, record->offset});
        break;
    case 'h':
        if (facts->upstream != 0)
            acceptor_hear(w, record);
        break;
    case 'g': acceptor_fetch(w, record->promised, &(struct acceptor_address){"h", 1}); break;
    case 'c':
        (void)acceptor_answer(w, record, &ticket, &(const char *){NULL});
        (void)acceptor_see(w, &follower);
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
        .needed = 1, .is_supervised = true, .is_among_members = true, .is_link_up = true};
    struct acceptor w;
    acceptor_init(&w, 1, &(struct acceptor_state){0}, false, &facts);
    for (const char *at = (const char *)data, *end = at + size; at < end;) {
        const char *next = memchr(at + 1, ';', (size_t)(end - at - 1));
        size_t len = (size_t)((next ? next : end) - at);
        struct acceptor_record record;
        struct node_state state;
        struct buf text = {0};
        (void)acceptor_record_parse(bytes_of(at + 1, len - 1), &record);
        run_step(&w, &facts, at[0], &record);
        acceptor_update(&w, &facts);
        if (node_state_decode(bytes_of(at + 1, len - 1), 1, &state))
            (void)node_state_judge(&state, &(struct node_data){.aof = {.count = 1, .segments = {1}}});
        state = (struct node_state){.acceptor = *acceptor_export(&w)};
        acceptor_note_saved(&w, acceptor_identity_of(&state.acceptor.record));
        struct elector e = {.needs_proof = true};
        DYNARRAY_PUSH(&e.nodes, ((struct elector_node){
                                    .owner = &w, .record = acceptor_publish(&w), .can_vouch = true}));
        DYNARRAY_PUSH(&e.nodes, ((struct elector_node){.owner = &e, .record = record, .can_vouch = true}));
        (void)elector_forecast(&e, true, &text);
        DYNARRAY_DEINIT(&e.nodes);
        text.len = 0;
        node_state_encode(&state, &text);
        must(node_state_decode(buf_bytes(&text), 1, &state));
        buf_deinit(&text);
        at = next ? next + 1 : end;
    }
    return 0;
}
