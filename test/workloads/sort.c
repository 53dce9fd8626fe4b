/* sort.c: SORT reads the keys of its BY and GET patterns at one point of the serial order.
 *
 * A list has four elements, and each has a weight in a key of its own. MSET replaces all weights by a new generation,
 * which ranks the elements in one of two opposite orders. A weight is the generation followed by the rank, so sorting
 * by weight and returning the weights must give, for example, 7310 7311 7312 7313. Meanwhile one client renames the
 * list away and back, so the result may also be empty. */
#include "test/workloads/traffic.h"

#include <string.h>

#define SORT_BY_WEIGHT "list$0 BY weight$0:* GET weight$0:*"
#define SORT_EMPTY     "*0"

enum { SORT_PIPELINE_MAX = 3, SORT_GENERATION_MIN = 100, SORT_GENERATIONS = 900 };

static void sort_add_weights(struct traffic_client *client) {
    client->number = SORT_GENERATION_MIN + traffic_pick(client, SORT_GENERATIONS);
    const char *order = traffic_pick(client, 2) ? "abcd" : "dcba";
    traffic_add(client, TRAFFIC_OK, "MSET weight$0:%c $n0 weight$0:%c $n1 weight$0:%c $n2 weight$0:%c $n3",
                order[0], order[1], order[2], order[3]);
}

static void sort_setup(struct traffic_client *client) {
    if (client->step != 0)
        return;
    traffic_add(client, TRAFFIC_NO_ERROR, "DEL list$0; RPUSH list$0 a b c d");
    sort_add_weights(client);
}

static void sort_on_weights(struct traffic_client *client, const struct traffic_call *call) {
    if (strcmp(call->reply, SORT_EMPTY) == 0)
        return;
    char expected[128];
    long first = traffic_number(client, call, "*4 $4 ") / 10 * 10;
    snprintf(expected, sizeof expected, "*4 $4 %ld $4 %ld $4 %ld $4 %ld", first, first + 1, first + 2,
             first + 3);
    if (strcmp(call->reply, expected) != 0)
        traffic_fail(client, "SORT has read weights of several generations");
}

static void sort_add_step(struct traffic_client *client) {
    static const char *const reads[] = {
        "SORT " SORT_BY_WEIGHT,
        "SORT_RO " SORT_BY_WEIGHT,
        "SORT " SORT_BY_WEIGHT " STORE sorted$0; LRANGE sorted$0 0 -1",
    };
    unsigned choice = traffic_pick(client, 6);
    if (choice < TRAFFIC_COUNT(reads))
        traffic_add(client, TRAFFIC_NO_ERROR, "%s", reads[choice])->on_reply = sort_on_weights;
    else if (choice == TRAFFIC_COUNT(reads) && client->role == 0)
        traffic_add(client, TRAFFIC_OK, "RENAME list$0 list$1; RENAME list$1 list$0");
    else
        sort_add_weights(client);
}

static void sort_request(struct traffic_client *client) {
    for (unsigned left = 1 + traffic_pick(client, SORT_PIPELINE_MAX); left > 0; left--)
        sort_add_step(client);
}

static void sort_finish(struct traffic_client *client) {
    if (client->step == 0)
        traffic_add(client, "[*]4 *", "SORT " SORT_BY_WEIGHT)->on_reply = sort_on_weights;
}

const struct traffic_workload traffic_sort = {
    .name = "sort",
    .clients_min = 3,
    .setup = sort_setup,
    .request = sort_request,
    .finish = sort_finish,
};
