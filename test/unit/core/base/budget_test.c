/* A budget asks its owner once per allowance, counts all work, and stays ended. */
#include "core/base/budget.h"

#include <criterion/criterion.h>

struct owner {
    struct budget budget;
    unsigned renewals_left, calls;
};

static int64_t renew(struct budget *budget) {
    struct owner *owner = CONTAINER_OF(budget, struct owner, budget);
    owner->calls++;
    return owner->renewals_left-- > 0 ? 100 : 0;
}

Test(budget, a_fixed_one_ends_after_its_work) {
    struct budget *budget = BUDGET_FIXED(100);
    cr_assert(budget_spend(budget, 99) && !budget_has_ended(budget));
    cr_assert(!budget_spend(budget, 1) && budget_has_ended(budget));
    cr_assert(!budget_spend(budget, 5));
    cr_assert_eq(budget_spent(budget), 105);
    cr_assert(budget_spend(BUDGET_UNLIMITED, INT64_MAX / 2));
}

Test(budget, the_owner_is_asked_once_per_allowance_until_it_refuses) {
    struct owner owner = {budget_renewable(100, renew), .renewals_left = 2};
    unsigned steps = 1;
    while (budget_spend(&owner.budget, 10))
        steps++;
    cr_assert(steps == 30 && owner.calls == 3 && budget_has_ended(&owner.budget));
    cr_assert(!budget_has_left(&owner.budget) && owner.calls == 3);
    cr_assert_eq(budget_spent(&owner.budget), 300);
}

Test(budget, charging_does_not_ask_the_owner_and_leaves_no_debt) {
    struct owner owner = {budget_renewable(100, renew), .renewals_left = 1};
    budget_charge(&owner.budget, 1000);
    cr_assert(owner.calls == 0 && !budget_has_ended(&owner.budget));
    cr_assert(budget_has_left(&owner.budget) && budget_spend(&owner.budget, 99) && owner.calls == 1);
    cr_assert_eq(budget_spent(&owner.budget), 1099);
}
