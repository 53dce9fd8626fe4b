/* acceptor_forecast.h: would a replica be promoted if the primary failed now (docs/design/failover.md)? Pure functions.
 *
 * An elector, which is a sentinel or a cluster node, describes each replica with the tests that its elections use. The
 * *forecast* applies the proof of those elections to the description, and names the nodes that are in the way. */
#pragma once

#include "cluster/acceptor/acceptor_record.h"
#include "core/base/dynarray.h"

/* Why a replica that is stopped, frozen or cut off may not be promoted. */
#define ACCEPTOR_WHY_SILENT "does not answer"

struct acceptor_forecast_replica {
    struct acceptor_address address;
    struct acceptor_record record; /* the latest that the elector has seen */
    /* Static: why it may not be promoted, as words that follow its address; NULL: it may. */
    const char *why_ineligible;
    bool can_vouch;                /* an election would get its record */
    bool is_foreign;               /* see acceptor_proof */
    bool is_linked;                /* it has reported a working link to the primary */
    bool has_save_error;           /* it cannot save a promise */
    unsigned good_replicas_needed; /* min-replicas-to-write */
};

struct acceptor_forecast {
    bool needs_proof;
    bool is_writing; /* the primary still works, so the offsets of linked replicas are not final */
    uint64_t term;   /* see acceptor_proof_begin */
    /* Either of these identifies the primary in a membership. */
    uint64_t primary_id;
    struct acceptor_address primary;
    struct DYNARRAY(struct acceptor_forecast_replica) replicas;
};

/* True if some replica would be promoted, and no missing link or joining member would keep it from writing. Otherwise
 * appends why not, without ',' or '='. Takes `replicas`. */
bool acceptor_forecast_decide(struct acceptor_forecast *forecast, struct buf *why);

/* Appends INFO's line failover_possible, and failover_refusal unless `refusal` is empty. */
void acceptor_forecast_put_info(const char *prefix, struct bytes refusal, struct buf *text);
