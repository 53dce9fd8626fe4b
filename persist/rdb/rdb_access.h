/* rdb_access.h: the eviction state of a key (core/keyspace/evict.h) in an RDB file.
 *
 * LRU policies store the idle time and LFU policies the counter, as in Redis. allkeys-auto stores both fields: the age
 * in ticks as the idle time, and the uses, added to the counter of a new key, as the frequency. Redis and the other
 * policies read the field that they know, which puts the keys in a sensible order. Thread: the engine's. */
#pragma once

#include "core/exec/exec.h"
#include "core/rdb/rdb_file_writer.h"

/* Returns the idle time, the frequency and the marks to save for the entry under these eviction rules. */
struct rdb_access rdb_access_of(const struct evict_rules *rules, const struct entry *e, uint32_t skip_mark);

/* Sets the state of a loaded entry, from as much of `access` as its database's policy can use. */
void rdb_access_apply(const struct evict_rules *rules, struct entry *e, struct rdb_access access);
