/* writers.c: each writer stays with a node until that node fails it, and then tries any other.
 *
 * The writers ask no sentinel, so they also reach a primary that has been replaced or has just restarted. */
#include "test/sim/group/writers.h"

#include "core/base/dynarray.h"
#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "test/sim/group/terms.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    WRITERS = 2 * TAGS,
    HURRY_MS = 2500,
    FAST_MS = 60,
    SLOW_MS = 1200,
    REDIRECTS_MAX = 3,
    SCRIPT_ONE_IN = 4
};

/* In a cluster, the first and the third begin in the first group. */
static const char *const tag_names[TAGS] = {"b", "a", "c", "d"};

struct list {
    char key[16];
    struct DYNARRAY(unsigned) acknowledged; /* the number at each position; 0: unknown */
    size_t marked_count, checked_count;
    unsigned undone_from, undone_to; /* the numbers that a restore has removed */
};

struct writer {
    unsigned tag;
    struct connection connection;
};

static struct {
    struct list lists[TAGS][LISTS_PER_TAG];
    struct writer writers[WRITERS];
    int64_t hurry_until_ms[TAGS];
    int64_t written_ms[TAGS]; /* when the last acknowledged write began */
    unsigned last_number, marked_number;
    unsigned in_flight;
    bool is_paused, is_loss_expected, is_recent_loss_expected;
} workload;

unsigned writers_slot(unsigned tag) {
    return keyhash_slot(bytes_cstr(tag_names[tag]));
}

struct group *writers_find_group(unsigned tag) {
    if (deployment_has(TRAIT_SENTINEL))
        return &deployment.groups[tag % deployment.group_count];
    return &deployment.groups[!node_owns_slot(deployment.groups[0].primary, writers_slot(tag))];
}

static void writer_move(struct writer *writer, int port) {
    connection_close(&writer->connection);
    writer->connection.port = port;
}

static void writer_try_another_node(struct writer *writer) {
    const struct group *group = &deployment.groups[writer->tag % deployment.group_count];
    const struct node *node = random_one_in(3) ? group->primary : group_pick_replica(group);
    writer_move(writer, node->machine->port);
}

/* Follows the redirections of a cluster. */
static const char *writer_ask(struct writer *writer, const char *command) {
    int64_t timeout_ms = random_scale(300, 3000);
    const char *reply = connection_ask(&writer->connection, timeout_ms, command);
    for (unsigned i = 0; i < REDIRECTS_MAX; i++) {
        bool is_ask = strncmp(reply, "-ASK ", strlen("-ASK ")) == 0;
        if (!is_ask && strncmp(reply, "-MOVED ", strlen("-MOVED ")) != 0)
            break;
        writer_move(writer, (int)reply_number(reply, ":"));
        if (is_ask)
            (void)connection_ask(&writer->connection, timeout_ms, "ASKING");
        reply = connection_ask(&writer->connection, timeout_ms, command);
    }
    return reply;
}

/* `known_count` is the length that the list was known to have before the write began. */
static void list_acknowledge(struct list *list, size_t known_count, size_t length, unsigned number,
                             int port) {
    while (list->acknowledged.count < length)
        DYNARRAY_PUSH(&list->acknowledged, 0);
    unsigned *place = &list->acknowledged.items[length - 1];
    workload.is_loss_expected |= deployment_count_losses(false) > 1;
    if ((length <= known_count || *place != 0) && !workload.is_loss_expected &&
        !workload.is_recent_loss_expected)
        deployment_fail("acknowledged writes are lost: %d gave %s the length %zu, but it has had %zu", port,
                        list->key, length, list->acknowledged.count);
    if (length > list->checked_count)
        *place = number;
}

/* Some writes are scripts that declare no key. Outside a cluster, they all compete for one more key. */
static void writer_format(char *command, size_t size, const struct list *list, unsigned number) {
    if (number % SCRIPT_ONE_IN != 0)
        snprintf(command, size, "RPUSH %s %u", list->key, number);
    else
        snprintf(command, size,
                 "EVAL \"local n = redis.call('rpush', ARGV[1], ARGV[2]) %s return n\" 0 %s %u",
                 deployment_has(TRAIT_SENTINEL) ? "redis.call('incr', 'scripts')" : "", list->key, number);
}

static void writer_write(struct writer *writer) {
    if (writer->connection.port == deployment.groups[writer->tag % deployment.group_count].visiting_port) {
        writer_try_another_node(writer); /* that node has another group's data */
        return;
    }
    struct list *list = &workload.lists[writer->tag][random_below(LISTS_PER_TAG)];
    size_t known_count = list->acknowledged.count;
    unsigned number = ++workload.last_number;
    int64_t begun_ms = simulation_now_ms();
    char command[192];
    writer_format(command, sizeof command, list, number);
    const char *reply = writer_ask(writer, command);
    if (reply[0] != ':') {
        if (!reply_has(reply, "-TRYAGAIN"))
            writer_try_another_node(writer);
        return;
    }
    if (terms_has_waived_acks(writer->connection.port, begun_ms))
        return;
    terms_check_acknowledgement(writer->connection.port, begun_ms);
    list_acknowledge(list, known_count, (size_t)reply_number(reply, ":"), number, writer->connection.port);
    workload.written_ms[writer->tag] = MAX_OF(begun_ms, workload.written_ms[writer->tag]);
}

