/* cgroup.c: finds the process's cgroup directory and walks up to the mount point. Formats: cgroups(7), proc(5).
 *
 *   /proc/self/cgroup      ID:CONTROLLERS:PATH, where CONTROLLERS is empty for v2
 *   /proc/self/mountinfo   ID PARENT DEVICE SUBTREE MOUNT_POINT ... - TYPE SOURCE OPTIONS
 *
 * A container may mount only a subtree, so the directory is MOUNT_POINT plus the part of PATH below SUBTREE. */
#include "core/os/cgroup.h"

#include "core/base/min_max.h"
#include "core/os/kernel_file.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct mount {
    const char *subtree;
    const char *point;
    const struct controller *controller;
    bool is_v2;
};

/* A resource whose tightest limit is wanted. */
struct controller {
    const char *name;
    /* Reads one cgroup; UINT64_MAX if it has no limit. */
    uint64_t (*read_limit)(const char *directory, bool is_v2);
};

static uint64_t read_cpus(const char *directory, bool is_v2) {
    uint64_t quota_us = kernel_file_column(directory, is_v2 ? "cpu.max" : "cpu.cfs_quota_us", 0);
    uint64_t period_us = is_v2 ? kernel_file_column(directory, "cpu.max", 1)
                               : kernel_file_column(directory, "cpu.cfs_period_us", 0);
    return quota_us == 0 || period_us == 0 ? UINT64_MAX : (quota_us - 1) / period_us + 1;
}

static const struct memory_names {
    const char *limits[2], *usage, *cache[2];
} v1_names = {{"memory.limit_in_bytes"},
              "memory.usage_in_bytes",
              {"total_inactive_file", "total_active_file"}},
  v2_names = {{"memory.max", "memory.high"}, "memory.current", {"inactive_file", "active_file"}};

static uint64_t read_limit_bytes(const char *directory, bool is_v2) {
    const struct memory_names *names = is_v2 ? &v2_names : &v1_names;
    uint64_t limit = UINT64_MAX;
    for (int i = 0; i < 2 && names->limits[i]; i++) {
        uint64_t bytes = kernel_file_column(directory, names->limits[i], 0);
        limit = bytes ? MIN_OF(limit, bytes) : limit;
    }
    /* Only v1 tells of the limits of ancestors that a container cannot see. */
    uint64_t inherited = is_v2 ? 0 : kernel_file_field(directory, "memory.stat", "hierarchical_memory_limit");
    limit = inherited ? MIN_OF(limit, inherited) : limit;
    return limit > INT64_MAX / 2 ? UINT64_MAX : limit; /* v1 shows the lack of a limit as almost INT64_MAX */
}

static uint64_t read_free_bytes(const char *directory, bool is_v2) {
    const struct memory_names *names = is_v2 ? &v2_names : &v1_names;
    uint64_t limit = read_limit_bytes(directory, is_v2), cache = 0;
    if (limit == UINT64_MAX)
        return UINT64_MAX;
    for (int i = 0; i < 2; i++)
        cache += kernel_file_field(directory, "memory.stat", names->cache[i]);
    uint64_t usage = kernel_file_column(directory, names->usage, 0);
    return limit - MIN_OF(limit, usage - MIN_OF(usage, cache));
}

/* True if the comma-separated `list` names the controller. Overwrites the list. */
static bool has_controller(char *list, const struct controller *controller) {
    while (list)
        if (strcmp(strsep(&list, ",\n"), controller->name) == 0)
            return true;
    return false;
}

/* Decodes the octal escapes of mountinfo in place. */
static char *unescape(char *text) {
    char *to = text;
    for (const char *from = text; *from; to++) {
        if (from[0] == '\\' && strspn(from + 1, "01234567") >= 3) {
            *to = (char)((from[1] - '0') * 64 + (from[2] - '0') * 8 + (from[3] - '0'));
            from += 4;
        } else {
            *to = *from++;
        }
    }
    *to = '\0';
    return text;
}

