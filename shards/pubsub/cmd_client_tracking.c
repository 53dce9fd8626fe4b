/* cmd_client_tracking.c: CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO.
 *
 * Two options need a scatter-gather: REDIRECT to find the target connection, and BCAST to make all shards report
 * changes. The command takes effect when all shards have answered, and the connection's later commands wait for it.
 *
 * Invalidations differ from Redis's in these orders:
 *
 *   - That of the client's own synchronous FLUSHALL follows the reply. With REDIRECT, its null is in the receiver's
 *     protocol. A client that is blocked in XREAD may get that of a flush again after its reply.
 *   - After a write in the same MULTI, HELLO or CLIENT TRACKING may or may not apply to the write's invalidation.
 *   - A BCAST invalidation that the client's own pipeline causes may come between the replies to that pipeline.
 *   - One that meets an outstanding read of its key both precedes and follows the reply (tracking_send.c). */
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/handlers/cmd.h"
#include "shards/pubsub/pubsub.h"
#include "shards/pubsub/subscriber_index.h"
#include "shards/pubsub/topics.h"
#include "shards/pubsub/tracking.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/runtime/server.h"

#include <stdlib.h>

enum { REDIRECT_NONE = -1, REDIRECT_MISSING = -2 }; /* special values for the redirect target's shard */

/* Parsed options. The prefixes stay in argv. */
struct tracking_options {
    uint8_t mode; /* a mask of enum tracking_flag */
    bool is_off;
    int64_t redirect; /* the client ID after REDIRECT; 0: none */
    int prefix_count;
};

/* Returns the next PREFIX argument from argv[*at] on and advances *at; NULL at the end. */
static const struct bytes *next_prefix(int argc, const struct bytes *argv, int *at) {
    for (int i = *at; i + 1 < argc; i++) {
        if (bytes_is_word(argv[i], "redirect")) {
            i++;
        } else if (bytes_is_word(argv[i], "prefix")) {
            *at = i + 2;
            return &argv[i + 1];
        }
    }
    return NULL;
}

static bool refuse(struct resp_out *out, const char *text) {
    resp_error(out, bytes_cstr(text));
    return false;
}

static bool read_redirect(struct bytes text, int found, struct tracking_options *w, struct resp_out *out) {
    if (w->redirect != 0)
        return refuse(out, "ERR A client can only redirect to a single other client");
    if (!num_parse_int(text, &w->redirect)) {
        resp_err(out, REPLY_ERR_NOT_INT);
        return false;
    }
    return found != REDIRECT_MISSING || refuse(out, "ERR The client ID you want redirect to does not exist");
}

static bool parse_options(const struct request *r, int found, struct tracking_options *w,
                          struct resp_out *out) {
    static const struct {
        const char *word;
        uint8_t mode;
    } words[] = {{"bcast", TRACKING_BROADCAST},
                 {"optin", TRACKING_OPTIN},
                 {"optout", TRACKING_OPTOUT},
                 {"noloop", TRACKING_NOLOOP}};
    *w = (struct tracking_options){.mode = TRACKING_ON};
    for (int i = 3; i < r->argc; i++) {
        bool has_more = i + 1 < r->argc;
        size_t k = 0;
        if (has_more && bytes_is_word(r->argv[i], "redirect")) {
            if (!read_redirect(r->argv[++i], found, w, out))
                return false;
            continue;
        }
        if (has_more && bytes_is_word(r->argv[i], "prefix")) {
            w->prefix_count++;
            i++;
            continue;
        }
        while (k < COUNT_OF(words) && !bytes_is_word(r->argv[i], words[k].word))
            k++;
        if (k == COUNT_OF(words)) {
            resp_err(out, REPLY_ERR_SYNTAX);
            return false;
        }
        w->mode |= words[k].mode;
    }
    w->is_off = bytes_is_word(r->argv[2], "off");
    if (w->is_off || bytes_is_word(r->argv[2], "on"))
        return true;
    resp_err(out, REPLY_ERR_SYNTAX);
    return false;
}

/* Checks that the options are compatible with each other and with the connection's current mode. */
static bool check_modes(const struct conn *conn, const struct tracking_options *w, struct resp_out *out) {
    uint8_t had = tracking_mode(conn);
    if (!(w->mode & TRACKING_BROADCAST) && w->prefix_count)
        return refuse(out, "ERR PREFIX option requires BCAST mode to be enabled");
    if (had && ((had ^ w->mode) & TRACKING_BROADCAST))
        return refuse(out,
                      "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and "
                      "then re-enabling it with a different mode.");
    if ((w->mode & TRACKING_BROADCAST) && (w->mode & (TRACKING_OPTIN | TRACKING_OPTOUT)))
        return refuse(out, "ERR OPTIN and OPTOUT are not compatible with BCAST");
    if ((w->mode & TRACKING_OPTIN) && (w->mode & TRACKING_OPTOUT))
        return refuse(out, "ERR You can't specify both OPTIN mode and OPTOUT mode");
    if (((w->mode & TRACKING_OPTIN) && (had & TRACKING_OPTOUT)) ||
        ((w->mode & TRACKING_OPTOUT) && (had & TRACKING_OPTIN)))
        return refuse(out,
                      "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and "
                      "then re-enabling it with a different mode.");
    return true;
}

