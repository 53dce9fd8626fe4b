/* settings.c: one row per option. Names and defaults are those of Redis 8.8.
 *
 * failover-timeout is the time allowed for each phase of a failover, and parallel-syncs the number of replicas that
 * resynchronize at the same time. */
#include "cluster/sentinel/settings.h"

#include "cluster/sentinel/parse.h"
#include "core/base/mem.h"

enum { DOWN_AFTER_MS = 30000, FAILOVER_TIMEOUT_MS = 180000, EPOCH_FLAGS = SETTING_FILE_ONLY | SETTING_STATE };

static const char *const booleans[] = {"no", "yes"};
static const char *const levels[] = {[LOGLEVEL_DEBUG] = "debug",
                                     [LOGLEVEL_VERBOSE] = "verbose",
                                     [LOGLEVEL_NOTICE] = "notice",
                                     [LOGLEVEL_WARNING] = "warning",
                                     [LOGLEVEL_NOTHING] = "nothing"};

#define GROUP(field)             .offset = offsetof(struct sentinel_group, field)
#define GLOBAL(field)            .offset = offsetof(struct sentinel, field)
#define NUMBER(value, low, high) .kind = SETTING_NUMBER, .initial = (value), .min = (low), .max = (high)
#define DURATION(value)          NUMBER(value, 1, SENTINEL_DURATION_MAX_MS)
#define WORD(value, names)                                                                                   \
    .kind = SETTING_WORD, .initial = (value), .max = COUNT_OF(names) - 1, .words = (names)

static const struct sentinel_setting group_rows[] = {
    {"quorum", GROUP(quorum), NUMBER(1, 1, INT_MAX), .flags = SETTING_COMMAND_ONLY},
    {"down-after-milliseconds", GROUP(down_after_ms), DURATION(DOWN_AFTER_MS)},
    {"failover-timeout", GROUP(failover_timeout_ms), DURATION(FAILOVER_TIMEOUT_MS)},
    {"parallel-syncs", GROUP(parallel_syncs), NUMBER(1, 1, INT_MAX)},
    {"master-reboot-down-after-period", GROUP(reboot_down_after_ms), NUMBER(0, 0, SENTINEL_DURATION_MAX_MS)},
    {"notification-script", GROUP(notification_script), .kind = SETTING_SCRIPT},
    {"client-reconfig-script", GROUP(reconfig_script), .kind = SETTING_SCRIPT},
    {"auth-user", GROUP(auth_user), .kind = SETTING_TEXT, .flags = SETTING_RECONNECTS},
    {"auth-pass", GROUP(auth_pass), .kind = SETTING_TEXT, .flags = SETTING_RECONNECTS | SETTING_SECRET},
    {"config-epoch", GROUP(config_epoch), NUMBER(0, 0, INT64_MAX), .flags = EPOCH_FLAGS},
    {"leader-epoch", GROUP(vote.epoch), NUMBER(0, 0, INT64_MAX), .flags = EPOCH_FLAGS},
    {0},
};

static const struct sentinel_setting global_rows[] = {
    {"current-epoch", GLOBAL(current_epoch), NUMBER(0, 0, INT64_MAX), .flags = EPOCH_FLAGS},
    {"resolve-hostnames", GLOBAL(resolve_hostnames), WORD(false, booleans)},
    {"announce-hostnames", GLOBAL(announce_hostnames), WORD(false, booleans)},
    {"tls-verify-hostnames", GLOBAL(tls_verify_hostnames), WORD(false, booleans)},
    {"announce-ip", GLOBAL(announce_ip), .kind = SETTING_HOST},
    {"announce-port", GLOBAL(announce_port), NUMBER(0, 0, UINT16_MAX)},
    {"sentinel-user", GLOBAL(peer_user), .kind = SETTING_TEXT, .flags = SETTING_RECONNECTS},
    {"sentinel-pass", GLOBAL(peer_pass), .kind = SETTING_TEXT, .flags = SETTING_RECONNECTS | SETTING_SECRET},
    {"loglevel", GLOBAL(loglevel), WORD(LOGLEVEL_NOTICE, levels), .flags = SETTING_COMMAND_ONLY},
    {"deny-scripts-reconfig", GLOBAL(deny_scripts_reconfig), WORD(true, booleans),
     .flags = SETTING_FILE_ONLY},
    {0},
};

