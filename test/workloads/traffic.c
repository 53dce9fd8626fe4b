/* traffic.c: the phases of a round, the encoding of commands, and the matching of replies to them.
 *
 * The simulator reaches rare schedules and replays them. The history checker has real threads and files, and can run
 * against Redis, which shows that an invariant is Redis's and not an invention of the test. Both use one copy of
 * each workload, because copies would drift apart.
 *
 * The clock counts pipelines and not commands, so fewer orders in real time are checked, and a reply counts as an
 * acknowledgement only once its whole pipeline is answered.
 *
 * Only the history checker runs queue-order and admin-saves, and only the simulator runs tracking. */
#include "test/workloads/traffic.h"

#include <ctype.h>
#include <fnmatch.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

enum { TRAFFIC_TEXT_MAX = 2048, TRAFFIC_KEY_NAMES = 10 };

static void *allocated(void *memory) {
    if (!memory)
        abort();
    return memory;
}

/* Keeps a zero byte after the contents. */
static void append(struct traffic_bytes *bytes, const char *text, size_t len) {
    bytes->ptr = allocated(realloc(bytes->ptr, bytes->len + len + 1));
    memcpy(bytes->ptr + bytes->len, text, len);
    bytes->len += len;
    bytes->ptr[bytes->len] = '\0';
}

static void append_number(struct traffic_bytes *bytes, const char *before, long number, const char *after) {
    char text[48];
    append(bytes, text, (size_t)snprintf(text, sizeof text, "%s%ld%s", before, number, after));
}

static void consume(struct traffic_bytes *bytes, size_t len) {
    if (len == 0)
        return;
    bytes->len -= len;
    memmove(bytes->ptr, bytes->ptr + len, bytes->len + 1);
}

/* ---- commands ---- */

unsigned traffic_pick(struct traffic_client *client, unsigned limit) {
    client->random = client->random * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    return (unsigned)((client->random >> 32) * limit >> 32);
}

unsigned traffic_pick_length(struct traffic_client *client, unsigned max) {
    unsigned length = 1 + traffic_pick(client, max < client->pipelines_left ? max : client->pipelines_left);
    client->pipelines_left -= length - 1;
    return length;
}

unsigned traffic_variant(const struct traffic_client *client, unsigned limit) {
    uint64_t mixed = client->round->options.seed * UINT64_C(0x9e3779b97f4a7c15);
    return (unsigned)((mixed ^ mixed >> 29) * UINT64_C(0xbf58476d1ce4e5b9) >> 40) % limit;
}

const char *traffic_tag(const struct traffic_client *client, unsigned n) {
    return client->round->tags[n % TRAFFIC_KEYS];
}

struct traffic_list traffic_keys(const struct traffic_client *client, const char *prefix, unsigned first,
                                 unsigned count, unsigned total, const char *suffix) {
    struct traffic_list list = {""};
    for (size_t at = 0; count > 0; count--, first++)
        at += (size_t)snprintf(list.text + at, sizeof list.text - at, " %s%u%s%s", prefix, first % total,
                               traffic_tag(client, first % total), suffix);
    return list;
}

void traffic_pick_keys(struct traffic_client *client) {
    client->a = traffic_pick(client, TRAFFIC_KEYS);
    client->b = (client->a + 1 + traffic_pick(client, TRAFFIC_KEYS - 1)) % TRAFFIC_KEYS;
}

