/* repl_level.h: the kinds of replicas, ordered by the commands that they can apply. */
#pragma once

/* Each level understands the commands that Basalt produces for the lower ones. */
enum repl_level {
    REPL_LEVEL_REDIS_7,
    REPL_LEVEL_REDIS_7_4,  /* adds hash field TTLs */
    REPL_LEVEL_VALKEY_9,   /* adds HSETEX, and has its own RDB format for field TTLs */
    REPL_LEVEL_REDIS_8_0,  /* the commands of Valkey 9, with Redis's RDB format */
    REPL_LEVEL_REDIS_8_2,  /* adds XDELEX, XACKDEL, DELREF and ACKED */
    REPL_LEVEL_REDIS_8,    /* 8.8: adds IDMP, XNACK and arrays */
    REPL_LEVEL_REDIS_8_12, /* adds BLESS and TTLs of set members */
    REPL_LEVEL_BASALT, /* adds all module types, what only Valkey sends, and the original names of renamed commands */
    REPL_LEVEL_COUNT,
};

/* The capability by which a replica or the destination of a slot migration gets REPL_LEVEL_BASALT. */
#define REPL_LEVEL_CAPABILITY "basalt-0.2"

static inline bool repl_level_is_basalt(enum repl_level level) {
    return level == REPL_LEVEL_BASALT;
}

/* The levels that cannot apply a command of the level `needed`, as bits 1 << enum repl_level. */
static inline unsigned repl_level_excluded_by(enum repl_level needed) {
    return (1u << needed) - 1;
}

static inline bool repl_level_can_apply(enum repl_level level, enum repl_level needed) {
    return level >= needed;
}
