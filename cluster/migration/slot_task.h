/* slot_task.h: the description of one atomic slot migration. Names and formats are those of Redis 8.8.0. Any thread. */
#pragma once

#include "cluster/view/cluster_view.h"
#include "core/base/slot_set.h"
#include "core/resp/resp_write.h"

enum { SLOT_TASK_ID_CHARS = 40, SLOT_TASK_ERROR_SIZE = 256 };

#define SLOT_TASK_VALKEY_ERROR                                                                               \
    "ERR Valkey's atomic slot migration is not supported; use CLUSTER MIGRATION IMPORT between Basalt and "  \
    "Redis nodes, or --cluster reshard with any node"

enum slot_task_state {
    /* On the destination. */
    SLOT_TASK_CONNECTING,
    SLOT_TASK_ACCUMULATE_BUFFER, /* applies the snapshot, and buffers later writes */
    SLOT_TASK_STREAMING_BUFFER,  /* applies the buffered writes */
    SLOT_TASK_WAIT_STREAM_EOF,   /* has caught up, and waits for the source to pause */
    SLOT_TASK_TAKEOVER,          /* claims the slots */
    /* On the source. */
    SLOT_TASK_WAIT_RDBCHANNEL,
    SLOT_TASK_SEND_BULK_AND_STREAM,
    SLOT_TASK_SEND_STREAM,
    SLOT_TASK_HANDOFF,    /* writes are paused, and the last ones are being collected */
    SLOT_TASK_STREAM_EOF, /* the destination may claim the slots */
    /* On both. */
    SLOT_TASK_COMPLETED,
    SLOT_TASK_FAILED,
    SLOT_TASK_CANCELED,
};

struct slot_task {
    char id[SLOT_TASK_ID_CHARS + 1];
    char source[CLUSTER_VIEW_ID_CHARS + 1], dest[CLUSTER_VIEW_ID_CHARS + 1];
    struct slot_set slots;
    bool is_import;
    enum slot_task_state state;
    char last_error[SLOT_TASK_ERROR_SIZE];
    int64_t retries;
    int64_t create_ms, start_ms, end_ms; /* Unix time; -1: not yet */
    int64_t write_pause_ms;
};

static inline bool slot_task_has_ended(const struct slot_task *task) {
    return task->state >= SLOT_TASK_COMPLETED;
}

/* True once only the outcome of the destination's claim can end the task. */
static inline bool slot_task_is_committed(const struct slot_task *task) {
    return task->state == SLOT_TASK_TAKEOVER || task->state == SLOT_TASK_STREAM_EOF;
}

const char *slot_task_state_name(enum slot_task_state state);

/* Ends the task as FAILED, unless it has ended. */
void slot_task_fail(struct slot_task *task, const char *format, ...) ATTR_PRINTF(2, 3);

/* Writes one element of CLUSTER MIGRATION STATUS. */
void slot_task_put_status(const struct slot_task *task, struct resp_out *out);

/* Appends the command that describes the task to replicas: SYNCSLOTS CONF ASM-TASK <text>. */
void slot_task_put_announcement(const struct slot_task *task, struct buf *out);

/* Parses the <text> of slot_task_put_announcement. An unknown state counts as running. */
bool slot_task_parse_announcement(struct bytes text, struct slot_task *task_out) ATTR_MUST_USE;

/* Copies a valid task or node ID, and a NUL. */
bool slot_task_parse_id(struct bytes text, char *id_out) ATTR_MUST_USE;

/* Starts a CLUSTER SYNCSLOTS command. The caller writes `argc` more arguments to the result. */
struct resp_out slot_task_put_command(struct buf *out, const char *subcommand, size_t argc);

/* ---- slot ranges; on failure these write a message of at most SLOT_TASK_ERROR_SIZE bytes ---- */

/* Parses pairs of first and last slot; `argc` must be even. */
bool slot_task_parse_ranges(int argc, const struct bytes *argv, struct slot_set *slots_out,
                            char *error_out) ATTR_MUST_USE;

/* Writes the slots as pairs of first and last slot, unless `out` is NULL. Returns the number of arguments. */
size_t slot_task_put_ranges(const struct slot_set *slots, struct resp_out *out);

/* The node that owns all these slots, if this node is a primary and none of them is being migrated key by key; else
 * CLUSTER_VIEW_NONE. */
unsigned slot_task_find_owner(const struct slot_set *slots, const struct cluster_view *view, char *error_out);

/* Parses the argument of SYNCSLOTS CONF SLOT-INFO, "slot:keys:keys with a TTL". Returns false if it is invalid. */
bool slot_task_parse_count(struct bytes text, uint64_t *slot_out, uint64_t *keys_out);