/* Key names depend on the seed, so that rounds spread their keys differently over the shards. */
static char *expand(const struct traffic_client *client, const char *text) {
    struct traffic_bytes result = {0};
    long first_key = (long)(client->round->options.seed % 1000) * TRAFFIC_KEY_NAMES;
    for (const char *at = text; *at; at++) {
        size_t plain = strcspn(at, "$");
        append(&result, at, plain);
        at += plain;
        if (*at++ == '\0')
            break;
        if (*at == '$')
            append(&result, at, 1);
        else if (*at >= 'A' && *at <= 'D')
            append(&result, client->round->tags[*at - 'A'], strlen(client->round->tags[*at - 'A']));
        else if (*at == 'n' || *at == 'r')
            append_number(&result, "", *at == 'n' ? client->number : (long)client->role, "");
        else if (*at == 'a' || *at == 'b')
            append_number(&result, "k", first_key + (*at == 'a' ? client->a : client->b), "");
        else
            append_number(&result, "k", first_key + (*at - '0'), "");
    }
    return result.ptr;
}

static void encode(struct traffic_bytes *output, const char *text) {
    struct traffic_bytes words = {0};
    long count = 0;
    for (const char *at = text; *at; at += strspn(at, " "), count++) {
        bool is_quoted = *at == '"';
        size_t len = strcspn(at + is_quoted, is_quoted ? "\"" : " ");
        append_number(&words, "$", (long)len, "\r\n");
        append(&words, at + is_quoted, len);
        append(&words, "\r\n", 2);
        at += len + (is_quoted ? 2 : 0);
    }
    append_number(output, "*", count, "\r\n");
    append(output, words.ptr, words.len);
    free(words.ptr);
}

static bool is_named(const struct traffic_call *call, const char *name) {
    return strcmp(call->text, name) == 0;
}

struct traffic_call *traffic_add(struct traffic_client *client, const char *expected, const char *format,
                                 ...) {
    char text[TRAFFIC_TEXT_MAX], *rest = NULL;
    va_list args;
    va_start(args, format);
    int len = vsnprintf(text, sizeof text, format, args);
    va_end(args);
    for (char *command = strtok_r(text, ";", &rest); command; command = strtok_r(NULL, ";", &rest)) {
        if (len >= TRAFFIC_TEXT_MAX || client->call_count == TRAFFIC_CALLS_MAX)
            abort();
        struct traffic_call *call = &client->calls[client->call_count++];
        *call = (struct traffic_call){.text = expand(client, command + strspn(command, " "))};
        bool is_bracket = is_named(call, "MULTI") || is_named(call, "EXEC");
        call->expected = expand(client, is_bracket ? TRAFFIC_ANY : expected);
        client->is_in_multi ^= is_bracket;
        encode(&client->output, call->text);
    }
    return &client->calls[client->call_count - 1];
}

struct traffic_call *traffic_then(struct traffic_call *call,
                                  void (*on_reply)(struct traffic_client *, const struct traffic_call *),
                                  long tag) {
    call->on_reply = on_reply;
    call->tag = tag;
    return call;
}

void traffic_add_write(struct traffic_client *client, const char *expected, const char *value) {
    static const char both_keys[] = "redis.call('set', KEYS[1], ARGV[1]) redis.call('set', KEYS[2], ARGV[1])";
    static const char one_key[] = "redis.call('set', KEYS[1], ARGV[1]) redis.call('set', ARGV[2], ARGV[1])";
    switch (traffic_pick(client, client->is_in_multi ? 4 : 8)) {
    case 0: traffic_add(client, expected, "MSET $a %s $b %s", value, value); break;
    case 1: traffic_add(client, expected, "EVAL \"%s\" 2 $a $b %s", both_keys, value); break;
    case 2: /* keeps its keys lent for a while */
        traffic_add(client, expected, "EVAL \"for i = 1, 20000 do end %s\" 2 $a $b %s", both_keys, value);
        break;
    case 3: /* is retried, and has a new body so that the server cannot know that in advance */
        traffic_add(client, expected, "EVAL \"%s return %u\" 1 $a %s $b", one_key, traffic_pick(client, 1000),
                    value);
        break;
    case 4:
    case 5: traffic_add(client, expected, "MULTI; SET $a %s; SET $b %s; EXEC", value, value); break;
    case 6: traffic_add(client, expected, "MULTI; SET $a %s; COPY $a $b REPLACE; EXEC", value); break;
    default: /* a global transaction */
        traffic_add(client, expected, "MULTI; SET $a %s; CONFIG GET port; SET $b %s; EXEC", value, value);
    }
}

