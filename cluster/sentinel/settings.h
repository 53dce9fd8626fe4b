/* settings.h: the options of SENTINEL SET, CONFIG and DEBUG, which the configuration file shares. */
#pragma once

#include "cluster/sentinel/state.h"

enum sentinel_scope {
    SETTINGS_GROUP,  /* SENTINEL SET; the owner is a struct sentinel_group */
    SETTINGS_GLOBAL, /* SENTINEL CONFIG; the owner is the struct sentinel */
    SETTINGS_TIMING, /* SENTINEL DEBUG; the owner is the struct sentinel */
};

enum sentinel_setting_kind {
    /* Stored as int64_t. */
    SETTING_NUMBER,
    SETTING_WORD,
    /* Stored as a string; the empty value unsets it. */
    SETTING_TEXT,
    SETTING_HOST,
    SETTING_SCRIPT,
};

enum sentinel_setting_flag {
    SETTING_SECRET = 1,     /* masked in events */
    SETTING_RECONNECTS = 2, /* takes effect on new connections */
    SETTING_FILE_ONLY = 4,
    SETTING_COMMAND_ONLY = 8, /* has no `sentinel` line of its own */
    SETTING_STATE = 16,       /* not an option, and always saved */
};

struct sentinel_setting {
    const char *name;
    size_t offset; /* in the owner */
    enum sentinel_setting_kind kind;
    unsigned flags;
    int64_t initial, min, max;
    const char *const *words; /* SETTING_WORD: the names of the values 0 to max */
};

/* The scope's rows, ended by one without a name. */
const struct sentinel_setting *sentinel_settings(enum sentinel_scope scope);

/* The row with this name, in any case. NULL if there is none or it has one of the excluded flags. */
const struct sentinel_setting *sentinel_setting_find(enum sentinel_scope scope, struct bytes name,
                                                     unsigned excluded);

/* Sets the scope's options to their defaults, and frees their strings. */
void sentinel_settings_reset(enum sentinel_scope scope, void *owner);

bool sentinel_setting_is_valid(const struct sentinel *s, const struct sentinel_setting *row,
                               struct bytes value);

/* Copies a valid value into the owner. */
void sentinel_setting_put(const struct sentinel_setting *row, void *owner, struct bytes value);

/* The value as text. It points into the owner or into `scratch`, which has NUM_INT_TEXT_MAX bytes. */
struct bytes sentinel_setting_get(const struct sentinel_setting *row, const void *owner, char *scratch);
bool sentinel_setting_is_default(const struct sentinel_setting *row, const void *owner);

/* True if the text can be a name, a password or a path. */
bool sentinel_is_storable(struct bytes text);

/* rename-command. The names must be storable; renaming a command to itself removes its entry. False: it is full. */
bool sentinel_rename_put(struct sentinel_group *group, struct bytes from, struct bytes to);
