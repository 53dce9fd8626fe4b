/* recorded.c: reads the lines of recorded.h. */
#include "test/history/recorded.h"

#include "test/history/check.h"

#include <stdlib.h>

enum { TXNS_MAX = 8192, LINE_BYTES = 512 };

/* -1 if there is no number from 0 to `max`. */
static int64_t next_number(char **at, int64_t max) {
    const char *start = *at;
    int64_t value = strtoll(start, at, 10);
    return *at == start || value < 0 || value > max ? -1 : value;
}

static bool parse_txn(char *at, int index, struct txn *txn) {
    txn->conn = (int)next_number(&at, INT32_MAX);
    txn->sent_ns = next_number(&at, INT64_MAX);
    txn->replied_ns = next_number(&at, INT64_MAX);
    txn->reads = (int)next_number(&at, CHECK_READS_MAX);
    bool is_valid = txn->conn > 0 && txn->sent_ns >= 0 && txn->replied_ns >= 0 && txn->reads >= 0;
    for (int i = 0; i < txn->reads; i++) {
        txn->read[i].key = (int)next_number(&at, CHECK_KEYS_MAX - 1);
        txn->read[i].value = (int)next_number(&at, TXNS_MAX);
        is_valid &= txn->read[i].key >= 0;
    }
    txn->writes = (int)next_number(&at, CHECK_PART_MAX);
    for (int i = 0; i < txn->writes; i++) {
        txn->write[i] = (struct access){(int)next_number(&at, CHECK_KEYS_MAX - 1), index};
        is_valid &= txn->write[i].key >= 0;
    }
    return is_valid && txn->writes >= 0;
}

int recorded_check(FILE *in, FILE *why) {
    struct txn *txns = calloc(TXNS_MAX, sizeof *txns);
    char line[LINE_BYTES];
    int count = 1, status = 0;
    for (; status == 0 && fgets(line, sizeof line, in); count++) {
        if (count == TXNS_MAX || !parse_txn(line, count, &txns[count])) {
            fprintf(why, "line %d is malformed, or one too many\n", count);
            status = 2;
        }
    }
    if (status == 0 && !check_history(txns, count, why))
        status = 1;
    free(txns);
    return status;
}