/* ---- replies ---- */

void traffic_fail(struct traffic_client *client, const char *format, ...) {
    struct traffic_round *round = client->round;
    if (round->has_failed)
        return;
    FILE *why = round->options.why;
    round->has_failed = true;
    round->phase = TRAFFIC_OVER;
    fprintf(why, "%s, client %u: ", round->workload->name, client->role);
    va_list args;
    va_start(args, format);
    vfprintf(why, format, args);
    va_end(args);
    fputc('\n', why);
    for (const struct traffic_call *call = client->calls; call < client->calls + client->call_count; call++)
        fprintf(why, "  %2d %.160s -> %.160s\n", (int)(call - client->calls), call->text,
                call->reply ? call->reply : "no reply");
}

long traffic_number(struct traffic_client *client, const struct traffic_call *call, const char *marker) {
    const char *at = marker ? strstr(call->reply, marker) : strrchr(call->reply, ' ');
    at = at ? at + (marker ? strlen(marker) : 1) : call->reply + (call->reply[0] == ':');
    if (isdigit((unsigned char)*at))
        return strtol(at, NULL, 10);
    traffic_fail(client, "no number in the reply to %s", call->text);
    return 0;
}

long traffic_element(struct traffic_client *client, const struct traffic_call *call, unsigned n) {
    for (const char *at = call->reply; at; at = strchr(at, ' ') ? strchr(at, ' ') + 1 : NULL) {
        bool is_null = strncmp(at, "$-1", 3) == 0;
        if (*at == '*' || (*at == '$' && !is_null) || n-- > 0)
            continue;
        if (is_null || strncmp(at, "nan", 3) == 0) /* an empty t-digest answers nan */
            return 0;
        if (!isdigit((unsigned char)at[*at == ':']))
            break;
        return strtol(at + (*at == ':'), NULL, 10);
    }
    traffic_fail(client, "a number is missing in the reply to %s", call->text);
    return 0;
}

void traffic_check_recovered(struct traffic_client *client, unsigned n, long value, long max) {
    long min = client->round->crash.durable[n];
    if (value < min || value > max)
        traffic_fail(client, "value %u is %ld after the crash, not %ld to %ld", n, value, min, max);
    client->round->known[n] = value;
}

/* The length of the reply at `text`, or 0 if it is incomplete. */
static size_t reply_length(const char *text, size_t len) {
    size_t at = 0;
    for (long left = 1; left > 0; left--) {
        const char *end = at < len ? memchr(text + at, '\n', len - at) : NULL;
        if (!end)
            return 0;
        char type = text[at];
        long count = strtol(text + at + 1, NULL, 10);
        at = (size_t)(end - text) + 1;
        if (count >= 0 && strchr("$=", type))
            at += (size_t)count + 2;
        else if (count >= 0 && strchr("*~>%", type))
            left += type == '%' ? 2 * count : count;
    }
    return at <= len ? at : 0;
}

static void set_reply(struct traffic_call *call, const char *text, size_t len) {
    char *reply = allocated(malloc(len + 1)), *to = reply;
    for (size_t i = 0; i + 2 < len; i++)
        if (text[i] != '\r')
            *to++ = text[i] == '\n' ? ' ' : text[i];
    *to = '\0';
    free(call->reply);
    call->reply = reply;
}

