/* repl_link.h: the messages between a replica's session on shard 0 and its connection, which may be on any shard. */
#pragma once

struct conn;
struct repl_session;
struct shard;

/* On shard 0: takes session->out to the connection, or closes it if the session is dropped. */
void repl_link__send(struct shard *shard, struct repl_session *session);

/* On any shard's own thread: reports the progress of its replica connections. */
void repl_link_run(struct shard *shard);

/* See replication_count_links and replication_conn_gone. */
unsigned repl_link_count(const struct shard *shard);
void repl_link_conn_gone(struct conn *conn);
