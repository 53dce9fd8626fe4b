/* plan_choose: one row for each rule, on four shards with coordinator 0. */
#include "shards/frontend/route/plan.h"

#include "core/base/attr.h"

#include <criterion/criterion.h>

#define ON(shard)                                                                                            \
    {                                                                                                        \
        {                                                                                                    \
            1u << (shard)                                                                                    \
        }                                                                                                    \
    }

static const struct {
    const char *what;
    struct plan_needs needs;
    struct plan plan;
} rows[] = {
    /* clang-format off */
    {"keys of one owner", {.owner = 2, .split = PLAN_FAN_OUT}, {PLAN_ONE_SHARD, false}},
    {"MGET", {.has_other_owners = true, .split = PLAN_FAN_OUT}, {PLAN_FAN_OUT, false}},
    {"RENAME, or a pop that has missed", {.has_other_owners = true}, {PLAN_LEND, false}},
    {"a new link", {.all_shards = true}, {PLAN_GLOBAL, false}},
    {"one shard has everything", {.shard_count = 1, .has_all_keys = true, .all_shards = true}, {PLAN_ONE_SHARD, false}},

    {"EXEC", {.has_other_owners = true, .split = PLAN_ONE_PHASE}, {PLAN_ONE_PHASE, false}},
    {"EXEC with WATCH", {.has_other_owners = true, .split = PLAN_ONE_PHASE, .watches = true}, {PLAN_LEND, false}},
    {"EXEC with SELECT, local keys", {.conn = true, .split = PLAN_ONE_PHASE}, {PLAN_ONE_SHARD, true}},
    {"EXEC with SELECT, remote keys", {.owner = 2, .conn = true, .split = PLAN_ONE_PHASE}, {PLAN_LEND, true}},
    {"EXEC with CONFIG SET", {.conn = true, .all_shards = true}, {PLAN_GLOBAL, true}},
    {"cluster mode does not lend", {.owner = 2, .conn = true, .keeps_keys = true}, {PLAN_GLOBAL, true}},

    {"a script that builds key names", {.owner = 2, .may_retry = true}, {PLAN_ONE_SHARD, true}},
    {"the same on two owners", {.has_other_owners = true, .may_retry = true, .split = PLAN_ONE_PHASE}, {PLAN_LEND, true}},
    {"one that needs all shards", {.owner = 2, .may_retry = true, .all_shards = true}, {PLAN_GLOBAL, false}},
    {"no rollback of the connection", {.may_retry = true, .conn = true, .is_irreversible = true}, {PLAN_GLOBAL, true}},
    {"a script and PING", {.owner = 2, .may_retry = true, .conn = true}, {PLAN_LEND, true}},
    {"the same in cluster mode", {.owner = 2, .may_retry = true, .conn = true, .keeps_keys = true}, {PLAN_BORROW, true}},
    {"a rollback of local watches", {.owner = 2, .may_retry = true, .watches = true}, {PLAN_ONE_SHARD, true}},
    {"remote ones are borrowed", {.has_other_owners = true, .may_retry = true, .watches = true}, {PLAN_BORROW, true}},
    {"a script that has needed other shards", {.owner = 2, .may_retry = true, .borrows = true}, {PLAN_BORROW, true}},
    {"a retry with known keys", {.owner = 2, .may_retry = true, .lends = true}, {PLAN_LEND, true}},
    {"the same in cluster mode", {.owner = 2, .may_retry = true, .lends = true, .keeps_keys = true}, {PLAN_BORROW, true}},

    {"subscribers on the owner", {.owner = 2, .subscribers = ON(2)}, {PLAN_ONE_SHARD, false}},
    {"subscribers elsewhere", {.owner = 2, .subscribers = ON(3), .may_retry = true}, {PLAN_PUBLISHING, true}},
    {"EXEC with PUBLISH", {.owner = 2, .subscribers = ON(3), .split = PLAN_ONE_PHASE}, {PLAN_ONE_PHASE, false}},
    {"the same in cluster mode", {.owner = 2, .subscribers = ON(3), .split = PLAN_ONE_PHASE, .keeps_keys = true},
     {PLAN_PUBLISHING, false}},
    {"the same with events", {.owner = 2, .subscribers = ON(3), .split = PLAN_ONE_PHASE, .emits_events = true},
     {PLAN_PUBLISHING, true}},
    {"the same on two owners", {.has_other_owners = true, .subscribers = ON(3), .split = PLAN_ONE_PHASE, .emits_events = true},
     {PLAN_LEND, true}},
    /* clang-format on */
};

Test(plan, the_cheapest_method_that_reaches_everything_is_chosen) {
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct plan_needs needs = rows[i].needs;
        needs.shard_count = needs.shard_count != 0 ? needs.shard_count : 4;
        struct plan plan = plan_choose(&needs);
        cr_expect_eq(plan.method, rows[i].plan.method, "%s", rows[i].what);
        cr_expect_eq(plan.sets_wait_position, rows[i].plan.sets_wait_position, "%s", rows[i].what);
    }
}
