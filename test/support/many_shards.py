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
        "test_shard_streams.py::test_the_streams_share_the_gap_of_a_partial_resync",
        "test_sync_per_shard.py::test_a_damaged_block_is_reported_although_the_primary_then_closes_the_link",
        "test_sync_per_shard.py::test_blocks_that_do_not_fill_their_range_leave_the_old_data",
        "test_sync_per_shard.py::test_the_streams_share_the_snapshot_and_the_replica_keeps_it",
        "test_sync_per_shard.py::test_the_streams_share_the_snapshot_of_a_replica_without_a_file",
        "test_unapplied_writes.py::test_a_crash_during_a_promotion_keeps_each_write_once",
        "test_unapplied_writes.py::test_a_cut_does_not_bring_back_the_writes_that_it_drops",
        "test_unapplied_writes.py::test_a_repair_does_not_bring_back_the_write_that_it_drops",
        "test_unapplied_writes.py::test_a_write_that_is_in_flight_when_a_rewrite_begins_is_applied_once",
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
        "test_admin_info.py::test_global_stops_are_counted_by_cause",
        "test_aof_effects.py::test_commands_on_large_values_stay_small",
        "test_aof_replay.py::test_acked_trimming_by_an_earlier_build_continues_in_later_nodes",
        "test_newer_redis.py::test_the_expansion_of_a_bitmap_can_be_killed",
        "test_replica_names.py::test_the_name_in_the_stream",
        "test_stream_size.py::test_the_aof_gets_the_command_if_its_keys_share_a_shard",
        "test_busy_script.py::test_busy_replies_match_redis",
        "test_busy_script.py::test_earlier_pipeline_replies_are_sent_while_a_script_runs",
        "test_partial_stops.py::test_a_streak_of_calls_on_all_shards_skips_most_attempts",
        "test_script_retry.py::test_the_log_names_a_script_that_stops_all_shards",
        "test_settings.py::test_tenacity_limits_evictions_per_command",
        "test_shortcuts.py::test_an_exec_has_one_time_although_a_shard_is_late",
        "test_work_limit.py::test_pubsub_channels_limits_the_work_of_a_long_pattern",
    ),
    "needs a long task on one shard, but its data is too little for that when it is spread": (
        "test_slot_migration.py::test_slots_that_move_during_a_deletion_keep_no_key_without_the_index",
        "test_loading.py::test_progress_is_steady",
        "test_search_deletion.py::test_a_redis_replica_gets_each_installment",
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
}

