/* repl_handshake.c: one handler per state for the primary's reply lines, and the two framings of the RDB file. */
#include "cluster/replication/repl_handshake.h"

#include "cluster/replication/repl_peer.h"
#include "cluster/replication/repl_replica.h"
#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/base/shard_set.h"
#include "core/command/repl_level.h"
#include "core/config/config.h"
#include "core/config/sections/replication.h"
#include "core/resp/resp_auth.h"

#include <ctype.h>
#include <stdio.h>

enum { LINE_BYTES_MAX = 8192 }; /* enough for an acceptor record with the longest addresses */
enum { COMPRESSED_SEARCH_BYTES = 16 << 10 };

static void put_option(struct repl_handshake *h, const char *name, const char *value) {
    struct resp_out out = resp_command(&h->options, 3, "REPLCONF");
    resp_pair(&out, name, bytes_cstr(value));
    h->option_replies++;
}

/* Without `announcements`, a primary of version 0.3 disconnects the replica at each change of the membership. */
static void put_version_capabilities(struct repl_handshake *h) {
    struct resp_out out = resp_command(&h->options, 5, "REPLCONF");
    resp_pair(&out, "capa", BYTES_LIT(REPL_LEVEL_CAPABILITY));
    resp_pair(&out, "capa", BYTES_LIT("announcements"));
    h->option_replies++;
}

bool repl_handshake_put_auth(const struct config *config, struct buf *out) {
    const struct config_replication *replication = config_replication(config);
    struct bytes user = replication->masteruser ? bytes_cstr(replication->masteruser) : BYTES_NONE;
    if (replication->masterauth.len != 0)
        resp_auth_put(out, "AUTH", user, bytes_of(replication->masterauth.ptr, replication->masterauth.len));
    return replication->masterauth.len != 0;
}

/* A primary refuses or ignores the other server's form of the request. */
static void put_compression(struct repl_handshake *h, const struct config_replication *replication) {
    int replies = h->option_replies;
    if (replication->repl_compression.level != 0)
        put_option(h, "compression", NUM_TEXT(replication->repl_compression.level).ptr);
    if (replication->repl_compression.accepts_lz4)
        put_option(h, "capa", "lz4");
    if (replication->repl_compression.accepts_zstd)
        put_option(h, "capa", "zstd");
    h->accepts_compression = h->option_replies != replies;
    h->decompressor.content = RDB_CONTENT_FILE;
}

void repl_handshake_init(struct repl_handshake *h, const struct repl_handshake_options *options,
                         struct buf *out) {
    const struct config_replication *replication = config_replication(options->config);
    int port = replication->replica_announce_port;
    *h = (struct repl_handshake){
        .total_bytes = -1, .streams = options->streams, .basalt_writer = REPL_NAMES_PEER_OTHER};
    h->has_auth = repl_handshake_put_auth(options->config, &h->options);
    put_option(h, "listening-port",
               NUM_TEXT(port != 0 ? port : config_replication_port(options->config)).ptr);
    if (replication->replica_announce_ip)
        put_option(h, "ip-address", replication->replica_announce_ip);
    /* Valkey ends a full sync at a type that is newer than this version, and does not tell the replica why. */
    put_option(h, "version", "9.2.0");
    put_compression(h, replication);
    if (replication->repl_diskless_load == REPL_DISKLESS_LOAD_SWAPDB ||
        config_flushes_before_sync(options->config))
        put_option(h, "rdb-no-compress", "1");
    put_option(h, "capa", "eof");
    put_option(h, "capa", "psync2");
    put_option(h, "capa", "basalt");
    put_version_capabilities(h);
    char names[sizeof "names-4294967295"];
    snprintf(names, sizeof names, "names-%u", (unsigned)options->names_digest);
    if (options->names_digest != 0)
        put_option(h, "capa", names);
    if (options->streams != REPL_STREAMS_UNUSED) {
        put_option(h, "capa", REPL_STREAMS_CAPABILITY);
        put_option(h, "capa", REPL_DEPS_CAPABILITY);
    }
    if (options->keeps_data)
        put_option(h, "capa", REPL_KEEPS_DATA_CAPABILITY);
    if (options->has_moved)
        put_option(h, "capa", REPL_MOVED_CAPABILITY);
    if (options->acceptor) /* last, for `check` */
        put_option(h, options->is_fetch ? "source" : "acceptor", options->acceptor);
    h->is_fetch = options->is_fetch;
    h->check = options->check;
    h->ctx = options->ctx;

    snprintf(h->id, sizeof h->id, "%s", options->id ? options->id : "?");
    struct resp_out psync = resp_command(&h->psync, options->is_failover ? 4 : 3, "PSYNC");
    resp_bulk_cstr(&psync, h->id);
    resp_bulk_int(&psync, options->id ? options->offset + 1 : -1);
    if (options->is_failover)
        resp_bulk_cstr(&psync, "FAILOVER");
    (void)resp_command(out, 1, "PING");
}

