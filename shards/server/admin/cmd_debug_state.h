/* cmd_debug_state.h: DEBUG subcommands implemented outside cmd_debug.c. */
#pragma once

struct exec;

/* DEBUG SHARDS: what each shard is doing. */
void cmd_debug_state_shards(struct exec *x);

/* DEBUG LOCKS: lists the locked keys and the requests waiting for them. */
void cmd_debug_state_locks(struct exec *x);

/* DEBUG CONFIG-REWRITE-FORCE-ALL, in cmd_config.c: CONFIG REWRITE with all directives. */
void cmd_config_rewrite_all(struct exec *x);

/* DEBUG FAILPOINT [<point> <action> [<times> [<skip>]]]: only in builds with BASALT_FAILPOINTS. */
void cmd_debug_state_failpoint(struct exec *x);
