/* state.h: the data of a sentinel, private to this directory.
 *
 * The problem. When a primary fails, exactly one replica should replace it, and clients must learn which. No single
 * observer can tell a dead primary from its own broken network, so several sentinels must agree.
 *
 * Example: the sentinels S1, S2 and S3 monitor the primary P with quorum 2 and down-after-milliseconds 30000. P stops.
 *
 *   1. S1 gets no answer to PING for 30 s, and marks P as subjectively down (SDOWN).                      monitor.c
 *   2. S1 asks its peers. S2 agrees, which makes the quorum: P is objectively down (ODOWN).               election.c
 *   3. S1 raises the current epoch from 4 to 5 and asks for votes. With two of three it is the leader.    election.c
 *   4. S1 promotes the best replica R, and points the other replicas at it.                               failover.c
 *   5. S1's hello messages name R with config epoch 5. S2 and S3 adopt that, because 5 is higher.         hello.c
 *
 *   sentinel ---> groups[] ---> primary, replicas[]   (sentinel_node) ---> link, subscription   (sentinel_link)
 *                          `--> peers[]               (sentinel_node) ---> link, shared by all groups
 *
 *   I1  current_epoch is at least every group's config epoch and vote epoch, so the next election outranks them all.
 *   I2  failover.promoted is set exactly from FAILOVER_PROMOTE on. Data nodes are freed only when their whole group is
 *       reset or removed, so the pointer stays valid.
 *
 * Fields that end in _at are times on sentinel.now, in milliseconds. That clock starts far above the longest duration,
 * so 0 means both "never" and "long ago". Fields that end in _ms are durations. Strings are owned; NULL means unset. */
#pragma once

#include "cluster/acceptor/acceptor_record.h"
#include "cluster/sentinel/sentinel.h"
#include "core/base/dynarray.h"
#include "core/base/min_max.h"
#include "core/base/rng.h"

#define SENTINEL_DURATION_MAX_MS ((int64_t)1 << 40)
#define SENTINEL_CLOCK_START     ((int64_t)1 << 50)

enum {
    SENTINEL_ID_CHARS = 40,
    SENTINEL_GROUPS_MAX = 1024, /* SENTINEL MONITOR refuses more */
    SENTINEL_NODES_MAX = 256,   /* replicas, and peers, of one group; further ones are not discovered */
    SENTINEL_RENAMES_MAX = 16,  /* per group; SENTINEL SET refuses more */
    SENTINEL_TEXT_MAX = 4096,   /* bytes of a name, password or path */
    SENTINEL_SCRIPTS_MAX = 256, /* queued scripts; beyond that the oldest waiting one is dropped */
    /* How long a handover waits for a slow replica if another one could be promoted. Writes are paused meanwhile. */
    SENTINEL_HANDOVER_PATIENCE_MS = 100,
};

struct sentinel_address {
    char host[SENTINEL_HOST_SIZE]; /* as it was given: a hostname or an IP address */
    char ip[SENTINEL_IP_SIZE];     /* empty while the hostname is unresolved */
    int port;
};

struct sentinel_node;

/* Handles one complete RESP value. Must not close or release the sentinel link that it came from. */
typedef void sentinel_reply_fn(struct sentinel_node *node, struct bytes reply);

/* A command that awaits its reply. Both fields are NULL once the node has been freed. */
struct sentinel_pending {
    struct sentinel_node *node;
    sentinel_reply_fn *on_reply; /* NULL: the reply is ignored */
};

/* A sentinel link: an outgoing connection to a node, whose struct is kept across reconnects. All groups share one
 * sentinel link to a given peer. */
struct sentinel_link {
    struct sentinel *sentinel;
    unsigned refcount;
    void *socket;        /* NULL: closed */
    bool is_established; /* the socket has delivered a reply that is not an error */
    char local_ip[SENTINEL_IP_SIZE];
    struct buf input;                                 /* an incomplete reply */
    struct DYNARRAY(struct sentinel_pending) pending; /* oldest first */
    /* on_message gets this node and each Pub/Sub message; NULL if not subscribed. */
    struct sentinel_node *subscriber;
    sentinel_reply_fn *on_message;
    int64_t opened_at;
    int64_t input_at;
    int64_t ping_sent_at;
    int64_t ping_reply_at; /* the last reply to PING, even an error */
    int64_t ping_ok_at;    /* the last PONG, -LOADING or -MASTERDOWN */
    int64_t unanswered_at; /* the first PING or disconnect since ping_ok_at; 0: none */
};

