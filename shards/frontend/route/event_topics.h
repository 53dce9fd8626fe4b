/* event_topics.h: finds the commands that change who gets keyspace events.
 *
 * A subscriber gets all events of another client's short pipeline, transaction or script, or none. But those events
 * reach its shard one by one, and from several owners. So a command that subscribes to an *event topic*
 * (subscriber_index_is_event_topic), or leaves one, runs while no such event is under way (solo_postpone_change).
 * Published messages need none of this, because those of a pipeline reach a shard in one batch.
 *
 * Only on the own thread of the connection's shard. */
#pragma once

struct conn;
struct conn_request;
struct shard;

/* False while events are off, and with a single shard. For the baton holder. */
bool event_topics_matter(const struct shard *shard);

/* True if the connection's next command, which may be EXEC or RESET, may subscribe to an event topic or leave one. */
bool event_topics_may_change(const struct shard *shard, const struct conn *conn,
                             const struct conn_request *parsed);
