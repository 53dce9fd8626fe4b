/* cmd_client_tracking.c: CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO.
 *
 * Two options need a scatter-gather: REDIRECT to find the target connection, and BCAST to make all shards report
 * changes. The command takes effect when all shards have answered, and the connection's later commands wait for it. */
#include "core/base/min_max.h"
#include "core/handlers/cmd.h"
#include "shards/pubsub/pubsub.h"
#include "shards/pubsub/subscriber_index.h"
#include "shards/pubsub/topics.h"
#include "shards/pubsub/tracking.h"
#include "shards/request/scatter_gather.h"
#include "shards/runtime/server.h"

enum { REDIRECT_NONE = -1, REDIRECT_MISSING = -2 }; /* special values for the redirect target's shard */

/* Parsed options. The prefixes stay in argv. */
struct tracking_options {
    uint8_t mode; /* enum conn_tracking */
    bool is_off;
    int64_t redirect; /* the client ID after REDIRECT; 0: none */
    int prefix_count;
};

/* Returns the next PREFIX argument from argv[*at] on and advances *at; NULL at the end. */
static const struct bytes *next_prefix(int argc, const struct bytes *argv, int *at) {
    for (int i = *at; i < argc; i++) {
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
    } words[] = {{"bcast", CONN_TRACKING_BROADCAST},
                 {"optin", CONN_TRACKING_OPTIN},
                 {"optout", CONN_TRACKING_OPTOUT},
                 {"noloop", CONN_TRACKING_NOLOOP}};
    *w = (struct tracking_options){.mode = CONN_TRACKING_ON};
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
    uint8_t had = conn->tracking;
    if (!(w->mode & CONN_TRACKING_BROADCAST) && w->prefix_count)
        return refuse(out, "ERR PREFIX option requires BCAST mode to be enabled");
    if (had && ((had ^ w->mode) & CONN_TRACKING_BROADCAST))
        return refuse(out,
                      "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and "
                      "then re-enabling it with a different mode.");
    if ((w->mode & CONN_TRACKING_BROADCAST) && (w->mode & (CONN_TRACKING_OPTIN | CONN_TRACKING_OPTOUT)))
        return refuse(out, "ERR OPTIN and OPTOUT are not compatible with BCAST");
    if ((w->mode & CONN_TRACKING_OPTIN) && (w->mode & CONN_TRACKING_OPTOUT))
        return refuse(out, "ERR You can't specify both OPTIN mode and OPTOUT mode");
    if (((w->mode & CONN_TRACKING_OPTIN) && (had & CONN_TRACKING_OPTOUT)) ||
        ((w->mode & CONN_TRACKING_OPTOUT) && (had & CONN_TRACKING_OPTIN)))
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
    for (uint32_t i = 0; i < conn->subscribed[CONN_PREFIXES]; i++) {
        struct bytes had = topic_name(conn->subscriptions->of[CONN_PREFIXES][i].topic);
        if (overlap(had, prefix) && (!is_found || bytes_compare(had, *first_out) < 0)) {
            *first_out = had;
            is_found = true;
        }
    }
    return is_found;
}