/* What a data node reported in INFO. */
struct sentinel_report {
    struct buf text;
    int64_t received_at;
    bool is_primary;
    int64_t role_at;                  /* when is_primary last changed */
    struct sentinel_address upstream; /* the primary that a replica follows */
    bool has_other_primary;           /* it is a replica, but not of the primary in its configuration */
    int64_t upstream_at;              /* when upstream last changed */
    bool is_link_up;                  /* a replica's replication link is up */
    int64_t link_down_ms;
    int64_t priority; /* replica-priority: lower is preferred; 0: never promote */
    int64_t offset;
    /* A primary asks to be replaced by a replica that has this offset; -1: it does not. */
    int64_t handover_offset;
    bool is_stopping; /* the node is shutting down */
    bool is_basalt;
    bool has_keys, is_setting_off; /* see elector_node */
    int64_t written_at_ms;         /* see elector_node */
    bool is_volatile;              /* a restart loses its data; Redis and Valkey do not report this */
    bool has_save_error;           /* of its state file */
    int64_t good_replicas_needed;  /* min-replicas-to-write, which Redis and Valkey do not report */
    bool is_announced;
    bool is_superseded;          /* a primary serves no data, and waits to be replaced */
    bool lacks_replicas;         /* a primary refuses writes until more replicas follow it */
    bool has_unresolved_replica; /* a primary lists a replica whose hostname is not resolved yet */
    struct acceptor_record acceptor;
};

struct sentinel_vote {
    char leader[SENTINEL_ID_CHARS + 1]; /* empty: none, or cast before a restart */
    int64_t epoch;
};

enum sentinel_role { SENTINEL_PRIMARY, SENTINEL_REPLICA, SENTINEL_PEER };

/* How far a replica has come in following the promoted replica, during FAILOVER_RECONFIGURE. */
enum sentinel_reconf { RECONF_NONE, RECONF_SENT, RECONF_SYNCING, RECONF_DONE };

/* How far this sentinel has come with a node's request to be replaced. handover.c has the transitions. */
enum sentinel_handover {
    HANDOVER_NONE,
    HANDOVER_ANNOUNCED, /* the node seems to have made a request */
    HANDOVER_CHECKING,  /* INFO has been sent to confirm the request */
    HANDOVER_ACCEPTED,
    HANDOVER_RELEASED, /* the node has been told to follow its successor */
    HANDOVER_DECLINED,
};

/* A data node or another sentinel, as a member of one group. */
struct sentinel_node {
    struct sentinel_group *group;
    enum sentinel_role role;
    struct sentinel_address address;
    char id[SENTINEL_ID_CHARS + 1];
    struct sentinel_link *link; /* for commands */
    int64_t sdown_at;           /* 0: not SDOWN */
    int64_t up_at;              /* when the last SDOWN ended */
    int64_t hello_sent_at;

    /* Data nodes. */
    struct sentinel_link *subscription; /* for hello messages */
    struct sentinel_report report;
    int64_t info_sent_at;
    int64_t rebooted_at; /* when its run ID changed; 0 once it has answered PONG again */
    /* Until then, the replicas of this former primary are discovered. INT64_MAX: it has not synced yet. */
    int64_t discovery_until;
    bool is_unconfirmed; /* only a membership has named its address: see fencing.c */
    bool is_retraced;    /* retrace_failover has passed this node */
    int64_t stray_at;    /* when it turned out that no recent failover has given it its role, or 0 */
    bool is_script_kill_sent;
    int64_t replconf_denied_at; /* when the last REPLCONF got NOPERM; 0: it did not */
    enum sentinel_reconf reconf;
    int64_t reconf_at; /* when it was last sent SLAVEOF */
    int64_t fenced_at; /* when it was last sent REPLCONF FENCE */
    enum sentinel_handover handover;
    int64_t handover_at; /* when HANDOVER_ACCEPTED began */

    /* Peers. */
    int64_t hello_at; /* the peer's last hello, or 0 */
    int64_t asked_at; /* our last SENTINEL IS-MASTER-DOWN-BY-ADDR */
    int64_t answered_at;
    bool sees_primary_down;
    struct sentinel_vote vote;
};

struct sentinel_nodes {
    struct sentinel_node *items[SENTINEL_NODES_MAX];
    size_t count;
};

enum sentinel_phase {
    FAILOVER_NONE,
    FAILOVER_ELECTION,
    FAILOVER_SELECT,
    FAILOVER_FENCE,
    FAILOVER_PROMOTE,
    FAILOVER_AWAIT_PROMOTION,
    FAILOVER_RECONFIGURE,
};

enum sentinel_failover_kind {
    FAILOVER_AUTOMATIC,
    FAILOVER_PLANNED,  /* at the request of the primary (handover.h) */
    FAILOVER_MANUAL,   /* by SENTINEL FAILOVER; from here on, there is no election */
    FAILOVER_UNPROVEN, /* with FORCE: also without the proof that min-replicas-to-ack calls for */
};

