/* queues.c: blocking pops from lists on several shards.
 *
 * queues: two producers push a small batch of elements, and consumers pop as many from all lists. The next batch begins
 * only when all pops are answered, so a missed wake-up leaves a client hanging. Each element is delivered once, and in
 * its producer's order within a list.
 *
 * Half of the rounds are disturbed and do not check the order. They have LPUSH, CLIENT UNBLOCK, a client that moves
 * elements between the lists, and a client that disconnects or is killed while it blocks. Only that client may lose an
 * element.
 *
 * queue-order: clients block one at a time before any push. Each list must serve them in that order. */
#include "test/workloads/traffic.h"

#include <stdlib.h>
#include <string.h>

enum { PRODUCERS = 2, MOVER = 4, LEAVER = 5, BATCH_MAX = 6, ELEMENTS_MAX = 1024 };

struct element {
    unsigned producer, key;
    bool is_delivered;
};

struct queues {
    struct element elements[ELEMENTS_MAX];
    long pushed, delivered;
    unsigned produced, served;     /* pushes of the producers, and elements that consumers have got */
    unsigned claimed;              /* served, plus the pops of consumers in flight */
    unsigned batch_end;            /* the limit of these three counts */
    long losses_max;               /* the leaver's pipelines without a reply */
    long ids[TRAFFIC_CLIENTS_MAX]; /* from CLIENT ID */
};

struct queues_client {
    long next[PRODUCERS][TRAFFIC_KEYS]; /* lower bound of the next element, per producer and list */
    bool has_spare;                     /* the leaver has pushed the element that its pop may take away */
};

static bool is_disturbed(const struct traffic_client *client) {
    return traffic_variant(client, 2) == 0;
}

static struct traffic_call *add_blpop(struct traffic_client *client, unsigned key_count) {
    struct traffic_list keys =
        traffic_keys(client, "q", traffic_pick(client, TRAFFIC_KEYS), key_count, TRAFFIC_KEYS, "");
    return traffic_add(client, "[*]2 *|[*]-1", "BLPOP%s %u", keys.text, 1000 * traffic_pick(client, 2));
}

static struct traffic_list list_name(const struct traffic_client *client, const char *prefix, unsigned key) {
    return traffic_keys(client, prefix, key, 1, TRAFFIC_KEYS, "");
}

static void deliver(struct traffic_client *client, long value) {
    struct queues *queues = client->round->shared;
    struct queues_client *own = client->own;
    if (value < 0 || value >= queues->pushed || queues->elements[value].is_delivered) {
        traffic_fail(client, "element %ld was not pushed, or is delivered twice", value);
        return;
    }
    struct element *element = &queues->elements[value];
    long *next = &own->next[element->producer % PRODUCERS][element->key];
    if (value < *next && !is_disturbed(client))
        traffic_fail(client, "element %ld was overtaken in its list", value);
    *next = value + 1;
    element->is_delivered = true;
    queues->delivered++;
}

/* The reply to BLPOP must name the list of its element, unless the mover may have put it into another. */
static void deliver_popped(struct traffic_client *client, const struct traffic_call *call) {
    const struct queues *queues = client->round->shared;
    long value = traffic_element(client, call, 1);
    deliver(client, value);
    if (!client->round->has_failed && !is_disturbed(client) &&
        !strstr(call->reply, list_name(client, "q", queues->elements[value].key).text))
        traffic_fail(client, "element %ld was pushed to another list", value);
}

static void on_pop(struct traffic_client *client, const struct traffic_call *call) {
    struct queues *queues = client->round->shared;
    if (call->reply[1] != '-')
        deliver_popped(client, call);
    else if (!is_disturbed(client))
        traffic_fail(client, "BLPOP has ended without an element");
    else if (!call->tag)
        queues->claimed--;
    queues->served += call->reply[1] != '-' && !call->tag;
    queues->losses_max -= call->tag; /* 1 for the leaver */
}

