/* repl_sync.h: the primary's side of a full sync. repl_sync.c explains it. Thread: shard 0's own. */
#pragma once

struct repl_session;
struct server;
struct shard;

/* True if a snapshot may start now at the marker of a round. */
bool repl_sync__can_start(const struct server *server);

/* Starts a full sync if a replica waits for one and no other snapshot is running. While `is_applying` (see struct
 * repl_primary_facts), it only asks the link to this server's primary to pause. */
void repl_sync__start(struct shard *shard, bool is_applying);

/* Passes a streamed snapshot, if there is one, to its sessions. */
void repl_sync_stream(struct shard *shard);

/* Unless the snapshot is streamed, starts reading the next piece of its file into session->out. */
void repl_sync__read(struct shard *shard, struct repl_session *session);

/* The replica has closed its connection. Delays the next full sync if it may have rejected this one. */
void repl_sync__note_closed(struct shard *shard, const struct repl_session *session);

/* Frees a dropped session, as soon as no read refers to it. */
void repl_sync__free_session(struct shard *shard, struct repl_session *session);

/* True from the start of a full sync until its place in the stream is known. */
bool repl_sync__awaits_offset(const struct server *server);
