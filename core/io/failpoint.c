/* failpoint.c: matches file operations to failpoints and applies the configured action.
 *
 * io_fs.c, io_direct.c and io_pool.c call this module before each operation, on the thread that performs it.
 *
 * I1. The lock guards all of failpoint_state. */
#include "core/io/failpoint.h"

#include "core/base/time_units.h"

#if BASALT_FAILPOINTS

#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

static const struct failpoint_row {
    const char *name;
    enum failpoint_operation operation;
    const char *part; /* substrings of the file name, separated by `|` */
} failpoint_rows[] = {
#define FAILPOINT(name, operation, part, what) {#name, FAILPOINT_##operation, part},
#include "core/io/failpoints.def"
#undef FAILPOINT
};

enum { FAILPOINTS = COUNT_OF(failpoint_rows) };

static struct {
    pthread_mutex_t lock;
    pthread_cond_t changed;
    struct failpoint_config configs[FAILPOINTS];
    uint64_t seen[FAILPOINTS];
} failpoint_state = {.lock = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER};

/* ---- configuration ---- */

bool failpoint_find(struct bytes name, unsigned *point_out) {
    for (*point_out = 0; *point_out < FAILPOINTS; (*point_out)++)
        if (bytes_is_word(name, failpoint_rows[*point_out].name))
            return true;
    return false;
}

bool failpoint_parse(struct bytes action, struct failpoint_config *config_out) {
    static const char *const words[] = {"off", "eio", "enospc", "short", "delay", "exit", "hang", "erofs"};
    char text[32];
    *config_out = (struct failpoint_config){0};
    snprintf(text, sizeof text, "%.*s", (int)action.len, action.ptr);
    char *value = strchr(text, '=');
    if (value != NULL) {
        *value = '\0';
        config_out->delay_ms = strtoull(value + 1, NULL, 10);
    }
    for (unsigned i = 0; i < COUNT_OF(words); i++) {
        if (strcmp(text, words[i]) == 0) {
            config_out->action = (enum failpoint_action)i;
            return (value != NULL) == (config_out->action == FAILPOINT_DELAY);
        }
    }
    return false;
}

void failpoint_set(unsigned point, const struct failpoint_config *config) {
    must(point < FAILPOINTS);
    pthread_mutex_lock(&failpoint_state.lock);
    failpoint_state.configs[point] = *config;
    pthread_cond_broadcast(&failpoint_state.changed);
    pthread_mutex_unlock(&failpoint_state.lock);
}

void failpoint_read_environment(void) {
    const char *text = getenv("BASALT_FAILPOINT");
    char name[32], action[32];
    unsigned long long times = 0, skip = 0;
    unsigned point;
    struct failpoint_config config;
    if (text == NULL)
        return;
    must(sscanf(text, "%31s %31s %llu %llu", name, action, &times, &skip) >= 2);
    must(failpoint_find(bytes_cstr(name), &point));
    must(failpoint_parse(bytes_cstr(action), &config));
    config.times = times;
    config.skip = skip;
    failpoint_set(point, &config);
}

unsigned failpoint_count(void) {
    return FAILPOINTS;
}

const char *failpoint_name(unsigned point, uint64_t *seen_out) {
    must(point < FAILPOINTS);
    pthread_mutex_lock(&failpoint_state.lock);
    *seen_out = failpoint_state.seen[point];
    pthread_mutex_unlock(&failpoint_state.lock);
    return failpoint_rows[point].name;
}

/* ---- evaluation ---- */

static bool name_matches(const char *name, const char *parts) {
    size_t len = strcspn(parts, "|");
    return memmem(name, strlen(name), parts, len) != NULL ||
           (parts[len] && name_matches(name, parts + len + 1));
}

/* Returns the first matching failpoint, or FAILPOINTS if none matches. */
static unsigned point_of_path(enum failpoint_operation operation, const char *path) {
    const char *slash = strrchr(path, '/');
    const char *name = slash != NULL ? slash + 1 : path;
    for (unsigned i = 0; i < FAILPOINTS; i++)
        if (failpoint_rows[i].operation == operation && name_matches(name, failpoint_rows[i].part))
            return i;
    return FAILPOINTS;
}

