/* check.h: checks a register history for strict serializability, including pipeline order.
 *
 * A transaction writes its own index, so values are unique. Transaction 0 is the empty database: it wrote 0 to every
 * key. */
#pragma once

#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

enum { CHECK_KEYS_MAX = 32, CHECK_PART_MAX = 4, CHECK_READS_MAX = 8 };

/* A read or write of one key. */
struct access {
    int key;
    int value; /* number of the writing transaction */
};

struct txn {
    int conn;           /* 1-based; 0 is the recovered state (recovery_check.h) */
    bool is_on_replica; /* may miss writes that were answered before it, unless another such read saw them */
    int64_t sent_ns, replied_ns;
    int reads, writes;
    struct access read[CHECK_READS_MAX];
    struct access write[CHECK_PART_MAX];
};

/* Checks txns[1..count-1], which lists each connection's transactions in send order. On an anomaly, describes it in
 * `why` and returns false. Each pass is O(count^3 / 64); intended for about 1000 transactions. */
bool check_history(const struct txn *txns, int count, FILE *why);
