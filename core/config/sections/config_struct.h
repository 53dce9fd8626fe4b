/* config_struct.h: struct config and the types of its fields, which all sections share. See core/config/config.h. */
#pragma once

#include "core/base/bytes.h"

#include <stddef.h>
#include <stdint.h>

/* ---- the enums that other modules share */

/* clang-format off */
#define CONFIG_ENUM(type) enum type {
#define CONFIG_WORD(enumerator, word) enumerator,
#define CONFIG_ENUM_END };
#include "core/config/config_rows_begin.def"
#include "core/config/config_enum.def"
#include "core/config/config_rows_end.def"
/* clang-format on */

/* ---- field types of the special rows */

/* A list of strings, e.g. the bind addresses. */
struct config_list {
    char **items;
    size_t count;
};

/* The lines of a repeatable directive, each as the list of its arguments. All zero is empty. */
struct config_lines {
    struct config_list *items;
    size_t count;
};

/* A list of IP networks (config_subnets.h). */
struct config_subnets {
    char *text; /* as it was given; NULL: empty */
    struct ip_subnet *items;
    size_t count;
};

/* A binary-safe string. */
struct config_secret {
    char *ptr; /* NULL: empty */
    size_t len;
};

/* Save a snapshot when `changes` keys changed within `seconds`. */
struct config_save_point {
    int64_t seconds;
    int changes;
};

struct config_save {
    struct config_save_point *points;
    size_t count;
};

/* One line of db-maxmemory. */
struct config_db_limit {
    int db;
    int policy;     /* enum maxmemory_policy */
    uint64_t bytes; /* not 0 */
};

enum { CONFIG_DB_LIMIT_END = 1024 }; /* only databases with a lower number can have a limit */

struct config_db_limits {
    struct config_db_limit *items; /* in ascending order of `db` */
    size_t count;
};

/* Client classes of client-output-buffer-limit. */
enum config_client_class {
    CONFIG_CLASS_NORMAL,
    CONFIG_CLASS_REPLICA,
    CONFIG_CLASS_PUBSUB,
    CONFIG_CLASS_COUNT
};

struct config_output_limit {
    uint64_t hard_bytes; /* 0 is no limit */
    uint64_t soft_bytes; /* 0 is no limit */
    int64_t soft_seconds;
};

struct config_output_limits {
    struct config_output_limit of[CONFIG_CLASS_COUNT];
};

struct config_oom_values {
    int of[3]; /* primary, replica, background child */
};

struct config_percentiles {
    double *values;
    size_t count;
};

/* repl-compression, which is a word in Valkey and a number in Redis. */
struct config_repl_compression {
    const char *word; /* static; NULL: the value is `level` */
    bool accepts_lz4, accepts_zstd;
    int level; /* 0: none */
};

/* Bits of notify_keyspace_events, with their letters. */
enum config_notify {
    CONFIG_NOTIFY_KEYSPACE = 1 << 0,           /* K */
    CONFIG_NOTIFY_KEYEVENT = 1 << 1,           /* E */
    CONFIG_NOTIFY_GENERIC = 1 << 2,            /* g */
    CONFIG_NOTIFY_STRING = 1 << 3,             /* $ */
    CONFIG_NOTIFY_LIST = 1 << 4,               /* l */
    CONFIG_NOTIFY_SET = 1 << 5,                /* s */
    CONFIG_NOTIFY_HASH = 1 << 6,               /* h */
    CONFIG_NOTIFY_ZSET = 1 << 7,               /* z */
    CONFIG_NOTIFY_EXPIRED = 1 << 8,            /* x */
    CONFIG_NOTIFY_EVICTED = 1 << 9,            /* e */
    CONFIG_NOTIFY_STREAM = 1 << 10,            /* t */
    CONFIG_NOTIFY_KEY_MISS = 1 << 11,          /* m, not part of A */
    CONFIG_NOTIFY_ARRAY = 1 << 12,             /* a */
    CONFIG_NOTIFY_MODULE = 1 << 13,            /* d */
    CONFIG_NOTIFY_NEW = 1 << 14,               /* n, not part of A */
    CONFIG_NOTIFY_OVERWRITTEN = 1 << 16,       /* o, not part of A */
    CONFIG_NOTIFY_TYPE_CHANGED = 1 << 17,      /* c, not part of A */
    CONFIG_NOTIFY_SUBKEYSPACE = 1 << 18,       /* S */
    CONFIG_NOTIFY_SUBKEYEVENT = 1 << 19,       /* T */
    CONFIG_NOTIFY_SUBKEYSPACE_ITEM = 1 << 20,  /* I */
    CONFIG_NOTIFY_SUBKEYSPACE_EVENT = 1 << 21, /* V */
    CONFIG_NOTIFY_SUBKEY_CHANNELS = CONFIG_NOTIFY_SUBKEYSPACE | CONFIG_NOTIFY_SUBKEYEVENT |
                                    CONFIG_NOTIFY_SUBKEYSPACE_ITEM | CONFIG_NOTIFY_SUBKEYSPACE_EVENT,
    /* The classes that the letter A stands for. */
    CONFIG_NOTIFY_ALL = CONFIG_NOTIFY_GENERIC | CONFIG_NOTIFY_STRING | CONFIG_NOTIFY_LIST |
                        CONFIG_NOTIFY_SET | CONFIG_NOTIFY_HASH | CONFIG_NOTIFY_ZSET | CONFIG_NOTIFY_EXPIRED |
                        CONFIG_NOTIFY_EVICTED | CONFIG_NOTIFY_STREAM | CONFIG_NOTIFY_MODULE |
                        CONFIG_NOTIFY_ARRAY,
};