/* Rejects overlapping prefixes, which would cause duplicate invalidations. */
static bool check_prefixes(const struct conn *conn, const struct request *r, struct resp_out *out) {
    int at = 3;
    for (const struct bytes *p; (p = next_prefix(r->argc, r->argv, &at)) != NULL;) {
        struct bytes had;
        if (find_overlap(conn, *p, &had)) {
            resp_errorf(
                out,
                "ERR Prefix '%.*s' overlaps with an existing prefix '%.*s'. Prefixes for a single client "
                "must not overlap.",
                (int)p->len, p->ptr, (int)had.len, had.ptr);
            return false;
        }
        int behind = at;
        for (const struct bytes *q; (q = next_prefix(r->argc, r->argv, &behind)) != NULL;) {
            if (!overlap(*p, *q))
                continue;
            resp_errorf(
                out,
                "ERR Prefix '%.*s' overlaps with another provided prefix '%.*s'. Prefixes for a single "
                "client must not overlap.",
                (int)p->len, p->ptr, (int)q->len, q->ptr);
            return false;
        }
    }
    return true;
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
    bool is_broadcast = (w.mode & CONN_TRACKING_BROADCAST) != 0;
    if (!check_modes(conn, &w, out) || (is_broadcast && !check_prefixes(conn, r, out)))
        return;
    if (!conn->close_asap) { /* a closing connection was already cleaned up */
        shard->tracking->clients += conn->tracking == 0;
        conn->tracking = w.mode;
        conn->redirect = (uint64_t)w.redirect;
        conn->redirect_shard = (uint16_t)MAX_OF(found, 0);
        conn->can_receive_pushes = true;
        int at = 3;
        for (const struct bytes *p; is_broadcast && (p = next_prefix(r->argc, r->argv, &at)) != NULL;)
            pubsub_subscribe(shard, conn, CONN_PREFIXES, *p);
        if (is_broadcast && w.prefix_count == 0)
            pubsub_subscribe(shard, conn, CONN_PREFIXES, BYTES_NONE);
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
        target->is_pinned = true; /* the target must not move, because the caller remembers its shard */
    if (has_word(r, "bcast"))
        tracking_begin_broadcast(shard);
}

static void tracking_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    int found = REDIRECT_MISSING;
    for (unsigned i = 0; i < scatter_gather_count(gather); i++)
        if (*(const bool *)scatter_gather_result(gather, i))
            found = (int)i;
    tracking_change(shard, scatter_gather_request(gather), found, out);
    subscriber_index_remove(shard->server->subscribers, CONN_PREFIXES, BYTES_NONE, shard->index);
}

static const struct scatter_gather_ops tracking_ops = {
    .result_bytes = sizeof(bool), .collect = tracking_collect, .finish = tracking_finish};

void cmd_client_tracking(struct exec *x) {
    struct shard *shard = x->host;
    if (!has_word(shard->current, "redirect") && !has_word(shard->current, "bcast")) {
        tracking_change(shard, shard->current, REDIRECT_NONE, x->out);
        return;
    }
    /* Count as a BCAST client until all shards have answered. A shard that found no such client in the index would stop
     * reporting its changes. */
    subscriber_index_add(shard->server->subscribers, CONN_PREFIXES, BYTES_NONE, shard->index);
    scatter_gather_start_with_request(x, &tracking_ops);
}

/* ---- other subcommands ---- */

void cmd_client_caching(struct exec *x) {
    uint8_t mode = x->conn->tracking;
    bool is_yes = bytes_is_word(x->argv[2], "yes");
    if (!mode) {
        refuse(
            x->out,
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT "
            "mode enabled");
    } else if (!is_yes && !bytes_is_word(x->argv[2], "no")) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
    } else if (is_yes && !(mode & CONN_TRACKING_OPTIN)) {
        refuse(x->out, "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.");
    } else if (!is_yes && !(mode & CONN_TRACKING_OPTOUT)) {
        refuse(x->out, "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.");
    } else {
        x->conn->tracking |= CONN_TRACKING_CACHING;
        resp_ok(x->out);
    }
}

void cmd_client_getredir(struct exec *x) {
    resp_int(x->out, conn_redirect(x->conn));
}

void cmd_client_trackinginfo(struct exec *x) {
    const struct conn *conn = x->conn;
    const struct {
        const char *word;
        bool is_shown;
    } flags[] = {
        {"off", !conn->tracking},
        {"on", conn->tracking},
        {"bcast", conn->tracking & CONN_TRACKING_BROADCAST},
        {"optin", conn->tracking & CONN_TRACKING_OPTIN},
        {"caching-yes", (conn->tracking & CONN_TRACKING_OPTIN) && (conn->tracking & CONN_TRACKING_CACHING)},
        {"optout", conn->tracking & CONN_TRACKING_OPTOUT},
        {"caching-no", (conn->tracking & CONN_TRACKING_OPTOUT) && (conn->tracking & CONN_TRACKING_CACHING)},
        {"noloop", conn->tracking & CONN_TRACKING_NOLOOP},
        {"broken_redirect", conn->tracking & CONN_TRACKING_BROKEN},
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
    resp_int(x->out, conn_redirect(conn));
    resp_bulk_cstr(x->out, "prefixes");
    resp_array(x->out, conn->subscribed[CONN_PREFIXES]);
    for (uint32_t i = 0; i < conn->subscribed[CONN_PREFIXES]; i++)
        resp_bulk(x->out, topic_name(conn->subscriptions->of[CONN_PREFIXES][i].topic));
}