static const struct sentinel_setting timing_rows[] = {
    {"INFO-PERIOD", GLOBAL(timing.info_ms), DURATION(10000)},
    {"PING-PERIOD", GLOBAL(timing.ping_ms), DURATION(1000)},
    {"ASK-PERIOD", GLOBAL(timing.ask_ms), DURATION(1000)},
    {"PUBLISH-PERIOD", GLOBAL(timing.hello_ms), DURATION(2000)},
    {"DEFAULT-DOWN-AFTER", GLOBAL(timing.default_down_after_ms), DURATION(DOWN_AFTER_MS)},
    {"DEFAULT-FAILOVER-TIMEOUT", GLOBAL(timing.default_failover_timeout_ms), DURATION(FAILOVER_TIMEOUT_MS)},
    {"TILT-TRIGGER", GLOBAL(timing.tilt_trigger_ms), DURATION(2000)},
    {"TILT-PERIOD", GLOBAL(timing.tilt_ms), DURATION(30000)},
    {"SLAVE-RECONF-TIMEOUT", GLOBAL(timing.reconf_timeout_ms), DURATION(10000)},
    {"MIN-LINK-RECONNECT-PERIOD", GLOBAL(timing.link_age_min_ms), DURATION(15000)},
    {"ELECTION-TIMEOUT", GLOBAL(timing.election_timeout_ms), DURATION(10000)},
    {"SCRIPT-MAX-RUNTIME", GLOBAL(timing.script_timeout_ms), DURATION(60000)},
    {"SCRIPT-RETRY-DELAY", GLOBAL(timing.script_retry_ms), DURATION(30000)},
    {0},
};

const struct sentinel_setting *sentinel_settings(enum sentinel_scope scope) {
    static const struct sentinel_setting *const tables[] = {
        [SETTINGS_GROUP] = group_rows, [SETTINGS_GLOBAL] = global_rows, [SETTINGS_TIMING] = timing_rows};
    return tables[scope];
}

const struct sentinel_setting *sentinel_setting_find(enum sentinel_scope scope, struct bytes name,
                                                     unsigned excluded) {
    for (const struct sentinel_setting *row = sentinel_settings(scope); row->name; row++)
        if (!(row->flags & excluded) && bytes_is_word(name, row->name))
            return row;
    return NULL;
}

static bool is_string(const struct sentinel_setting *row) {
    return row->kind >= SETTING_TEXT;
}

bool sentinel_is_storable(struct bytes text) {
    return text.len > 0 && text.len <= SENTINEL_TEXT_MAX && !memchr(text.ptr, '\0', text.len);
}

static bool parse_number(const struct sentinel_setting *row, struct bytes value, int64_t *number_out) {
    if (row->kind == SETTING_NUMBER)
        return num_parse_range(value, row->min, row->max, number_out);
    for (*number_out = 0; *number_out <= row->max; ++*number_out)
        if (bytes_is_word(value, row->words[*number_out]))
            return true;
    return false;
}

static bool is_executable(const struct sentinel *s, struct bytes value) {
    char *path = mem_dup_text(value);
    bool result = s->env->is_executable(s->ctx, path);
    mem_free(path);
    return result;
}

bool sentinel_setting_is_valid(const struct sentinel *s, const struct sentinel_setting *row,
                               struct bytes value) {
    int64_t number;
    if (!is_string(row))
        return parse_number(row, value, &number);
    if (value.len == 0)
        return true;
    if (row->kind == SETTING_HOST)
        return sentinel_is_token(value, SENTINEL_HOST_SIZE - 1);
    return sentinel_is_storable(value) && (row->kind != SETTING_SCRIPT || is_executable(s, value));
}

void sentinel_setting_put(const struct sentinel_setting *row, void *owner, struct bytes value) {
    void *field = (char *)owner + row->offset;
    if (is_string(row)) {
        mem_free(*(char **)field);
        *(char **)field = value.len ? mem_dup_text(value) : NULL;
    } else {
        must(parse_number(row, value, field));
    }
}

struct bytes sentinel_setting_get(const struct sentinel_setting *row, const void *owner, char *scratch) {
    const void *field = (const char *)owner + row->offset;
    if (is_string(row)) {
        const char *text = *(char *const *)field;
        return bytes_cstr(text ? text : "");
    }
    int64_t number = *(const int64_t *)field;
    return row->words ? bytes_cstr(row->words[number]) : bytes_of(scratch, num_from_int(scratch, number));
}

bool sentinel_setting_is_default(const struct sentinel_setting *row, const void *owner) {
    const void *field = (const char *)owner + row->offset;
    return is_string(row) ? !*(char *const *)field : *(const int64_t *)field == row->initial;
}

void sentinel_settings_reset(enum sentinel_scope scope, void *owner) {
    for (const struct sentinel_setting *row = sentinel_settings(scope); row->name; row++) {
        if (is_string(row))
            sentinel_setting_put(row, owner, BYTES_NONE);
        else
            memcpy((char *)owner + row->offset, &row->initial, sizeof row->initial);
    }
}

bool sentinel_rename_put(struct sentinel_group *group, struct bytes from, struct bytes to) {
    for (size_t i = 0; i < group->rename_count; i++) {
        if (bytes_is_word(from, group->renames[i].from)) {
            mem_free(group->renames[i].from);
            mem_free(group->renames[i].to);
            group->renames[i] = group->renames[--group->rename_count];
            break;
        }
    }
    if (bytes_equal_nocase(from, to))
        return true;
    if (group->rename_count == SENTINEL_RENAMES_MAX)
        return false;
    group->renames[group->rename_count++] = (struct config_rename){mem_dup_text(from), mem_dup_text(to)};
    return true;
}

#undef GROUP
#undef GLOBAL
#undef NUMBER
#undef DURATION
#undef WORD
