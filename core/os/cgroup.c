/* cgroup.c: finds the process's cgroup directory and walks up to the mount point. Formats: cgroups(7), proc(5).
 *
 *   /proc/self/cgroup      ID:CONTROLLERS:PATH, where CONTROLLERS is empty for v2
 *   /proc/self/mountinfo   ID PARENT DEVICE SUBTREE MOUNT_POINT ... - TYPE SOURCE OPTIONS
 *
 * A container may mount only a subtree, so the directory is MOUNT_POINT plus the part of PATH below SUBTREE. */
#include "core/os/cgroup.h"

#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct mount {
    const char *subtree;
    const char *point;
    bool is_v2;
};

static FILE *open_in(const char *directory, const char *name) {
    char path[PATH_MAX];
    return snprintf(path, sizeof path, "%s/%s", directory, name) < PATH_MAX ? fopen(path, "re") : NULL;
}

/* Returns the number in a column (0 or 1) of a file; 0 when it is missing or the file says "max". */
static long long read_number(const char *directory, const char *name, int column) {
    long long numbers[2];
    FILE *file = open_in(directory, name);
    if (!file)
        return 0;
    int count = fscanf(file, "%lld %lld", &numbers[0], &numbers[1]);
    fclose(file);
    return count > column ? numbers[column] : 0;
}

/* Returns the smaller of `cpus` and the quota set in one directory. */
static unsigned apply_quota(unsigned cpus, const char *directory, bool is_v2) {
    long long quota_us = read_number(directory, is_v2 ? "cpu.max" : "cpu.cfs_quota_us", 0);
    long long period_us =
        is_v2 ? read_number(directory, "cpu.max", 1) : read_number(directory, "cpu.cfs_period_us", 0);
    if (quota_us <= 0 || period_us <= 0)
        return cpus;
    long long granted = (quota_us - 1) / period_us + 1;
    return granted < cpus ? (unsigned)granted : cpus;
}

/* Overwrites the comma-separated list. */
static bool has_cpu_controller(char *list) {
    while (list)
        if (strcmp(strsep(&list, ",\n"), "cpu") == 0)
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

/* False unless the line describes a hierarchy that can hold CPU quotas. The result points into the line. */
static bool parse_mount(char *line, struct mount *mount_out) {
    char *fields[5];
    *mount_out = (struct mount){.is_v2 = strstr(line, " - cgroup2 ") != NULL};
    if (!mount_out->is_v2 && !(strstr(line, " - cgroup ") && has_cpu_controller(strrchr(line, ' ') + 1)))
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
    FILE *file = open_in(root, "proc/self/cgroup");
    if (!file)
        return NULL;
    while (!path && fgets(line, PATH_MAX, file)) {
        char *rest = line;
        (void)strsep(&rest, ":");
        char *controllers = strsep(&rest, ":");
        if (rest && (mount->is_v2 ? controllers[0] == '\0' : has_cpu_controller(controllers)))
            path = strsep(&rest, "\n");
    }
    fclose(file);
    size_t len = strlen(mount->subtree);
    bool is_below =
        path && strncmp(path, mount->subtree, len) == 0 && (path[len] == '/' || path[len] == '\0');
    return is_below ? path + len : NULL;
}

static unsigned apply_hierarchy(unsigned cpus, const char *root, const struct mount *mount) {
    char line[PATH_MAX], directory[PATH_MAX];
    const char *path = find_own_path(root, mount, line);
    if (!path || snprintf(directory, sizeof directory, "%s%s%s/", root, mount->point, path) >= PATH_MAX)
        return cpus;
    char *relative = directory + strlen(root) + strlen(mount->point);
    for (char *slash; (slash = strrchr(relative, '/')) != NULL;) {
        *slash = '\0';
        cpus = apply_quota(cpus, directory, mount->is_v2);
    }
    return cpus;
}

unsigned cgroup_cpu_quota(const char *root) {
    char line[3 * PATH_MAX];
    unsigned cpus = UINT_MAX;
    FILE *file = open_in(root, "proc/self/mountinfo");
    if (!file)
        return 0;
    for (struct mount mount; fgets(line, sizeof line, file);)
        if (parse_mount(line, &mount))
            cpus = apply_hierarchy(cpus, root, &mount);
    fclose(file);
    return cpus == UINT_MAX ? 0 : cpus;
}
