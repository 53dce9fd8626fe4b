/* Limits read from a directory that imitates /proc and the cgroup mounts, as cgroups(7) describes them. */
#include "core/os/cgroup.h"

#include "core/base/attr.h"
#include "core/os/os_memory.h"

#include <criterion/criterion.h>
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#define V2          "30 1 0:9 / /cg rw shared:4 - cgroup2 cgroup2 rw\n"
#define V1(subtree) "31 1 0:8 " subtree " /v1 rw - cgroup cgroup rw,cpu,cpuacct\n"

static const struct layout {
    const char *name;
    unsigned cpus;
    const char *mountinfo;
    const char *cgroup;
    const char *files[2][2]; /* path, content */
} layouts[] = {
    {"no quota", 0, V2, "0::/a\n", {{"cg/a/cpu.max", "max 100000"}, {"cg/b/cpu.max", "1 1"}}},
    {"namespace root", 3, V2, "0::/\n", {{"cg/cpu.max", "250000 100000"}}},
    {"smaller parent", 2, V2, "0::/a/b/c\n", {{"cg/a/cpu.max", "20 10"}, {"cg/a/b/c/cpu.max", "80 10"}}},
    {"smaller child", 1, V2, "0::/a/b:c\n", {{"cg/a/cpu.max", "20 10"}, {"cg/a/b:c/cpu.max", "5 10"}}},
    {"hybrid",
     4,
     V2 V1("/"),
     "3:cpuset:/x\n2:cpu,cpuacct:/a/b\n0::/\n",
     {{"v1/a/cpu.cfs_quota_us", "40"}, {"v1/a/cpu.cfs_period_us", "10"}}},
    {"v1 unlimited",
     0,
     V1("/"),
     "2:cpu:/\n",
     {{"v1/cpu.cfs_quota_us", "-1"}, {"v1/cpu.cfs_period_us", "10"}}},
    {"escaped subtree",
     2,
     V1("/p\\134q"),
     "2:cpu:/p\\q/a\n",
     {{"v1/a/cpu.cfs_quota_us", "20"}, {"v1/a/cpu.cfs_period_us", "10"}}},
    {"foreign subtree",
     0,
     V1("/p"),
     "2:cpu:/pq\n",
     {{"v1/cpu.cfs_quota_us", "20"}, {"v1/cpu.cfs_period_us", "10"}}},
    {"malformed", 0, "\n - cgroup2 \n" V2, "\n0:\n", {{"cg/cpu.max", "1 0"}}},
};

static void put_file(const char *root, const char *name, const char *content) {
    char path[256];
    snprintf(path, sizeof path, "%s/%s", root, name);
    for (char *slash = path + strlen(root); (slash = strchr(slash + 1, '/')) != NULL;) {
        *slash = '\0';
        (void)mkdir(path, 0700);
        *slash = '/';
    }
    FILE *file = fopen(path, "we");
    cr_assert_not_null(file);
    fputs(content, file);
    fclose(file);
}

static int remove_entry(const char *path, const struct stat *status, int kind, struct FTW *walk) {
    (void)status;
    (void)kind;
    (void)walk;
    return remove(path);
}

Test(cgroup, the_smallest_quota_between_the_process_and_the_mount_point_applies) {
    for (const struct layout *l = layouts; l < layouts + COUNT_OF(layouts); l++) {
        char root[] = "/tmp/basalt-cgroup-XXXXXX";
        cr_assert_not_null(mkdtemp(root));
        put_file(root, "proc/self/mountinfo", l->mountinfo);
        put_file(root, "proc/self/cgroup", l->cgroup);
        for (size_t i = 0; i < COUNT_OF(l->files) && l->files[i][0]; i++)
            put_file(root, l->files[i][0], l->files[i][1]);
        cr_expect_eq(cgroup_cpu_quota(root), l->cpus, "%s", l->name);
        cr_assert_eq(nftw(root, remove_entry, 8, FTW_DEPTH | FTW_PHYS), 0);
    }
}

#define V1_MEMORY "32 1 0:7 / /v1 rw - cgroup cgroup rw,memory\n"
#define MEMINFO   "MemFree:  1 kB\nMemAvailable:   10 kB\nCommitLimit:  9 kB\nCommitted_AS:  7 kB\n"

static const struct memory_layout {
    const char *name;
    uint64_t bytes;
    const char *mountinfo;
    const char *files[4][2]; /* path, content */
} memory_layouts[] = {
    {"host", 10240, V2, {{"cg/a/memory.max", "max"}, {"cg/a/memory.current", "99999"}}},
    {"host is tighter", 10240, V2, {{"cg/a/memory.max", "99999"}}},
    {"no overcommit", 2048, V2, {{"proc/sys/vm/overcommit_memory", "2"}}},
    {"page cache",
     430,
     V2,
     {{"cg/a/memory.max", "1000"},
      {"cg/a/memory.current", "600"},
      {"cg/a/memory.stat", "file 500\ninactive_file 10\nactive_file 20\n"}}},
    {"memory.high",
     200,
     V2,
     {{"cg/a/memory.max", "1000"}, {"cg/a/memory.high", "800"}, {"cg/a/memory.current", "600"}}},
    {"fuller parent",
     50,
     V2,
     {{"cg/a/memory.max", "1000"}, {"cg/memory.max", "5000"}, {"cg/memory.current", "4950"}}},
    {"over the limit", 0, V2, {{"cg/a/memory.high", "1000"}, {"cg/a/memory.current", "1001"}}},
    {"v1",
     407,
     V1_MEMORY,
     {{"v1/a/memory.limit_in_bytes", "1000"},
      {"v1/a/memory.usage_in_bytes", "600"},
      {"v1/a/memory.stat", "inactive_file 1\ntotal_inactive_file 7\n"},
      {"v1/memory.limit_in_bytes", "9223372036854771712"}}},
    {"v1 with a hidden parent",
     400,
     V1_MEMORY,
     {{"v1/a/memory.limit_in_bytes", "9223372036854771712"},
      {"v1/a/memory.usage_in_bytes", "600"},
      {"v1/a/memory.stat", "hierarchical_memory_limit 1000\n"},
      {"v1/memory.stat", "hierarchical_memory_limit 9223372036854771712\n"}}},
};

Test(cgroup, free_memory_is_the_least_that_the_host_and_the_cgroups_leave) {
    for (const struct memory_layout *l = memory_layouts; l < memory_layouts + COUNT_OF(memory_layouts); l++) {
        char root[] = "/tmp/basalt-cgroup-XXXXXX";
        uint64_t bytes;
        cr_assert_not_null(mkdtemp(root));
        struct cgroup_mounts mounts;
        cgroup_find_memory(&mounts, root);
        cr_expect_not(os_memory_free_bytes(&mounts, 0, &bytes));
        put_file(root, "proc/meminfo", MEMINFO);
        put_file(root, "proc/self/mountinfo", l->mountinfo);
        put_file(root, "proc/self/cgroup", "4:memory:/a\n0::/a\n");
        for (size_t i = 0; i < COUNT_OF(l->files) && l->files[i][0]; i++)
            put_file(root, l->files[i][0], l->files[i][1]);
        cgroup_find_memory(&mounts, root);
        cr_expect(os_memory_free_bytes(&mounts, 0, &bytes));
        cr_expect_eq(bytes, l->bytes, "%s", l->name);
        cr_assert_eq(nftw(root, remove_entry, 8, FTW_DEPTH | FTW_PHYS), 0);
    }
}
