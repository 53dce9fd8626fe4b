/* lend_key.h: takes a key out of its table for another shard, and puts it back.
 *
 * Both ways of lending come here: that of a transaction which knows its keys (txn_lend.h), and a loan (loan.h). The
 * caller holds the baton of the key's owner, and the key's lock. */
#pragma once

#include "core/exec/lent.h"
#include "shards/runtime/request.h"

struct effect_reservation;
struct shard;

/* Moves the key's entry to key->entry. An expired key stays in its table if the request only reads. If it may write,
 * the key is deleted at `reservation`, or is lent as it is if that is NULL, as for a loan. Returns the bytes that the
 * entry adds to eviction.lent_bytes. */
size_t lend_key_take(struct shard *shard, const struct request *request, struct lent_key *key,
                     struct effect_reservation *reservation);

/* True if the budget had no room for the value of a key that has just been lent, and getting it may have to wait. */
bool lend_key_lacks_room(const struct lent_key *key);

/* True if a cold key has been lent without its value, because no command was known to need that. */
bool lend_key_lacks_value(const struct lent_key *key);

/* Puts key->entry into the table, unless the key has been deleted. `may_be_changed`: the request may have written
 * it. */
void lend_key_return(struct shard *shard, const struct request *request, struct lent_key *key,
                     bool may_be_changed);
