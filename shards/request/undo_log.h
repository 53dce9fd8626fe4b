/* undo_log.h: taking back what a script has changed, so that it can be run again in another place.
 *
 * A script says which keys it will use, and most keep to that. One that then names a key of another shard cannot go
 * on where it runs: it is given up, and run again as all shards (txn_global.h). What it has written until then must not
 * have happened. So before a script writes a key for the first time, a copy of the value is kept here.
 *
 * Only servers with several shards need it. Large values are not copied, nor very many: UNDO_BYTES_MAX. A script that
 * is about to change more is given up at that point, unless all its keys have one hash tag: then it is taken at its
 * word, for keys that it makes up will have the tag, too. Should it disappoint, nothing can be taken back, and it
 * fails.
 *
 * Owner: whoever runs the script. Lives on its stack. */
#pragma once

#include "core/exec/exec.h"
#include "shards/request/key_list.h"

enum { UNDO_BYTES_MAX = 64 * 1024 };

struct undo_key;

struct undo {
    struct exec *x;
    struct undo_key *keys; /* in the order in which they were first written */
    unsigned count;
    unsigned cap;
    size_t bytes;
    bool is_trusting; /* large values may be changed without a copy */
    bool is_lost;     /* one was: there is no way back */
    /* And events, in their order: told when the script has ended; nobody can take them back. */
    struct buf messages;
    struct undo_mark *marks; /* where the effects stood at the beginning, for each owner */
    struct buf noted;        /* what the script's commands have counted (stats.h) */
    struct engine_stats before;
};

/* Nothing has been written yet. x must live as long; x->undo leads here from now on. */
void undo_begin(struct undo *undo, struct exec *x, bool is_trusting);

/* These keys are about to be written. False: they must not be, here. */
bool undo_save_keys(struct undo *undo, const struct key_list *keys) ATTR_MUST_USE;

/* So many bytes in front of the effects have gone their own way. */
void undo_shift_effects(struct undo *undo, size_t bytes);

/* Takes everything back. False: that is impossible, and nothing was done. */
bool undo_rollback(struct undo *undo) ATTR_MUST_USE;

/* Frees the copies; x->undo is NULL again. */
void undo_end(struct undo *undo);