static bool overlap(struct bytes a, struct bytes b) {
    size_t len = MIN_OF(a.len, b.len);
    return len == 0 || memcmp(a.ptr, b.ptr, len) == 0;
}

/* Finds the first of the connection's prefixes, in byte order, that overlaps with `prefix`. */
static bool find_overlap(const struct conn *conn, struct bytes prefix, struct bytes *first_out) {
    bool is_found = false;
    *first_out = BYTES_NONE;
    for (uint32_t i = 0; i < topics_count(conn, TOPIC_PREFIXES); i++) {
        struct bytes had = topic_name(topics_at(conn, TOPIC_PREFIXES, i));
        if (overlap(had, prefix) && (!is_found || bytes_compare(had, *first_out) < 0)) {
            *first_out = had;
            is_found = true;
        }
    }
    return is_found;
}

struct prefix {
    struct bytes name;
    int index; /* in argv; argc for a prefix that the connection has already */
};

static int compare_prefixes(const void *a, const void *b) {
    return bytes_compare(((const struct prefix *)a)->name, ((const struct prefix *)b)->name);
}

/* Returns the index of the first PREFIX argument that overlaps with any other prefix, or argc. In sorted order, a
 * prefix is directly followed by all prefixes that begin with it. */
static int find_overlapping_argument(const struct conn *conn, const struct request *r) {
    uint32_t count = topics_count(conn, TOPIC_PREFIXES);
    struct prefix *all = mem_alloc((count + (size_t)r->argc / 2) * sizeof *all);
    for (uint32_t i = 0; i < count; i++)
        all[i] = (struct prefix){topic_name(topics_at(conn, TOPIC_PREFIXES, i)), r->argc};
    int at = 3, first = r->argc;
    for (const struct bytes *p; (p = next_prefix(r->argc, r->argv, &at)) != NULL;)
        all[count++] = (struct prefix){*p, at - 1};
    qsort(all, count, sizeof *all, compare_prefixes);
    for (uint32_t shortest = 0, i = 1; i < count; i++) {
        int earlier = MIN_OF(all[shortest].index, all[i].index);
        if (overlap(all[shortest].name, all[i].name))
            first = MIN_OF(first, earlier);
        else
            shortest = i;
    }
    mem_free(all);
    return first;
}

/* Rejects overlapping prefixes, which would cause duplicate invalidations. */
static bool check_prefixes(const struct conn *conn, const struct request *r, struct resp_out *out) {
    int at = find_overlapping_argument(conn, r);
    if (at == r->argc)
        return true;
    struct bytes prefix = r->argv[at++], other;
    bool is_existing = find_overlap(conn, prefix, &other);
    for (bool is_found = is_existing; !is_found; is_found = overlap(prefix, other)) {
        const struct bytes *later = next_prefix(r->argc, r->argv, &at);
        must(later != NULL);
        other = *later;
    }
    resp_errorf(
        out,
        "ERR Prefix '%.*s' overlaps with %s prefix '%.*s'. Prefixes for a single client must not overlap.",
        (int)prefix.len, prefix.ptr, is_existing ? "an existing" : "another provided", (int)other.len,
        other.ptr);
    return false;
}

/* Applies the options of CLIENT TRACKING and replies. `found` is the shard of the redirect target, or a REDIRECT_
 * value. */
static void tracking_change(struct shard *shard, const struct request *r, int found, struct resp_out *out) {
    struct conn *conn = r->to.conn;
    struct tracking_options w;
    if (!parse_options(r, found, &w, out))
        return;
    if (w.is_off) {
        tracking_stop(conn);
        resp_ok(out);
        return;
    }
    bool is_broadcast = (w.mode & TRACKING_BROADCAST) != 0;
    if (!check_modes(conn, &w, out) || (is_broadcast && !check_prefixes(conn, r, out)))
        return;
    if (!conn->close_asap) { /* a closing connection was already cleaned up */
        tracking_start(conn, (struct tracking_client){.redirect = (uint64_t)w.redirect,
                                                      .redirect_shard = (uint16_t)MAX_OF(found, 0),
                                                      .mode = w.mode});
        int at = 3;
        for (const struct bytes *p; is_broadcast && (p = next_prefix(r->argc, r->argv, &at)) != NULL;)
            pubsub_subscribe(shard, conn, TOPIC_PREFIXES, *p);
        if (is_broadcast && w.prefix_count == 0)
            pubsub_subscribe(shard, conn, TOPIC_PREFIXES, BYTES_NONE);
    }
    resp_ok(out);
}

/* ---- scatter-gather ---- */