struct sentinel_failover {
    enum sentinel_failover_kind kind;
    enum sentinel_phase phase;
    int64_t started_at;
    int64_t phase_at;
    int64_t epoch;
    int64_t split_epoch;            /* of the split vote that this election repeats, or will; 0: none */
    int64_t retry_at;               /* our turn to repeat an election whose vote was split; 0: it was not */
    int64_t fetch_at;               /* when a candidate was last told to fetch; 0: never */
    bool is_unproven;               /* the choice is only the best data that exists (elector.h) */
    uint64_t term;                  /* the term that the replicas must promise (fencing.h); 0: none */
    struct sentinel_node *promoted; /* a data node, from FAILOVER_PROMOTE on */
};

/* A primary, its replicas and the other sentinels that monitor it. */
struct sentinel_group {
    struct sentinel *sentinel;
    char *name;
    struct sentinel_node *primary;
    struct sentinel_nodes replicas;
    struct sentinel_nodes peers;
    int64_t config_epoch;      /* of the failover that chose the primary; never decreases */
    struct sentinel_vote vote; /* our latest vote in this group */
    int64_t odown_at;          /* 0: not ODOWN */
    int64_t candidacy_at;      /* odown_at plus sentinel_election_delay_ms */
    int64_t attempt_at;        /* the last failover that we started or voted for, plus jitter */
    int64_t refused_at; /* when that attempt, if it was this sentinel's, ended while it looked for a proof */
    struct sentinel_failover failover;
    int64_t forecast_at; /* when the data nodes were last sent the forecast (forecast.h) */
    bool lacks_proof;    /* that forecast was a refusal under min-replicas-to-ack */

    uint64_t data_group;     /* the name that the data nodes give their group (fencing.c); 0: unknown */
    int64_t led_epoch;       /* of the last failover that this process has led */
    int64_t retraced_epoch;  /* see retrace_failover in entry.c; -1: that has ended */
    bool has_sought_members; /* this process has added the members of a primary that lacked replicas */

    /* SENTINEL SET. */
    unsigned settings_in_file; /* a bit per option that the file had; it is saved even with its default */
    int64_t quorum;
    int64_t down_after_ms;
    int64_t failover_timeout_ms;
    int64_t parallel_syncs;
    int64_t reboot_down_after_ms;
    char *auth_user;
    char *auth_pass;
    char *notification_script;
    char *reconfig_script;
    struct config_rename renames[SENTINEL_RENAMES_MAX];
    size_t rename_count;
};

/* The periods and timeouts that SENTINEL DEBUG can change. settings.c has their names and defaults. */
struct sentinel_timing {
    int64_t info_ms;
    int64_t ping_ms;
    int64_t ask_ms;
    int64_t hello_ms;
    int64_t default_down_after_ms;
    int64_t default_failover_timeout_ms;
    int64_t tilt_trigger_ms;
    int64_t tilt_ms;
    int64_t reconf_timeout_ms;
    int64_t link_age_min_ms;
    int64_t election_timeout_ms;
    int64_t script_timeout_ms;
    int64_t script_retry_ms;
};

struct sentinel_script {
    char **argv; /* ends with NULL */
    int pid;     /* 0: waiting */
    int attempts;
    int64_t start_at; /* when it started, or may start */
};

enum sentinel_crash_point { CRASH_AFTER_ELECTION = 1, CRASH_AFTER_PROMOTION = 2 };

struct sentinel {
    const struct sentinel_env *env;
    void *ctx;
    struct rng rng;
    int port;
    char *requirepass;
    char id[SENTINEL_ID_CHARS + 1];
    int64_t current_epoch; /* I1 */
    struct sentinel_group *groups[SENTINEL_GROUPS_MAX];
    size_t group_count;

    int64_t now;
    int64_t tick_at;
    int64_t next_tick_at; /* see sentinel_schedule_tick */
    int64_t tilt_at;      /* when TILT began (entry.c); 0: not in TILT */
    int64_t tilt_count;
    bool is_dirty;          /* the persistent state differs from the file */
    int64_t save_failed_at; /* 0: the last save has succeeded */
    unsigned crash_points;  /* enum sentinel_crash_point, from SENTINEL SIMULATE-FAILURE */
    struct sentinel_timing timing;
    struct sentinel_script scripts[SENTINEL_SCRIPTS_MAX];
    size_t script_count;

    /* SENTINEL CONFIG. settings.h stores booleans and enumerations as int64_t. */
    unsigned settings_in_file; /* a bit per option that the file had; it is saved even with its default */
    int64_t resolve_hostnames;
    int64_t tls_verify_hostnames;
    int64_t announce_hostnames;
    int64_t deny_scripts_reconfig;
    int64_t loglevel;
    char *announce_ip;
    int64_t announce_port;
    char *peer_user;
    char *peer_pass;
};

/* Makes the next tick run at `at` or earlier, so that a failover does not wait for the regular tick. */
static inline void sentinel_schedule_tick(struct sentinel *s, int64_t at) {
    s->next_tick_at = MIN_OF(at, s->next_tick_at);
}
