/* key_transfer.c: pipelines one RESTORE per key and matches the replies.
 *
 * Payloads have the lowest possible RDB version, which every peer accepts, except for hashes with field TTLs. Redis and
 * Valkey have no common format for those, so one that is refused in Redis's format is sent again in Valkey's.
 *
 * A payload has neither the mark of BLESS nor a skip mark, so a command follows for each such mark of an accepted key.
 * If the target lacks or forbids that command, the key moves without the mark. The key stays on the source if there is
 * no reply, or if BLESS fails for another reason.
 *
 * A hash with field TTLs needs a target of Redis 7.4 or Valkey 9, a set with member TTLs Redis 8.12, and an array or
 * a stream with IDMP or XNACK Redis 8.8. Basalt takes them all.
 *
 * After a failover, an open slot is still open on the new primary, which serves its keys. But if a crash has left a
 * key on both nodes and `redis-cli --cluster fix` stops at it, some keys of the slot may be unserved until the move
 * ends. */
#include "cluster/migration/key_transfer.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/resp/resp_auth.h"

enum { DEFAULT_TIMEOUT_MS = 1000, PIECE_BYTES = 256 << 10, REPLY_BYTES_MAX = 64 << 10 };

static void parse_address(const struct bytes *argv, struct key_transfer_options *options) {
    int64_t port;
    if (argv[1].len != 0 && argv[1].len < sizeof options->host)
        memcpy(options->host, argv[1].ptr, argv[1].len);
    if (num_parse_int(argv[2], &port) && port > 0 && port <= UINT16_MAX)
        options->port = (int)port;
}

struct bytes key_transfer_parse(int argc, const struct bytes *argv,
                                struct key_transfer_options *options_out) {
    struct key_transfer_options *o = options_out;
    *o = (struct key_transfer_options){.keys = &argv[3], .key_count = 1};
    for (int i = 6; i < argc; i++) {
        int auth_count = bytes_is_word(argv[i], "auth") ? 1 : bytes_is_word(argv[i], "auth2") ? 2 : 0;
        if (bytes_is_word(argv[i], "copy")) {
            o->is_copy = true;
        } else if (bytes_is_word(argv[i], "replace")) {
            o->is_replace = true;
        } else if (auth_count != 0 && i + auth_count < argc) {
            o->user = auth_count == 2 ? argv[++i] : BYTES_NONE;
            o->password = argv[++i];
        } else if (!bytes_is_word(argv[i], "keys")) {
            return reply_err_text(REPLY_ERR_SYNTAX);
        } else if (argv[3].len != 0) {
            return BYTES_LIT(
                "ERR When using MIGRATE KEYS option, the key argument must be set to the empty string");
        } else {
            o->keys = &argv[i + 1];
            o->key_count = argc - i - 1;
            break;
        }
    }
    if (!num_parse_int(argv[4], &o->db) || !num_parse_int(argv[5], &o->timeout_ms))
        return reply_err_text(REPLY_ERR_NOT_INT);
    if (o->timeout_ms <= 0)
        o->timeout_ms = DEFAULT_TIMEOUT_MS;
    parse_address(argv, o);
    return BYTES_NONE;
}

void key_transfer_init(struct key_transfer *t, const struct key_transfer_options *options,
                       uint64_t hash_seed) {
    *t = (struct key_transfer){.options = *options, .format = RDB_TARGET_REPLICA};
    t->keys = mem_zalloc(((size_t)options->key_count + 1) * sizeof *t->keys);
    for (int i = 0; i < options->key_count; i++) {
        struct transfer_key *key = &t->keys[t->key_count];
        key->name = options->keys[i];
        key->node.hash = keyhash_hash(key->name, hash_seed);
        if (key_transfer_find(t, key->name, key->node.hash) != NULL)
            continue;
        hashtable_add(&t->index, &key->node);
        t->key_count++;
    }
}

void key_transfer_deinit(struct key_transfer *t) {
    for (size_t i = 0; i < t->key_count; i++)
        buf_deinit(&t->keys[i].payload);
    hashtable_deinit(&t->index);
    mem_free(t->keys);
    buf_deinit(&t->error);
    buf_deinit(&t->input);
    buf_deinit(&t->marks);
}

struct transfer_key *key_transfer_find(const struct key_transfer *t, struct bytes name, uint64_t hash) {
    for (struct hashtable_node *n = hashtable_find(&t->index, hash); n; n = hashtable_find_next(n)) {
        struct transfer_key *key = CONTAINER_OF(n, struct transfer_key, node);
        if (bytes_equal(key->name, name))
            return key;
    }
    return NULL;
}

size_t key_transfer_count(const struct key_transfer *t, enum transfer_key_state state) {
    size_t count = 0;
    for (size_t i = 0; i < t->key_count; i++)
        count += t->keys[i].state == state;
    return count;
}

