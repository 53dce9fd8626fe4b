/* acceptor_forecast.c: tries the proof for each replica that may be promoted.
 *
 * While the primary works, the replicas' offsets were sampled at different times, and any replica may get the last
 * write. The forecast assumes the worst order. For example, A and B receive writes, and B has replica-priority 0. B
 * is then taken to be ahead, so it does not vouch for A. The order among the replicas that may be promoted does not
 * matter, because an election can choose the first of them. */
#include "cluster/acceptor/acceptor_forecast.h"

#include "core/base/min_max.h"
#include <stdlib.h>

static int compare_addresses(const void *left, const void *right) {
    const struct acceptor_forecast_replica *a = left, *b = right;
    int order = strcmp(a->address.host, b->address.host);
    return order != 0 ? order : a->address.port - b->address.port;
}

static struct acceptor_proof prove_candidate(const struct acceptor_forecast *f,
                                             const struct acceptor_forecast_replica *candidate) {
    struct acceptor_proof proof = acceptor_proof_begin(&candidate->record, f->term);
    proof.is_foreign = candidate->is_foreign;
    proof.primary_id = f->primary_id;
    for (unsigned i = 0; i < candidate->record.count; i++)
        if (acceptor_address_equal(&candidate->record.addresses[i], &f->primary))
            proof.primary_id = candidate->record.members[i];
    for (size_t i = 0; i < f->replicas.count; i++)
        if (f->replicas.items[i].can_vouch)
            acceptor_proof_add(&proof, &f->replicas.items[i].record);
    return proof;
}

static void put_obstacle(const struct acceptor_address *address, const char *words, struct buf *why) {
    BUF_PUT_LIT(why, "; ");
    acceptor_address_put(address, why);
    buf_printf(why, " %s", words);
}

/* `closest` is the candidate for which most members vouch; NULL if no replica may be promoted. */
static void put_refusal(const struct acceptor_forecast *f, const struct acceptor_forecast_replica *closest,
                        struct buf *why) {
    if (closest != NULL) {
        struct acceptor_proof proof = prove_candidate(f, closest);
        acceptor_address_put(&closest->address, why);
        BUF_PUT_LIT(why, " may lack acknowledged writes: ");
        acceptor_proof_explain(&proof, why);
    } else {
        buf_printf(why, "no replica %s", f->replicas.count != 0 ? "can be promoted" : "is known");
    }
    for (size_t i = 0; i < f->replicas.count; i++)
        if (f->replicas.items[i].why_ineligible != NULL)
            put_obstacle(&f->replicas.items[i].address, f->replicas.items[i].why_ineligible, why);
}

/* The successor needs `needed` replicas of its own. One that cannot follow this primary, for example with a wrong
 * masterauth, is unlikely to follow the next. A group that is too small even with all its replicas has no fault. */
static bool has_links(const struct acceptor_forecast *f, unsigned needed, struct buf *why) {
    const struct acceptor_forecast_replica *replicas = f->replicas.items;
    size_t linked = 0;
    for (size_t i = 0; i < f->replicas.count; i++)
        linked += replicas[i].can_vouch && replicas[i].is_linked;
    if (needed == 0 || linked > needed || f->replicas.count <= needed)
        return true;
    BUF_PUT_LIT(why, "the new primary may have too few replicas to accept writes");
    for (size_t i = 0; i < f->replicas.count; i++)
        if (!replicas[i].can_vouch || !replicas[i].is_linked)
            put_obstacle(&replicas[i].address, "has no link to the primary", why);
    return false;
}

/* The successor's writes are acknowledged by settled members. If those are too few without this primary, they are also
 * too few to admit a joining replica. */
static bool has_settled_members(const struct acceptor_record *record, struct buf *why) {
    unsigned enough = record->needed + 2; /* with this primary and its successor */
    if (record->needed == 0 || record->settled >= enough || record->count < enough)
        return true;
    BUF_PUT_LIT(why, "the new primary may have too few replicas to accept writes");
    for (unsigned i = record->settled; i < record->count; i++)
        put_obstacle(&record->addresses[i], "is still joining or leaving", why);
    return false;
}

bool acceptor_forecast_decide(struct acceptor_forecast *f, struct buf *why) {
    struct acceptor_forecast_replica *replicas = f->replicas.items, *closest = NULL;
    int most_support = -1;
    bool is_possible = false;
    if (f->replicas.count > 1) /* so that all electors give the same text */
        qsort(replicas, f->replicas.count, sizeof *replicas, compare_addresses);
    for (size_t i = 0; i < f->replicas.count; i++) {
        if (f->needs_proof && replicas[i].can_vouch && replicas[i].has_save_error) {
            replicas[i].can_vouch = false;
            replicas[i].why_ineligible = "cannot save its state file";
        }
        if (replicas[i].record.id == ACCEPTOR_STARTING && replicas[i].why_ineligible == NULL)
            replicas[i].why_ineligible = "is still loading its data";
        if (f->is_writing && replicas[i].is_linked)
            replicas[i].record.offset = replicas[i].why_ineligible != NULL ? INT64_MAX : INT64_MAX - 1;
    }
    for (size_t i = 0; i < f->replicas.count && !is_possible; i++) {
        if (replicas[i].why_ineligible != NULL)
            continue;
        struct acceptor_proof proof = prove_candidate(f, &replicas[i]);
        is_possible = !f->needs_proof || acceptor_proof_holds(&proof);
        if (is_possible || __builtin_popcount(proof.supporting) > most_support) {
            most_support = __builtin_popcount(proof.supporting);
            closest = &replicas[i];
        }
    }
    if (!is_possible)
        put_refusal(f, closest, why);
    else if (f->is_writing)
        is_possible = has_links(f, MAX_OF(closest->record.needed, closest->good_replicas_needed), why) &&
                      has_settled_members(&closest->record, why);
    DYNARRAY_DEINIT(&f->replicas);
    return is_possible;
}

void acceptor_forecast_put_info(const char *prefix, struct bytes refusal, struct buf *text) {
    buf_printf(text, "%sfailover_possible:%d\r\n", prefix, refusal.len == 0);
    if (refusal.len != 0)
        buf_printf(text, "%sfailover_refusal:%.*s\r\n", prefix, (int)refusal.len, refusal.ptr);
}
