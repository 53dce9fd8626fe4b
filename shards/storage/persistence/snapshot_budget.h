/* snapshot_budget.h: how much memory a snapshot may hold for keys that change before they are written.
 *
 * With snapshot-buffer-limit, that is a fixed amount. Otherwise the server, with its data and the snapshot together,
 * may grow by half of the memory that was free at the start, less what other processes have taken since. With
 * maxmemory, it may also not pass that limit by more than half of it or 256 MiB, whichever is more. A deleted value
 * that the snapshot keeps is therefore no growth.
 *
 * The scans have a budget of their own, for the blocks that wait for the disk. It is divided by the shards' data.
 *
 * The memory held is not part of used_memory: evicting a key that the snapshot needs would free nothing. */
#pragma once

#include "core/base/attr.h"
#include "core/os/cgroup.h"
#include "shards/request/gate/shared_budget.h"

#include <stdatomic.h>
#include <stdint.h>

struct shard;

/* Per server, for its one running snapshot. The fields are independent hints that publish no other data. */
struct snapshot_budget {
    struct shared_budget held;
    struct shared_budget grown;          /* accounted and held memory since the start; may be negative */
    atomic_int_fast64_t peak_bytes;      /* of `held` */
    atomic_int_fast64_t grown_bytes_max; /* what the system's free memory allows */
    atomic_int_fast64_t next_sample_ns;  /* of free memory; the shard that advances it takes the sample */
    int64_t resident_bytes, used_bytes;  /* at the start; constant while the snapshot runs */
    struct cgroup_mounts cgroups;        /* constant */
};

/* A shard's share of the sums. Thread: the holder of its baton. */
struct snapshot_budget_share {
    struct shared_budget_loan held, grown;
    size_t scan_bytes;  /* the scan waits for the disk at this backlog; constant */
    int64_t used_bytes; /* of the shard, at the start */
};

/* Call on a zeroed budget before the shards start. Blocks. */
void snapshot_budget_init(struct snapshot_budget *budget);

/* Call at the start and the end of the snapshot, on shard 0. */
void snapshot_budget_begin(struct shard *shard);
void snapshot_budget_end(struct shard *shard);

/* Call at the start and the end of a shard's part of the snapshot. */
void snapshot_budget_begin_share(struct shard *shard, struct snapshot_budget_share *share);
void snapshot_budget_end_share(struct shard *shard, struct snapshot_budget_share *share);

/* True if `held_bytes` differs enough from the share to call for snapshot_budget_update. */
bool snapshot_budget_is_stale(const struct snapshot_budget_share *share, size_t held_bytes);

/* True if the old values of changed keys take more than the shard may always hold. */
bool snapshot_budget_is_borrowing(const struct snapshot_budget_share *share, size_t changed_bytes);

/* Publishes what the shard holds, of which `changed_bytes` are old values. Returns false if the budget is exceeded and
 * the shard is borrowing. Reads the system's free memory a few times a second at most, and only while it borrows. */
bool snapshot_budget_update(struct shard *shard, struct snapshot_budget_share *share, size_t held_bytes,
                            size_t changed_bytes);
