/* repl_ack_wait.c: waits for a round, appends the wait's command, and counts the acknowledgements.
 *
 *   I1  A full sync's file has history->slot_record as of its start, but gets its offset only when its round is merged.
 *       No record is appended between the two, so every replica gets each later record in its stream. */
#include "shards/replication/primary/repl_ack_wait.h"

#include "core/base/min_max.h"
#include "core/config/sections/replication.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/primary/repl_commit.h"
#include "shards/replication/primary/repl_primary_state.h"
#include "shards/replication/primary/repl_sync.h"
#include "shards/replication/primary/repl_wait.h"
#include "shards/request/gate/gate.h"

static void append_command(struct repl_history *history, struct bytes slot_record) {
    if (slot_record.len == 0) {
        repl_backlog_append(&history->backlog, BYTES_LIT("*1\r\n$4\r\nping\r\n"));
    } else {
        repl_history_keep_slot_record(history, slot_record);
        repl_history_append_notice(history, REPL_NOTICE_SLOTS, slot_record);
    }
    history->backlog.write_end = history->backlog.end;
}

bool repl_ack_wait_poll(struct shard *shard, struct repl_ack_wait *wait, struct bytes slot_record) {
    struct server *server = shard->server;
    struct repl_history *history = server->repl.history;
    struct repl_primary *primary = server->repl.primary;
    int needed = config_replication(shard->engine.config)->min_replicas_to_ack;
    if (history->is_following || history->is_stopped || !history->is_active) {
        *wait = (struct repl_ack_wait){0};
        bool is_alone = !history->is_following && !history->is_stopped;
        if (is_alone && slot_record.len != 0)
            repl_history_keep_slot_record(history, slot_record);
        return is_alone && needed == 0;
    }
    if (wait->round == 0 || wait->first_round != history->first_round) {
        *wait = (struct repl_ack_wait){history->first_round, history->started_round + 1, 0};
        primary->urgent_round = MAX_OF(primary->urgent_round, wait->round);
        repl_wake(shard);
    }
    if (wait->offset == 0) {
        /* The command changes no key, so CLIENT PAUSE does not stop it. This caller waits only for the stream. */
        if (history->merged_round < wait->round || repl_sync__awaits_offset(server) /* I1 */ ||
            gate_check(shard, GATE_FOR_BUSY, CMD_WRITE, NULL) != GATE_RUN)
            return false;
        append_command(history, slot_record);
        wait->offset = history->backlog.end;
        repl_wake(shard);
    }
    if (repl_commit__count_acks(server, wait->offset) >= needed)
        return true;
    repl_wait__need_acks(server);
    return false;
}