static void on_id(struct traffic_client *client, const struct traffic_call *call) {
    struct queues *queues = client->round->shared;
    queues->ids[client->role] = traffic_element(client, call, 0);
    queues->losses_max -= call->tag; /* 1 for the leaver */
    ((struct queues_client *)client->own)->has_spare = true;
}

/* Returns the list of a new element, whose number becomes $n. */
static struct traffic_list new_element(struct traffic_client *client) {
    struct queues *queues = client->round->shared;
    unsigned key = traffic_pick(client, TRAFFIC_KEYS);
    if (queues->pushed == ELEMENTS_MAX)
        abort();
    client->number = queues->pushed++;
    queues->elements[client->number] = (struct element){.producer = client->role, .key = key};
    return list_name(client, "q", key);
}

static void produce(struct traffic_client *client) {
    struct queues *queues = client->round->shared;
    struct traffic_list key = new_element(client);
    queues->produced++;
    client->pipelines_left++;
    struct traffic_list other = list_name(client, "q$r:", traffic_pick(client, TRAFFIC_KEYS));
    unsigned victim = PRODUCERS + traffic_pick(client, client->round->options.clients - PRODUCERS);
    bool is_kill = victim == LEAVER && traffic_pick(client, 2);
    if (is_disturbed(client) && queues->ids[victim] != 0 && traffic_pick(client, 3) == 0)
        traffic_add(client, ":0|:1", "CLIENT %s %ld", is_kill ? "KILL ID" : "UNBLOCK", queues->ids[victim]);
    switch (traffic_pick(client, is_disturbed(client) ? 6 : 4)) {
    case 0: traffic_add(client, ":*", "RPUSH%s $n", key.text); break;
    case 1:
        traffic_add(client, TRAFFIC_NO_ERROR, "RPUSH%s $n; BLMOVE%s%s LEFT RIGHT 0", other.text, other.text,
                    key.text);
        break;
    case 2: traffic_add(client, ":*", "MULTI; DEL%s; RPUSH%s $n; EXEC", other.text, key.text); break;
    case 3:
        traffic_add(client, ":*", "EVAL \"return redis.call('RPUSH', KEYS[1], ARGV[1])\" 2%s%s $n", key.text,
                    other.text);
        break;
    default: traffic_add(client, ":*", "LPUSH%s $n", key.text);
    }
}

static void leave(struct traffic_client *client) {
    struct queues *queues = client->round->shared;
    struct queues_client *own = client->own;
    queues->losses_max++;
    if (own->has_spare) {
        own->has_spare = false;
        client->is_leaving = true;
        traffic_then(add_blpop(client, 1 + traffic_pick(client, TRAFFIC_KEYS)), on_pop, 1);
    } else {
        traffic_then(traffic_add(client, ":*", "RPUSH%s $n; CLIENT ID", new_element(client).text), on_id, 1);
    }
}

static void queues_request(struct traffic_client *client) {
    struct queues *queues = client->round->shared;
    unsigned total = PRODUCERS * client->round->options.pipelines;
    for (unsigned n = queues->served == queues->batch_end ? 1 + traffic_pick(client, BATCH_MAX) : 0; n > 0;
         n--)
        queues->batch_end += queues->batch_end < total;
    if (queues->served == total) {
        client->pipelines_left = 0;
    } else if (client->role < PRODUCERS) {
        if (queues->produced < queues->batch_end)
            produce(client);
    } else if (client->role == LEAVER && is_disturbed(client)) {
        leave(client);
    } else if (client->role == MOVER && is_disturbed(client)) {
        struct traffic_list from = list_name(client, "q", traffic_pick(client, TRAFFIC_KEYS));
        traffic_add(client, TRAFFIC_NO_ERROR, "BLMOVE%s%s LEFT RIGHT 0.002", from.text,
                    list_name(client, "q", traffic_pick(client, TRAFFIC_KEYS)).text);
    } else if (queues->claimed < queues->batch_end) {
        if (client->is_new)
            traffic_add(client, ":*", "CLIENT ID")->on_reply = on_id;
        add_blpop(client, TRAFFIC_KEYS)->on_reply = on_pop;
        queues->claimed++;
        client->pipelines_left++;
    }
}

