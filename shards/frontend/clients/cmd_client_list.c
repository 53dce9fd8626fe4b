/* cmd_client_list.c: CLIENT LIST and CLIENT HELP.
 *
 * Each shard with connections describes them, on its own thread because that reads socket state. The lines are then
 * sorted by client id, which is the order of arrival.
 *
 * Unlike in Redis, the flag d never appears, and qbuf counts only unparsed input. While EXEC runs, its transaction
 * shows as closed. `watch`, like watching_clients in INFO, keeps counting after a watched key has changed. A replica's
 * omem leaves out the backlog, and tot-mem includes encrypted data that waits, but not the state of a TLS session. */
#include "core/base/dynarray.h"
#include "core/base/mem.h"
#include "core/handlers/cmd.h"
#include "net/conn_describe.h"
#include "shards/frontend/clients/client_filter.h"
#include "shards/request/inflight/port_request.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/runtime/server.h"
#include "shards/runtime/shard.h"
#include "shards/runtime/shard_loads.h"

#include <stdlib.h>

/* The description of one client: `len` bytes at offset `at` in the text of its shard. */
struct list_line {
    uint64_t id;
    size_t at;
    size_t len;
    const struct buf *text;
};

struct list_line_array DYNARRAY(struct list_line);

struct list_result {
    struct buf text;
    struct list_line_array lines;
};

static void list_add(const struct client_filter *filter, const struct conn *conn, struct list_result *a) {
    if (conn->close_asap || !client_filter_matches(filter, conn))
        return;
    struct list_line line = {.id = conn->id, .at = a->text.len};
    conn_describe(conn, INT_MAX, &a->text);
    buf_put_char(&a->text, '\n');
    line.len = a->text.len - line.at;
    DYNARRAY_PUSH(&a->lines, line);
}

static void list_collect(struct shard *shard, const void *input, void *result) {
    const int64_t *ids;
    size_t id_count = client_filter_ids(input, &ids);
    for (size_t i = 0; i < id_count; i++) {
        const struct conn *conn = shard_find_conn(shard, (uint64_t)ids[i]);
        if (conn)
            list_add(input, conn, result);
    }
    if (id_count == 0) {
        LINK_FOR_EACH (const struct conn, conn, &shard->conns, all_link)
            list_add(input, conn, result);
    }
    if (shard->primary_conn != NULL)
        list_add(input, shard->primary_conn, result);
}

/* True if the shard has no connection, and none is on its way there. */
static bool list_has_no_clients(const struct shard *shard, [[maybe_unused]] const void *input) {
    return shard->conn_count == 0 && shard->primary_conn == NULL &&
           atomic_load(&shard->server->loads->conns[shard->index]) == 0;
}

static int list_compare(const void *left, const void *right) {
    uint64_t a = ((const struct list_line *)left)->id;
    uint64_t b = ((const struct list_line *)right)->id;
    return a < b ? -1 : a > b;
}

static void list_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    struct list_line_array all = {0};
    struct buf text;
    size_t total_bytes = 0;
    (void)shard;
    buf_init(&text);
    for (unsigned i = 0; i < scatter_gather_count(gather); i++) {
        struct list_result *a = scatter_gather_result(gather, i);
        bool is_shown = port_request_covers(scatter_gather_request(gather), i);
        for (size_t k = 0; is_shown && k < a->lines.count; k++) {
            a->lines.items[k].text = &a->text;
            DYNARRAY_PUSH(&all, a->lines.items[k]);
        }
        DYNARRAY_DEINIT(&a->lines);
        total_bytes += a->text.len;
    }
    buf_reserve(&text, total_bytes);
    struct list_line *lines = all.items;
    size_t count = all.count;
    if (count)
        qsort(lines, count, sizeof *lines, list_compare);
    for (size_t k = 0; k < count; k++)
        buf_put(&text, lines[k].text->ptr + lines[k].at, lines[k].len);
    resp_verbatim(out, "txt", buf_bytes(&text));
    for (unsigned i = 0; i < scatter_gather_count(gather); i++)
        buf_deinit(&((struct list_result *)scatter_gather_result(gather, i))->text);
    buf_deinit(&text);
    DYNARRAY_DEINIT(&all);
}

