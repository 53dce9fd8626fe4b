/* ticket.c: the counter of tickets, and each shard's lowest ticket that is not durable. All atomic operations are
 * sequentially consistent, so whoever has a ticket sees `undurable` of every lower one (I1). */
#include "shards/storage/persistence/ticket.h"

#include "core/base/min_max.h"

void ticket_skip_to(struct ticket_counter *counter, uint64_t ticket) {
    uint64_t last = atomic_load(&counter->last);
    ticket = MAX_OF(ticket, 1);
    while (last < ticket && !atomic_compare_exchange_weak(&counter->last, &last, ticket))
        continue;
}

uint64_t ticket_last(const struct ticket_holder *holder) {
    return atomic_load(&holder->counter->last);
}

static void ticket_name_durable(const struct ticket_holder *holder, struct segment_ticket *ticket) {
    uint64_t lowest = ticket->number;
    for (unsigned i = 0; i < holder->shard_count; i++) {
        uint64_t undurable = atomic_load(&holder->counter->shards[i].undurable);
        if (undurable != 0)
            lowest = MIN_OF(undurable, lowest);
    }
    ticket->durable = lowest - 1;
    for (unsigned i = 0; i < holder->shard_count; i++) {
        uint64_t durable = atomic_load(&holder->counter->shards[i].durable);
        if (durable > ticket->durable && i != holder->shard)
            segment_ticket_add_durable(ticket, durable);
    }
}

void ticket_take(struct ticket_holder *holder, uint64_t seq, bool is_always,
                 struct segment_ticket *ticket_out) {
    if (holder->spans.count == 0)
        atomic_store(&holder->counter->shards[holder->shard].undurable, ticket_last(holder) + 1); /* I1 */
    uint64_t ticket = atomic_fetch_add(&holder->counter->last, 1) + 1;
    uint64_t first = is_always || holder->spans.count < 2 ? ticket : DYNARRAY_POP(&holder->spans).first;
    DYNARRAY_PUSH(&holder->spans, (struct ticket_span){first, ticket, seq});
    ticket_out->number = ticket;
    ticket_out->durable = 0;
    ticket_out->word_count = 0;
    if (is_always)
        ticket_name_durable(holder, ticket_out);
}

void ticket_note_durable(struct ticket_holder *holder, uint64_t seq) {
    size_t count = 0;
    while (count < holder->spans.count && holder->spans.items[count].seq <= seq)
        count++;
    if (count == 0)
        return;
    atomic_store(&holder->counter->shards[holder->shard].durable, holder->spans.items[count - 1].last);
    DYNARRAY_DROP_FRONT(&holder->spans, count);
    atomic_store(&holder->counter->shards[holder->shard].undurable,
                 holder->spans.count != 0 ? holder->spans.items[0].first : 0);
}

void ticket_end_segment(struct ticket_holder *holder) {
    DYNARRAY_DEINIT(&holder->spans);
    atomic_store(&holder->counter->shards[holder->shard].undurable, 0);
}
