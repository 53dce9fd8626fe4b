/* acceptor_primary_test.c: a primary alone, with connections in an order that whole groups rarely produce. */
#include "cluster/acceptor/acceptor.h"
#include "core/base/min_max.h"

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
                .host = "h", .port = port, .serial = step, .has_acked = true};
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

struct caller {
    struct acceptor_follower follower;
    struct acceptor_record record;
    int period_ms; /* at which it can reconnect; 0: its machine is gone, and its connection stays open */
};

/* Runs the primary for 200 ms. Returns the greatest number of settled members. */
static unsigned serve(struct acceptor *w, struct caller *callers, unsigned count) {
    struct acceptor_facts facts = w->facts;
    unsigned most = 0;
    for (int step = 0; step < 200; step++, facts.now_ms++) {
        acceptor_update(w, &facts);
        struct acceptor_file file = acceptor_export(w);
        acceptor_note_saved(w, &file);
        most = MAX_OF(most, file.record.settled);
        for (unsigned i = 0; i < count; i++) {
            struct caller *c = &callers[i];
            if (c->period_ms != 0 && step % c->period_ms == 0 &&
                (!c->follower.has_acked || acceptor_is_outdated(w, &c->follower))) {
                c->record.id = 2 * (i + 1);
                c->record = acceptor_answer(w, &c->record, &c->follower.ticket, &(const char *){NULL});
                c->follower.serial = (uint64_t)facts.now_ms;
                c->follower.has_acked = true;
            }
            acceptor_see(w, &c->follower);
        }
    }
    return most;
}

/* Founds a group with the first two callers. The third has the address of the second. */
static void found_group(struct acceptor *w, struct caller *callers) {
    struct acceptor_facts facts = {.now_ms = 1, .needed = 1, .absence_ms = 60000, .is_supervised = true};
    acceptor_init(w, 1, &(struct acceptor_file){0}, false, &facts);
    for (int i = 0; i < 3; i++)
        callers[i] =
            (struct caller){.follower = {.host = "h", .port = i == 0 ? 1 : 2}, .period_ms = 1 + 6 * i};
    cr_assert(serve(w, callers, 2) == 3);
}

Test(acceptor_primary, a_half_open_connection_never_counts_beside_the_successor_at_its_address) {
    struct acceptor w;
    struct caller callers[3];
    found_group(&w, callers);
    callers[1].period_ms = 0;
    cr_assert(serve(&w, callers, 3) == 3);
    cr_assert(acceptor_view(&w)->count == 3 && acceptor_counts(&w, &callers[2].follower));
}

Test(acceptor_primary, two_running_replicas_at_one_address_both_come_to_count) {
    struct acceptor w;
    struct caller callers[3];
    found_group(&w, callers);
    (void)serve(&w, callers, 3);
    cr_assert(acceptor_counts(&w, &callers[1].follower) && acceptor_counts(&w, &callers[2].follower));
}

/* The primary gets min-replicas-to-ack back first, and settles a replica as an anonymous member. That replica gets the
 * setting and returns with an ID before it has confirmed the term. */
Test(acceptor_primary, a_new_membership_replaces_members_that_have_left_before_confirming_its_term) {
    struct acceptor w;
    struct caller callers[3];
    found_group(&w, callers);
    struct acceptor_facts facts = w.facts;
    facts.needed = 0;
    acceptor_update(&w, &facts);
    facts.needed = 1;
    acceptor_update(&w, &facts);
    acceptor_see(&w, &(struct acceptor_follower){.host = "h", .port = 1, .has_acked = true});
    acceptor_update(&w, &facts);
    cr_assert(acceptor_view(&w)->settled == 2 && !acceptor_record_is_leading(acceptor_view(&w)));
    callers[0].record = (struct acceptor_record){0};
    (void)serve(&w, callers, 1);
    cr_assert(acceptor_view(&w)->count == 2 && acceptor_counts(&w, &callers[0].follower));
}

Test(acceptor_primary, a_forced_promotion_waits_for_the_old_members_even_on_the_founder) {
    struct acceptor w;
    struct caller callers[3];
    found_group(&w, callers);
    struct acceptor_facts facts = w.facts;
    facts.upstream = 1;
    acceptor_update(&w, &facts);
    facts.upstream = 0;
    facts.needed = 2;
    acceptor_update(&w, &facts);
    callers[1].period_ms = 0;
    (void)serve(&w, callers, 3);
    cr_assert(acceptor_view(&w)->count == 4 && !acceptor_record_is_leading(acceptor_view(&w)));
}

/* The state file has this term and a promise of term 9, and the checkpoint is of term 5. */
static bool starts_electable(uint64_t saved_term) {
    struct acceptor w;
    struct acceptor_facts facts = {.now_ms = 1, .needed = 1, .is_supervised = true};
    struct acceptor_record checkpoint = {.group = 1,
                                         .id = 2,
                                         .promised = 5,
                                         .term = 5,
                                         .version = 1,
                                         .needed = 1,
                                         .count = 3,
                                         .settled = 3,
                                         .members = {2, 4, 6}};
    struct acceptor_file file = {.record = checkpoint};
    file.record.promised = 9;
    file.record.term = saved_term;
    acceptor_init(&w, 1, &file, false, &facts);
    cr_assert(acceptor_recover(&w, &checkpoint));
    acceptor_update(&w, &facts);
    return acceptor_is_electable(&w);
}

Test(acceptor_primary, it_is_not_electable_with_an_aof_from_before_a_term_that_it_has_begun) {
    cr_assert(starts_electable(5));
    cr_assert_not(starts_electable(9));
}
