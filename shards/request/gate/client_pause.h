/* client_pause.h: the reasons for which each shard closes the gate by itself: CLIENT PAUSE, the holds of
 * transactions, and solos.
 *
 * A *hold* is like CLIENT PAUSE ALL, but internal and brief: a global transaction holds back all clients while it
 * changes the rules of admission (txn_global.h).
 *
 * Each shard has its own copy of this state, updated by message. A postponed command stays in its connection's input
 * buffer, and the connection waits on a list (conn_suspend.h). Replies to earlier commands are still sent. Expiry and
 * eviction stop during a pause, so the data set does not change.
 *
 * The caller holds the shard's baton. */
#pragma once

#include <stdint.h>

struct shard;

/* Starts a pause until `until_ms` of the monotonic clock. If one is active, the new mode and the later end time apply,
 * and postponed commands are checked again. */
void client_pause_begin(struct shard *shard, int64_t until_ms, bool is_for_all);

/* Ends the pause, if any. */
void client_pause_end(struct shard *shard);

/* Ends the pause if it has expired. Called once per event loop iteration. */
void client_pause_check(struct shard *shard);

/* True while client_pause_check waits for a time. */
bool client_pause_has_deadline(const struct shard *shard);

/* When the pause ends, on the monotonic clock; 0 if there is none. For reports. */
int64_t client_pause_until_ms(const struct shard *shard);

/* Between these calls the shard admits no command and starts no retry, so that a transaction can change the rules of
 * admission with nothing in flight (txn_global.h). Holds nest. */
void client_pause_hold(struct shard *shard);
void client_pause_release(struct shard *shard);

/* The calls of client_pause_release so far. The count wraps around. */
uint32_t client_pause_count_ended_holds(const struct shard *shard);

enum client_pause_solo {
    CLIENT_PAUSE_NO_SOLO,
    CLIENT_PAUSE_SOLO_ASKED,   /* new commands on data wait, except those of the solo (route/solo.h) */
    CLIENT_PAUSE_SOLO_GRANTED, /* so do retries */
};

/* After CLIENT_PAUSE_NO_SOLO, the caller has the postponed retries checked again. */
void client_pause_set_solo(struct shard *shard, enum client_pause_solo solo);

/* Sets CLIENT_PAUSE_SOLO_GRANTED and returns true, unless the gate is closed for another solo or solos are delayed. */
bool client_pause_try_grant_solo(struct shard *shard);

/* For writes that have passed the gate, and take several steps to send. Returns false if a solo has come first.
 * Otherwise the shard grants none until client_pause_allow_solos. */
bool client_pause_try_delay_solos(struct shard *shard);
void client_pause_allow_solos(struct shard *shard);
bool client_pause_delays_solos(const struct shard *shard);

/* Resumes the connections that need not wait for a hold or a solo any more. Called once per iteration of the event loop
 * and of the busy loop, on the shard's own thread. */
void client_pause_resume_held(struct shard *shard);

/* Schedules the postponed retries (txn_retry.h) to be checked again. Call it when any pause of writes ends or may have
 * ended. */
void client_pause_recheck_retries(struct shard *shard);

/* True if client_pause_recheck_retries has been called since the last call of this function. */
bool client_pause_take_recheck(struct shard *shard);
