/* replica_fuzz.c: arbitrary bytes from a primary. The RDB file and the applied stream must not depend on how the bytes
 * are split. A command's first letter selects its fate: M opens a transaction, E ends it, and F fails, which
 * is skipped for FS. Its arguments also go to the primary's REPLCONF parser. */
#include "cluster/replication/repl_peer.h"
#include "cluster/replication/repl_stream.h"
#include "core/base/shard_set.h"
#include "core/command/command_names.h"
#include "core/config/sections/config_struct.h"

static const struct config config;

struct rig {
    struct repl_handshake handshake;
    struct repl_stream stream;
    struct repl_backlog backlog;
    struct buf requests, result;
    bool is_queueing;
};

static void step_handshake(struct rig *rig) {
    struct bytes input = repl_stream_unread(&rig->stream), rest = input;
    enum repl_event event = repl_handshake_read(&rig->handshake, &rest, &rig->requests);
    if (event == REPL_EVENT_FULL_SYNC)
        rig->handshake.streams = REPL_STREAMS_STORE_BLOCKS; /* as if the streams were connected */
    if (event == REPL_EVENT_PAYLOAD)
        buf_put_bytes(&rig->result, rig->handshake.payload);
    if (event == REPL_EVENT_STREAMS) {
        must(rig->handshake.stream_count - 1 < SHARDS_MAX && strlen(rig->handshake.token) < REPL_TOKEN_SIZE);
        (void)repl_handshake_put_stream(&rig->handshake, &config, 0, &rig->requests);
        repl_handshake_end_streams(&rig->handshake, true, &rig->requests);
    }
    repl_stream_skip(&rig->stream, input.len - rest.len);
    rig->stream.is_starved = event == REPL_EVENT_MORE;
    rig->stream.is_corrupt = event == REPL_EVENT_ERROR;
}

static bool may_skip([[maybe_unused]] void *ctx, const char *failure) {
    return strstr(failure, "'FS") != NULL;
}

/* The announced host is printed in INFO, so it must not be able to add a line. */
static void configure_peer(const struct conn_request *request) {
    struct repl_peer peer = {0};
    struct buf error = {0};
    for (int i = 1; i + 1 < request->argc; i += 2)
        must(repl_peer_configure(&peer, request->argv[i], request->argv[i + 1], &error) || error.len != 0);
    must(strlen(peer.host) < sizeof peer.host && strpbrk(peer.host, "\r\n") == NULL);
    buf_deinit(&error);
}

static void step_stream(struct rig *rig) {
    struct conn_window window;
    repl_stream_parse(&rig->stream, &window);
    for (int i = 0; i < window.count; i++) {
        struct bytes name = window.requests[i].argv[0];
        configure_peer(&window.requests[i]);
        window.requests[i].command =
            command_names_find(NULL, window.requests[i].argc, window.requests[i].argv);
        int letter = name.len ? name.ptr[0] : 0;
        rig->is_queueing = letter == 'M' || (rig->is_queueing && letter != 'E');
        repl_stream_note_routed(&rig->stream, &window.requests[i],
                                rig->is_queueing ? REPL_COMMAND_QUEUED : REPL_COMMAND_PLAIN);
        repl_stream_confirm(&rig->stream, bytes_cstr(letter == 'F' ? "-ERR\r\n" : "+OK\r\n"), &rig->backlog);
    }
}

static struct buf run(const uint8_t *data, size_t size, size_t piece) {
    struct rig rig = {0};
    repl_handshake_init(&rig.handshake,
                        &(struct repl_handshake_options){.config = &config,
                                                         .id = "id",
                                                         .streams = size % 2 ? REPL_STREAMS_STORE_BLOCKS
                                                                             : REPL_STREAMS_UNUSED},
                        &rig.requests);
    repl_stream_init(&rig.stream);
    rig.stream.may_skip = may_skip;
    for (size_t at = 0; at < size; at += piece) {
        repl_stream_feed(&rig.stream, bytes_of(data + at, size - at < piece ? size - at : piece));
        while (!rig.stream.is_starved && !rig.stream.is_corrupt)
            (rig.handshake.state == REPL_HANDSHAKE_DONE ? step_stream : step_handshake)(&rig);
    }
    buf_printf(&rig.result, "|%s|%s|", rig.handshake.error, rig.stream.error);
    (void)repl_backlog_read(&rig.backlog, 0, SIZE_MAX, &rig.result);
    repl_handshake_deinit(&rig.handshake);
    repl_stream_deinit(&rig.stream);
    repl_backlog_clear(&rig.backlog);
    buf_deinit(&rig.requests);
    return rig.result;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct buf whole = run(data, size, size), split = run(data, size, 1 + size % 13);
    must(bytes_equal(buf_bytes(&whole), buf_bytes(&split)));
    buf_deinit(&whole);
    buf_deinit(&split);
    return 0;
}
