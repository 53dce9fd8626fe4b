/* redirect.h: decides whether a node serves a command, following the Redis Cluster specification ("Redirection and
 * resharding") and the order of Redis 8.8's checks. Pure functions. */
#pragma once

#include "cluster/view/cluster_view.h"
#include "core/base/buf.h"
#include "core/config/config.h"

enum redirect {
    REDIRECT_NONE, /* serve it */
    REDIRECT_MOVED,
    REDIRECT_ASK,
    REDIRECT_TRYAGAIN,
    REDIRECT_CROSSSLOT,
    REDIRECT_UNASSIGNED,
    REDIRECT_DOWN,
    REDIRECT_DOWN_WRITE, /* the cluster is down, and only reads are allowed */
};

/* A command or transaction with at least one key or shard channel. */
struct redirect_query {
    unsigned slot; /* of the first key */
    bool is_cross_slot;
    bool is_write;
    bool is_channel;
    bool is_migrate;  /* MIGRATE */
    bool is_asking;   /* the command follows ASKING */
    bool is_readonly; /* the client has sent READONLY */
    bool is_tls;      /* the client uses TLS */
    /* These three matter only while the slot is being migrated (redirect_is_open). If the keys have not been looked up
     * yet, leave all false: only the redirections that do not depend on the keys are then found. */
    bool has_several_keys;
    bool has_existing_key;
    bool has_missing_key;
};

/* True if the slot is being migrated or imported key by key. */
static inline bool redirect_is_open(const struct cluster_view *view, unsigned slot) {
    return view->migrating_to[slot] != CLUSTER_VIEW_NONE || view->importing_from[slot] != CLUSTER_VIEW_NONE;
}

/* Returns REDIRECT_NONE to serve the command. `config` supplies the cluster-allow-*-when-down directives. */
enum redirect redirect_decide(const struct cluster_view *view, const struct config *config,
                              const struct redirect_query *query);

/* Appends the error text, without '-' and CR LF, for a decision other than REDIRECT_NONE. */
void redirect_put_error(const struct cluster_view *view, const struct config *config, enum redirect redirect,
                        const struct redirect_query *query, struct buf *error);
