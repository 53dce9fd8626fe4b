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

uint64_t ticket_take(struct ticket_holder *holder, uint64_t seq) {
    struct ticket_span *span = holder->oldest.first == 0 ? &holder->oldest : &holder->later;
    if (span == &holder->oldest)
        atomic_store(&holder->counter->undurable[holder->shard], ticket_last(holder) + 1); /* I1 */
    uint64_t ticket = atomic_fetch_add(&holder->counter->last, 1) + 1;
    if (span->first == 0)
        span->first = ticket;
    span->seq = seq;
    return ticket;
}

uint64_t ticket_find_durable(const struct ticket_holder *holder, uint64_t own) {
    uint64_t lowest = own;
    for (unsigned i = 0; i < holder->shard_count; i++) {
        uint64_t undurable = atomic_load(&holder->counter->undurable[i]);
        if (undurable != 0)
            lowest = MIN_OF(undurable, lowest);
    }
    return lowest - 1;
}

void ticket_note_durable(struct ticket_holder *holder, uint64_t seq) {
    if (holder->oldest.first == 0 || seq < holder->oldest.seq)
        return;
    holder->oldest = seq < holder->later.seq ? holder->later : (struct ticket_span){};
    holder->later = (struct ticket_span){};
    atomic_store(&holder->counter->undurable[holder->shard], holder->oldest.first);
}
