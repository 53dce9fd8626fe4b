"""What Redis 8.10, Redis 8.12 and Valkey 9.2 have added, for gen_peer_docs.py. test/e2e/server/test_peer_additions.py checks the statuses.

Sources: their release notes, command documentation and tables of directives, and those of Redis's bundled modules.
"""

# The command table decides their status.
COMMANDS = {
    "Redis 8.10": """backup backup|abort backup|cleanup backup|help backup|list backup|seal backup|start backup|status blmovem lmovem sdiffcard
        sunioncard himport himport|discard himport|discardall himport|prepare himport|set ft.aliaslist ts.nrange ts.nrevrange ts.querylabels ts.read""",
    "Redis 8.12": """bitconvert bitrangeintarray bitroarop bless bless|clear bless|get bless|help bless|scan bless|set bzmove zmove zmovemember
        saddex sexpire sexpireat sexpiretime spersist spexpire spexpireat spexpiretime spttl sttl""",
    "Valkey 9.2": """acl|delrole acl|digest acl|getrole acl|roles acl|setrole config|info delex hotkeys hotkeys|get hotkeys|help hotkeys|reset increx
        xackdel xdelex phdel phget phgetall phmget phmset phpathcount phpathdel phpathexists phpathscan phprefixes phscan phset""",
}

# Each with a value other than its default. The tables of directives decide their status.
DIRECTIVES = {
    "Redis 8.10": """backup-sealed-ttl=60 backupdirname=copies preload-file=rdb:/first.rdb cluster-bus-port-protected-mode=yes
        hash-max-template-entries=9 hash-min-template-entries=2 hash-rdb-load-max-template-entries=9 hash-rdb-load-min-template-entries=2
        hash-rdb-load-template-disassembly-threshold=5 repl-compression=3 repl-compression-max-latency=50 tls-expected-peer-name=node.example
        search-_max-foreground-timeout-limit=0 search-disk-drop-read-cache=yes search-disk-max-open-files=-1 search-disk-use-direct-reads=yes
        search-max-aggregate-groups=500 ts-topology-events=no""",
    "Redis 8.12": """bitmap-default-roaring=yes json-auto-create-deep-paths=yes json-legacy-rdb-depth-limit=yes off-cpu-tracking=no stream-stats=yes
        tls-groups=X25519""",
    "Valkey 9.2": """cluster-replica-priority=2 forkless-infrastructure-enabled=yes forkless-policy=prefer-forkless hotkeys-sampling-percentage=10
        hotkeys-top-k=16 hotkeys-window-seconds=5 maxclients-reserved=8 maxmemory-scripts=5% priority-preemptive-poll-interval-us=500
        priority-subnets=10.0.0.0/8 repl-compression=lz4 repl-throttling-enabled=yes tls-alt-cert-file=b.crt tls-alt-key-file=b.key
        tls-alt-key-file-pass=word""",
}

JSON = """JSON.SET k $ "{\\"a\\":[1,2]}"; JSON.GET k """
VECTOR = "FT.CREATE i SCHEMA t TEXT v VECTOR HNSW {} TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"
HYBRID = VECTOR.format(6) + "; FT.HYBRID i SEARCH x VSIM @v $v {} PARAMS 2 v aaaa"
STREAM = "XADD k 1 f v; XADD k 2 f v; XGROUP CREATE k g 0; "
FIRST_ENTRY = [[b"k", [[b"1-0", [b"f", b"v"]]]]]

