"""With `pytest --shards=64`, every Basalt server has 64 shards, whatever its test asks for.

The tests in the two tables keep their own counts. Each is named as `file.py::function`, under its reason."""

# Tests that are built for a certain number of shards.
FIXED_COUNTS = {
    "expects a certain number of shards, streams, ports or AOF segments": (
        "test_cluster_clients.py::test_libraries_on_shard_ports",
        "test_cluster_slots.py::test_an_aof_is_replayed_with_the_placement_that_wrote_it",
        "test_flash_reports.py::test_the_start_and_the_check_refuse_with_a_remedy",
        "test_eviction_balance.py::test_a_much_lower_limit_is_reached_without_traffic",
        "test_eviction_balance.py::test_the_shard_of_a_busy_client_keeps_its_share",
        "test_metrics.py::test_the_series_agree_with_the_commands_sent",
        "test_status_page.py::test_a_late_report_makes_no_spike",
        "test_status_page.py::test_replication_links_count_for_the_limit_of_connections",
        "test_status_page.py::test_samples_are_kept_without_a_viewer_and_hold_no_data",
        "test_aof_rewrite.py::test_a_rewritten_aof_restores_the_same_data",
        "test_loading.py::test_an_unreadable_aof_fails_startup",
        "test_tools.py::test_a_repair_says_how_much_it_drops",
        "test_tools.py::test_a_single_segment_is_checked_for_damage",
        "test_tools.py::test_damage_that_passes_for_a_power_loss_is_reported",
        "test_tools.py::test_tools_read_files_that_a_crash_has_left_under_their_temporary_names",
        "test_shard_streams.py::test_a_cluster_failover_for_a_script_loses_nothing",
        "test_shard_streams.py::test_a_manual_cluster_failover_loses_nothing",
        "test_shard_streams.py::test_a_stopped_replica_stalls_nothing_and_is_dropped_at_its_limit",
        "test_shard_streams.py::test_a_stream_needs_the_token_and_the_user_of_its_link",
        "test_shard_streams.py::test_bad_input_closes_the_link_and_is_repaired",
        "test_shard_streams.py::test_streams_that_are_exchanged_are_refused",
        "test_partial_resync.py::test_later_writes_take_no_bandwidth_from_a_link_that_is_far_behind",
        "test_partial_resync.py::test_the_link_carries_the_gap_of_a_partial_resync",
        "test_sync_per_shard.py::test_a_damaged_block_is_reported_although_the_primary_then_closes_the_link",
        "test_sync_per_shard.py::test_blocks_that_do_not_fill_their_range_leave_the_old_data",
        "test_sync_per_shard.py::test_the_streams_share_the_snapshot_and_the_replica_keeps_it",
        "test_sync_per_shard.py::test_the_streams_share_the_snapshot_of_a_replica_without_a_file",
        "test_unapplied_writes.py::test_a_crash_during_a_promotion_keeps_each_write_once",
        "test_unapplied_writes.py::test_a_crash_while_catching_up_keeps_each_write_once",
        "test_unapplied_writes.py::test_a_cut_does_not_bring_back_the_writes_that_it_drops",
        "test_unapplied_writes.py::test_a_repair_does_not_bring_back_the_write_that_it_drops",
        "test_unapplied_writes.py::test_a_write_that_is_in_flight_when_a_rewrite_begins_is_applied_once",
        "test_unapplied_writes.py::test_after_a_crash_the_tools_leave_the_unapplied_writes_to_the_next_start",
        "test_unapplied_writes.py::test_the_unapplied_writes_are_not_applied_to_segments_that_lack_earlier_ones",
        "test_search_catalog.py::test_a_shard_port_flushes_its_own_keys_and_all_indexes",
        "test_search_hybrid.py::test_results_and_profiles_cover_the_whole_cluster",
        "test_search_profile.py::test_profile_counts_what_all_shards_have_done",
        "test_search_profile.py::test_the_profile_of_ft_hybrid_ends_its_reply",
        "test_tls.py::test_shard_ports_follow_a_change_of_tls_cluster",
        "test_tls.py::test_shard_ports_use_tls_with_tls_cluster",
        "test_debug.py::test_locks_shows_the_queue_of_a_key",
        "test_restricted_hosts.py::test_a_filter_that_allows_pinning_pins_only_the_shards",
        "test_restricted_hosts.py::test_shards_visit_only_their_own_numa_node",
        "test_restricted_hosts.py::test_the_quota_of_a_parent_cgroup_sets_the_shard_count",
        "test_startup.py::test_no_logo_without_a_terminal",
        "test_startup.py::test_the_log_says_where_the_files_are_what_is_evicted_and_what_is_saved",
        "test_memory_per_shard.py::test_the_default_shard_count_respects_maxmemory",
        "test_startup_checks.py::test_the_shard_count_is_compared_with_the_limit_of_the_cgroup",
        "test_startup_checks.py::test_more_shards_than_cpus_give_a_warning",
        "test_key_placement.py::test_each_aof_generation_is_replayed_with_its_own_prefixes",
        "test_key_placement.py::test_which_keys_stay_together",
        "test_moving_clients.py::test_new_clients_spread_evenly_over_more_shards_than_are_compared",
        "test_shard_count_costs.py::test_acknowledgements_of_appendfsync_always",
        "test_shard_ports.py::test_a_flush_removes_only_the_ports_keys_from_replicas_caches_and_the_aof",
        "test_shard_ports.py::test_cluster_subcommands_that_only_read_have_a_value",
        "test_shard_ports.py::test_commands_for_a_ports_keys_stay_on_its_shard",
        "test_shard_ports.py::test_messages_reach_all_ports_and_keyspace_events_only_the_keys_port",
        "test_shard_ports.py::test_ports_describe_one_node_per_shard_and_the_main_port_stays_standalone",
        "test_shard_ports.py::test_whole_keyspace_reads_cover_the_ports_keys",
    ),
    "needs its keys or clients on certain shards": (
        "test_quick_remedies.py::test_writes_resume_when_a_script_is_killed_or_a_busy_shard_goes_on",
        "test_stream_heartbeats.py::test_a_replica_with_a_stalled_stream_lags_until_the_stream_moves",
        "test_server_budgets.py::test_writes_wait_at_one_limit_for_the_replication_logs",
        "test_replica_formats.py::test_a_refused_full_sync_says_why_and_keeps_the_data",
        "test_turns.py::test_a_get_does_not_wait_for_a_stream_of_cheap_commands",
        "test_turns.py::test_a_get_does_not_wait_for_a_stream_on_its_shard",
        "test_search_indexing.py::test_released_writers_take_turns",
        "test_warm_restart.py::test_a_failed_save_of_the_only_copy_is_repeated",
        "test_admin_info.py::test_global_stops_are_counted_by_cause",
        "test_aof_effects.py::test_commands_on_large_values_stay_small",
        "test_aof_replay.py::test_acked_trimming_by_an_earlier_build_continues_in_later_nodes",
        "test_newer_redis.py::test_the_expansion_of_a_bitmap_can_be_killed",
        "test_replica_names.py::test_the_name_in_the_stream",
        "test_stream_size.py::test_the_aof_gets_the_command_if_its_keys_share_a_shard",
        "test_shard_streams.py::test_a_promoted_replica_holds_no_torn_transaction",
        "test_unapplied_writes.py::test_a_new_aof_gets_no_link_note_while_a_round_is_in_flight",
        "test_busy_script.py::test_busy_replies_match_redis",
        "test_busy_script.py::test_earlier_pipeline_replies_are_sent_while_a_script_runs",
        "test_settings.py::test_tenacity_limits_evictions_per_command",
        "test_shortcuts.py::test_an_exec_has_one_time_although_a_shard_is_late",
        "test_work_limit.py::test_pubsub_channels_limits_the_work_of_a_long_pattern",
    ),
    "needs a long task on one shard, but its data is too little for that when it is spread": (
        "test_expiry_pace.py::test_expiry_takes_small_steps_while_a_subscriber_lags",
        "test_slot_migration.py::test_slots_that_move_during_a_deletion_keep_no_key_without_the_index",
        "test_warm_restart.py::test_an_interrupted_load_that_has_spilled_is_repeated",
        "test_status_page.py::test_each_incident_is_named_until_it_ends",
        "test_loading.py::test_progress_is_steady",
        "test_search_deletion.py::test_a_redis_replica_gets_each_step",
        "test_search_deletion.py::test_a_writer_that_outruns_the_indexing_cannot_keep_the_deletion_from_ending",
        "test_search_deletion.py::test_after_a_crash_the_index_covers_the_remaining_keys",
        "test_search_deletion.py::test_after_a_failover_the_new_primary_can_finish_the_deletion",
        "test_search_deletion.py::test_an_alias_that_moves_does_not_redirect_the_deletion",
        "test_search_deletion.py::test_an_expiry_is_sliced_and_a_query_does_not_cancel_it",
        "test_search_deletion.py::test_an_expiry_stops_deleting_when_its_creator_may_no_longer",
        "test_search_deletion.py::test_others_are_served_and_the_index_goes_last",
        "test_search_deletion.py::test_the_deletion_ends_although_a_client_keeps_adding_keys",
        "test_search_deletion.py::test_the_deletion_ends_when_it_is_no_longer_allowed",
        "test_search_deletion.py::test_the_keys_that_swapdb_brings_in_are_kept",
        "test_search_deletion.py::test_writers_that_outrun_the_scan_cannot_keep_the_deletion_from_ending",
        "test_search_indexing.py::test_a_replica_holds_its_stream_and_catches_up",
        "test_search_indexing.py::test_a_transaction_on_lent_keys_holds_its_client",
        "test_search_indexing.py::test_a_writer_waits_for_its_documents_and_the_count_is_exact_meanwhile",
        "test_search_indexing.py::test_an_edit_is_held_while_a_query_waits",
        "test_search_running.py::test_a_long_query_holds_up_nothing",
        "test_startup.py::test_key_load_delay",
        "test_label_queries.py::test_the_copies_of_a_query_count_towards_its_memory_limit",
    ),
    "needs a flash file that is too small for 64 shards": (
        "test_quick_remedies.py::test_the_flash_tier_gets_more_room",
        "test_bless.py::test_flash_takes_blessed_values_and_drops_none",
        "test_flash_reports.py::test_the_file_survives_a_second_server_and_a_change_of_dir",
        "test_flash.py::test_overwrites_of_several_times_the_file_lose_nothing",
        "test_flash.py::test_one_hash_tag_fills_the_file_and_then_gets_oom",
        "test_flash.py::test_a_full_cache_keeps_the_keys_that_are_used",
        "test_bad_device.py::test_failed_writes_lose_nothing",
        "test_bad_device.py::test_a_ruined_file_fails_the_server_until_it_is_readable_again",
        "test_warm_restart.py::test_a_save_under_another_name_is_no_restore",
        "test_warm_restart.py::test_failed_starts_keep_the_only_copy",
        "test_warm_restart.py::test_more_shards_collect_a_file_with_few_free_regions",
        "test_warm_restart.py::test_the_final_snapshot_is_still_written",
    ),
}