/* ---- output ---- */

static size_t next_serialized(const struct key_transfer *t, size_t from) {
    while (from < t->key_count && t->keys[from].state != TRANSFER_KEY_SERIALIZED)
        from++;
    return from;
}

void key_transfer_begin(struct key_transfer *t, bool needs_select, struct buf *out) {
    struct resp_out resp = {.buf = out, .proto = 2};
    t->sent = t->answered = next_serialized(t, 0);
    t->sent_bytes = t->input.len = t->next_blessed = 0;
    t->has_input = false;
    t->setup_replies = (t->options.password.ptr != NULL) + needs_select;
    if (t->options.password.ptr != NULL)
        resp_auth_put(out, "AUTH", t->options.user, t->options.password);
    if (needs_select) {
        resp_array(&resp, 2);
        resp_bulk_cstr(&resp, "SELECT");
        resp_bulk_int(&resp, t->options.db);
    }
}

static int64_t ttl_of(const struct transfer_key *key, int64_t now_ms) {
    if (key->expire_ms == ENTRY_NO_EXPIRE)
        return 0;
    return key->expire_ms > now_ms ? key->expire_ms - now_ms : 1;
}

void key_transfer_poll(struct key_transfer *t, int64_t now_ms, struct buf *out) {
    struct resp_out resp = {.buf = out, .proto = 2};
    if (!t->is_failed && t->answered == t->key_count) {
        buf_put_bytes(out, buf_bytes(&t->marks));
        t->marks.len = 0;
    }
    while (!t->is_failed && t->setup_replies == 0 && t->sent < t->key_count && out->len < PIECE_BYTES) {
        const struct transfer_key *key = &t->keys[t->sent];
        if (t->sent_bytes == 0) {
            resp_array(&resp, t->options.is_replace ? 5 : 4);
            resp_bulk_cstr(&resp, t->is_asking ? "RESTORE-ASKING" : "RESTORE");
            resp_bulk(&resp, key->name);
            resp_bulk_int(&resp, ttl_of(key, now_ms));
            buf_printf(out, "$%zu\r\n", key->payload.len);
        }
        size_t left = key->payload.len - t->sent_bytes, bytes = MIN_OF(left, PIECE_BYTES);
        buf_put(out, key->payload.ptr + t->sent_bytes, bytes);
        t->sent_bytes += bytes;
        if (bytes < left)
            return;
        BUF_PUT_LIT(out, "\r\n");
        if (t->options.is_replace)
            resp_bulk_cstr(&resp, "REPLACE");
        t->sent_bytes = 0;
        t->sent = next_serialized(t, t->sent + 1);
    }
}

/* ---- input ---- */

static bool has_skip_mark(const struct key_transfer *t, const struct transfer_key *key) {
    return key->skip_mark != 0 && t->is_asking;
}

void key_transfer_fail(struct key_transfer *t, bool was_connected) {
    bool is_writing = !was_connected || (t->setup_replies == 0 && t->sent < t->key_count);
    t->is_failed = true;
    for (struct transfer_key *key = t->keys; key < t->keys + t->key_count && t->mark_replies != 0; key++)
        if (key->state == TRANSFER_KEY_ACCEPTED && (key->is_blessed || has_skip_mark(t, key)))
            key->state = TRANSFER_KEY_REFUSED;
    if (t->error.len == 0)
        buf_printf(&t->error, "IOERR error or timeout %s to target instance",
                   is_writing ? "writing" : "reading");
}

static void note_error(struct key_transfer *t, struct bytes line) {
    if (t->error.len == 0 && line.len > 2 && line.ptr[0] == '-')
        buf_printf(&t->error, "ERR Target instance replied with error: %.*s", (int)line.len - 3,
                   line.ptr + 1);
}

/* Queues `command subcommand key mark`. */
static void add_mark(struct key_transfer *t, const char *command, const char *subcommand, struct bytes key,
                     struct bytes mark) {
    struct resp_out resp = {.buf = &t->marks, .proto = 2};
    if (t->is_asking)
        BUF_PUT_LIT(&t->marks, "*1\r\n$6\r\nASKING\r\n");
    resp_array(&resp, 4);
    resp_bulk_cstr(&resp, command);
    resp_bulk_cstr(&resp, subcommand);
    resp_bulk(&resp, key);
    resp_bulk(&resp, mark);
    t->mark_replies += t->is_asking ? 2 : 1;
}

static void add_skip_mark(struct key_transfer *t, const struct transfer_key *key) {
    char mark[NUM_INT_TEXT_MAX];
    if (key->state == TRANSFER_KEY_ACCEPTED && has_skip_mark(t, key))
        add_mark(t, "CLUSTER", "SKIPKEY", key->name, bytes_of(mark, num_from_uint(mark, key->skip_mark)));
}