/* Gives the commands that were queued before `exec` their replies. */
static void distribute(struct traffic_client *client, struct traffic_call *exec, const char *text,
                       size_t len) {
    struct traffic_call *call = exec;
    while (!is_named(call - 1, "MULTI"))
        call--;
    bool is_array = text[0] == '*' && text[1] != '-';
    if (is_array && strtol(text + 1, NULL, 10) != exec - call) {
        traffic_fail(client, "EXEC has the wrong number of replies");
        return;
    }
    for (size_t at = strcspn(text, "\n") + 1; call < exec; call++) {
        size_t part = is_array ? reply_length(text + at, len - at) : 0;
        if (strcmp(call->reply, "+QUEUED") == 0)
            set_reply(call, is_array ? text + at : text, is_array ? part : len);
        at += part;
    }
}

static bool is_expected(const struct traffic_call *call) {
    char patterns[TRAFFIC_TEXT_MAX], *rest = NULL;
    bool is_negated = call->expected[0] == '!';
    snprintf(patterns, sizeof patterns, "%s", call->expected + is_negated);
    for (char *pattern = strtok_r(patterns, "|", &rest); pattern; pattern = strtok_r(NULL, "|", &rest))
        if (fnmatch(pattern, call->reply, 0) == 0)
            return !is_negated;
    return is_negated;
}

static void forget_pipeline(struct traffic_client *client) {
    for (unsigned i = 0; i < client->call_count; i++) {
        free(client->calls[i].text);
        free(client->calls[i].expected);
        free(client->calls[i].reply);
    }
    client->call_count = client->reply_count = 0;
    client->is_leaving = false;
    consume(&client->output, client->output.len);
}

static bool is_refused(const struct traffic_client *client) {
    for (unsigned i = 0; i < client->call_count; i++)
        if (client->calls[i].reply[0] == '-' && strstr(client->calls[i].reply, "MISCONF"))
            return true;
    return false;
}

static void end_pipeline(struct traffic_client *client) {
    struct traffic_round *round = client->round;
    round->clock++;
    round->commands += client->call_count;
    client->is_new = false;
    if (round->options.has_disk_faults && is_refused(client)) {
        forget_pipeline(client);
        return;
    }
    for (unsigned i = 0; i < client->call_count; i++)
        if (!is_expected(&client->calls[i]))
            traffic_fail(client, "reply %u is not %s", i, client->calls[i].expected);
    for (unsigned i = 0; i < client->call_count && !round->has_failed; i++)
        if (client->calls[i].on_reply)
            client->calls[i].on_reply(client, &client->calls[i]);
    client->step++;
    forget_pipeline(client);
}

/* Passes a Pub/Sub message to the workload. Returns false if the reply is something else. */
static bool take_message(struct traffic_client *client, const char *text, size_t len) {
    if (!client->round->workload->on_message || !memmem(text, len < 18 ? len : 18, "message\r\n", 9))
        return false;
    struct traffic_call message = {.text = (char[]){"a subscription"}};
    set_reply(&message, text, len);
    client->round->workload->on_message(client, &message);
    free(message.reply);
    return true;
}

void traffic_on_received(struct traffic_client *client, const char *bytes, size_t len) {
    struct traffic_bytes *input = &client->input;
    append(input, bytes, len);
    for (; !client->round->has_failed && (len = reply_length(input->ptr, input->len)) != 0;
         consume(input, len)) {
        if (input->ptr[0] == '>') {
            client->pushes++;
            continue;
        }
        if (take_message(client, input->ptr, len))
            continue;
        if (client->reply_count == client->call_count) {
            traffic_fail(client, "a reply to no command: %.80s", input->ptr);
            return;
        }
        struct traffic_call *call = &client->calls[client->reply_count++];
        set_reply(call, input->ptr, len);
        if (is_named(call, "EXEC"))
            distribute(client, call, input->ptr, len);
        if (client->reply_count == client->call_count)
            end_pipeline(client);
    }
}

void traffic_on_sent(struct traffic_client *client, size_t len) {
    consume(&client->output, len);
}

void traffic_on_closed(struct traffic_client *client) {
    if (!client->round->workload->may_close || client->role == 0)
        traffic_fail(client, "the server has closed the connection");
    traffic_abandon(client);
}

