/* budget.c: the slow path of a budget, which runs once per allowance.
 *
 *   I1  granted - left is the work spent. A renewal does not change it.
 *   I2  A budget that has ended has no callback, and `left` never rises again.
 *
 * Only a budget's owner reads a clock. So the loops of core need none, unit tests count work instead of timing it,
 * and the simulator can end a slice anywhere.
 *
 * Work is an estimate that does not depend on the machine. */
#include "core/base/budget.h"

bool budget__renew(struct budget *budget) {
    if (budget->renew == NULL)
        return false;
    int64_t allowance = budget->renew(budget);
    dcheck(allowance >= 0);
    if (allowance == 0) {
        budget->renew = NULL; /* I2 */
        return false;
    }
    budget->granted += allowance - budget->left; /* I1 */
    budget->left = allowance;
    return true;
}