# Tests that fail with 64 shards because of a weakness of the server. Remove a row together with its weakness.
WEAKNESSES = {
    "the fixed memory of the shards exceeds the test's bound": (
        "test_resident_memory.py::test_script_garbage_returns_to_the_operating_system",
    ),
    "each shard expands or loads at least one value at a time, and 64 of them exceed the test's maxmemory": (
        "test_compression_limits.py::test_many_clients_take_turns_to_expand_large_values",
        "test_compression_limits.py::test_writes_to_many_large_values_stay_bounded_and_complete",
        "test_compression_loads.py::test_a_file_of_more_than_maxmemory_is_loaded",
    ),
    "each shard learns the shared field names of hashes for itself": (
        "test_newer_redis.py::test_a_primary_and_the_aof_of_its_replica",
        "test_newer_redis.py::test_a_snapshot",
        "test_newer_redis.py::test_an_aof_and_what_it_is_converted_to",
        "test_hash_shared_names.py::test_invented_names_are_accounted_and_freed",
        "test_hash_shared_names.py::test_names_are_shared_after_a_restart_and_a_full_sync",
        "test_hash_shared_names.py::test_names_are_shared_however_a_hash_is_written",
    ),
    "each shard has its own copy of search definitions, queries and best rows": (
        "test_search_catalog.py::test_the_scan_waits_for_memory",
        "test_memory_account.py::test_the_documents_of_a_backlog_do_not_each_get_an_overdraft",
        "test_memory_account.py::test_many_indexes_do_not_multiply_the_size_of_a_large_document",
        "test_memory_account.py::test_many_indexes_do_not_multiply_what_a_small_document_may_add",
        "test_memory_account.py::test_a_replica_leaves_out_the_document_that_its_primary_has_left_out",
        "test_memory_account.py::test_a_definition_that_does_not_fit_is_refused_on_all_shards",
        "test_search_catalog.py::test_no_more_definitions_are_accepted_than_a_restart_loads",
        "test_search_limits.py::test_comparing_long_words_counts_as_work",
        "test_search_limits.py::test_parsing_long_numbers_counts_as_work",
        "test_search_results.py::test_rows_and_memory_are_limited",
    ),
    "each shard stream has its own socket buffers, into which the test's data fits": (
        "test_sync_per_shard.py::test_a_replica_that_dies_or_hangs_does_not_stop_the_one_that_shares_its_snapshot",
        "test_sync_per_shard.py::test_a_stuck_replica_never_holds_up_writes_and_the_next_sync_uses_a_file",
    ),
    "each shard needs its own stack and descriptors": (
        "test_quick_remedies.py::test_a_higher_limit_of_open_files_admits_more_clients",
        "test_process.py::test_a_low_limit_of_open_files_lowers_maxclients",
        "test_process.py::test_a_replica_with_all_its_clients_can_write_its_files",
        "test_process.py::test_clients_wait_in_the_backlog_when_descriptors_run_out",
        "test_startup_checks.py::test_a_limited_address_space_holds_data",
        "test_startup_checks.py::test_a_value_that_cannot_be_duplicated_gets_an_error",
    ),
    "during a busy script, only a client of shard 0 can send SHUTDOWN ABORT": (
        "test_busy_script.py::test_shutdown_by_signal_can_be_aborted",
    ),
    "the flash tier needs RAM and regions for each shard, so that it moves fewer and only smaller values": (
        "test_stalls.py::test_a_stall_is_named_until_it_ends_but_a_pause_or_a_slow_disk_is_not",
        "test_flash_reports.py::test_the_doctor_says_when_the_file_cannot_fill",
        "test_flash_reports.py::test_info_metrics_and_status_follow_the_load",
        "test_flash_limits.py::test_the_policy_applies_while_all_movable_values_stay_locked",
        "test_flash.py::test_a_command_cannot_pull_the_whole_file_into_ram",
        "test_flash_limits.py::test_a_pipeline_of_transactions_on_many_cold_values_waits_for_the_disk",
        "test_flash_limits.py::test_a_pipeline_of_writes_to_cold_values_waits_for_the_disk",
        "test_flash_limits.py::test_a_shard_with_only_small_values_evicts_nothing_while_another_can_spill",
        "test_flash_limits.py::test_an_index_over_more_documents_than_fit_into_ram_costs_no_key",
        "test_flash_limits.py::test_copies_that_are_lent_to_many_readers_do_not_pile_up",
        "test_flash_limits.py::test_large_reads_in_a_pipeline_neither_fail_nor_block",
        "test_flash_limits.py::test_large_values_spill_from_among_many_indexed_documents",
        "test_flash_limits.py::test_writes_go_on_while_values_spill_down_to_a_lowered_limit",
        "test_flash_waiting.py::test_a_pipeline_behind_a_cold_read_runs_in_slices",
        "test_newer_redis.py::test_a_flash_tier_makes_room_only_for_bitmaps_that_can_move",
    ),
    "each shard has its own connections to other nodes": (
        "test_search_definitions.py::test_many_clients_ask_for_info_while_a_slot_arrives",
        "test_search_nodes_limits.py::test_a_burst_of_queries_leaves_descriptors_and_connections",
    ),
}

OWN_COUNTS = {name for names in (FIXED_COUNTS | WEAKNESSES).values() for name in names}

forced = None  # the count for the running test, or None for its own


def count(wanted):
    """The number of shards that a server gets if its test asks for `wanted`."""
    return forced or wanted


def flash_size(wanted):
    """Enlarges a small `flash-size` to the 1 MiB for each shard that the server requires."""
    megabytes = str(wanted).removesuffix("mb")
    return f"{max(int(megabytes), forced)}mb" if forced and str(wanted).endswith("mb") else wanted


def keeps_own_counts(item):
    return f"{item.path.name}::{item.originalname}" in OWN_COUNTS
