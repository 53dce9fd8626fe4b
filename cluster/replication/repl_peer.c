/* repl_peer.c: the table of REPLCONF options. */
#include "cluster/replication/repl_peer.h"

#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/rdb/rdb_format.h"

#include <ctype.h>
#include <stdio.h>

enum { QUOTE_MAX = 128, VALKEY_FIELD_TTL_MAJOR = 9, RDB_VERSION_REDIS_8_8 = 14 };

/* Each setter returns NULL or the text of an error reply. */

static const char *set_port(struct repl_peer *peer, struct bytes value) {
    int64_t port;
    if (!num_parse_int(value, &port) || port < 0 || port > UINT16_MAX)
        return "ERR value is not an integer or out of range";
    peer->port = (int)port;
    return NULL;
}

/* The host appears in INFO and the log, so it must not contain their separators. */
static const char *set_host(struct repl_peer *peer, struct bytes value) {
    if (value.len >= sizeof peer->host)
        return "ERR REPLCONF ip-address provided by replica instance is too long";
    for (size_t i = 0; i < value.len; i++)
        if (!isgraph((unsigned char)value.ptr[i]) || value.ptr[i] == ',')
            return "ERR REPLCONF ip-address must be a host name or an IP address";
    memcpy(peer->host, value.ptr, value.len);
    peer->host[value.len] = '\0';
    return NULL;
}

static const char *set_capability(struct repl_peer *peer, struct bytes value) {
    peer->has_psync2 |= bytes_is_word(value, "psync2");
    if (bytes_is_word(value, "rdb-channel-repl"))
        peer->level = REPL_LEVEL_REDIS_8;
    if (bytes_is_word(value, REPL_LEVEL_CAPABILITY)) {
        peer->level = REPL_LEVEL_BASALT;
        peer->is_identified = true;
    }
    peer->has_eof |= bytes_is_word(value, "eof");
    peer->keeps_data |= bytes_is_word(value, REPL_KEEPS_DATA_CAPABILITY);
    peer->has_moved |= bytes_is_word(value, REPL_MOVED_CAPABILITY);
    return NULL;
}

static const char *set_version(struct repl_peer *peer, struct bytes value) {
    int64_t major;
    if (!num_parse_int(bytes_take_field(&value, '.'), &major) || value.ptr == NULL)
        return "ERR REPLCONF version must have the form major.minor.patch";
    if (major >= VALKEY_FIELD_TTL_MAJOR && peer->level < REPL_LEVEL_VALKEY_9)
        peer->level = REPL_LEVEL_VALKEY_9;
    peer->needs_short_listpacks = major == 9 && bytes_is_word(bytes_take_field(&value, '.'), "1");
    peer->is_identified = true;
    return NULL;
}

static const char *set_flag(bool *flag, struct bytes value) {
    if (!bytes_is_word(value, "0") && !bytes_is_word(value, "1"))
        return "ERR value is out of range, value must between 0 and 1";
    *flag = value.ptr[0] == '1';
    return NULL;
}

static const char *set_filter(struct repl_peer *peer, struct bytes value) {
    if (value.len != 0 && !bytes_is_word(value, "functions"))
        return "ERR Unsupported rdb-filter-only option";
    peer->filter = value.len != 0 ? REPL_FILTER_FUNCTIONS : REPL_FILTER_EMPTY;
    return NULL;
}

