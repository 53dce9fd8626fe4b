/* watch.c: a transaction runs only if its watched key is unchanged, whichever way the server runs its EXEC.
 *
 * One pipeline watches and reads a counter, and then increments it in a transaction. Unless the transaction is aborted,
 * INCR must return the value that was read plus one. The rest of the transaction makes the server lend keys, stop all
 * shards, or roll it back and retry it. A change between two attempts must abort it too. */
#include "test/workloads/traffic.h"

struct watch {
    long commits;
};

static void watch_setup(struct traffic_client *client) {
    if (client->step == 0)
        traffic_add(client, TRAFFIC_OK, "SET watched$0 0");
}

static void watch_on_read(struct traffic_client *client, const struct traffic_call *call) {
    client->number = traffic_number(client, call, NULL);
}

static void watch_on_increment(struct traffic_client *client, const struct traffic_call *call) {
    struct watch *watch = client->round->shared;
    if (call->reply[0] != ':')
        return; /* EXEC was aborted */
    watch->commits++;
    if (traffic_number(client, call, NULL) != client->number + 1)
        traffic_fail(client, "EXEC has run although the watched key had changed");
}

static void watch_request(struct traffic_client *client) {
    static const char *const others[] = {"PING", "INCR other$a", "COPY other$a other$b REPLACE",
                                         "CONFIG GET port"};
    static const char script[] = "redis.call('incr', ARGV[1]) return redis.call('incr', ARGV[2])";
    unsigned choice = traffic_pick(client, 2 * TRAFFIC_COUNT(others));
    traffic_pick_keys(client);
    traffic_add(client, TRAFFIC_OK, "WATCH watched$0 %s", traffic_pick(client, 3) ? "" : "unchanged$a");
    traffic_add(client, TRAFFIC_NO_ERROR, "GET watched$0")->on_reply = watch_on_read;
    traffic_add(client, ":*|[*]-1", "MULTI; INCR watched$0")->on_reply = watch_on_increment;
    if (choice < TRAFFIC_COUNT(others))
        traffic_add(client, TRAFFIC_NO_ERROR, "%s; EXEC", others[choice]);
    else /* the body is new, so that the server cannot know in advance that it needs other shards */
        traffic_add(client, TRAFFIC_NO_ERROR, "EVAL \"%s -- $r %u\" 0 other$a other$b; EXEC", script,
                    client->step);
}

static void watch_finish(struct traffic_client *client) {
    const struct watch *watch = client->round->shared;
    if (client->step != 0)
        return;
    if (watch->commits == 0)
        traffic_fail(client, "every transaction was aborted");
    client->number = watch->commits;
    traffic_add(client, "* $n", "GET watched$0");
}

const struct traffic_workload traffic_watch = {
    .name = "watch",
    .shared_bytes = sizeof(struct watch),
    .clients_min = 3,
    .setup = watch_setup,
    .request = watch_request,
    .finish = watch_finish,
};
