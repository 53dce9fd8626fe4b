/* os_memory.c: reads statm and meminfo. Formats: proc(5). */
#include "core/os/os_memory.h"

#include "core/base/min_max.h"
#include "core/base/page_heap.h"
#include "core/os/cgroup.h"
#include "core/os/kernel_file.h"

#include <sys/resource.h>
#include <unistd.h>

enum { STATM_SIZE = 0, STATM_RESIDENT = 1, STATM_DATA = 5, OVERCOMMIT_NEVER = 2, KIB = 1024 };

static uint64_t statm_bytes(const char *root, unsigned column) {
    return kernel_file_column(root, "proc/self/statm", column) * (uint64_t)sysconf(_SC_PAGESIZE);
}

static uint64_t meminfo_bytes(const char *root, const char *field) {
    return kernel_file_field(root, "proc/meminfo", field) * KIB;
}

/* The smaller of `bytes` and what `used` leaves of `limit`. */
static uint64_t apply_limit(uint64_t bytes, uint64_t limit, uint64_t used) {
    uint64_t left = limit > used ? limit - used : 0;
    return MIN_OF(left, bytes);
}

/* The address space that the process may still reserve; UINT64_MAX if only memory in use is limited. */
static uint64_t reservable_bytes(const char *root) {
    struct rlimit limit;
    uint64_t bytes = UINT64_MAX;
    if (kernel_file_column(root, "proc/sys/vm/overcommit_memory", 0) == OVERCOMMIT_NEVER)
        bytes = apply_limit(bytes, meminfo_bytes(root, "CommitLimit:"), meminfo_bytes(root, "Committed_AS:"));
    if (getrlimit(RLIMIT_AS, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY)
        bytes = apply_limit(bytes, limit.rlim_cur, statm_bytes(root, STATM_SIZE));
    if (getrlimit(RLIMIT_DATA, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY)
        bytes = apply_limit(bytes, limit.rlim_cur, statm_bytes(root, STATM_DATA));
    return bytes;
}

uint64_t os_memory_resident_bytes(void) {
    return statm_bytes("", STATM_RESIDENT);
}

bool os_memory_free_bytes(const struct cgroup_mounts *cgroups, unsigned heap_count, uint64_t *bytes_out) {
    const char *root = cgroups->root;
    uint64_t bytes = *bytes_out = meminfo_bytes(root, "MemAvailable:");
    if (bytes == 0)
        return false;
    /* Aligning a region takes twice its size, and the next block of any heap may need a new one. */
    uint64_t reservable = reservable_bytes(root) / (heap_count != 0 ? 2 : 1);
    bytes = apply_limit(bytes, reservable, (uint64_t)heap_count * PAGE_HEAP_REGION_BYTES);
    *bytes_out = apply_limit(bytes, cgroup_free_bytes(cgroups), 0);
    return true;
}