void repl_handshake_deinit(struct repl_handshake *h) {
    buf_deinit(&h->options);
    buf_deinit(&h->psync);
    rdb_decompress_deinit(&h->decompressor);
    buf_deinit(&h->decompressed);
}

void repl_handshake_end_streams(struct repl_handshake *h, bool is_used, struct buf *out) {
    must(h->state == REPL_HANDSHAKE_STREAMS);
    struct resp_out option = resp_command(out, 3, "REPLCONF");
    h->streams = is_used ? h->streams : REPL_STREAMS_UNUSED;
    resp_pair(&option, "shard-streams", NUM_TEXT(h->streams));
    h->state = REPL_HANDSHAKE_STREAMS_USED;
}

unsigned repl_handshake_put_stream(const struct repl_handshake *h, const struct config *config,
                                   unsigned index, struct buf *out) {
    bool has_auth = repl_handshake_put_auth(config, out);
    struct resp_out request = resp_command(out, 5, "REPLCONF");
    resp_pair(&request, "stream", bytes_cstr(h->token));
    resp_pair(&request, "index", NUM_TEXT(index));
    return 1U + has_auth;
}

void repl_handshake_put_ack(struct buf *out, const struct repl_ack *ack) {
    unsigned pairs = 1U + (ack->fsynced >= 0) + ack->asks_to_join + ack->is_relaying;
    struct resp_out request = resp_command(out, 1 + 2 * pairs, "REPLCONF");
    resp_pair(&request, "ACK", NUM_TEXT(ack->applied));
    if (ack->fsynced >= 0)
        resp_pair(&request, "FACK", NUM_TEXT(ack->fsynced));
    if (ack->asks_to_join)
        resp_pair(&request, "JOIN", BYTES_LIT("group"));
    if (ack->is_relaying)
        resp_pair(&request, "RELAY", BYTES_LIT("stock"));
}

/* ---- replies ---- */

static bool take_id(struct bytes *text, char *id_out) {
    if (!bytes_take_prefix(text, " ") || text->len < REPL_ID_CHARS)
        return false;
    for (size_t i = 0; i < REPL_ID_CHARS; i++)
        if (!isalnum((unsigned char)text->ptr[i]))
            return false;
    memcpy(id_out, text->ptr, REPL_ID_CHARS);
    *text = bytes_after(*text, REPL_ID_CHARS);
    return true;
}

/* The upper limit leaves room to count on without overflow. */
static bool parse_count(struct bytes text, int64_t *count_out) {
    return num_parse_range(text, 0, INT64_MAX / 2, count_out);
}

static enum repl_event fail(struct repl_handshake *h, const char *what, struct bytes line) {
    if (snprintf(h->error, sizeof h->error, "%s: %.*s", what, (int)line.len, line.ptr) >=
        (int)sizeof h->error)
        memcpy(h->error + sizeof h->error - sizeof "...", "...", sizeof "...");
    return REPL_EVENT_ERROR;
}

/* A primary whose disk is failing may hold the only copy of the data. */
static enum repl_event on_ping(struct repl_handshake *h, struct bytes line, struct buf *out) {
    if (line.ptr[0] != '+' && !bytes_take_prefix(&line, "-NOAUTH") && !bytes_take_prefix(&line, "-NOPERM") &&
        !bytes_take_prefix(&line, "-MISCONF") && !(h->is_fetch && bytes_take_prefix(&line, "-MASTERDOWN")))
        return fail(h, "the primary refused PING", line);
    buf_put_bytes(out, buf_bytes(&h->options));
    h->state = h->has_auth ? REPL_HANDSHAKE_AUTH : REPL_HANDSHAKE_OPTIONS;
    return REPL_EVENT_MORE;
}

static enum repl_event on_auth(struct repl_handshake *h, struct bytes line,
                               [[maybe_unused]] struct buf *out) {
    if (line.ptr[0] != '+')
        return fail(h, "authentication failed; check masteruser and masterauth", line);
    h->state = REPL_HANDSHAKE_OPTIONS;
    return REPL_EVENT_MORE;
}

/* Takes a number and the space after it. */
static bool take_count(struct bytes *text, int64_t *count_out) {
    return parse_count(bytes_take_field(text, ' '), count_out) && text->ptr != NULL;
}