# Tests that fail with 64 shards because of a weakness of the server. Remove a row together with its weakness.
WEAKNESSES = {
    "an empty shard takes over 100 kB, and more once it is used, which exceeds the test's maxmemory or its bound": (
        "test_client_tracking.py::test_a_lowered_maxmemory_drops_the_tracking_table_before_the_data",
        "test_bless.py::test_a_pipeline_of_new_blessed_keys_stays_near_maxmemory",
        "test_memory_account.py::test_a_definition_that_does_not_fit_is_refused_on_all_shards",
        "test_memory_account.py::test_a_document_that_does_not_fit_into_its_indexes_is_left_out",
        "test_memory_account.py::test_a_full_server_grows_by_no_more_than_the_overdraft",
        "test_memory_account.py::test_a_large_value_does_not_empty_the_cache_and_a_modest_one_is_stored",
        "test_memory_account.py::test_a_replica_leaves_out_the_document_that_its_primary_has_left_out",
        "test_memory_account.py::test_a_short_command_is_refused_if_what_it_adds_does_not_fit",
        "test_memory_account.py::test_a_ttl_enlarges_a_key_of_a_full_server_only_once",
        "test_memory_account.py::test_commands_that_a_full_server_allows_are_refused_where_they_would_grow",
        "test_memory_account.py::test_deleting_fields_does_not_enlarge_shared_hashes",
        "test_memory_account.py::test_indexing_waits_for_eviction",
        "test_memory_account.py::test_many_indexes_do_not_multiply_what_a_small_document_may_add",
        "test_memory_account.py::test_restore_may_add_what_the_client_has_sent",
        "test_memory_account.py::test_the_documents_of_a_backlog_do_not_each_get_an_overdraft",
        "test_resident_memory.py::test_activedefrag_compacts_large_values_of_all_types",
        "test_resident_memory.py::test_script_garbage_returns_to_the_operating_system",
        "test_script_memory.py::test_a_library_does_not_count_again_for_each_shard",
        "test_script_memory.py::test_a_transaction_may_add_what_the_client_has_sent",
        "test_script_memory.py::test_scripts_cannot_fill_a_full_server_one_after_another",
        "test_script_memory.py::test_the_source_of_a_refused_copy_stays_if_the_reply_is_dropped",
        "test_script_memory.py::test_the_sources_of_a_refused_copy_are_not_deleted",
        "test_script_memory.py::test_transactions_cannot_fill_a_full_server_one_after_another",
        "test_admin_info.py::test_eviction_keeps_used_memory_near_maxmemory",
        "test_search_catalog.py::test_the_scan_waits_for_memory",
        "test_hash_shared_names.py::test_eviction_frees_names_instead_of_further_keys",
        "test_sorted_sets.py::test_deleting_a_large_zset_replies_immediately",
    ),
    "eviction is less exact": (
        "test_eviction.py::test_a_key_that_a_pipeline_keeps_locked_is_evicted",
        "test_eviction.py::test_new_keys_under_one_tag_replace_the_old_keys_of_all_shards",
        "test_eviction.py::test_old_keys_of_one_tag_and_database_make_room_everywhere",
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
        "test_search_catalog.py::test_no_more_definitions_are_accepted_than_a_restart_loads",
        "test_search_limits.py::test_comparing_long_words_counts_as_work",
        "test_search_results.py::test_rows_and_memory_are_limited",
    ),
    "each shard buffers its own part of a snapshot, so that the test's data fits into the buffers": (
        "test_full_sync.py::test_a_stuck_replica_never_holds_up_writes_and_the_next_sync_uses_a_file",
        "test_sync_per_shard.py::test_a_replica_that_dies_or_hangs_does_not_stop_the_one_that_shares_its_snapshot",
        "test_sync_per_shard.py::test_a_stuck_replica_never_holds_up_writes_and_the_next_sync_uses_a_file",
    ),
    "each shard needs its own threads, stacks and descriptors": (
        "test_process.py::test_a_low_limit_of_open_files_lowers_maxclients",
        "test_process.py::test_clients_wait_in_the_backlog_when_descriptors_run_out",
        "test_restricted_hosts.py::test_a_thread_limit_either_stops_the_start_or_loses_nothing",
        "test_startup_checks.py::test_a_limited_address_space_holds_data",
        "test_startup_checks.py::test_a_value_that_cannot_be_duplicated_gets_an_error",
    ),
    "during a busy script, only a client of shard 0 can send SHUTDOWN ABORT": (
        "test_busy_script.py::test_shutdown_by_signal_can_be_aborted",
    ),
    "the flash tier needs RAM and regions for each shard, so that it moves fewer and only smaller values": (
        "test_flash.py::test_a_command_cannot_pull_the_whole_file_into_ram",
        "test_flash_limits.py::test_a_command_with_too_many_cold_values_fails_without_blocking_its_shard",
        "test_flash_limits.py::test_a_pipeline_of_transactions_on_many_cold_values_waits_for_the_disk",
        "test_flash_limits.py::test_a_pipeline_of_writes_to_cold_values_waits_for_the_disk",
        "test_flash_limits.py::test_a_shard_with_only_small_values_evicts_nothing_while_another_can_spill",
        "test_flash_limits.py::test_an_index_over_more_documents_than_fit_into_ram_costs_no_key",
        "test_flash_limits.py::test_copies_that_are_lent_to_many_readers_do_not_pile_up",
        "test_flash_limits.py::test_large_reads_in_a_pipeline_neither_fail_nor_block",
        "test_flash_limits.py::test_large_values_spill_from_among_many_indexed_documents",
        "test_flash_limits.py::test_unread_replies_close_their_client_and_evict_nothing",
        "test_flash_limits.py::test_writes_go_on_while_values_spill_down_to_a_lowered_limit",
        "test_flash_waiting.py::test_a_pipeline_behind_a_cold_read_runs_in_slices",
        "test_newer_redis.py::test_a_flash_tier_makes_room_only_for_bitmaps_that_can_move",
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