static void *writer_main(void *ctx) {
    struct writer *writer = ctx;
    int64_t *hurry_until_ms = &workload.hurry_until_ms[writer->tag];
    writer_try_another_node(writer);
    for (;;) {
        unsigned pause_ms = simulation_now_ms() < *hurry_until_ms ? FAST_MS : SLOW_MS;
        thread_wait_for_event(hurry_until_ms, simulation_now_ns() + random_below(pause_ms * 1000000));
        if (workload.is_paused)
            continue;
        workload.in_flight++;
        writer_write(writer);
        workload.in_flight--;
    }
    return NULL;
}

void writers_start(void) {
    for (unsigned tag = 0; tag < TAGS; tag++)
        for (unsigned i = 0; i < LISTS_PER_TAG; i++)
            snprintf(workload.lists[tag][i].key, sizeof workload.lists[tag][i].key, "{%s}%u", tag_names[tag],
                     i);
    for (unsigned i = 0; i < WRITERS; i++) {
        workload.writers[i].tag = i % TAGS;
        (void)thread_start(writer_main, &workload.writers[i]);
    }
}

void writers_hurry(unsigned tag) {
    workload.hurry_until_ms[tag] = simulation_now_ms() + HURRY_MS;
    thread_notify(&workload.hurry_until_ms[tag]);
}

void writers_pause(void) {
    for (workload.is_paused = true; workload.in_flight != 0;)
        thread_sleep_ms(10);
}

void writers_resume(void) {
    workload.is_paused = false;
}

bool writers_have_written(int64_t since_ms) {
    bool have_all = true;
    for (unsigned tag = 0; tag < TAGS; tag++) {
        if (workload.written_ms[tag] >= since_ms)
            continue;
        have_all = deployment_note("no write to {%s} is acknowledged", tag_names[tag]);
        thread_notify(&workload.hurry_until_ms[tag]);
    }
    return have_all;
}

void writers_expect_loss(void) {
    workload.is_loss_expected = true;
}

void writers_expect_recent_loss(void) {
    workload.is_recent_loss_expected = true;
}

/* ---- the check ---- */

/* Afterwards all elements count as acknowledged, because a client has read them. */
static void list_check(struct list *list, const char *reply, bool *is_seen) {
    char *at;
    size_t length = strtoul(reply + 1, &at, 10);
    if (workload.is_recent_loss_expected)
        list->acknowledged.count = MIN_OF(list->acknowledged.count, list->checked_count);
    if (workload.is_loss_expected)
        list->acknowledged.count = list->undone_to = 0;
    if (length < list->acknowledged.count)
        deployment_fail("acknowledged writes are lost: %s has %zu elements of %zu", list->key, length,
                        list->acknowledged.count);
    for (size_t i = 0; i < length; i++) {
        unsigned number = (unsigned)strtoul(strchr(at + strlen("\r\n"), '\n'), &at, 10);
        if (i == list->acknowledged.count)
            DYNARRAY_PUSH(&list->acknowledged, 0);
        unsigned *place = &list->acknowledged.items[i];
        must(number <= workload.last_number);
        if (*place != 0 && *place != number)
            deployment_fail("an acknowledged write is lost: %s has %u in place of %u", list->key, number,
                            *place);
        if (is_seen[number])
            deployment_fail("a write is doubled: %s has %u twice", list->key, number);
        if (number >= list->undone_from && number < list->undone_to)
            deployment_fail("the restore is undone: %s has %u, which is later than the backup", list->key,
                            number);
        is_seen[number] = true;
        *place = number;
    }
    list->checked_count = length;
}

static bool writer_check(struct writer *writer, bool *is_seen) {
    for (struct list *list = workload.lists[writer->tag]; list < workload.lists[writer->tag] + LISTS_PER_TAG;
         list++) {
        char command[64];
        snprintf(command, sizeof command, "LRANGE %s 0 -1", list->key);
        writer_move(writer, deployment.groups[writer->tag % deployment.group_count].primary->machine->port);
        const char *reply = writer_ask(writer, command);
        if (reply[0] != '*')
            return deployment_note("%s gives %.*s", command, (int)strcspn(reply, "\r"), reply);
        list_check(list, reply, is_seen);
    }
    return true;
}

bool writers_check(void) {
    bool *is_seen = mem_zalloc(workload.last_number + 1), is_read = true;
    for (unsigned tag = 0; tag < TAGS && is_read; tag++)
        is_read = writer_check(&workload.writers[tag], is_seen);
    mem_free(is_seen);
    workload.is_loss_expected &= !is_read;
    workload.is_recent_loss_expected &= !is_read;
    return is_read;
}

void writers_mark(void) {
    workload.marked_number = workload.last_number;
    for (unsigned tag = 0; tag < TAGS; tag++)
        for (unsigned i = 0; i < LISTS_PER_TAG; i++)
            workload.lists[tag][i].marked_count = workload.lists[tag][i].acknowledged.count;
}

void writers_roll_back(unsigned tags) {
    for (unsigned tag = 0; tag < TAGS; tag++) {
        for (unsigned i = 0; i < LISTS_PER_TAG && (tags >> tag & 1); i++) {
            struct list *list = &workload.lists[tag][i];
            list->undone_from = workload.marked_number + 1;
            list->undone_to = workload.last_number + 1;
            list->acknowledged.count = list->marked_count;
            list->checked_count = MIN_OF(list->checked_count, list->marked_count);
        }
    }
}