static void on_rest(struct traffic_client *client, const struct traffic_call *call) {
    for (unsigned i = 0; i < strtoul(call->reply + 1, NULL, 10); i++)
        deliver(client, traffic_element(client, call, i));
}

static void queues_finish(struct traffic_client *client) {
    const struct queues *queues = client->round->shared;
    long lost = queues->pushed - queues->delivered;
    for (unsigned key = 0; key < TRAFFIC_KEYS && client->step == 0; key++)
        traffic_add(client, "[*]*", "LRANGE%s 0 -1", list_name(client, "q", key).text)->on_reply = on_rest;
    if (client->step == 1 && lost > queues->losses_max)
        traffic_fail(client, "%ld elements are lost after %ld disconnects", lost, queues->losses_max);
}

const struct traffic_workload traffic_queues = {
    .name = "queues",
    .shared_bytes = sizeof(struct queues),
    .client_bytes = sizeof(struct queues_client),
    .clients_min = PRODUCERS + 2,
    .may_close = true,
    .request = queues_request,
    .finish = queues_finish,
};

/* ---- queue-order ---- */

enum { WAITERS = TRAFFIC_CLIENTS_MAX - PRODUCERS };

struct queue_order {
    long sent, blocked;                     /* waiters */
    unsigned pushed[PRODUCERS];             /* elements per list */
    unsigned served[TRAFFIC_KEYS][WAITERS]; /* the role that has got each element, or 0 */
};

static void on_blocked_count(struct traffic_client *client, const struct traffic_call *call) {
    struct queue_order *order = client->round->shared;
    if (traffic_number(client, call, "blocked_clients:") == order->sent)
        order->blocked = order->sent;
}

static void on_served(struct traffic_client *client, const struct traffic_call *call) {
    struct queue_order *order = client->round->shared;
    long value = traffic_element(client, call, 1) % (TRAFFIC_KEYS * WAITERS), position = value % WAITERS;
    unsigned *served = order->served[value / WAITERS];
    for (long i = 0; i < WAITERS; i++)
        if (served[i] != 0 && (i == position || (i < position) != (served[i] < client->role)))
            traffic_fail(client, "it has got element %ld, and client %u element %ld", position, served[i], i);
    served[position] = client->role;
}

/* Client 0 watches the waiters block. Then each producer fills half of the lists. */
static void order_request(struct traffic_client *client) {
    struct queue_order *order = client->round->shared;
    client->pipelines_left = 2;
    if (client->role >= PRODUCERS && order->blocked == client->role - PRODUCERS) {
        add_blpop(client, 1 + traffic_pick(client, 3))->on_reply = on_served;
        order->sent++;
        client->pipelines_left = 0;
    } else if (client->role == 0 && order->blocked != order->sent) {
        traffic_add(client, TRAFFIC_NO_ERROR, "INFO clients")->on_reply = on_blocked_count;
    } else if (client->role < PRODUCERS && order->blocked == WAITERS) {
        unsigned *pushed = &order->pushed[client->role];
        for (unsigned left = 1 + traffic_pick(client, 5); left > 0 && *pushed < WAITERS; left--, ++*pushed)
            for (unsigned key = client->role; key < TRAFFIC_KEYS; key += PRODUCERS)
                traffic_add(client, ":*", "RPUSH%s %u", list_name(client, "q", key).text,
                            key * WAITERS + *pushed);
        if (*pushed == WAITERS)
            client->pipelines_left = 0;
    }
}

const struct traffic_workload traffic_queue_order = {
    .name = "queue-order",
    .shared_bytes = sizeof(struct queue_order),
    .clients_min = PRODUCERS + WAITERS,
    .request = order_request,
};
