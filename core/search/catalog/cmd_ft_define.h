/* cmd_ft_define.h: runs the commands that change definitions in the steps that a cluster needs.
 *
 * Thread: the one that runs the engine. */
#pragma once

#include "core/exec/exec.h"

enum search_define_step {
    SEARCH_DEFINE_WHOLE, /* on every shard: the whole command */
    SEARCH_DEFINE_CHECK, /* on one shard: fails as the command would, and changes nothing */
    SEARCH_DEFINE_PURGE, /* on every shard: deletes the keys that a drop would delete, and keeps the index */
    SEARCH_DEFINE_APPLY, /* on every shard: changes the definitions, and deletes no key */
};

struct search_define {
    enum search_define_step step;
    /* The drop is the expiry of a TEMPORARY index, which no use may stop once keys are deleted. */
    bool is_expiry;

    /* The results of SEARCH_DEFINE_CHECK. */
    bool deletes_keys;  /* the command needs SEARCH_DEFINE_PURGE */
    bool changes_marks; /* a key in transit would arrive with the wrong skip mark, or without one */
};

/* True for FT.CREATE, FT.ALTER, the drops and the alias commands. */
bool cmd_ft_define_has(const struct command *command);

/* Runs one step of x->command, for which cmd_ft_define_has is true. It writes no reply, except with
 * exec_reply_write_step. Fails with false. */
bool cmd_ft_define_run(struct exec *x, struct search_define *how, struct buf *why);
