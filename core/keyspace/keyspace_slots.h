/* keyspace_slots.h: the keys of one hash slot, in time proportional to their number.
 *
 * The keyspace must have been created with has_slot_index; NULL counts as an empty one. Expired keys are included.
 * Thread: the owning shard. */
#pragma once

#include "core/keyspace/keyspace.h"

/* The number of keys in the slot. O(1). */
size_t keyspace_slot_count(const struct keyspace *ks, unsigned slot);

struct slot_set;

/* True if no other slot than these has a key. */
bool keyspace_slots_are_within(const struct keyspace *ks, const struct slot_set *slots);

/* The slot's share of keyspace_bytes; 0 without has_slot_bytes. O(1). */
size_t keyspace_slot_bytes(const struct keyspace *ks, unsigned slot);

/* Like keyspace_scan, for the keys of one slot. Visits about `count` entries, which must be at least 1: exactly those
 * whose keyspace_position is in [position, result). `position` is 0 or an earlier result. */
uint64_t keyspace_slot_scan(const struct keyspace *ks, unsigned slot, uint64_t position, size_t count,
                            struct keyspace_visitor visitor);

/* Visits about `count` keys from the start of the slot. It is meant for callers that delete the visited keys and call
 * again, because it does not search the emptied range a second time. */
void keyspace_slot_list(struct keyspace *ks, unsigned slot, size_t count, struct keyspace_visitor visitor);

/* Deletes about `count` (at least 1) keys of the slot as keyspace_delete does, passing each to the visitor first unless
 * its callback is NULL. Returns true if the slot is now empty. */
bool keyspace_slot_drop(struct keyspace *ks, unsigned slot, size_t count, struct keyspace_visitor visitor);
