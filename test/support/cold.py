"""The modes in which every Basalt server makes each value cold after each command: `pytest --flash`, `--compress`, or both.

A test that sets flash-dir or compression-enabled itself keeps its own setting. With --flash, a run fails if its servers
have read nothing from flash, and a test fails if a shard has waited for the device unexpectedly
(flash_unexpected_reads).

These modes bypass the choice of what goes cold and what is evicted. generators/shape_round.py tests that choice."""

import collections
import contextlib

from support import flash
from support.resp import Client, Closed

COMPRESS_ALL = {"compression-enabled": "yes", "compress-all-values": "yes", "compression-min-idle-seconds": 0}
MODES = {"flash": "give every server a flash tier, to which values move after each command",
         "compress": "let every server compress each value after each write"}
# A run prints these counters of its modes, and fails if one of the first two is 0.
COUNTERS = {"flash": ("flash_hits", "flash_reads", "flash_blocking_reads", "flash_stalling_reads", "flash_unexpected_reads"),
            "compress": ("compression_compressed", "compression_expanded", "compression_hits", "compression_trainings")}

# The tests that a mode leaves out, by reason. Each pattern matches the start of `file.py::function[case]`.
EXEMPT_FROM_FLASH = {
    "measures the memory of values": (
        "test_cluster_slots.py::test_keys_and_statistics_of_a_slot",
        "test_hash_shared_names.py::test_names_are_shared",
        "test_hash_shared_names.py::test_names_are_counted",
        "test_hash_shared_names.py::test_names_move_into",
        "test_key_prefixes.py::test_a_few_large_keys",
        "test_key_prefixes.py::test_many_reports",
        "test_key_prefixes.py::test_only_a_user_without_hidden_keys",
        "test_key_prefixes.py::test_the_figures_of_a_row",
        "test_hash_shared_names.py::test_invented_names_are_accounted_and_freed",
    ),
    "compares the memory of a database with the heap, but a database also counts its values on flash": (
        "test_generators.py::test_recount",
    ),
    "measures the server's memory, which includes the buffers of reads": (
        "test_search_catalog.py::test_the_scan_waits_for_memory",
        "test_sync_per_shard.py::test_a_large_element_is_not_copied_for_each_replica",
    ),
    "expects eviction or OOM at maxmemory, where the tier makes room instead": (
        "test_replication.py::test_evicted_keys_are_deleted_on_the_replica",
        "test_quick_remedies.py::test_a_full_server_runs_scripts_once_it_has_room",
        "test_search_model.py::test_evicted_keys_leave_the_results",
        "test_blocking.py::test_maxmemory_is_rechecked_when_a_move_unblocks",
        "test_cache_restart.py::test_allkeys_auto_keeps_its_hot_keys",
        "test_client_tracking.py::test_eviction_invalidations_precede_the_reply",
        "test_hash_shared_names.py::test_eviction_keeps_the_limit_with_invented_names",
        "test_hash_shared_names.py::test_unused_names_admit_no_writes",
        "test_masked_choices.py::test_random_eviction_does_not_favour_a_hash_tag",
        "test_kill.py::test_a_dataset_at_maxmemory_is_fully_recovered",
        "test_pipeline_state.py::test_a_write_gets_the_memory_that_its_pipeline_has_freed",
        "test_search_nodes_limits.py::test_the_series_of_other_nodes_count_as_query_memory",
        "test_slot_migration.py::test_the_writes_that_ran_before_a_limit_was_reached_are_migrated",
        "test_slot_migration.py::test_a_full_cache_makes_room_for_an_import",
        "test_newer_redis.py::test_a_replica_keeps_its_data_if_the_expanded_values_do_not_fit",
        "test_newer_redis.py::test_bitmaps_stay_within_the_limits",
        "test_newer_redis.py::test_names_that_cannot_be_shared_stay_within_maxmemory",
    ),
    "expects overwritten values to fill a snapshot's buffer, which keeps only their stubs": (
        "test_full_sync.py::test_a_stuck_replica_never_holds_up_writes_and_the_next_sync_uses_a_file",
        "test_full_sync.py::test_the_shards_share_one_limit_for_changed_keys",
        "test_snapshot_buffer.py::",
    ),
    "expects a snapshot to need no memory for a large value, but it must read a copy of a cold one": (
        "test_snapshot_large_keys.py::test_a_write_does_not_save_a_large_value_first",
    ),
    "waits for shards that never wake, but with a tier each ticks once a second": (
        "test_clock.py::test_the_keys_of_sleeping_shards_age_for_eviction",
        "test_idle.py::test_idle_shards_sleep_until_something_is_due",
    ),
    "replays 3,600 writes to a value of up to 700 KB, which would move to flash and back for each": (
        "test_work_limit.py::test_the_limit_refuses_a_client_but_not_a_replay[1-json",
        "test_work_limit.py::test_the_limit_refuses_a_client_but_not_a_replay[4-json",
    ),
    "reads beside a busy script, when a request that would wait gets BUSY (in Redis, every request does)": (
        "test_busy_script.py::test_writes_concurrent_with_a_busy_script_survive_a_crash",
    ),
    "needs 300 reads of one key to end within a tick of 2 ms": (
        "test_moving_clients.py::test_a_client_keeps_its_state",
    ),
    "counts borrowers or rollbacks, but a script borrows each undeclared key that is cold": (
        "test_borrowing.py::test_a_script_without_declared_keys_runs_on_the_owner_of_its_argument",
        "test_borrowing.py::test_a_wrong_prediction_is_corrected",
        "test_borrowing.py::test_a_tag_whose_entries_are_being_read_is_invalidated_in_three_runs",
    ),
    "counts messages, to which a request that waits adds its own reply": (
        "test_message_counts.py::",
    ),
    "counts the slow commands in a client's turn, but one with a cold value runs after the turn": (
        "test_search_deletion.py::test_a_writer_that_outruns_the_indexing",
        "test_turns.py::test_a_get_does_not_wait_for_a_stream_on_its_shard",
        "test_turns.py::test_streams_take_turns",
    ),
}
EXEMPT_FROM_COMPRESS = {
    "measures the memory of values": (
        "test_cluster_slots.py::test_keys_and_statistics_of_a_slot",
        "test_hash_shared_names.py::test_invented_names_are_accounted_and_freed",
        "test_hash_shared_names.py::test_names_are_shared",
        "test_hash_shared_names.py::test_names_are_counted",
        "test_hash_shared_names.py::test_names_move_into",
        "test_key_prefixes.py::test_many_reports",
        "test_key_prefixes.py::test_the_figures_of_a_row",
        "test_replica_sync.py::test_a_full_sync_needs_memory_for_one_data_set",
        "test_search_catalog.py::test_results_evict_few_keys",
        "test_server_budgets.py::test_the_shards_share_their_file_threads_and_snapshot_buffers",
        "test_snapshot_buffer.py::",
    ),
    "needs values that stay large, in RAM or in the keys file": (
        "test_generators.py::test_recount_notices_bytes_that_are_not_counted",
        "test_power_loss.py::test_a_flash_tier_keeps_the_only_copy_on_a_full_file_system",
    ),
    "expects eviction or OOM at maxmemory, which its values do not reach when they are compressed": (
        "test_cache_restart.py::test_allkeys_auto_keeps_its_hot_keys",
        "test_client_tracking.py::test_eviction_invalidations_precede_the_reply",
        "test_hash_shared_names.py::test_eviction_keeps_the_limit_with_invented_names",
        "test_hash_shared_names.py::test_unused_names_admit_no_writes",
        "test_masked_choices.py::test_random_eviction_does_not_favour_a_hash_tag",
        "test_pipeline_state.py::test_a_write_gets_the_memory_that_its_pipeline_has_freed",
        "test_pipeline_state.py::test_maxmemory_is_reached_in_the_middle_of_a_batch",
        "test_slot_migration.py::test_a_full_cache_makes_room_for_an_import",
        "test_slot_migration.py::test_the_writes_that_ran_before_a_limit_was_reached_are_migrated",
    ),
}
EXEMPT = {"flash": EXEMPT_FROM_FLASH, "compress": EXEMPT_FROM_COMPRESS}

