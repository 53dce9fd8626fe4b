/* messages.c: transactions of every kind increment two counters and publish. The next command of the pipeline
 * publishes again.
 *
 * Counter a is incremented with either b, of another shard, or c, of the same. So a = b + c, also after a crash. Each
 * subscriber must receive the transactions' messages in the order of a, each before its repetition, and a later read
 * must find the increment. PUBLISH must count every subscriber.
 *
 * round->known[0] is the highest value of a that a transaction has returned. */
#include "test/workloads/traffic.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>

enum { SUBSCRIBERS = 3, TXNS_MAX = 2048 };

#define SCRIPT                                                                                               \
    "\"local n = redis.call('incr', KEYS[1]) redis.call('incr', ARGV[1]) "                                   \
    "return {n, redis.call('publish', 'txn$A', ARGV[2])}\""
#define COMMANDS "INCR ma$A; INCR %s; PUBLISH txn$A $n"

/* %s is the second counter. The first number in the last reply is a, and the last is the number of receivers. */
static const char *const styles[] = {
    "EVAL " SCRIPT " 2 ma$A %1$s %1$s $n",
    "EVAL " SCRIPT " 1 ma$A %s $n",
    "MULTI; EVAL " SCRIPT " 1 ma$A %s $n; EXEC",
    "WATCH mu$A; MULTI; EVAL " SCRIPT " 1 ma$A %s $n; EXEC",
    "WATCH mu$A; MULTI; " COMMANDS "; EXEC",
    "WATCH mu$C; MULTI; " COMMANDS "; EXEC",
    "MULTI; INCR ma$A; INCR %s; EXISTS ma$A mb$B; PUBLISH txn$A $n; EXEC",
    "MULTI; " COMMANDS "; EXEC",
    "MULTI; " COMMANDS "; EXEC",
    "MULTI; " COMMANDS "; EXEC",
};

struct message {
    long counter;               /* what the increment of a returned; 0: unknown */
    long position[SUBSCRIBERS]; /* on the subscriber's connection, from 1; 0: not received */
    unsigned subscribed;        /* bit set of the subscribers that were confirmed when it was sent */
};

struct messages {
    unsigned count, subscribed;
    long recovered;             /* a after the last crash */
    long received[SUBSCRIBERS]; /* messages of transactions */
    struct message txns[TXNS_MAX];
};

static void check_order(struct traffic_client *client, const struct message *txn) {
    const struct messages *messages = client->round->shared;
    for (unsigned s = 0; s < SUBSCRIBERS && txn->counter; s++)
        for (const struct message *other = messages->txns; other < messages->txns + messages->count; other++)
            if (other->counter && txn->position[s] && other->position[s] &&
                (txn->counter < other->counter) != (txn->position[s] < other->position[s]))
                traffic_fail(client, "the messages of increments %ld and %ld are swapped", txn->counter,
                             other->counter);
}

static void messages_on_message(struct traffic_client *client, const struct traffic_call *message) {
    struct messages *messages = client->round->shared;
    long id = traffic_number(client, message, NULL) % TXNS_MAX;
    struct message *txn = &messages->txns[id];
    bool is_repetition = strstr(message->reply, "again") != NULL;
    bool is_received = txn->position[client->role] != 0, is_due = txn->subscribed >> client->role & 1;
    if (is_repetition ? !is_received && is_due && !client->round->options.has_disk_faults : is_received)
        traffic_fail(client, "the message of transaction %ld is overtaken, lost or repeated", id);
    client->messages_due -= is_due;
    if (is_repetition)
        return;
    txn->position[client->role] = ++messages->received[client->role];
    check_order(client, txn);
}

