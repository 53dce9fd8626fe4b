/* cmd_cluster.c: the Redis Cluster commands. Cluster mode is not implemented.
 *
 * They return the error of a standalone Redis, so clients that probe for a cluster fall back to standalone mode.
 * As in Redis, an arity error takes precedence. */
#include "core/exec/exec.h"

/* CLUSTER and its subcommands, ASKING, READONLY, READWRITE */
void cmd_cluster_disabled(struct exec *x) {
    resp_error(x->out, BYTES_LIT("ERR This instance has cluster support disabled"));
}