modes = []  # of this run
totals = collections.Counter()  # COUNTERS of the servers that this process has stopped


def set_modes(names):
    modes[:] = names
    if "flash" in modes:
        flash.default_args.update(flash.SPILL_ALL)


def is_exempt(item):
    return any(f"{item.path.name}::{item.name}".startswith(patterns) for mode in modes for patterns in EXEMPT[mode].values())


def add_to_totals(port):
    """Fails if the server has waited for the device while it served clients. Ignores a server that its test has left
    stopped, busy or behind a password."""
    with contextlib.suppress(OSError, Closed), Client(port, timeout=1) as client:
        if isinstance(text := client("INFO", "flash", "compression"), bytes):
            fields = (line.partition(":") for line in text.decode().splitlines())
            counts = {name: int(value) for name, _, value in fields if any(name in names for names in COUNTERS.values())}
            totals.update(counts)
            assert not counts.get("flash_unexpected_reads"), f"a shard has blocked on the flash device while it served clients: {counts}"


def report():
    """Prints the totals. Returns false if a mode has had no effect."""
    for mode in modes:
        print("\n" + ", ".join(f"{name}: {totals[name]}" for name in COUNTERS[mode]))
    idle = [mode for mode in modes if not all(totals[name] for name in COUNTERS[mode][:2])]
    for mode in idle:
        print(f"FAILED: no cold value was read for --{mode}")
    return not idle
