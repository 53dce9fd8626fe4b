/* replica_unapplied.c: keeps and shortens a replica's unapplied writes. replica_unapplied.h explains them.
 *
 * A completed full sync discards them, and a flush on a writable replica those of its databases. A clean stop saves
 * them with the AOF or the final snapshot, and a crash keeps them only with the AOF. The exports leave them out. A
 * start ignores them if the AOF may lack earlier writes: in a copy of live files, after --cut-aof, or after a
 * repair. After a partial resync on shard streams, what is read ahead counts only once the missed writes are
 * applied. min-replicas-to-ack does not depend on any of this, because none of them has been acknowledged.
 *
 * After a crash, readers see them only once the replica is promoted or has received them again. An export includes them
 * after the server has been started as a primary. */
#include "shards/replication/replica/replica_unapplied.h"

#include "cluster/replication/repl_stream.h"

struct bytes replica_unapplied_view(const struct replica_unapplied *unapplied) {
    return bytes_after(buf_bytes(&unapplied->commands), unapplied->start);
}

void replica_unapplied_take(struct replica_unapplied *unapplied, struct buf *commands, int64_t offset) {
    repl_stream_subtract(&unapplied->commands, &unapplied->start, buf_bytes(commands));
    buf_put_bytes(commands, replica_unapplied_view(unapplied));
    replica_unapplied_clear(unapplied);
    *unapplied = (struct replica_unapplied){.commands = *commands, .offset = offset};
    buf_init(commands);
}

void replica_unapplied_clear(struct replica_unapplied *unapplied) {
    buf_deinit(&unapplied->commands);
    unapplied->start = 0;
}

/* A partial resync brings the writes again, among others. The primary may die before it has brought them all. */
void replica_unapplied__subtract(struct replica_unapplied *unapplied, struct repl_backlog *backlog,
                                 const struct engine *engine, enum repl_names_peer writer) {
    if (LIKELY(replica_unapplied_is_empty(unapplied)) || unapplied->offset == backlog->end)
        return;
    struct buf applied = {0};
    (void)repl_backlog_read(backlog, unapplied->offset, SIZE_MAX, &applied);
    repl_stream_translate(engine, writer, &applied, 0);
    repl_stream_subtract(&unapplied->commands, &unapplied->start, buf_bytes(&applied));
    unapplied->offset = backlog->end;
    buf_deinit(&applied);
}

void replica_unapplied_remove_db(struct replica_unapplied *unapplied, int db) {
    if (replica_unapplied_is_empty(unapplied))
        return;
    buf_consume(&unapplied->commands, unapplied->start);
    unapplied->start = 0;
    repl_stream_remove_db(&unapplied->commands, db);
}