# New options and values of older commands and directives: (what, status, commands that show the status, the last one's reply).
# If the status begins with "refused", the reply is a part of an error.
OPTIONS = {
    "Redis 8.10": [
        ("`XREAD` with `MAXCOUNT`, `MAXSIZE`", "implemented", STREAM + "XREAD MAXCOUNT 1 MAXSIZE 999 STREAMS k 0", FIRST_ENTRY),
        ("`XREADGROUP` with `MAXCOUNT`, `MAXSIZE`", "implemented", STREAM + "XREADGROUP GROUP g c MAXCOUNT 1 MAXSIZE 999 STREAMS k >", FIRST_ENTRY),
        ("`TS.MRANGE`, `TS.MREVRANGE` with `EXCLUDEEMPTY`", "refused", "TS.MRANGE - + EXCLUDEEMPTY FILTER a=b", "EXCLUDEEMPTY"),
        ("`FT.AGGREGATE` with `REDUCE COLLECT`", "refused", VECTOR.format(6) + "; FT.AGGREGATE i * GROUPBY 1 @t REDUCE COLLECT 3 FIELDS 1 @t", "COLLECT"),
        ("`FT.CREATE` with `LANGUAGE` malay or tagalog", "refused", "FT.CREATE i LANGUAGE malay SCHEMA t TEXT", "language"),
        ("`FT.HYBRID` with `EXPLAINSCORE`", "refused", HYBRID.format("EXPLAINSCORE"), "EXPLAINSCORE"),
        ("JSONPath filters with `!`, `length(x)`, `count(x)`, `value(x)`, `match(x, y)`, `search(x, y)`", "implemented, as in RFC 9535",
         JSON + "$[?length(@)==2&&!@.b]", b"[[1,2]]"),
        ("JSONPath with other functions, or with a call after a dot", "refused", JSON + "$.a.sum()", "invalid path"),
        ("JSONPath with arithmetic", "refused", JSON + '"$.a[0] + 1"', "invalid path"),
        ("JSONPath with `in`, `nin`, `size`, `empty`, or an array or object literal", "refused", JSON + '"$.a[?@ in [1]]"', "invalid path"),
        ("JSONPath with `~` for the keys of an object", "refused, unless a name ends in it: use JSON.OBJKEYS", "JSON.SET k $ {}; JSON.SET k $.a {}; JSON.GET k $.a~", "OBJKEYS"),
        ("`search-on-timeout return-strict`", "accepted, no effect: a query that times out fails", "CONFIG SET search-on-timeout return-strict", "OK"),
    ],
    "Redis 8.12": [
        ("`CMS.INITBYDIM`, `CMS.INITBYPROB` with `CELL_SIZE`", "implemented", "CMS.INITBYDIM k 9 2 CELL_SIZE 8; CMS.INCRBY k a 5000000000", [5000000000]),
        ("`CMS.INCRBY` with a negative increment", "implemented", "CMS.INITBYDIM k 9 2; CMS.INCRBY k a 5; CMS.INCRBY k a -2", [3]),
        ("`FT.CREATE` with HNSW `COMPRESSION SQ8`, `TRAINING_THRESHOLD`", "accepted, no effect: vectors keep their precision and size",
         VECTOR.format(8) + " COMPRESSION SQ8", "OK"),
        ("`FT.HYBRID` with `RERANK`", "refused", HYBRID.format("KNN 4 K 1 RERANK TRUE"), "RERANK"),
    ],
    "Valkey 9.2": [
        ("`ACL SETUSER` with `role=`, `resetroles`; `role` lines in files", "implemented",
         "ACL SETROLE r +ping; ACL SETUSER u resetroles role=r; ACL DRYRUN u PING", "OK"),
        ("the ACL category `@pathhash`", "accepted, no effect: it has no commands", "ACL SETUSER u -@pathhash", "OK"),
        ("`CLUSTER MIGRATESLOTS` with `AUTH`", "refused, like the command", "CLUSTER MIGRATESLOTS SLOTSRANGE 0 1 NODE n AUTH u p", "ERR"),
        ("`EXEC` with `IFEQ`, `IFNE`, `NX`, `XX`", "refused, and the transaction is discarded: use WATCH", "MULTI; EXEC NX k", "EXECABORT"),
        ("`INCREX` with `NX`, `XX`", "implemented", "INCREX k XX; INCREX k NX BYINT 5; INCREX k NX", [5, 0]),
        ("`MOVE` with `REPLACE`", "implemented", "SET k old; MOVE k 1; SET k new; MOVE k 1 REPLACE", 1),
        ("`SET` with `IFNE`", "implemented", "SET k v; SET k w IFNE v", None),
        ("`SISMEMBER` with `XX`", "refused: add EXISTS in a transaction", "SISMEMBER k m XX", "wrong number"),
        ("`ZRANGE` and its five older forms with `XX`", "implemented", "ZRANGE k 0 -1 XX", None),
        ("`cluster-replica-no-failover if-empty`", "implemented", "CONFIG SET cluster-replica-no-failover if-empty", "OK"),
        ("`commandlog-request-larger-than`, `commandlog-reply-larger-than` with a unit", "implemented",
         "CONFIG SET commandlog-reply-larger-than 2kb; CONFIG GET commandlog-reply-larger-than", [b"commandlog-reply-larger-than", b"2048"]),
        ("`rdbcompression` with `lzf`, `lz4`, `zstd`", "accepted as `yes`: such files are loaded, but not written", "CONFIG SET rdbcompression zstd", "OK"),
    ],
}