/* Counts one reply to `marks`. Returns the key whose BLESS it answers, or NULL if it answers another command. */
static struct transfer_key *count_mark_reply(struct key_transfer *t) {
    t->marks_answered++;
    for (; t->next_blessed < t->key_count; t->next_blessed++) {
        struct transfer_key *key = &t->keys[t->next_blessed];
        if (key->bless_reply >= t->marks_answered)
            return key->bless_reply == t->marks_answered ? key : NULL;
    }
    return NULL;
}

/* Until BLESS has run, the target may evict the key. The source then has the only copy, and must keep it. */
static void on_bless_reply(struct key_transfer *t, struct transfer_key *key, struct bytes line) {
    bool is_gone = bytes_starts_with(line, BYTES_LIT("-ERR no such key"));
    bool is_unavailable =
        bytes_starts_with(line, BYTES_LIT("-ERR")) || bytes_starts_with(line, BYTES_LIT("-NOPERM"));
    if (line.len <= 2 || line.ptr[0] != '-' || (is_unavailable && !is_gone))
        return;
    key->state = TRANSFER_KEY_REFUSED;
    if (is_gone && t->error.len == 0)
        BUF_PUT_LIT(&t->error,
                    "ERR Target instance evicted or expired a blessed key before it was marked, so the key "
                    "was not moved; make room on the target and try again");
    note_error(t, line);
}

/* A target that has just joined the cluster refuses skip marks. It fetches the search definitions when it is asked
 * about an unknown index, so the marks are repeated after such a question, whose reply is one line. */
static void on_mark_reply(struct key_transfer *t, struct bytes line) {
    struct transfer_key *blessed = count_mark_reply(t);
    if (blessed != NULL)
        on_bless_reply(t, blessed, line);
    bool is_refused = bytes_starts_with(line, BYTES_LIT("-TRYAGAIN"));
    if (is_refused && t->has_repeated_marks) {
        note_error(t, line);
        key_transfer_fail(t, true);
        return;
    }
    t->lacks_indexes |= is_refused;
    if (--t->mark_replies != 0 || !t->lacks_indexes || t->has_repeated_marks)
        return;
    t->has_repeated_marks = true;
    t->mark_replies = 1;
    BUF_PUT_LIT(&t->marks, "*3\r\n$10\r\nFT.EXPLAIN\r\n$12\r\nbasalt-note:\r\n$1\r\n(\r\n");
    for (size_t i = 0; i < t->key_count; i++)
        add_skip_mark(t, &t->keys[i]);
}

/* Only +OK counts as success, so keys are never deleted on the reply of something that is not a Redis server. */
static void on_line(struct key_transfer *t, struct bytes line) {
    bool is_ok = bytes_equal(line, BYTES_LIT("+OK\r\n")), is_error = line.len > 2 && line.ptr[0] == '-';
    if (is_ok && t->setup_replies != 0) {
        t->setup_replies--;
        return;
    }
    if (t->mark_replies != 0 && t->marks.len == 0) {
        on_mark_reply(t, line);
        return;
    }
    if (t->answered == t->sent || !(is_ok || is_error)) {
        note_error(t, line);
        key_transfer_fail(t, true);
        return;
    }
    struct transfer_key *key = &t->keys[t->answered];
    bool has_other_format = key->has_field_ttls && t->format != RDB_TARGET_VALKEY;
    key->state = is_ok              ? TRANSFER_KEY_ACCEPTED
                 : has_other_format ? TRANSFER_KEY_WANTED
                                    : TRANSFER_KEY_REFUSED;
    if (key->state == TRANSFER_KEY_REFUSED)
        note_error(t, line);
    if (is_ok && key->is_blessed) {
        add_mark(t, "BLESS", "SET", key->name, BYTES_LIT("NO-EVICT"));
        key->bless_reply = t->marks_answered + t->mark_replies;
    }
    add_skip_mark(t, key); /* last, because any other write ends the skipping */
    buf_deinit(&key->payload);
    t->answered = next_serialized(t, t->answered + 1);
}

void key_transfer_feed(struct key_transfer *t, struct bytes data) {
    size_t at = 0;
    const char *end;
    t->has_input = true;
    buf_put_bytes(&t->input, data);
    while (!t->is_failed && at < t->input.len && (end = memchr(t->input.ptr + at, '\n', t->input.len - at))) {
        struct bytes line = bytes_of(t->input.ptr + at, (size_t)(end + 1 - t->input.ptr) - at);
        on_line(t, line);
        at += line.len;
    }
    buf_consume(&t->input, at);
    if (t->input.len > REPLY_BYTES_MAX)
        key_transfer_fail(t, true);
}

bool key_transfer_is_done(const struct key_transfer *t) {
    return t->is_failed || (t->answered == t->key_count && t->mark_replies == 0);
}