/* Reads "count token". */
static bool take_offer(struct repl_handshake *h, struct bytes text) {
    int64_t count;
    if (!take_count(&text, &count) || count == 0 || count > SHARDS_MAX)
        return false;
    h->stream_count = (unsigned)count;
    return (size_t)snprintf(h->token, sizeof h->token, "%.*s", (int)text.len, text.ptr) < sizeof h->token;
}

static enum repl_event send_psync(struct repl_handshake *h, struct buf *out) {
    buf_put_bytes(out, buf_bytes(&h->psync));
    h->state = REPL_HANDSHAKE_PSYNC;
    return REPL_EVENT_MORE;
}

static enum repl_event on_streams_used(struct repl_handshake *h, struct bytes line, struct buf *out) {
    return line.ptr[0] == '+' ? send_psync(h, out)
                              : fail(h, "the primary has withdrawn its shard streams", line);
}

/* A primary may refuse any option. It would also refuse a PSYNC that is pipelined after them. */
static enum repl_event on_option(struct repl_handshake *h, struct bytes line, struct buf *out) {
    h->is_basalt |= bytes_is_word(line, "+OK basalt");
    if (bytes_is_word(line, "+OK names"))
        h->basalt_writer = REPL_NAMES_PEER_SAME;
    if (bytes_take_prefix(&line, "-NOAUTH "))
        return fail(h, "the primary needs a password; set masterauth", line);
    if (bytes_take_prefix(&line, "+OK shard-streams ") && !take_offer(h, line))
        return fail(h, "malformed offer of shard streams", line);
    if (--h->option_replies != 0)
        return REPL_EVENT_MORE;
    const char *refusal = h->check ? h->check(h->ctx, line) : NULL;
    if (refusal != NULL)
        return fail(h, "not following this primary", bytes_cstr(refusal));
    if (h->stream_count == 0 || h->streams == REPL_STREAMS_UNUSED) {
        h->streams = REPL_STREAMS_UNUSED;
        return send_psync(h, out);
    }
    h->state = REPL_HANDSHAKE_STREAMS;
    return REPL_EVENT_STREAMS;
}

static enum repl_event on_psync(struct repl_handshake *h, struct bytes line,
                                [[maybe_unused]] struct buf *out) {
    struct bytes rest = line;
    if (bytes_take_prefix(&rest, "+FULLRESYNC")) {
        h->state = REPL_HANDSHAKE_HEADER;
        if (take_id(&rest, h->id) && bytes_take_prefix(&rest, " ") && parse_count(rest, &h->offset))
            return REPL_EVENT_FULL_SYNC;
    } else if (h->id[0] != '?' && bytes_take_prefix(&rest, "+CONTINUE")) {
        h->state = REPL_HANDSHAKE_DONE;
        if (rest.len == 0 || (take_id(&rest, h->id) && rest.len == 0))
            return REPL_EVENT_CONTINUE;
    }
    return fail(h, "unexpected reply to PSYNC", line);
}

/* Reads "$offset bytes total". */
static enum repl_event on_block_range(struct repl_handshake *h, struct bytes line) {
    struct bytes rest = line;
    if (!bytes_take_prefix(&rest, "$") || !take_count(&rest, &h->block_offset) ||
        !take_count(&rest, &h->block_bytes) || !parse_count(rest, &h->total_bytes) ||
        h->block_offset + h->block_bytes >= h->total_bytes)
        return fail(h, "expected the range of the RDB file's blocks", line);
    h->read_bytes = h->block_bytes;
    h->state = REPL_HANDSHAKE_PAYLOAD;
    return REPL_EVENT_MORE;
}

static enum repl_event on_header(struct repl_handshake *h, struct bytes line,
                                 [[maybe_unused]] struct buf *out) {
    struct bytes mark = line, size = line;
    if (h->has_blocks)
        return on_block_range(h, line);
    h->has_blocks = h->streams != REPL_STREAMS_UNUSED && bytes_is_word(line, "$BLOCKS");
    if (h->has_blocks)
        return REPL_EVENT_MORE;
    if (bytes_take_prefix(&mark, "$EOF:") && mark.len == sizeof h->mark)
        memcpy(h->mark, mark.ptr, mark.len);
    else if (!bytes_take_prefix(&size, "$") || !parse_count(size, &h->total_bytes))
        return fail(h, "expected an RDB file", line);
    h->state = REPL_HANDSHAKE_PAYLOAD;
    return REPL_EVENT_MORE;
}

