/* costs.h: what each step costs on a modelled core, in picoseconds.
 *
 * The kernel's prices were measured on a virtual machine with two cores, with basalt-ceiling and small programs.
 * COST_ACCESS is fitted to one pipelined shard. `model.py calibrate` compares the model with one and two real cores.
 *
 * On that machine, the modelled CPU time per SET is 0.8 to 1.1 times the timed one, on one and two shards. Some
 * machines of docs/PERF.md take about twice as long. */
#pragma once

#include <stdint.h>

#define NS INT64_C(1000)
#define US (1000 * NS)

/* The CPU. COST_ACCESS is fitted: it also pays for the instructions between accesses and for capacity misses. */
#define COST_ACCESS INT64_C(360)
#define COST_ATOMIC (6 * NS) /* a read-modify-write or a fence on top of any transfer */
#define COST_PAUSE  (40 * NS)
#define COST_CLOCK  (10 * NS)

/* An instruction of Lua's virtual machine, whose library is not instrumented. It is fitted to a short script, so it
 * also pays for the library's side of each redis.call. */
#define COST_LUA_INSTRUCTION (90 * NS)

/* The kernel. */
#define COST_ENTER        (300 * NS)
#define COST_YIELD        (500 * NS)
#define COST_RECEIVE      (900 * NS)
#define COST_RECEIVE_BYTE INT64_C(120)
#define COST_SEND         (4600 * NS)
#define COST_SEND_BYTE    INT64_C(200)
#define COST_WAKE         (3500 * NS) /* in the waker, if the target sleeps */
#define COST_WAKE_AWAKE   (700 * NS)  /* if it does not */
#define COST_WOKEN        (7 * US)    /* in the sleeper */
#define COST_WRITE        (900 * NS)  /* to the page cache */
#define COST_WRITE_BYTE   INT64_C(600)

/* Delays that occupy no core. */
#define DELAY_ROUND_TRIP (50 * US) /* from a reply to the client's next request; varies by a fifth */
#define DELAY_FILE_OP    (1000 * US)
