/* cmd_sentinel.c: the handlers of SENTINEL, and of ROLE and PUBLISH in Sentinel mode.
 *
 * Unlike in Redis, QUIT is accepted. Names cannot contain spaces, commas or control characters, nor passwords a NUL.
 * Saving changes only the sentinel, user and loglevel lines of the file. DNS lookups run in the background, except at
 * the start and in SENTINEL MONITOR. One message raises the epoch by at most 2^32, so that a false one cannot use up
 * the epochs. */
#include "core/handlers/cmd.h"
#include "shards/cluster/sentinel/sentinel_host.h"

void cmd_sentinel(struct exec *x) {
    sentinel_host_execute(x);
}

void cmd_sentinel_help(struct exec *x) {
    static const char *const lines[] = {
        "MASTERS | MASTER <name> | REPLICAS <name> | SENTINELS <name>",
        "    Describe all primaries, one primary, its replicas, or its other sentinels.",
        "GET-MASTER-ADDR-BY-NAME <name>",
        "    Return the host and port of the current primary.",
        "MONITOR <name> <host> <port> <quorum> | REMOVE <name>",
        "    Start or stop monitoring a primary.",
        "SET <name> <option> <value> [<option> <value> ...]",
        "    Change the options of a primary.",
        "CONFIG GET <pattern> [<pattern> ...] | CONFIG SET <option> <value> [<option> <value> ...]",
        "    Read or change the global options.",
        "CKQUORUM <name>",
        "    Check whether enough sentinels are reachable for a failover.",
        "FAILOVER <name>",
        "    Start a failover without asking the other sentinels.",
        "RESET <pattern>",
        "    Forget the replicas and sentinels of the matching primaries.",
        "FLUSHCONFIG",
        "    Save the state to the configuration file.",
        "MYID | PENDING-SCRIPTS | INFO-CACHE <name> [<name> ...]",
        "    Return this sentinel's id, its script queue, or the last INFO replies of data nodes.",
        "IS-MASTER-DOWN-BY-ADDR <host> <port> <epoch> <candidate id | *>",
        "    Sent by other sentinels: report whether a primary is down, and vote.",
        "DEBUG [<option> <milliseconds> ...]",
        "    List or change the periods and timeouts of the protocol.",
        "SIMULATE-FAILURE [CRASH-AFTER-ELECTION] [CRASH-AFTER-PROMOTION] [HELP]",
        "    Exit at that point of the next failover.",
    };
    cmd_reply_help(x, "SENTINEL", lines, COUNT_OF(lines));
}
