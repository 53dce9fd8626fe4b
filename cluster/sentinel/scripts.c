/* scripts.c: runs the queued scripts, in queue order. One that exits with 1, is killed or cannot be started is retried
 * with exponential backoff; any other exit status is final.
 *
 * A notification script gets the arguments TYPE TEXT for each warning. A client-reconfig-script gets NAME, leader or
 * observer, start, and the old and the new host and port.
 *
 * By default, a script is killed after 60 seconds, and the first retry follows after 30. */
#include "cluster/sentinel/scripts.h"

#include "cluster/sentinel/address.h"
#include "cluster/sentinel/event.h"
#include "cluster/sentinel/link.h"
#include "core/base/mem.h"

enum { RUNNING_MAX = 16, ATTEMPTS_MAX = 10, EXIT_RETRY = 1 };

static void remove_script(struct sentinel *s, size_t index) {
    for (char **arg = s->scripts[index].argv; *arg; arg++)
        mem_free(*arg);
    mem_free(s->scripts[index].argv);
    s->script_count--;
    memmove(s->scripts + index, s->scripts + index + 1, (s->script_count - index) * sizeof *s->scripts);
}

void sentinel_scripts_clear(struct sentinel *s) {
    while (s->script_count)
        remove_script(s, s->script_count - 1);
}

void sentinel_scripts_add(struct sentinel *s, const char *const *args) {
    for (size_t i = 0; s->script_count == SENTINEL_SCRIPTS_MAX; i++)
        if (!s->scripts[i].pid)
            remove_script(s, i);
    size_t count = 0;
    while (args[count])
        count++;
    char **argv = mem_zalloc((count + 1) * sizeof *argv);
    for (size_t i = 0; i < count; i++)
        argv[i] = mem_dup_text(bytes_cstr(args[i]));
    s->scripts[s->script_count++] = (struct sentinel_script){.argv = argv};
}

void sentinel_scripts_add_reconfig(const struct sentinel_group *group, const char *role,
                                   const struct sentinel_address *to) {
    struct sentinel *s = group->sentinel;
    const struct sentinel_address *from = &group->primary->address;
    if (!group->reconfig_script)
        return;
    sentinel_scripts_add(s, SENTINEL_ARGS(group->reconfig_script, group->name, role, "start",
                                          sentinel_address_host(s, from), NUM_TEXT(from->port).ptr,
                                          sentinel_address_host(s, to), NUM_TEXT(to->port).ptr));
}

size_t sentinel_scripts_running(const struct sentinel *s) {
    size_t count = 0;
    for (size_t i = 0; i < s->script_count; i++)
        count += s->scripts[i].pid != 0;
    return count;
}

/* Schedules the next attempt. Like poll_running and start_if_due, returns whether the script stays in the queue. */
static bool retry_later(const struct sentinel *s, struct sentinel_script *script) {
    script->pid = 0;
    script->start_at = s->now + (s->timing.script_retry_ms << (script->attempts - 1));
    return script->attempts < ATTEMPTS_MAX;
}

static bool poll_running(struct sentinel *s, struct sentinel_script *script) {
    struct sentinel_script_exit result;
    if (!s->env->script_poll(s->ctx, script->pid, &result)) {
        if (s->now - script->start_at > s->timing.script_timeout_ms) {
            sentinel_event(s, NULL, "-script-timeout", "%s %d", script->argv[0], script->pid);
            s->env->script_kill(s->ctx, script->pid);
        }
        return true;
    }
    if ((result.signal || result.code == EXIT_RETRY) && retry_later(s, script))
        return true;
    if (result.signal || result.code)
        sentinel_event(s, NULL, "-script-error", "%s %d %d", script->argv[0], result.signal, result.code);
    return false;
}

static bool start_if_due(struct sentinel *s, struct sentinel_script *script) {
    if (script->start_at > s->now || sentinel_scripts_running(s) == RUNNING_MAX)
        return true;
    script->attempts++;
    script->start_at = s->now;
    script->pid = s->env->script_start(s->ctx, script->argv);
    if (script->pid > 0)
        return true;
    sentinel_event(s, NULL, "-script-error", "%s cannot be started: %s", script->argv[0],
                   strerror(-script->pid));
    return retry_later(s, script);
}

void sentinel_scripts_tick(struct sentinel *s) {
    for (size_t i = 0; i < s->script_count;) {
        struct sentinel_script *script = &s->scripts[i];
        if (script->pid ? poll_running(s, script) : start_if_due(s, script))
            i++;
        else
            remove_script(s, i);
    }
}