/* False unless the line describes a hierarchy that can have the controller. The result points into the line. */
static bool parse_mount(char *line, const struct controller *controller, struct mount *mount_out) {
    char *fields[5];
    *mount_out = (struct mount){.controller = controller, .is_v2 = strstr(line, " - cgroup2 ") != NULL};
    if (!mount_out->is_v2 &&
        !(strstr(line, " - cgroup ") && has_controller(strrchr(line, ' ') + 1, controller)))
        return false;
    for (int i = 0; i < 5; i++)
        if ((fields[i] = strsep(&line, " ")) == NULL)
            return false;
    mount_out->subtree = strcmp(fields[3], "/") == 0 ? "" : unescape(fields[3]);
    mount_out->point = unescape(fields[4]);
    return true;
}

/* Returns the process's cgroup relative to the mount point, stored in `line`; NULL when the mount does not show it. */
static const char *find_own_path(const char *root, const struct mount *mount, char line[PATH_MAX]) {
    const char *path = NULL;
    FILE *file = kernel_file_open(root, "proc/self/cgroup");
    if (!file)
        return NULL;
    while (!path && fgets(line, PATH_MAX, file)) {
        char *rest = line;
        (void)strsep(&rest, ":");
        char *controllers = strsep(&rest, ":");
        if (rest && (mount->is_v2 ? controllers[0] == '\0' : has_controller(controllers, mount->controller)))
            path = strsep(&rest, "\n");
    }
    fclose(file);
    size_t len = strlen(mount->subtree);
    bool is_below =
        path && strncmp(path, mount->subtree, len) == 0 && (path[len] == '/' || path[len] == '\0');
    return is_below ? path + len : NULL;
}

static uint64_t hierarchy_limit(const char *root, const struct mount *mount) {
    char line[PATH_MAX], directory[PATH_MAX];
    uint64_t limit = UINT64_MAX;
    const char *path = find_own_path(root, mount, line);
    if (!path || snprintf(directory, sizeof directory, "%s%s%s/", root, mount->point, path) >= PATH_MAX)
        return limit;
    char *relative = directory + strlen(root) + strlen(mount->point);
    for (char *slash; (slash = strrchr(relative, '/')) != NULL;) {
        *slash = '\0';
        limit = MIN_OF(limit, mount->controller->read_limit(directory, mount->is_v2));
    }
    return limit;
}

static void find_mounts(struct cgroup_mounts *mounts_out, const char *root,
                        const struct controller *controller) {
    char line[sizeof mounts_out->lines];
    size_t used = 0;
    *mounts_out = (struct cgroup_mounts){.root = root};
    FILE *file = kernel_file_open(root, "proc/self/mountinfo");
    if (!file)
        return;
    for (struct mount mount; fgets(line, sizeof line, file);) {
        size_t len = strlen(line);
        if (used + len >= sizeof mounts_out->lines)
            continue;
        memcpy(mounts_out->lines + used, line, len);
        used += parse_mount(line, controller, &mount) ? len : 0;
    }
    mounts_out->lines[used] = '\0';
    fclose(file);
}

static uint64_t tightest_limit(const struct cgroup_mounts *mounts, const struct controller *controller) {
    struct cgroup_mounts copy = *mounts;
    struct mount mount;
    uint64_t limit = UINT64_MAX;
    for (char *rest = copy.lines; rest;)
        if (parse_mount(strsep(&rest, "\n"), controller, &mount))
            limit = MIN_OF(limit, hierarchy_limit(mounts->root, &mount));
    return limit;
}

unsigned cgroup_cpu_quota(const char *root) {
    const struct controller cpu = {"cpu", read_cpus};
    struct cgroup_mounts mounts;
    find_mounts(&mounts, root, &cpu);
    uint64_t cpus = tightest_limit(&mounts, &cpu);
    return cpus >= UINT_MAX ? 0 : (unsigned)cpus;
}

static const struct controller memory_controller = {"memory", read_free_bytes};

void cgroup_find_memory(struct cgroup_mounts *mounts_out, const char *root) {
    find_mounts(mounts_out, root, &memory_controller);
}

uint64_t cgroup_free_bytes(const struct cgroup_mounts *mounts) {
    return tightest_limit(mounts, &memory_controller);
}

uint64_t cgroup_limit_bytes(const struct cgroup_mounts *mounts) {
    return tightest_limit(mounts, &(struct controller){"memory", read_limit_bytes});
}