/* Returns the start of `input` that belongs to the RDB file. *is_last_out: the file ends with it. */
static struct bytes find_payload(const struct repl_handshake *h, struct bytes input, bool *is_last_out) {
    if (h->is_file_compressed) /* a step may use little of it, and the next searches for the mark again */
        input.len = MIN_OF(input.len, COMPRESSED_SEARCH_BYTES);
    if (h->total_bytes >= 0) {
        uint64_t left = (uint64_t)(h->total_bytes - h->read_bytes);
        *is_last_out = left <= input.len;
        return bytes_of(input.ptr, (size_t)MIN_OF(left, input.len));
    }
    *is_last_out = false;
    if (input.len < sizeof h->mark) /* the last bytes may be the start of the mark */
        return BYTES_NONE;
    const char *mark = memmem(input.ptr, input.len, h->mark, sizeof h->mark);
    *is_last_out = mark != NULL;
    return bytes_of(input.ptr, mark ? (size_t)(mark - input.ptr) : input.len - sizeof h->mark + 1);
}

/* Sets h->payload, and returns the bytes of `piece` that it has used. */
static size_t decompress_payload(struct repl_handshake *h, struct bytes piece) {
    struct bytes rest = piece;
    char *to = buf_room(&h->decompressed, RDB_DECOMPRESS_STEP_BYTES);
    size_t len = 0;
    while (len < RDB_DECOMPRESS_STEP_BYTES && rdb_decompress_has_work(&h->decompressor, rest.len))
        len += rdb_decompress_step(&h->decompressor, &rest, to + len, RDB_DECOMPRESS_STEP_BYTES - len);
    h->payload = bytes_of(to, len);
    h->expanded_bytes += (int64_t)len - (int64_t)(piece.len - rest.len);
    return piece.len - rest.len;
}

static enum repl_event end_payload(struct repl_handshake *h, struct bytes *input) {
    if (h->is_file_compressed && !rdb_decompress_end(&h->decompressor))
        return fail(h, "full sync failed: cannot load the RDB file", bytes_cstr(h->decompressor.why));
    rdb_decompress_deinit(&h->decompressor);
    buf_deinit(&h->decompressed);
    if (h->total_bytes < 0)
        *input = bytes_after(*input, sizeof h->mark);
    h->state = REPL_HANDSHAKE_DONE;
    return REPL_EVENT_PAYLOAD_END;
}

static enum repl_event read_payload(struct repl_handshake *h, struct bytes *input) {
    bool is_last;
    struct bytes piece = find_payload(h, *input, &is_last);
    if (h->accepts_compression && h->read_bytes == 0 && !h->has_blocks) {
        if (piece.len < RDB_DECOMPRESS_PROBE_BYTES && !is_last)
            return REPL_EVENT_MORE;
        h->is_file_compressed = rdb_decompress_is_needed(piece);
    }
    if (h->is_file_compressed ? !rdb_decompress_has_work(&h->decompressor, piece.len) : piece.len == 0)
        return is_last || h->decompressor.why[0] != '\0' ? end_payload(h, input) : REPL_EVENT_MORE;
    h->payload = piece;
    size_t used = h->is_file_compressed ? decompress_payload(h, piece) : piece.len;
    h->read_bytes += (int64_t)used;
    *input = bytes_after(*input, used);
    return REPL_EVENT_PAYLOAD;
}

enum repl_event repl_handshake_read(struct repl_handshake *h, struct bytes *input, struct buf *out) {
    static enum repl_event (*const handlers[])(struct repl_handshake *, struct bytes, struct buf *) = {
        [REPL_HANDSHAKE_PING] = on_ping,      [REPL_HANDSHAKE_AUTH] = on_auth,
        [REPL_HANDSHAKE_OPTIONS] = on_option, [REPL_HANDSHAKE_PSYNC] = on_psync,
        [REPL_HANDSHAKE_HEADER] = on_header,  [REPL_HANDSHAKE_STREAMS_USED] = on_streams_used,
    };
    must(h->state != REPL_HANDSHAKE_DONE && h->state != REPL_HANDSHAKE_STREAMS);
    while (h->state != REPL_HANDSHAKE_PAYLOAD) {
        size_t limit = MIN_OF(input->len, LINE_BYTES_MAX);
        const char *end = limit ? memchr(input->ptr, '\n', limit) : NULL;
        if (end == NULL)
            return limit < LINE_BYTES_MAX ? REPL_EVENT_MORE
                                          : fail(h, "reply too long", bytes_of(input->ptr, limit));
        struct bytes line = bytes_of(input->ptr, (size_t)(end - input->ptr));
        *input = bytes_after(*input, line.len + 1);
        line.len -= line.len != 0 && end[-1] == '\r';
        if (line.len == 0) /* a keepalive */
            continue;
        enum repl_event event = handlers[h->state](h, line, out);
        if (event != REPL_EVENT_MORE)
            return event;
    }
    return read_payload(h, input);
}
