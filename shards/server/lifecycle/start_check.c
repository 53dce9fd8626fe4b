/* start_check.c: checks the files and ports before a start.
 *
 * Without the check of the files, the first sign of a wrong permission would be a failed save, when memory holds the
 * only copy of the data.
 *
 * A snapshot is usually unreadable because it was copied with `sudo cp`, and so belongs to root. As in Redis, a
 * server that cannot save may start all the same. Each server on a machine needs its own ports, including
 * metrics-port; `ss -ltnp` shows who has one. */
#include "shards/server/lifecycle/start_check.h"

#include "core/base/buf.h"
#include "core/base/min_max.h"
#include "core/base/placement.h"
#include "core/config/config.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/basalt.h"
#include "core/config/sections/cluster.h"
#include "core/config/sections/monitoring.h"
#include "core/config/sections/network.h"
#include "core/config/sections/process.h"
#include "core/config/sections/snapshots.h"
#include "core/config/sections/tls.h"
#include "core/io/io_system.h"
#include "core/log/logger.h"
#include "core/os/workdir.h"
#include "net/listener.h"
#include "shards/cluster/gossip/gossip_host.h"
#include "shards/request/slots/shard_ports.h"

#include <errno.h>
#include <limits.h>
#include <string.h>
#include <unistd.h>

enum { PORT_RANGES = 5, PORT_WAIT_S = 10, PORT_PROBES_PER_S = 10 };

void start_check_persistence(const struct config *config, struct buf *errors) {
    struct io_fs *fs = io_system_fs();
    char dir[PATH_MAX];
    if (config->is_sentinel)
        return;
    (void)!workdir_resolve(fs, config_process(config)->dir, dir); /* for messages */
    bool has_aof = config_aof(config)->appendonly && io_fs_exists(fs, config_aof(config)->appenddirname);
    if (!has_aof && io_fs_access(fs, config_snapshots(config)->dbfilename, R_OK) == ERR_ACCESS)
        buf_printf(errors,
                   "dir: the snapshot %s/%s cannot be read: %s; give it to the server's user with chown\n",
                   dir, config_snapshots(config)->dbfilename, strerror(EACCES));
    enum err e = config_snapshots(config)->save.count > 0
                     ? workdir_check_replaceable(fs, config_snapshots(config)->dbfilename)
                     : ERR_OK;
    if (e != ERR_OK)
        buf_printf(errors,
                   "dir: the snapshot %s/%s cannot be saved: %s. "
                   "Until that is corrected, a shutdown fails, and writes are refused after the first failed "
                   "save. If you need no snapshots, set save \"\"\n",
                   dir, config_snapshots(config)->dbfilename, err_explain(e));
    e = config_aof(config)->appendonly ? workdir_check_writable(fs, config_aof(config)->appenddirname)
                                       : ERR_OK;
    if (e == ERR_NOTFOUND)
        e = workdir_check_writable(fs, ".");
    if (e != ERR_OK)
        buf_printf(errors, "dir: the AOF cannot be written to %s/%s: %s\n", dir,
                   config_aof(config)->appenddirname, err_explain(e));
}

/* ---- ports ---- */

struct port_ranges {
    struct port_range {
        const char *name;
        int first, count;    /* unused if `first` is 0 */
        const char *address; /* NULL for those of `bind` */
    } items[PORT_RANGES];
};

static struct port_ranges list_ports(const struct config *config, unsigned shard_count) {
    return (struct port_ranges){{
        {"port", config_network(config)->port, 1, NULL},
        {"tls-port", config_tls(config)->tls_port, 1, NULL},
        {"the cluster bus", config_cluster(config)->cluster_enabled ? gossip_host_bus_port(config) : 0, 1,
         NULL},
        {"shard-ports", config_basalt(config)->shard_ports ? shard_ports_port(config, 0) : 0,
         (int)shard_count, NULL},
        {"metrics-port", config_monitoring(config)->metrics_port, 1,
         config_monitoring(config)->metrics_bind ? config_monitoring(config)->metrics_bind : ""},
    }};
}

/* True if the range is used, and certainly on an address of `bind`. Otherwise it may repeat another port. */
static bool is_on_bind_address(const struct config *config, const struct port_range *range) {
    bool is_on = range->address == NULL;
    for (size_t i = 0; !is_on && i < config_network(config)->bind.count; i++) {
        const char *address = config_network(config)->bind.items[i];
        is_on = strcmp(address, range->address) == 0 ||
                (strcmp(address, "*") == 0 && !strchr(range->address, ':'));
    }
    return is_on && range->first != 0;
}

void start_check_ports(const struct config *config, unsigned shard_count, struct buf *errors) {
    const struct port_ranges ranges = list_ports(config, shard_count);
    for (const struct port_range *a = ranges.items, *end = a + PORT_RANGES; a < end; a++) {
        for (const struct port_range *b = a + 1; is_on_bind_address(config, a) && b < end; b++) {
            int port = MAX_OF(a->first, b->first);
            if (is_on_bind_address(config, b) && port < a->first + a->count && port < b->first + b->count)
                buf_printf(errors, "%s and %s both use port %d\n", a->name, b->name, port);
        }
    }
    if (config_basalt(config)->shard_ports && shard_ports_port(config, shard_count - 1) > UINT16_MAX)
        buf_printf(errors, "shard-ports needs %u consecutive ports up to 65535: set shard-port-base\n",
                   shard_count);
}

static bool is_in_use(const struct config *config, const struct port_range *range, int port) {
    if (range->address)
        return listener_is_port_in_use(range->address, port);
    for (size_t i = 0; i < config_network(config)->bind.count; i++)
        if (listener_is_port_in_use(config_network(config)->bind.items[i], port))
            return true;
    return false;
}

void start_check_wait_for_ports(const struct config *config, unsigned shard_count,
                                const struct logger *logger) {
    const struct port_ranges ranges = list_ports(config, shard_count);
    int probes = 0;
    for (const struct port_range *range = ranges.items; range < ranges.items + PORT_RANGES; range++) {
        for (int port = range->first; range->first && port < range->first + range->count; port++) {
            while (probes < PORT_WAIT_S * PORT_PROBES_PER_S && is_in_use(config, range, port)) {
                if (probes++ == 0)
                    logger_log(logger, LOGLEVEL_NOTICE, "Port %d is in use; waiting up to %d seconds", port,
                               PORT_WAIT_S);
                io_sleep_ns(NS_PER_S / PORT_PROBES_PER_S);
            }
        }
    }
}

const char *start_check_placement(struct config *config) {
    if (config_basalt(config)->shard_ports &&
        (config_cluster(config)->cluster_enabled || config->is_sentinel))
        return "shard-ports works only on a standalone server: set it to no";
    const char *prefixes =
        config_basalt(config)->key_placement_prefixes ? config_basalt(config)->key_placement_prefixes : "";
    if (prefixes[0] != '\0' &&
        (config_cluster(config)->cluster_enabled || config_basalt(config)->shard_ports))
        return "key-placement-prefixes cannot be used with cluster-enabled or shard-ports, whose clients "
               "place keys "
               "by hash slot: remove it and use hash tags";
    if (config_cluster(config)->cluster_enabled)
        config_process_mut(config)->databases = 1;
    return placement_check_prefixes(prefixes);
}