static void on_txn(struct traffic_client *client, const struct traffic_call *call) {
    struct messages *messages = client->round->shared;
    struct message *txn = &messages->txns[call->tag];
    const char *last = strrchr(call->reply, ':');
    long receivers = last ? strtol(last + 1, NULL, 10) : -1;
    txn->counter = traffic_element(client, call, 0);
    if (receivers < __builtin_popcount(txn->subscribed) || receivers > SUBSCRIBERS)
        traffic_fail(client, "PUBLISH has counted %ld receivers", receivers);
    traffic_raise(&client->round->known[0], txn->counter);
    check_order(client, txn);
}

static void add_txn(struct traffic_client *client) {
    struct messages *messages = client->round->shared;
    client->number = messages->count++;
    messages->txns[client->number].subscribed = messages->subscribed;
    for (unsigned s = 0; s < SUBSCRIBERS; s++)
        client->round->clients[s].messages_due += 2 * (messages->subscribed >> s & 1);
    unsigned style = traffic_pick(client, TRAFFIC_COUNT(styles));
    bool is_undeclared = style >= 1 && style <= 3; /* another shard's key then forces a retry */
    const char *second = traffic_pick(client, is_undeclared ? 4 : 2) ? "mc$A" : "mb$B";
    traffic_then(traffic_add(client, TRAFFIC_NO_ERROR, styles[style], second), on_txn, client->number);
    traffic_add(client, ":*", "PUBLISH again$A $n");
}

/* The tag is a lower bound of a. */
static void on_counter(struct traffic_client *client, const struct traffic_call *call) {
    if (traffic_element(client, call, 0) < call->tag)
        traffic_fail(client, "the counter is below %ld after the message of that increment", call->tag);
}

static void on_sum(struct traffic_client *client, const struct traffic_call *call) {
    struct messages *messages = client->round->shared;
    long a = traffic_element(client, call, 0);
    on_counter(client, call);
    if (a != traffic_element(client, call, 1) + traffic_element(client, call, 2))
        traffic_fail(client, "a transaction is torn");
    if (client->round->phase != TRAFFIC_RECOVERY)
        return;
    traffic_check_recovered(client, 0, a, LONG_MAX);
    *messages = (struct messages){.recovered = a};
}

static struct traffic_call *add_sum(struct traffic_client *client) {
    return traffic_add(client, TRAFFIC_NO_ERROR, "MULTI; GET ma$A; GET mb$B; GET mc$A; EXEC");
}

static void on_subscribed(struct traffic_client *client, const struct traffic_call *call) {
    (void)call;
    ((struct messages *)client->round->shared)->subscribed |= 1u << client->role;
}

static void messages_request(struct traffic_client *client) {
    const struct messages *messages = client->round->shared;
    unsigned choice = traffic_pick(client, 8);
    long received = 0;
    for (unsigned s = 0; s < SUBSCRIBERS; s++)
        traffic_raise(&received, messages->recovered + messages->received[s]);
    if (client->role < SUBSCRIBERS && !(messages->subscribed >> client->role & 1))
        traffic_add(client, "[*]3 *", "%s; %s", client->role == 0 ? "PSUBSCRIBE tx?$A" : "SUBSCRIBE txn$A",
                    client->role == 2 ? "PSUBSCRIBE agai?$A" : "SUBSCRIBE again$A")
            ->on_reply = on_subscribed;
    else if (client->role < SUBSCRIBERS)
        traffic_add(client, "* pong *", "PING");
    else if (choice == 0 || messages->count == TXNS_MAX)
        traffic_then(add_sum(client), on_sum, received);
    else if (choice == 1)
        traffic_then(traffic_add(client, TRAFFIC_NO_ERROR, "GET ma$A"), on_counter, received);
    else
        add_txn(client);
}

static void messages_recover(struct traffic_client *client) {
    if (client->step == 0)
        add_sum(client)->on_reply = on_sum;
}

const struct traffic_workload traffic_messages = {
    .name = "messages",
    .shared_bytes = sizeof(struct messages),
    .clients_min = SUBSCRIBERS + 2,
    .may_crash = true,
    .recover = messages_recover,
    .request = messages_request,
    .on_message = messages_on_message,
};
