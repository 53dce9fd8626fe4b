/* tool_config.c: basalt-server --check-config. It makes the checks of a start without opening sockets or data files. */
#include "net/tls_context.h"
#include "shards/acl/acl_update.h"
#include "shards/runtime/server.h"
#include "shards/sentinel/sentinel_host.h"
#include "shards/server/server_lifecycle.h"
#include "shards/server/tool.h"
#include "shards/slots/slots.h"

#include <unistd.h>

struct findings {
    unsigned counts[CONFIG_FINDING_KINDS];
};

static void print_finding(void *context, enum config_finding kind, const char *place, struct bytes text) {
    static const char *const words[CONFIG_FINDING_KINDS] = {"error", "ignored", "different"};
    struct findings *findings = context;
    findings->counts[kind]++;
    printf("%s: %s: %.*s\n", place, words[kind], (int)text.len, text.ptr);
}

/* The following checks append one line per error. */

static void check_renames(const struct config *config, struct buf *errors) {
    struct command_names *names = command_names_new();
    if (config->is_sentinel)
        command_names_select_sentinel(names);
    for (size_t i = 0; i < config->rename_count; i++) {
        const struct config_rename *r = &config->renames[i];
        const char *why;
        if (!command_names_rename(names, bytes_cstr(r->from), bytes_cstr(r->to), &why))
            buf_printf(errors, "rename-command %s: %s\n", r->from, why);
    }
    command_names_free(names);
}

/* Reports what server_new would refuse, and removes it from the configuration so that later checks can run. */
static void check_layout(struct config *config, struct buf *errors) {
    char why[512];
    struct cpu_plan plan;
    const char *conflict = slots_prepare_config(config);
    if (conflict)
        buf_printf(errors, "%s\n", conflict);
    if (cpu_plan_make(&plan, (unsigned)config->shards, config->cpu_list, SHARDS_MAX, why, sizeof why))
        cpu_plan_free(&plan);
    else
        buf_printf(errors, "%s\n", why);
    config->cluster_enabled = config->shard_ports = false;
    config->shards = 1;
    must(config_put(config, CONFIG_cpu_list, BYTES_LIT(""), errors));
}

/* Loads the users and the certificates. */
static void check_credentials(struct config *config, const char *program, struct buf *errors) {
    char why[512];
    struct server *server = server_new(config, program, why, sizeof why);
    if (!server) {
        buf_printf(errors, "%s\n", why);
        return;
    }
    server->logger.fd = -1;
    ATTR_UNUSED bool has_users = acl_update_load(server, errors);
    if (!tls_context_prepare(server->tls, config, errors))
        buf_put_char(errors, '\n');
    tls_context_finish(server->tls, false);
    server_free(server);
}

static void check_whole(struct config *config, const char *program, struct buf *errors) {
    if (config->dir && chdir(config->dir) != 0)
        buf_printf(errors, "dir: cannot enter '%s'\n", config->dir);
    if (!config_main_port(config) && !(config->unixsocket && config->unixsocket[0]))
        BUF_PUT_LIT(errors, "Configured to not listen anywhere: set port, tls-port or unixsocket.\n");
    check_renames(config, errors);
    check_layout(config, errors);
    check_credentials(config, program, errors);
    if (config->is_sentinel)
        sentinel_host_check(config, errors);
}

int tool_check_config(int argc, char **argv) {
    struct findings findings = {0};
    struct config config;
    struct buf errors = {0};
    argv[1] = argv[0];
    config_init_defaults(&config);
    config_check_args(&config, argc - 1, argv + 1, stdin, &(struct config_checker){print_finding, &findings});
    check_whole(&config, argv[0], &errors);
    for (size_t at = 0, end = 0; end < errors.len; end++) {
        if (errors.ptr[end] != '\n')
            continue;
        print_finding(&findings, CONFIG_FINDING_ERROR, argv[2], bytes_of(errors.ptr + at, end - at));
        at = end + 1;
    }
    printf("%u wrong, %u ignored, %u different from Redis\n", findings.counts[CONFIG_FINDING_ERROR],
           findings.counts[CONFIG_FINDING_IGNORED], findings.counts[CONFIG_FINDING_DIFFERENT]);
    buf_deinit(&errors);
    config_deinit(&config);
    return findings.counts[CONFIG_FINDING_ERROR] != 0;
}
