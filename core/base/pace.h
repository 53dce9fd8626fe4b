/* pace.h: lets a long computation that cannot return midway, such as decoding one huge value, give its caller a turn
 * every few dozen microseconds. Owner: one thread. Every function accepts a NULL pace. */
#pragma once

#include "core/base/attr.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

enum {
    PACE_STEP_WORK = 32,        /* a step of any size costs about as much as copying this many bytes */
    PACE_TURN_WORK = 16 << 10,  /* between two turns */
    PACE_COPY_BYTES = 64 << 10, /* a larger copy is made in pieces */
};

struct pace {
    /* Must not touch what the computation uses. Returns false to ask it to give up. */
    bool (*on_turn)(struct pace *pace);
    uint64_t input_bytes; /* consumed of the current item; reset by whoever begins or restarts one */
    size_t work;          /* private */
};

/* Records a step that handles `bytes` bytes, of which `input_bytes` are progress. False: give up if possible. */
static inline bool pace_step(struct pace *pace, size_t bytes, size_t input_bytes) {
    if (LIKELY(pace == NULL))
        return true;
    pace->input_bytes += input_bytes;
    pace->work += bytes + PACE_STEP_WORK;
    if (LIKELY(pace->work < PACE_TURN_WORK))
        return true;
    pace->work = 0;
    return pace->on_turn(pace);
}

/* memcpy in steps; always completes. With `is_input` the bytes count as progress. */
static inline void pace_copy(struct pace *pace, void *to, const void *from, size_t len, bool is_input) {
    for (size_t at = 0, piece; at < len; at += piece) {
        piece = len - at < PACE_COPY_BYTES ? len - at : PACE_COPY_BYTES;
        memcpy((char *)to + at, (const char *)from + at, piece);
        (void)pace_step(pace, piece, is_input ? piece : 0);
    }
}
