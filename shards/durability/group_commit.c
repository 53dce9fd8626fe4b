/* group_commit.c: the fsync delay heuristic described in group_commit.h. */
#include "shards/durability/group_commit.h"

void group_commit_begin(struct group_commit *group) {
    group->batch_count = group->waiting;
    group->waiting = 0;
    group->until_ns = 0;
    if (group->backoff > 0)
        group->backoff--;
}

void group_commit_end(struct group_commit *group, int64_t now_ns, int64_t duration_ns) {
    if (group->sync_ns && duration_ns > 2 * group->sync_ns)
        duration_ns = 2 * group->sync_ns;
    group->sync_ns = group->sync_ns ? (3 * group->sync_ns + duration_ns) / 4 : duration_ns;
    group->expected = group->batch_count + group->waiting;
    group->seen = group->waiting;
    group->end_ns = now_ns;
    group->until_ns = group->backoff ? 0 : now_ns + group->sync_ns / 4;
}

/* Extends the delay if writes have arrived since the last check. */
static void extend_delay(struct group_commit *group, int64_t now_ns) {
    if (group->waiting == group->seen)
        return;
    int64_t last_ns = group->end_ns + group->sync_ns;
    group->seen = group->waiting;
    group->until_ns = now_ns + group->sync_ns / 4;
    if (group->until_ns > last_ns)
        group->until_ns = last_ns;
}

bool group_commit_must_wait(struct group_commit *group, int64_t now_ns, bool may_wait) {
    group->is_delaying = false;
    if (!may_wait || group->until_ns == 0 || group->waiting == 0)
        return false;
    extend_delay(group, now_ns);
    bool has_enough = group->waiting >= group->expected - group->expected / 8;
    group->is_delaying = !has_enough && now_ns < group->until_ns;
    if (group->is_delaying)
        return true;
    if (!has_enough)
        group->backoff = GROUP_COMMIT_BACKOFF;
    group->until_ns = 0;
    return false;
}