static unsigned point_of_file(enum failpoint_operation operation, int fd) {
    char link[64], path[PATH_MAX];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t len = readlink(link, path, sizeof path - 1);
    path[len > 0 ? len : 0] = '\0';
    return point_of_path(operation, path);
}

/* Counts a hit and returns the action to apply to it. */
static struct failpoint_config point_hit(unsigned point) {
    struct failpoint_config now = {0};
    if (point == FAILPOINTS)
        return now;
    pthread_mutex_lock(&failpoint_state.lock);
    struct failpoint_config *config = &failpoint_state.configs[point];
    failpoint_state.seen[point]++;
    if (config->action != FAILPOINT_OFF && config->skip > 0) {
        config->skip--;
    } else {
        now = *config;
        if (config->times > 0 && --config->times == 0)
            config->action = FAILPOINT_OFF;
    }
    pthread_mutex_unlock(&failpoint_state.lock);
    return now;
}

static void sleep_ms(uint64_t ms) {
    struct timespec left = {(time_t)(ms / MS_PER_S), (long)(ms % MS_PER_S) * NS_PER_MS};
    while (nanosleep(&left, &left) != 0) {
    }
}

static void wait_while_hanging(unsigned point) {
    pthread_mutex_lock(&failpoint_state.lock);
    while (failpoint_state.configs[point].action == FAILPOINT_HANG)
        pthread_cond_wait(&failpoint_state.changed, &failpoint_state.lock);
    pthread_mutex_unlock(&failpoint_state.lock);
}

static enum err point_act(unsigned point, struct failpoint_config config, struct bytes *data) {
    size_t written = 0;
    switch (config.action) {
    case FAILPOINT_OFF: return ERR_OK;
    case FAILPOINT_DELAY: sleep_ms(config.delay_ms); return ERR_OK;
    case FAILPOINT_HANG: wait_while_hanging(point); return ERR_OK;
    case FAILPOINT_EXIT:
        dprintf(STDERR_FILENO, "failpoint %s: the process ends here\n", failpoint_rows[point].name);
        _exit(FAILPOINT_EXIT_STATUS);
    case FAILPOINT_SHORT: written = data != NULL ? data->len / 2 : 0; break;
    case FAILPOINT_EIO:
    case FAILPOINT_EROFS:
    case FAILPOINT_ENOSPC: break;
    }
    if (data != NULL)
        data->len = written;
    if (config.action == FAILPOINT_EROFS)
        return ERR_READONLY;
    return config.action == FAILPOINT_EIO ? ERR_IO : ERR_NOSPACE;
}

static enum err point_apply(unsigned point, struct bytes *data) {
    return point_act(point, point_hit(point), data);
}

enum err failpoint_path(enum failpoint_operation operation, const char *path) {
    return point_apply(point_of_path(operation, path), NULL);
}

enum err failpoint_file(enum failpoint_operation operation, int fd) {
    return point_apply(point_of_file(operation, fd), NULL);
}

enum err failpoint_write(int fd, struct bytes *data) {
    return point_apply(point_of_file(FAILPOINT_WRITE, fd), data);
}

static unsigned point_of_direct(bool is_read) {
    unsigned point = point_of_path(is_read ? FAILPOINT_DIRECT_READ : FAILPOINT_DIRECT_WRITE, "");
    must(point < FAILPOINTS);
    return point;
}

enum err failpoint_direct(bool is_read, int64_t now_ns, int64_t *held_until_ns_out) {
    unsigned point = point_of_direct(is_read);
    struct failpoint_config config = point_hit(point);
    bool is_held = config.action == FAILPOINT_DELAY || config.action == FAILPOINT_HANG;
    *held_until_ns_out = is_held ? now_ns + (int64_t)config.delay_ms * NS_PER_MS : 0;
    return is_held ? ERR_OK : point_act(point, config, NULL);
}

bool failpoint_is_direct_hanging(bool is_read) {
    unsigned point = point_of_direct(is_read);
    pthread_mutex_lock(&failpoint_state.lock);
    bool is_hanging = failpoint_state.configs[point].action == FAILPOINT_HANG;
    pthread_mutex_unlock(&failpoint_state.lock);
    return is_hanging;
}

#endif
