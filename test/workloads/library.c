/* library.c: the variables of a function library change in the serial order, together with the keys.
 *
 * One function adds 1 to a variable and to a key. Another reads the variable, and then undeclared keys on several
 * shards. Both must find the two numbers equal. Client 0 keeps loading the library again and clearing the key, so that
 * calls in flight meet the first change of many copies. */
#include "test/workloads/traffic.h"

enum { LIBRARY_PIPELINE_MAX = 3, LIBRARY_CHOICES = 8 };

#define LIBRARY_EQUAL ":0"

static void library_add_reset(struct traffic_client *client) {
    traffic_add(
        client, TRAFFIC_NO_ERROR,
        "MULTI; SET total$0 0; FUNCTION LOAD REPLACE \"#!lua name=counting\nlocal t = {n = 0} "
        "redis.register_function('add', function(_, names) "
        "t.n = t.n + 1 return t.n - redis.call('incr', names[1]) end) "
        "redis.register_function('peek', function(_, names) "
        "local n = t.n redis.call('get', names[2]) return n - redis.call('get', names[1]) end)\"; EXEC");
}

static void library_setup(struct traffic_client *client) {
    if (client->step == 0)
        library_add_reset(client);
}

static void library_request(struct traffic_client *client) {
    static const char *const calls[] = {
        "FCALL add 1 total$0 total$0",
        "FCALL add 1 $a total$0",
        "MULTI; FCALL add 0 total$0; FCALL peek 0 total$0 $b; EXEC",
    };
    for (unsigned left = 1 + traffic_pick(client, LIBRARY_PIPELINE_MAX); left > 0; left--) {
        unsigned choice = traffic_pick(client, LIBRARY_CHOICES);
        traffic_pick_keys(client);
        if (client->role == 0 && choice % 2 == 0)
            library_add_reset(client);
        else
            traffic_add(client, LIBRARY_EQUAL, "%s",
                        choice < TRAFFIC_COUNT(calls) ? calls[choice] : "FCALL peek 1 $a total$0 $b");
    }
}

static void library_finish(struct traffic_client *client) {
    if (client->step == 0)
        traffic_add(client, TRAFFIC_OK, "FUNCTION DELETE counting");
}

const struct traffic_workload traffic_library = {
    .name = "library",
    .clients_min = 3,
    .setup = library_setup,
    .request = library_request,
    .finish = library_finish,
};
