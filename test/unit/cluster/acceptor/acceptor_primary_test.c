/* acceptor_primary_test.c: a primary alone, with connections in an order that whole groups rarely produce. */
#include "cluster/acceptor/acceptor.h"

#include <criterion/criterion.h>

/* The primary gets min-replicas-to-ack first, and settles its replicas as anonymous members. They get the setting and
 * return with IDs before they have confirmed the first term. */
Test(acceptor_primary, a_first_term_replaces_members_that_have_left_before_confirming_it) {
    struct acceptor w;
    struct acceptor_facts facts = {.now_ms = 1, .needed = 1, .absence_ms = 60000, .is_supervised = true};
    acceptor_init(&w, 1, &(struct acceptor_file){0}, false, &facts);
    for (uint64_t step = 0; step < 50; step++) {
        for (int port = 1; port <= 2; port++) {
            struct acceptor_follower follower = {
                .host = "h", .port = port, .serial = step, .alive_ms = facts.now_ms, .has_acked = true};
            struct acceptor_record call = {.id = 2 * (uint64_t)port, .needed = 1};
            if (step != 0)
                (void)acceptor_answer(&w, &call, &follower.ticket, &(const char *){NULL});
            acceptor_see(&w, &follower);
        }
        facts.now_ms += 100;
        acceptor_update(&w, &facts);
        struct acceptor_file file = acceptor_export(&w);
        acceptor_note_saved(&w, &file);
    }
    const struct acceptor_record *record = acceptor_view(&w);
    cr_assert(acceptor_record_is_leading(record));
    cr_assert(record->count == 3 && acceptor_record_is_settled(record, 2) &&
              acceptor_record_is_settled(record, 4));
}
