/* acceptor_file.h: what an acceptor keeps through a restart, and the text of its state file. Pure functions.
 *
 *   RECORD                      as acceptor_record_put writes it
 *   POSITION                    the host's description of the data, after a clean stop; otherwise an empty line
 *   GROUP ID PROMISED UPSTREAM  `previous` and `upstream`
 *   INCARNATION
 *   CHECKSUM                    the CRC-64 of the lines above; the host may append a line of its own */
#pragma once

#include "cluster/acceptor/acceptor_record.h"

/* A node's standing in one group. */
struct acceptor_identity {
    uint64_t group, id, promised;
};

/* All zeros: the node has no file. */
struct acceptor_file {
    struct acceptor_record record;
    struct acceptor_identity previous; /* in the group that it has left last */
    uint64_t upstream;                 /* acceptor_facts.upstream when it last followed or led its group */
    uint64_t incarnation;              /* set by the host: counts its starts without a valid checkpoint */
};

/* `position` must not contain a newline. */
void acceptor_file_put(const struct acceptor_file *file, struct bytes position, struct buf *text);

/* `position_out` points into `text`. Failure writes all zeros. */
bool acceptor_file_parse(struct bytes text, struct acceptor_file *file_out, struct bytes *position_out);
