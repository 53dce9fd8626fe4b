/* moment.c: three ways to choose a moment, none of which knows a protocol.
 *
 * A fault at a random time rarely falls between two messages of a protocol. So a fault may also follow a line in any
 * log, or a *new word*: a word in capitals, such as PSYNC, that no node has sent to another lately.
 *
 * Each way looks only a few seconds ahead. To reach the later parts of a long step, some of the operator's actions may
 * pass first. */
#include "test/sim/group/moment.h"

#include "core/base/keyhash.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"

enum { WAIT_MS_MAX = 4000, COUNT_MS_MAX = 1500, LINES_MAX = 32, NEW_WORDS_MAX = 16, ACTIONS_MAX = 32 };
enum { WORD_BYTES_MIN = 3, SCANNED_BYTES = 96, WORD_BUCKETS = 1024 };

static struct {
    bool is_known[WORD_BUCKETS]; /* by the hash of a word */
    uint64_t new_count;          /* of the messages with a new word; its address is notified for each */
    unsigned from_host, to_host; /* of the last such message */
} words;

void moment_forget_words(void) {
    memset(words.is_known, 0, sizeof words.is_known);
}

void moment_on_send(unsigned from_host, unsigned to_host, struct bytes data) {
    bool has_new_word = false;
    if (from_host == 0 || to_host == 0)
        return;
    for (size_t at = 0, start = 0; at < MIN_OF(data.len, SCANNED_BYTES); at++) {
        if ((data.ptr[at] >= 'A' && data.ptr[at] <= 'Z') || data.ptr[at] == '-')
            continue;
        if (at - start >= WORD_BYTES_MIN && (data.ptr[at] == '\r' || data.ptr[at] == ' ')) {
            bool *is_known =
                &words.is_known[keyhash_hash(bytes_of(data.ptr + start, at - start), 0) % WORD_BUCKETS];
            has_new_word |= !*is_known;
            *is_known = true;
        }
        start = at + 1;
    }
    if (!has_new_word)
        return;
    words.new_count++;
    words.from_host = from_host;
    words.to_host = to_host;
    thread_notify(&words.new_count);
}

/* Returns false if the counter does not advance that far in time. */
static bool await_count(const uint64_t *counter, uint64_t more) {
    int64_t until_ns = simulation_now_ns() + (int64_t)COUNT_MS_MAX * NS_PER_MS;
    uint64_t wanted = *counter + more;
    while (*counter < wanted && simulation_now_ns() < until_ns)
        thread_wait_for_event(counter, until_ns);
    return *counter >= wanted;
}

static struct moment await_time(void) {
    thread_sleep_ms(random_scale(1, WAIT_MS_MAX));
    return (struct moment){0};
}

static struct moment await_log_line(void) {
    (void)await_count(&simulation.log_lines, (uint64_t)random_scale(1, LINES_MAX));
    thread_sleep_ns(random_scale(10 * NS_PER_US, 32 * NS_PER_MS));
    return (struct moment){0};
}

/* Returns NULL for the third voter of a cluster, which has no replica and so must not fail. */
static struct node *node_of_host(unsigned host) {
    EACH_NODE(node) {
        if (node->machine->host == host && (node->group != NULL || node->machine->is_sentinel))
            return node;
    }
    return NULL;
}

static struct moment await_new_word(void) {
    if (!await_count(&words.new_count, 1 + random_below(NEW_WORDS_MAX)))
        return (struct moment){0};
    struct node *sender = node_of_host(words.from_host), *receiver = node_of_host(words.to_host);
    return random_one_in(4) ? (struct moment){sender, receiver} : (struct moment){receiver, sender};
}

struct moment moment_await(const bool *has_step_ended) {
    static struct moment (*const ways[])(void) = {await_time, await_log_line, await_new_word, await_new_word};
    uint64_t action = simulation.actions + (random_one_in(2) ? 0 : (uint64_t)random_scale(1, ACTIONS_MAX));
    while (simulation.actions < action && !*has_step_ended) {
        thread_wait_for_event(&simulation.actions, MACHINE_NEVER);
        moment_forget_words();
    }
    return ways[random_below(COUNT_OF(ways))]();
}
