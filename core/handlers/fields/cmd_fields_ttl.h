/* cmd_fields_ttl.h: helpers shared by the commands that handle the TTLs of hash fields and set members.
 *
 * For a set command, read MEMBERS for FIELDS, and SEXPIRE for HEXPIRE. */
#pragma once

#include "core/handlers/fields/cmd_fields.h"

/* Parses FIELDS numfields field [field ...] from argv[at] to the end. Returns false after replying with an error. */
bool cmd_fields_parse(struct exec *x, int at, struct value_elements *fields_out) ATTR_MUST_USE;

enum {
    CMD_FIELDS_FNX = OPT_OWN,
    CMD_FIELDS_FXX = OPT_OWN << 1,
    CMD_FIELDS_MNX = OPT_OWN << 2,
    CMD_FIELDS_MXX = OPT_OWN << 3,
};

struct cmd_fields_grammar {
    int first;          /* argv index at which options begin */
    uint32_t allowed;   /* OPT_* and CMD_FIELDS_* bits */
    int args_per_field; /* 1, or 2 with values */
};

struct cmd_fields_args {
    uint32_t seen;     /* option bits */
    int64_t expire_ms; /* unix time of EX, PX, EXAT or PXAT; else HASH_NO_EXPIRE */
    struct value_elements fields;
};

/* Parses HSETEX, HGETEX, SADDEX or the HEXPIRE family. As in Redis 8.8, options may come before or after the FIELDS
 * block. Returns false after replying with an error. */
bool cmd_fields_args_parse(struct exec *x, const struct cmd_fields_grammar *grammar,
                           struct cmd_fields_args *args_out) ATTR_MUST_USE;

/* Parses argv[i] as the value of option `bit` (OPT_EX, OPT_PX, OPT_EXAT or OPT_PXAT) into Unix milliseconds. Returns
 * false after replying with an error. */
bool cmd_fields_parse_time(struct exec *x, int i, uint32_t bit, int64_t *expire_ms_out) ATTR_MUST_USE;

/* Sets or removes the TTL of several fields of an open hash, with one effect and its events:
 *   cmd_fields_ttl_update_begin(&update, &kv, expire_ms, condition, fields);
 *   for each index: if (cmd_fields_batch_find(&update.batch, index, &item))
 *       cmd_fields_ttl_update_field(&update, &item);
 *   cmd_fields_ttl_update_end(&update); */
struct cmd_fields_ttl_update {
    int64_t expire_ms;
    uint32_t condition;
    bool is_past; /* expire_ms has passed, so the fields are deleted */
    const struct field_change *change;
    struct field_event changed;
    size_t count_at; /* index of numfields in effect.argv */
    struct cmd_fields_effect effect;
    struct cmd_fields_batch batch;
};

/* Per-field result. The values are HEXPIRE's reply codes. */
enum cmd_fields_ttl_result {
    CMD_FIELDS_NO_FIELD = -2,
    CMD_FIELDS_NOT_MET = 0, /* condition not met, or no TTL to remove */
    CMD_FIELDS_TTL_UPDATED = 1,
    CMD_FIELDS_DELETED = 2,
};

/* The hash must exist. `expire_ms` is a Unix time, or HASH_NO_EXPIRE to remove TTLs. `condition` is OPT_NX, OPT_XX,
 * OPT_GT, OPT_LT or 0. */
void cmd_fields_ttl_update_begin(struct cmd_fields_ttl_update *update, struct key_view *kv, int64_t expire_ms,
                                 uint32_t condition, struct value_elements fields);

/* Updates the field that was just found. */
enum cmd_fields_ttl_result cmd_fields_ttl_update_field(struct cmd_fields_ttl_update *update,
                                                       const struct hash_item *item);

/* Emits the effect and events, and deletes the key if the hash is empty. */
void cmd_fields_ttl_update_end(struct cmd_fields_ttl_update *update);
