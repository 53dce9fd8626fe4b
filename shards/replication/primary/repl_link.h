/* repl_link.h: the messages between a replica's session on shard 0 and its connection, which may be on any shard. */
#pragma once

struct conn;
struct repl_session;
struct shard;

/* On shard 0: takes session->out to the connection, or closes it if the session is dropped. */
void repl_link__send(struct shard *shard, struct repl_session *session);

/* On any shard's own thread: reports the progress of its replica connections. */
void repl_link_run(struct shard *shard);

/* The connection is about to be freed. The caller holds the baton. */
void repl_link_conn_gone(struct conn *conn);