void traffic_abandon(struct traffic_client *client) {
    forget_pipeline(client);
    consume(&client->input, client->input.len);
    client->is_new = true;
}

void traffic_on_crash(struct traffic_round *round, const struct traffic_crash *crash) {
    round->crash = *crash;
    round->phase = round->has_failed ? TRAFFIC_OVER : TRAFFIC_RECOVERY;
    for (struct traffic_client *client = round->clients; client < round->clients + round->options.clients;
         client++) {
        traffic_abandon(client);
        memset(client->own, 0, round->workload->client_bytes);
        client->step = 0;
        client->messages_due = 0;
    }
}

/* ---- rounds ---- */

bool traffic_is_last(const struct traffic_client *client) {
    const struct traffic_round *round = client->round;
    for (const struct traffic_client *other = round->clients; other < round->clients + round->options.clients;
         other++)
        if (other != client &&
            (other->pipelines_left != 0 || other->call_count != 0 || other->messages_due > 0))
            return false;
    return true;
}

static void next_phase(struct traffic_round *round) {
    if (round->phase != TRAFFIC_OVER)
        round->phase++;
    round->clients[0].step = 0;
}

bool traffic_poll(struct traffic_client *client) {
    struct traffic_round *round = client->round;
    if (round->phase == TRAFFIC_OVER || client->call_count != 0)
        return round->phase != TRAFFIC_OVER;
    client->begun = ++round->clock;
    if (round->phase == TRAFFIC_RUNNING && client->pipelines_left != 0) {
        round->workload->request(client);
        client->pipelines_left -= client->call_count != 0 && client->pipelines_left != 0;
    } else if (round->phase == TRAFFIC_RUNNING) {
        if (client->messages_due <= 0 && traffic_is_last(client))
            next_phase(round);
    } else if (client->role == 0) {
        void (*add)(struct traffic_client *) = round->phase == TRAFFIC_RECOVERY ? round->workload->recover
                                               : round->phase == TRAFFIC_SETUP  ? round->workload->setup
                                                                                : round->workload->finish;
        if (add)
            add(client);
        if (client->call_count == 0)
            next_phase(round);
    }
    return client->call_count != 0 || client->messages_due > 0;
}

struct traffic_round *traffic_round_new(const struct traffic_workload *workload,
                                        const struct traffic_options *options) {
    struct traffic_round *round = allocated(calloc(1, sizeof *round));
    round->workload = workload;
    round->options = *options;
    round->phase = TRAFFIC_SETUP;
    for (unsigned i = 0; i < TRAFFIC_KEYS; i++)
        snprintf(round->tags[i], sizeof round->tags[i], "{%u}", (unsigned)options->seed * TRAFFIC_KEYS + i);
    if (options->clients < workload->clients_min)
        round->options.clients = workload->clients_min;
    if (options->clients > TRAFFIC_CLIENTS_MAX)
        round->options.clients = TRAFFIC_CLIENTS_MAX;
    round->shared = allocated(calloc(1, workload->shared_bytes + 1));
    for (unsigned i = 0; i < round->options.clients; i++) {
        struct traffic_client *client = &round->clients[i];
        client->round = round;
        client->role = i;
        client->own = allocated(calloc(1, workload->client_bytes + 1));
        client->random = (options->seed * TRAFFIC_CLIENTS_MAX + i) * UINT64_C(0x9e3779b97f4a7c15);
        client->pipelines_left = options->pipelines;
        client->is_new = true;
    }
    return round;
}

void traffic_round_free(struct traffic_round *round) {
    for (unsigned i = 0; i < round->options.clients; i++) {
        forget_pipeline(&round->clients[i]);
        free(round->clients[i].output.ptr);
        free(round->clients[i].input.ptr);
        free(round->clients[i].own);
    }
    if (round->workload->deinit)
        round->workload->deinit(round->shared);
    free(round->shared);
    free(round);
}
