/* cmd_bless.c: BLESS SET, CLEAR, GET and HELP. BLESS SCAN is in cmd_scan.c.
 *
 * The mark is a flag of the entry, so these commands need no value from flash. Source: the
 * documentation of Redis 8.12.
 *
 * The mark stays through any write to its key, including SET, a STORE and RESTORE REPLACE, and ends with the key.
 * With RENAME, COPY and MOVE, the destination gets the source's mark and loses its own; COPY adds one only if the
 * user may run BLESS SET there. A DUMP payload has no mark, so MIGRATE sets it after the key has arrived. If the
 * target lacks or forbids BLESS, the key moves without it. If a full target evicts the key first, or answers with
 * OOM or MISCONF, MIGRATE fails and the source keeps the key. An atomic slot migration keeps the mark, and evicts no
 * key that it moves.
 *
 * SET and CLEAR are in the ACL category @dangerous. Unlike in Redis, GET and SCAN have the flag readonly, and so the
 * category @read.
 *
 * After such a failure of MIGRATE, make room on the target, and repeat the command with REPLACE. The mark also stays
 * through SWAPDB. It protects a key only from eviction, and not from a crash without persistence. */
#include "core/handlers/cmd.h"

static void change_mark(struct exec *x, bool is_blessed) {
    struct key_view kv;
    if (!cmd_require(x, bytes_is_word(x->argv[3], "no-evict"), REPLY_ERR_SYNTAX))
        return;
    bool exists = key_open_write(x, x->argv[2], &kv);
    /* A replica may have evicted the key itself, which must not stop its stream. */
    if (!cmd_require(x, exists || exec_is_replay(x), REPLY_ERR_NO_KEY))
        return;
    bool is_changed = exists && entry_is_blessed(kv.entry) != is_blessed;
    if (is_changed) {
        key_set_blessed(&kv, is_blessed);
        cmd_effect_bless(&kv);
        exec_event(&kv, EVENT_GENERIC, is_blessed ? "bless" : "unbless");
    }
    resp_int(x->out, is_changed);
}

/* BLESS SET key NO-EVICT */
void cmd_bless_set(struct exec *x) {
    change_mark(x, true);
}

/* BLESS CLEAR key NO-EVICT */
void cmd_bless_clear(struct exec *x) {
    change_mark(x, false);
}

/* BLESS GET key */
void cmd_bless_get(struct exec *x) {
    struct key_view kv;
    if (!cmd_require(x, cmd_open_no_touch(x, x->argv[2], &kv), REPLY_ERR_NO_KEY))
        return;
    resp_array(x->out, entry_is_blessed(kv.entry));
    if (entry_is_blessed(kv.entry))
        resp_bulk(x->out, BYTES_LIT("NO-EVICT"));
}

/* BLESS HELP */
void cmd_bless_help(struct exec *x) {
    static const char *const lines[] = {
        "CLEAR <key> NO-EVICT",
        "    Lets the key be evicted again.",
        "GET <key>",
        "    Returns the key's marks.",
        "SCAN <cursor> NO-EVICT [COUNT <count>]",
        "    Iterates over the protected keys of the selected database.",
        "SET <key> NO-EVICT",
        "    Protects the key from eviction.",
    };
    cmd_reply_help(x, "BLESS", lines, COUNT_OF(lines));
}
