"""The areas of `cmake/test.sh area NAME`. An area is a feature's tests, from all the directories that hold some.

Each area lists paths below test/, as shell patterns. A pattern also matches every path that begins with it, so
`unit/core/io` is a whole directory and `e2e/types/test_hash` is several files. A test may belong to several areas, and a
rule makes sure that it belongs to at least one.
"""

import re
from fnmatch import fnmatchcase

AREAS = {
    "base": "unit/core/base unit/core/log unit/core/os stress/heap stress/simd",
    "structures": "unit/core/ds",
    "io": "unit/core/io e2e/server/test_name_lookups e2e/server/test_restricted_hosts",
    "protocol": "unit/core/resp unit/net compat/scripts/protocol compat/scripts/connection e2e/clients/test_closing "
                "e2e/clients/test_pipeline_state e2e/clients/test_reply_limits stress/reply",
    "commands": "unit/core/command unit/core/handlers/cmd_command compat/scripts/introspection compat/test_command_metadata "
                "compat/test_peer_names e2e/server/test_peer_additions compat/test_numeric_limits e2e/types/test_command_coverage e2e/types/test_smoke "
                "e2e/types/test_valkey_options e2e/types/test_current_peers",
    "config": "unit/core/config e2e/server/test_*config e2e/server/test_settings",
    "server": "e2e/server/test_admin_server e2e/server/test_debug e2e/server/test_process e2e/server/test_server "
              "e2e/server/test_startup stress/server",
    "gate": "unit/shards/request/gate e2e/server/test_write_gate e2e/clients/test_client_pause",

    "keys": "unit/core/keyspace unit/core/exec unit/core/value/entry unit/core/handlers/cmd_key unit/core/handlers/cmd_db "
            "unit/core/handlers/cmd_object unit/core/handlers/cmd_sort compat/scripts/key compat/scripts/sort "
            "e2e/types/test_scan e2e/types/test_sort",
    "strings": "unit/core/handlers/cmd_str unit/core/handlers/cmd_num unit/core/handlers/cmd_bit unit/core/handlers/cmd_hll "
               "unit/core/ds/bitops unit/core/ds/hll compat/scripts/string compat/scripts/bitmap compat/scripts/hyperloglog "
               "e2e/types/test_strings e2e/types/test_bit_offsets",
    "lists": "unit/core/value/list unit/core/handlers/cmd_list unit/core/ds/qlist compat/scripts/list e2e/types/test_lists",
    "sets": "unit/core/value/set unit/core/handlers/cmd_set unit/core/ds/intset compat/scripts/set e2e/types/test_sets",
    "hashes": "unit/core/value/hash unit/core/handlers/cmd_hash compat/scripts/hash e2e/types/test_hash",
    "sorted-sets": "unit/core/value/zset unit/core/ds/zset unit/core/handlers/cmd_zset unit/core/handlers/cmd_geo "
                   "unit/core/ds/geohash compat/scripts/zset compat/scripts/geo e2e/types/test_sorted_sets e2e/types/test_zmove",
    "streams": "unit/core/types/stream compat/scripts/stream e2e/types/test_streams e2e/clients/test_stream_blocking",
    "arrays": "unit/core/types/array e2e/types/test_arrays",
    "json": "unit/core/json compat/scripts/json e2e/types/test_json",
    "time-series": "unit/core/types/timeseries compat/scripts/timeseries e2e/types/test_time_series e2e/types/test_label_queries",
    "vector-sets": "unit/core/vector unit/core/types/vectorset compat/scripts/vectorset e2e/types/test_vector_sets",
    "probabilistic": "unit/core/types/sketch compat/scripts/probabilistic e2e/types/test_probabilistic",
    "all-types": "unit/core/types/all_types unit/core/types/frozen_value unit/core/value/data_type unit/core/handlers/cmd_random "
                 "e2e/types/test_all_types e2e/types/test_module_types e2e/types/test_type_rows",
    "search": "unit/core/search compat/scripts/search compat/test_random_search e2e/search",

    "shards": "unit/shards/runtime unit/shards/request/inflight unit/shards/frontend/route sim/shards stress/inbox stress/order model/ e2e/shards",
    "transactions": "unit/shards/execute/txn compat/scripts/transactions compat/test_multi_key e2e/shards/test_multi_shard "
                    "e2e/shards/test_call_matrix e2e/shards/test_transaction_publish",
    "fairness": "sim/turns e2e/clients/test_turns e2e/shards/test_tenants e2e/shards/test_incremental_tasks "
                "e2e/types/test_work_limit e2e/scripts/test_busy_command e2e/scripts/test_stuck_command",
    "clients": "compat/scripts/connection e2e/clients/test_client_[fkl] e2e/clients/test_client_monitor e2e/clients/test_clients "
               "e2e/shards/test_moving_clients unit/shards/storage/memory/output_limit",
    "blocking": "unit/shards/execute/blocking e2e/clients/test_*blocking",
    "pubsub": "unit/shards/pubsub stress/pubsub compat/scripts/pubsub compat/scripts/client_tracking compat/test_notifications "
              "e2e/clients/test_pubsub e2e/clients/test_keyspace_events e2e/clients/test_client_tracking",
    "scripts": "unit/core/script unit/shards/storage/script_store compat/scripts/scripting compat/scripts/functions "
               "compat/test_random_scripts e2e/scripts",
    "acl": "unit/core/acl compat/scripts/acl e2e/security/test_acc e2e/security/test_acl e2e/security/test_hidden_keys",
    "tls": "unit/core/io e2e/security/test_tls",
    "flash": "unit/shards/storage/flash unit/persist/flash unit/core/handlers/rdb_exact stress/tier e2e/flash",
    "memory": "unit/shards/storage/memory unit/core/handlers/cmd_memory unit/core/types/defrag e2e/memory",
    "monitoring": "unit/shards/server/admin unit/shards/request/stats stress/metrics e2e/monitoring",

    "rdb": "unit/core/rdb unit/persist/rdb unit/core/handlers/cmd_dump compat/scripts/dump e2e/types/test_dump_restore "
           "e2e/persistence/test_snapshot e2e/persistence/test_*load e2e/persistence/test_*_files e2e/persistence/test_cache_restart "
           "e2e/persistence/test_newer_redis",
    "aof": "unit/persist/aof unit/shards/storage/persistence unit/shards/storage/recovery stress/commit_group e2e/persistence/test_aof "
           "e2e/persistence/test_tools e2e/persistence/test_wait e2e/persistence/test_backup",
    "crashes": "crash/ sim/crash sim/power",
    "replication": "unit/*/replication sim/replica sim/group stress/replication model/ e2e/replication/test_[!s] "
                   "e2e/replication/test_shard_streams e2e/replication/test_stream_size e2e/replication/test_sync_per_shard",
    "sentinel": "unit/cluster/acceptor sim/sentinel model/ e2e/replication/test_sentinel e2e/replication/test_sync_election",
    "cluster": "unit/cluster/gossip sim/cluster compat/scripts/cluster e2e/cluster",

    "random": "compat/test_random. compat/test_bulk compat/test_pipeline compat/test_masked",
    "histories": "history/",
    "generators": "generators/",
    "applications": "applications/",
    "programs": "e2e/programs unit/bench",
    "release": "e2e/release e2e/server/test_pool",
}

