/* workload_handover.c: two clients block, and a third wakes them and at once tries to see or take their data.
 *
 * Each round has new keys and one of the scenes below. The third client waits until both are blocked, so the round has
 * only one serial order, and all replies are those of Redis. */
#include "test/sim/harness/harness.h"

#include <string.h>

enum { HANDOVER_WAITERS = 2, HANDOVER_KEYS = 4 };

/* Commands are separated by semicolons, and A to D after a `@` are keys. The last reply must contain `expected`. */
struct handover_script {
    const char *commands;
    const char *expected;
};

#define HANDOVER_CHAIN  {"BLMOVE @A @B LEFT RIGHT 0", "job"}, {"BLMOVE @B @C LEFT RIGHT 0", "job"}
#define HANDOVER_GROUPS "XGROUP CREATE @A g 0 MKSTREAM;XGROUP CREATE @B g 0 MKSTREAM;"

/* By role: the two waiters, and then the client that wakes them. */
static const struct handover_script handover_scenes[][HANDOVER_WAITERS + 1] = {
    {HANDOVER_CHAIN, {"RPUSH @A job;LPOP @A;LPOP @B;LPOP @C", "job"}},
    {HANDOVER_CHAIN, {"RPUSH @D job;LMOVE @D @A LEFT LEFT;LPOP @C", "job"}},
    {HANDOVER_CHAIN, {"MULTI;SET @D 1;RPUSH @A job;EXEC;LPOP @C", "job"}},
    {HANDOVER_CHAIN, {"EVAL return(redis.call('rpush',ARGV[1],'job')) 0 @A;LPOP @C", "job"}},
    {{"BLPOP @A @B 0", "first"},
     {"BLPOP @C @D 0", "first"},
     {"RPUSH @B first;RPUSH @A second;MULTI;RPUSH @D second;RPUSH @C first;EXEC;LPOP @D", "second"}},
    {{HANDOVER_GROUPS "XREADGROUP GROUP g one BLOCK 0 STREAMS @A @B > >", "job"},
     {"XREAD BLOCK 0 STREAMS @C @D $ $", "job"},
     {"MULTI;XADD @D * f job;XADD @B * f job;EXEC;DEL @D;XREADGROUP GROUP g two STREAMS @B >", "*-1"}},
    {{"BZMOVE @A @B MIN 0", "job"},
     {"BZPOPMIN @B @C 0", "job"},
     {"ZADD @A 1 job;ZADD @C 1 next;ZPOPMIN @C", "next"}},
};

struct handover_state {
    unsigned rounds[HANDOVER_WAITERS + 1]; /* that each role has finished */
    bool are_blocked;                      /* both waiters, in the current round */
};

static const struct handover_script *handover_script_of(const struct client *c) {
    const struct handover_state *handover = c->shared;
    return &handover_scenes[(c->harness->seed + handover->rounds[c->role]) % COUNT_OF(handover_scenes)]
                           [c->role];
}

/* The keys of a round are on up to four shards. */
static void handover_put_key(const struct client *c, unsigned n, struct buf *line) {
    const struct handover_state *handover = c->shared;
    unsigned round = handover->rounds[c->role], spread = 1 + round % HANDOVER_KEYS;
    buf_printf(line, "h%u:%u%s", round, n, c->harness->keys[(round + n % spread) % HARNESS_KEYS]);
}

static void handover_send(struct client *c) {
    struct buf line = {};
    for (const char *at = handover_script_of(c)->commands;; at++) {
        if (*at == '@') {
            handover_put_key(c, (unsigned)(*++at - 'A'), &line);
        } else if (*at != ';' && *at != '\0') {
            buf_put_char(&line, *at);
        } else {
            client_command(c, "%.*s", (int)line.len, line.ptr);
            line.len = 0;
        }
        if (*at == '\0')
            break;
    }
    buf_deinit(&line);
}

/* Own state: true while the operation only asks how many clients are blocked. */
static void handover_request(struct client *c) {
    const struct handover_state *handover = c->shared;
    bool *is_polling = c->own;
    *is_polling = c->role == HANDOVER_WAITERS && !handover->are_blocked;
    if (!*is_polling) {
        handover_send(c);
        return;
    }
    unsigned round = handover->rounds[c->role];
    client_command(c, handover->rounds[0] == round && handover->rounds[1] == round ? "INFO clients" : "PING");
    c->ops_left++;
}

static bool handover_has(struct bytes reply, const char *text) {
    return memmem(reply.ptr, reply.len, text, strlen(text)) != NULL;
}

static void handover_check(struct client *c) {
    struct handover_state *handover = c->shared;
    struct bytes reply = client_reply(c, c->got - 1);
    if (*(bool *)c->own) {
        handover->are_blocked = handover_has(reply, "\nblocked_clients:2\r");
        return;
    }
    const struct handover_script *own = handover_script_of(c);
    if (!handover_has(reply, own->expected))
        harness_fail(c->harness, "%s has got %.*s", own->commands, (int)reply.len, reply.ptr);
    handover->rounds[c->role]++;
    if (c->role == HANDOVER_WAITERS)
        handover->are_blocked = false;
}

const struct workload workload_handover = {
    .name = "handover",
    .shared_bytes = sizeof(struct handover_state),
    .client_bytes = sizeof(bool),
    .clients_min = HANDOVER_WAITERS + 1,
    .clients_max = HANDOVER_WAITERS + 1,
    .request = handover_request,
    .check = handover_check,
};