/* Returns the client ID after the last REDIRECT (a valid command has at most one), or 0. */
static uint64_t redirect_id(const struct request *r) {
    int64_t id = 0;
    for (int i = 3; i + 1 < r->argc; i++)
        if (bytes_is_word(r->argv[i], "redirect") && !num_parse_int(r->argv[++i], &id))
            id = 0;
        else if (bytes_is_word(r->argv[i], "prefix"))
            i++;
    return (uint64_t)id;
}

static bool has_word(const struct request *r, const char *word) {
    for (int i = 3; i < r->argc; i++)
        if (bytes_is_word(r->argv[i], word))
            return true;
    return false;
}

static void tracking_collect(struct shard *shard, const void *input, void *result) {
    const struct request *r = input;
    struct conn *target = shard_find_conn(shard, redirect_id(r));
    *(bool *)result = target != NULL;
    if (target != NULL)
        shard_conn_of(target)->is_pinned = true; /* the caller remembers the target's shard */
    if (!has_word(r, "bcast"))
        return;
    int at = 3;
    for (const struct bytes *p; (p = next_prefix(r->argc, r->argv, &at)) != NULL;)
        tracking_begin_broadcast(shard, *p);
    if (at == 3)
        tracking_begin_broadcast(shard, BYTES_NONE);
}

static void tracking_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    int found = REDIRECT_MISSING;
    for (unsigned i = 0; i < scatter_gather_count(gather); i++)
        if (*(const bool *)scatter_gather_result(gather, i))
            found = (int)i;
    tracking_change(shard, scatter_gather_request(gather), found, out);
    subscriber_index_remove(shard->server->subscribers, TOPIC_PREFIXES, BYTES_NONE, shard->index);
}

static const struct scatter_gather_ops tracking_ops = {
    .result_bytes = sizeof(bool), .collect = tracking_collect, .finish = tracking_finish};

void cmd_client_tracking(struct exec *x) {
    struct shard *shard = x->host;
    if (!has_word(shard->run->request, "redirect") && !has_word(shard->run->request, "bcast")) {
        tracking_change(shard, shard->run->request, REDIRECT_NONE, x->out);
        return;
    }
    /* Count as a BCAST client until all shards have answered. A shard that found no such client in the index would stop
     * reporting its changes. */
    subscriber_index_add(shard->server->subscribers, TOPIC_PREFIXES, BYTES_NONE, shard->index);
    scatter_gather_start_with_request(x, &tracking_ops);
}

/* ---- other subcommands ---- */

void cmd_client_caching(struct exec *x) {
    uint8_t mode = tracking_mode(x->conn);
    bool is_yes = bytes_is_word(x->argv[2], "yes");
    if (!mode) {
        refuse(
            x->out,
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT "
            "mode enabled");
    } else if (!is_yes && !bytes_is_word(x->argv[2], "no")) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
    } else if (is_yes && !(mode & TRACKING_OPTIN)) {
        refuse(x->out, "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.");
    } else if (!is_yes && !(mode & TRACKING_OPTOUT)) {
        refuse(x->out, "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.");
    } else {
        shard_conn_of(x->conn)->tracking->mode |= TRACKING_CACHING;
        resp_ok(x->out);
    }
}

/* The redirect target as clients see it: -1 without tracking, and 0 without a redirect. */
static int64_t shown_redirect(const struct conn *conn) {
    return tracking_mode(conn) != 0 ? (int64_t)tracking_redirect_id(conn) : -1;
}

void cmd_client_getredir(struct exec *x) {
    resp_int(x->out, shown_redirect(x->conn));
}

void cmd_client_trackinginfo(struct exec *x) {
    const struct conn *conn = x->conn;
    uint8_t mode = tracking_mode(conn);
    const struct {
        const char *word;
        bool is_shown;
    } flags[] = {
        {"off", !mode},
        {"on", mode},
        {"bcast", mode & TRACKING_BROADCAST},
        {"optin", mode & TRACKING_OPTIN},
        {"caching-yes", (mode & TRACKING_OPTIN) && (mode & TRACKING_CACHING)},
        {"optout", mode & TRACKING_OPTOUT},
        {"caching-no", (mode & TRACKING_OPTOUT) && (mode & TRACKING_CACHING)},
        {"noloop", mode & TRACKING_NOLOOP},
        {"broken_redirect", mode & TRACKING_BROKEN},
    };
    resp_map(x->out, 3);
    resp_bulk_cstr(x->out, "flags");
    size_t mark = resp_defer(x->out);
    size_t count = 0;
    for (size_t i = 0; i < COUNT_OF(flags); i++)
        if (flags[i].is_shown) {
            resp_bulk_cstr(x->out, flags[i].word);
            count++;
        }
    resp_defer_set(x->out, mark, count);
    resp_bulk_cstr(x->out, "redirect");
    resp_int(x->out, shown_redirect(conn));
    resp_bulk_cstr(x->out, "prefixes");
    resp_array(x->out, topics_count(conn, TOPIC_PREFIXES));
    for (uint32_t i = 0; i < topics_count(conn, TOPIC_PREFIXES); i++)
        resp_bulk(x->out, topic_name(topics_at(conn, TOPIC_PREFIXES, i)));
}