# The files that the areas must cover. test_scripts.py is left out, because each script that it runs belongs to an area.
TEST_FILE = re.compile(r"unit/.*_test\.c|(sim|stress)/\w+\.c|compat/scripts/\w+\.txt|model/run\.sh|"
                       r"(?!compat/test_scripts\.py|model/).*/test_\w+\.py")


def test_files(paths):
    """Picks the tests from paths in the repository, and makes them relative to test/."""
    below_test = (path.removeprefix("test/") for path in paths if path.startswith("test/"))
    return [path for path in below_test if TEST_FILE.fullmatch(path)]


def select(patterns, files):
    return [path for path in files if any(fnmatchcase(path, f"{pattern}*") for pattern in patterns)]


def files_of(names, paths):
    """The tests of these areas, relative to test/."""
    return select([pattern for name in names for pattern in AREAS[name].split()], test_files(paths))


def rule_tests_have_areas(tree):
    """Every test belongs to an area, and every pattern of an area matches a test."""
    paths = [source.path for source in tree]
    files = test_files(paths)
    for path in sorted(set(files) - set(files_of(AREAS, paths))):
        yield f"test/{path}", 1, "belongs to no area: add it to cmake/areas.py"
    for name, patterns in AREAS.items() if "cmake/areas.py" in paths else ():
        for pattern in patterns.split():
            if not select([pattern], files):
                yield "cmake/areas.py", 1, f"{pattern} of the area {name} matches no test"
