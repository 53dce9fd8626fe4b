/* keyspace_slots.h: the keys of one hash slot, in time proportional to their number.
 *
 * The keyspace must have been created with has_slot_index; NULL counts as an empty one. Expired keys are included.
 * Thread: the owning shard. */
#pragma once

#include "core/keyspace/keyspace.h"

/* O(1). */
size_t keyspace_slot_count(const struct keyspace *ks, unsigned slot);

/* The slot's share of keyspace_bytes; 0 without has_slot_bytes. O(1). */
size_t keyspace_slot_bytes(const struct keyspace *ks, unsigned slot);

/* keyspace_scan for one slot: visits about `count` (at least 1) entries, exactly those whose keyspace_position is in
 * [position, result). `position` is 0 or an earlier result. */
uint64_t keyspace_slot_scan(const struct keyspace *ks, unsigned slot, uint64_t position, size_t count,
                            struct keyspace_visitor visitor);

/* keyspace_slot_scan from position 0, for callers that delete the visited keys and call again: the emptied range is
 * not searched twice. */
void keyspace_slot_list(struct keyspace *ks, unsigned slot, size_t count, struct keyspace_visitor visitor);

/* Deletes about `count` (at least 1) keys of the slot as keyspace_delete does, passing each to the visitor first unless
 * its callback is NULL. Returns true if the slot is now empty. */
bool keyspace_slot_drop(struct keyspace *ks, unsigned slot, size_t count, struct keyspace_visitor visitor);
