/* workload_ledger.h: writers whose every state is known, and readers on the primary and on replicas.
 *
 * Each writer has keys of its own, and changes them with every kind of request, also across shards and databases. A
 * reader must see the state after some request, and never an earlier one than before. Other clients move tokens between
 * shared lists, and a subscriber checks the order of each writer's messages. */
#pragma once

#include "test/sim/harness/harness.h"

enum { LEDGER_TOKENS = 3 };

struct ledger;

struct ledger_options {
    bool has_keyless;  /* also FLUSHDB, which a replica does not apply in parallel */
    bool has_flushall; /* and FLUSHALL; there is one writer then, and no token */
    bool has_other;    /* one reader connects to NODE_OTHER_PORT */
};

/* Adds clients that never finish. The caller first puts the tokens into any list named by harness_key with "tok". */
struct ledger *workload_ledger_add(struct harness *harness, const struct ledger_options *options);

enum ledger_promise {
    LEDGER_PREFIX,       /* the state after some request */
    LEDGER_SEEN_PREFIX,  /* the same, and not before one that the first replica has shown */
    LEDGER_ACKNOWLEDGED, /* the same, and not before one that the primary has acknowledged or shown */
};

/* Reads the data of the server on `port`, and fails the run unless it keeps the promise. */
void workload_ledger_check(struct harness *harness, struct ledger *ledger, int port,
                           enum ledger_promise promise);
