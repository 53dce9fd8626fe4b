/* group_commit.c */
#include "shards/durability/group_commit.h"

void group_commit_begin(struct group_commit *group) {
    group->carried = group->waiting;
    group->waiting = 0;
    group->until_ns = 0;
    if (group->rest > 0)
        group->rest--;
}

void group_commit_end(struct group_commit *group, int64_t now_ns, int64_t took_ns) {
    if (group->sync_ns && took_ns > 2 * group->sync_ns)
        took_ns = 2 * group->sync_ns;
    group->sync_ns = group->sync_ns ? (3 * group->sync_ns + took_ns) / 4 : took_ns;
    group->expected = group->carried + group->waiting;
    group->seen = group->waiting;
    group->end_ns = now_ns;
    group->until_ns = group->rest ? 0 : now_ns + group->sync_ns / 4;
}

/* Has somebody come who was not there when this was asked last? Then others may follow. */
static void group_look(struct group_commit *group, int64_t now_ns) {
    if (group->waiting == group->seen)
        return;
    int64_t last_ns = group->end_ns + group->sync_ns;
    group->seen = group->waiting;
    group->until_ns = now_ns + group->sync_ns / 4;
    if (group->until_ns > last_ns)
        group->until_ns = last_ns;
}

bool group_commit_must_wait(struct group_commit *group, int64_t now_ns, bool may_wait) {
    group->is_holding = false;
    if (!may_wait || group->until_ns == 0 || group->waiting == 0)
        return false;
    group_look(group, now_ns);
    bool are_there = group->waiting >= group->expected - group->expected / 8;
    group->is_holding = !are_there && now_ns < group->until_ns;
    if (group->is_holding)
        return true;
    if (!are_there)
        group->rest = GROUP_COMMIT_BACKOFF;
    group->until_ns = 0;
    return false;
}
