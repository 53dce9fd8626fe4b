/* oom_score.h: sets the process's priority for the kernel's OOM killer. */
#pragma once

#include "core/config/config.h"

struct logger;

struct oom_score {
    int base;        /* the original oom_score_adj */
    bool is_changed; /* if set, `oom-score-adj no` restores `base` */
};

/* Applies oom-score-adj and the first (primary) value of oom-score-adj-values. Logs the error and returns false if
 * the kernel refuses. */
bool oom_score_apply(struct oom_score *score, const struct config *config, const struct logger *logger);