bool repl_peer_configure(struct repl_peer *peer, struct bytes option, struct bytes value, struct buf *error) {
    const struct {
        const char *name;
        const char *(*set)(struct repl_peer *peer, struct bytes value);
        bool *flag; /* instead of `set`, for an option that is 0 or 1 */
    } options[] = {
        {"listening-port", .set = set_port},
        {"ip-address", .set = set_host},
        {"capa", .set = set_capability},
        {"version", .set = set_version},
        {"rdb-only", .flag = &peer->is_rdb_only},
        {"rdb-no-compress", .flag = &peer->is_uncompressed},
        {"rdb-no-checksum", .flag = &(bool){false}}, /* the checksum is cheap, so it is sent anyway */
        {"rdb-filter-only", .set = set_filter},
    };
    for (size_t i = 0; i < COUNT_OF(options); i++) {
        if (!bytes_is_word(option, options[i].name))
            continue;
        const char *text = options[i].set ? options[i].set(peer, value) : set_flag(options[i].flag, value);
        if (text != NULL)
            buf_put_bytes(error, bytes_cstr(text));
        return text == NULL;
    }
    buf_printf(error, "ERR Unrecognized REPLCONF option: %.*s", (int)MIN_OF(option.len, QUOTE_MAX),
               option.ptr);
    return false;
}

void repl_peer_copy_host(const char *address, char *host_out, size_t size) {
    const char *colon = strrchr(address, ':');
    int bracket = address[0] == '[';
    snprintf(host_out, size, "%.*s", colon ? (int)(colon - address) - 2 * bracket : 0, address + bracket);
}

static const struct {
    unsigned rdb_version;
    const char *limitation;
} level_facts[REPL_LEVEL_COUNT] = {
    [REPL_LEVEL_REDIS_7] = {RDB_VERSION_COMMON, "this replica cannot receive hash field TTLs, Redis 8 stream "
                                                "features, arrays or newer relayed commands; "
                                                "if it is Redis 7.4 or later, set repl-unidentified-version"},
    [REPL_LEVEL_REDIS_7_4] =
        {RDB_VERSION_FIELD_TTL,
         "Redis 7.4 cannot receive IDMP, XNACK, DELREF, ACKED, arrays or newer relayed commands; if this "
         "replica is newer, set repl-unidentified-version"},
    [REPL_LEVEL_VALKEY_9] =
        {RDB_VERSION_VALKEY,
         "this replica cannot receive Redis 8 stream features (IDMP, XNACK, DELREF, ACKED), arrays or "
         "relayed Redis 8 commands; stop using them, or use a Redis 8.8 replica"},
    [REPL_LEVEL_REDIS_8_0] =
        {RDB_VERSION_FIELD_TTL,
         "Redis 8.0 cannot receive IDMP, XNACK, DELREF, ACKED, arrays or newer relayed "
         "commands; if this replica is newer, set repl-redis8-version or repl-unidentified-version"},
    [REPL_LEVEL_REDIS_8_2] =
        {RDB_VERSION_FIELD_TTL,
         "Redis 8.2 cannot receive IDMP, XNACK, arrays or newer relayed commands; if this "
         "replica is 8.8, set repl-redis8-version or repl-unidentified-version"},
    [REPL_LEVEL_REDIS_8] = {RDB_VERSION_REDIS_8_8,
                            "this replica cannot receive a relayed command that Redis 8.8 lacks"},
    [REPL_LEVEL_REDIS_8_12] = {RDB_VERSION_8_12,
                               "this replica cannot receive a relayed command that Redis 8.12 lacks"},
    [REPL_LEVEL_BASALT] = {RDB_VERSION_REDIS_8_8, "this replica cannot receive the data; upgrade it"},
};

unsigned repl_peer_rdb_version(enum repl_level level) {
    return level_facts[level].rdb_version;
}

unsigned repl_peer_data_version(enum repl_level level) {
    if (level == REPL_LEVEL_VALKEY_9)
        return RDB_VERSION_SHARED;
    return level == REPL_LEVEL_BASALT ? RDB_VERSION_8_12 : repl_peer_rdb_version(level);
}

const char *repl_peer_limitation(enum repl_level level, bool needs_8_12) {
    if (needs_8_12 && !repl_level_can_apply(level, REPL_LEVEL_REDIS_8_12))
        return "new vector and count-min sketch options, BLESS and TTLs of set members need Basalt or Redis "
               "8.12; "
               "upgrade this replica, or set repl-redis8-version if it is Redis 8.12";
    return level_facts[level].limitation;
}