/* Bits of shutdown_on_sigint and shutdown_on_sigterm; 0 is "default". */
enum config_shutdown {
    CONFIG_SHUTDOWN_SAVE = 1,
    CONFIG_SHUTDOWN_NOSAVE = 2,
    CONFIG_SHUTDOWN_NOW = 4,
    CONFIG_SHUTDOWN_FORCE = 8,
    CONFIG_SHUTDOWN_SAFE = 16,
    CONFIG_SHUTDOWN_FAILOVER = 32,
};

/* Bits of cluster_slot_stats_enabled. */
enum config_slot_stats {
    CONFIG_SLOT_STATS_CPU = 1,
    CONFIG_SLOT_STATS_NET = 2,
    CONFIG_SLOT_STATS_MEM = 4,
};

/* rename-command FROM TO; an empty `to` removes the command. */
struct config_rename {
    char *from;
    char *to;
};

/* ---- the configuration */

/* Joins a prefix, the value of CONFIG_SECTION and a suffix, for config_section.def. */
#define CONFIG__NAME(prefix, suffix)            CONFIG__EXPAND(prefix, CONFIG_SECTION, suffix)
#define CONFIG__EXPAND(prefix, section, suffix) CONFIG__JOIN(prefix, section, suffix)
#define CONFIG__JOIN(prefix, section, suffix)   prefix##section##suffix

#define CONFIG__BLOCK(section, bytes) alignas(8) unsigned char block_##section[bytes];

struct config {
    /* The struct of each section and data type lies in a block with room to spare. A new directive therefore changes
     * neither this header nor the files that read other sections. */
    CONFIG__BLOCK(basalt, 256)
    CONFIG__BLOCK(network, 256)
    CONFIG__BLOCK(process, 512)
    CONFIG__BLOCK(security, 256)
    CONFIG__BLOCK(clients, 256)
    CONFIG__BLOCK(memory, 256)
    CONFIG__BLOCK(compression, 64)
    CONFIG__BLOCK(flash, 128)
    CONFIG__BLOCK(encodings, 256)
    CONFIG__BLOCK(search, 768)
    CONFIG__BLOCK(snapshots, 256)
    CONFIG__BLOCK(aof, 256)
    CONFIG__BLOCK(monitoring, 256)
    CONFIG__BLOCK(testing, 256)
    CONFIG__BLOCK(scripts, 256)
    CONFIG__BLOCK(replication, 512)
    CONFIG__BLOCK(cluster, 512)
    CONFIG__BLOCK(tls, 384)
    CONFIG__BLOCK(compat, 384)
#define TYPE(id, prefix, ...)        CONFIG__BLOCK(prefix, 128)
#define MODULE_TYPE(id, prefix, ...) CONFIG__BLOCK(prefix, 128)
#include "core/types/types.def"

    /* Startup-only directives, which CONFIG GET does not list. */
    struct config_rename *renames;
    size_t rename_count;
    /* The `user NAME RULE...` and `role NAME RULE...` lines, each with its first word. They are here only while the
     * server starts or rewrites its file, and config_copy leaves them out. */
    struct config_lines acl_lines;
    /* The `sentinel` lines, which cluster/sentinel interprets. config_copy leaves them out. */
    struct config_lines sentinel_lines;
    bool is_sentinel; /* started with --sentinel, or under a name that ends in -sentinel */
    bool says_no_one; /* `replicaof` is empty because it was set so, and not by default */

    /* For config_find_external. Each may be empty, and config_copy leaves them out. */
    struct config_lines pipes; /* the path and text of each file that has been loaded but is not regular */
    char *start_dir; /* the directory that relative `include` paths start from, with a final slash */
    char *overrides; /* the lines of the standard input and the command line */

    /* What loading has found out. Either may be NULL, and config_copy leaves them out. */
    char *default_user_place; /* where `user default` is declared, as FILE:LINE or "command line" */
    char *doubts;             /* a warning for each line that was accepted but looks mistyped */

    char *config_file;  /* absolute path of the configuration file, or NULL */
    bool save_is_given; /* a `save` line has replaced the default, so further ones append */
};