static const struct scatter_gather_ops list_ops = {
    .result_bytes = sizeof(struct list_result),
    .collect = list_collect,
    .finish = list_finish,
    .is_report = true,
    .free_input = mem_free,
    .needs_thread = true,
    .may_visit = list_has_no_clients,
};

void cmd_client_list(struct exec *x) {
    struct client_filter *filter = client_filter_parse(x);
    if (filter)
        scatter_gather_start(x, &list_ops, filter);
}

void cmd_client_help(struct exec *x) {
    static const char *const lines[] = {
        "CACHING (YES|NO)",
        "    Say whether the client will cache what the next command reads.",
        "CAPA <capability> [<capability> ...]",
        "    With REDIRECT, a replica answers commands on keys with the address of its primary.",
        "GETNAME",
        "    Show the name of this connection.",
        "GETREDIR",
        "    Show the id of the client that receives this client's invalidations.",
        "ID",
        "    Show the id of this connection.",
        "IMPORT-SOURCE (ON|OFF)",
        "    Not supported: ON is an error.",
        "INFO",
        "    Describe this connection in one line.",
        "KILL <ip:port>",
        "    Close the connection from this address.",
        "KILL <option> <value> [<option> <value> [...]]",
        "    Close all connections that match every option:",
        "    * ADDR (<ip:port>|<unixsocket>:0)",
        "      The client's address.",
        "    * LADDR (<ip:port>|<unixsocket>:0)",
        "      The server's address.",
        "    * TYPE (NORMAL|MASTER|REPLICA|PUBSUB)",
        "      The kind of client.",
        "    * USER <username>",
        "      The user it has authenticated as.",
        "    * ID <client-id> [<client-id> ...]",
        "      One of these client ids.",
        "    * MAXAGE <seconds>, IDLE <seconds>",
        "      The minimum connection age or idle time.",
        "    * NAME <name>, LIB-NAME <name>, LIB-VER <version>, IP <ip>, DB <number>",
        "      The exact value.",
        "    * FLAGS <letters>, CAPA <letters>",
        "      All of these flags or capabilities (r: redirect).",
        "    * SKIPME (YES|NO)",
        "      Whether to skip this connection (default: yes).",
        "    NOT- before an option other than MAXAGE, IDLE and SKIPME inverts it.",
        "LIST [<option> <value> [...]]",
        "    Describe connections, one per line. The options are those of KILL; SKIPME defaults to no.",
        "NO-EVICT (ON|OFF)",
        "    Exempt this connection from client eviction.",
        "NO-TOUCH (ON|OFF)",
        "    Access keys without updating their LRU or LFU data.",
        "PAUSE <timeout> [WRITE|ALL]",
        "    Delay all commands, or only writes, for <timeout> milliseconds.",
        "REPLY (ON|OFF|SKIP)",
        "    Turn replies to this connection on and off, or drop the next one.",
        "SETINFO <option> <value>",
        "    Set the name (LIB-NAME) or version (LIB-VER) of the client's library.",
        "SETNAME <name>",
        "    Name this connection.",
        "TRACKING (ON|OFF) [REDIRECT <id>] [BCAST] [PREFIX <prefix> [...]] [OPTIN] [OPTOUT] [NOLOOP]",
        "    Send invalidations for keys that the client has read or that match a prefix.",
        "TRACKINGINFO",
        "    Show this connection's tracking settings.",
        "UNBLOCK <client-id> [TIMEOUT|ERROR]",
        "    Wake a client that waits in a blocking command.",
        "UNPAUSE",
        "    End a pause.",
    };
    cmd_reply_help(x, "CLIENT", lines, COUNT_OF(lines));
}
