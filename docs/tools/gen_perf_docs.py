#!/usr/bin/python3
"""Writes the tables of docs/PERF.md and the README from the data in docs/perf, which bench/publish.py measures.

    docs/tools/gen_perf_docs.py [--check]

Each function in BLOCKS produces the text between the comments `<!-- NAME -->` and `<!-- end -->` of a page. The rest of a page is
written by hand, and has no measured figures."""

import argparse
import functools
import json
import re
import statistics
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "bench"))

from lib import report  # noqa: E402

PAGES = ("README.md", "docs/PERF.md")
BLOCK = re.compile(r"(<!-- (\w+) -->\n).*?(<!-- end -->)", re.DOTALL)
SERVERS = {"redis": "Redis 8.8", "valkey": "Valkey 9.1", "basalt": "Basalt"}
RATIO = "Ratio"
ONE_SHARD, MANY_SHARDS = "basalt, 1 shard", "basalt, 16 shards"


def data(name):
    return json.loads((report.DIRECTORY / f"{name}.json").read_text(encoding="utf-8"))


def is_measured(name):
    return (report.DIRECTORY / f"{name}.json").exists()


def server_of(label):
    return SERVERS.get(label.split()[0].lower()) if label and "/" not in label else None


def value_of(cell):
    return float(str(cell).replace(",", ""))


def ratio_cell(ratio, is_more_better=False):
    """A loss is in bold."""
    text = f"{ratio:.2f}"
    return f"**{text}**" if (float(text) < 1 if is_more_better else float(text) > 1) else text


def comparison(title, rows):
    """`rows` is a dict from label to a dict from server to figure. Less is better, unless the label ends with `/s`.
    A benchmark's own ratio is under the key RATIO."""
    servers = [server for server in SERVERS.values() if any(server in figures for figures in rows.values())]
    lines = []
    for label, figures in rows.items():
        is_more_better = label.endswith("/s")
        best = (max if is_more_better else min)(figures[peer] for peer in servers[:-1] if peer in figures)
        cells = [f"{figure:,}" if isinstance(figure, int) else report.number(figure) if figure else ""
                 for figure in map(figures.get, servers)]  # fmt: skip
        lines.append([label, *cells, ratio_cell(figures.get(RATIO, figures["Basalt"] / best), is_more_better) if best else ""])
    return report.table([title, *servers, RATIO], lines)


def by_column(name, labels):
    """Rows of a saved table that has a column for each server. `labels` maps the saved titles to those shown."""
    table = data(name)
    rows = {title: dict(zip(table["header"][1:], cells)) for title, *cells in table["rows"]}
    return {label: {server_of(column): value_of(cell) for column, cell in rows[title].items() if server_of(column)}
            for title, label in labels.items()}  # fmt: skip


def by_row(name, labels):
    """Rows of a saved table that has a line for each case and server, or ratio. `labels` maps its columns to those shown after the case."""
    table, rows = data(name), {}
    for case, server, *cells in table["rows"]:
        for column, cell in zip(table["header"][2:], cells):
            if column in labels:
                rows.setdefault(f"{case}: {labels[column]}", {})[server_of(server) or RATIO] = value_of(cell)
    return rows


def memtier_medians(field):
    return {title: {name: statistics.median(results[name][field] for results in rounds) for name in rounds[0]}
            for title, rounds in data("memtier")["rounds"].items() if field in rounds[0][ONE_SHARD]}  # fmt: skip


def memtier_table(peers):
    """Compares both shard counts with the best of `peers`."""
    memory = {f"{title}, B per key": figures for title, figures in memtier_medians("bytes_per_key").items()}
    own = ONE_SHARD, MANY_SHARDS
    rows = [[title, *(report.number(figures[name]) for name in (*peers, *own)),
             *(ratio_cell(figures[name] / min(figures[peer] for peer in peers)) for name in own)]
            for title, figures in (memtier_medians("server_cpu_us") | memory).items()]  # fmt: skip
    return report.table(["CPU per operation, µs", *peers, "Basalt, 1 shard", "Basalt, 16 shards", "Ratio, 1 shard", "Ratio, 16 shards"], rows)


def scenario_rows(name, label):
    return {label.format(case): {server_of(server): result["server_cpu_us"] for server, result in row.items()}
            for case, row in data(name)["results"].items()}  # fmt: skip


def block_memtier():
    return memtier_table([SERVERS["redis"], SERVERS["valkey"]])


def block_memcached():
    return memtier_table(["memcached"])


def block_equal_threads():
    table = data("equal_threads")
    return report.table(table["header"], [[*row[:-2], *(ratio_cell(float(ratio)) for ratio in row[-2:])] for row in table["rows"]])


def block_mechanisms():
    table = data("mechanisms")
    return report.table(table["header"], [[f"`{name}`", *cells] for name, *cells in table["rows"]])


def saved_table(name, last_cell=str):
    """A table as its benchmark has printed it, and the commit that it is from. `last_cell` formats the last column."""
    saved = data(name)
    header = [SERVERS.get(column, column) for column in saved["header"]]
    rows = [[*cells, last_cell(last)] for *cells, last in saved["rows"]]
    return f"This table is from commit {saved['machine']['commit'][:8]}.\n\n" + report.table(header, rows)


def block_large_machine():
    return saved_table("large_machine", lambda ratio: ratio and ratio_cell(float(ratio)))


def block_many_shards():
    table = data("many_shards")
    columns = [SERVERS["redis"], "one shard", "basalt", "basalt / one shard", f"basalt / {SERVERS['redis']}"]
    rows = [dict(zip(table["header"], row)) for row in table["rows"]]
    lines = [[row[table["header"][0]], *map(row.get, columns[:-1]), ratio_cell(value_of(row[columns[-1]]))] for row in rows]
    return report.table(["CPU per command, µs", columns[0], "Basalt, 1 shard", "16 shards", "16 shards / 1 shard", "16 shards / Redis"], lines)


def block_always():
    rows = data("disks_shards")["rows"]
    redis = {disk: value_of(rate) for disk, server, _, rate, *_ in rows if server == SERVERS["redis"]}
    lines = [[disk, shards, report.number(redis[disk]), rate, relative, ratio_cell(value_of(rate) / redis[disk], True)]
             for disk, server, shards, rate, relative, *_ in rows if server == "basalt"]  # fmt: skip
    return report.table(["SET/s, by disk", "Shards", SERVERS["redis"], "Basalt", "Basalt / one shard", "Basalt / Redis"], lines)


def block_applications():
    if not is_measured("applications"):
        return "No results have been published yet."
    saved = data("applications")
    machine, shards = saved["machine"], " / ".join(map(str, saved["settings"]["shards"]))
    lines, ratios = [], []
    for name, result in saved["results"].items():
        redis, *own = ({field: statistics.median(rounds) for field, rounds in figures.items()} for figures in result["servers"].values())
        ratios.append([figures["ratio"] for figures in own])
        counts = [" / ".join(report.number(figures[field]) if figures[field] else "0" for figures in own) for field in ("messages", "stopped_shards", "rollbacks")]
        lines.append([f"{name} {result['version']}: {result['operation']}", report.number(redis["cpu_us"]),
                      " / ".join(map(ratio_cell, ratios[-1])), *counts])  # fmt: skip
    lines.append(["Geometric mean", "", " / ".join(ratio_cell(statistics.geometric_mean(column)) for column in zip(*ratios)), "", "", ""])
    source = (f"This table is from {saved['settings']['rounds']} rounds of commit {machine['commit'][:8]}, on {machine['cores']} cores of an {machine['CPU']}. "
              f"Basalt's figures are for {shards} shards.")  # fmt: skip
    return source + "\n\n" + report.table(["Per operation", f"{SERVERS['redis']}: CPU, µs", RATIO, "Messages", "Stopped shards", "Rollbacks"], lines)


def block_balance():
    table = data("replication")
    column = table["header"].index("basalt")
    rows = [[row[0].replace("Busiest thread on the ", "").capitalize(), row[column]] for row in table["rows"] if row[0].startswith("Busiest")]
    return report.table(["Server", "Busiest thread / mean of the shards"], rows)


def block_memtier_options():
    arguments = data("memtier")["arguments"]
    rows = [f"| {title} | {shares[ONE_SHARD]:.0%} | `{arguments[title].replace(' --key-minimum 1', '')}` |"
            for title, shares in memtier_medians("kernel_share").items()]  # fmt: skip
    return "\n".join(["| Workload | Kernel | Options |", "|---|---:|---|", *rows])


def block_reasons():
    """The README's reasons to choose Basalt."""
    _, count, mean, _ = data("suite")["rows"][0]
    modelled = [result["million_ops_per_s"] for result in data("model")["results"]["8 connections"].values()]  # 1, 4, 16, 64 shards
    memory = memtier_medians("bytes_per_key")["Memory, 32 B values"]
    failovers = [row for mode in ("sentinel", "cluster") for row in data(f"{mode}_failover")["rows"]
                 if row[0].startswith("all faults, ") and server_of(row[0].split(", ")[1]) == SERVERS["basalt"]]
    faults, lost = (sum(int(str(row[column]).replace(",", "")) for row in failovers) for column in (1, 3))
    return "\n".join([
        "* **One server instead of a cluster.** Multi-key commands, transactions and scripts stay atomic across cores, whatever their keys. "
        f"For pipelined SETs, 16 simulated cores have {modelled[2] / modelled[0]:.0f} times the throughput of one core.",
        f"* **Less CPU.** On one core, it needs {1 - float(mean):.0%} less CPU time than Redis or Valkey, whichever is faster in each workload. "
        f"That is the geometric mean over {count} workloads of Redis's benchmark suite.",
        f"* **Less memory for small values.** On one core, a key with a 32-byte value takes {memory[ONE_SHARD]:.0f} bytes. "
        f"Redis takes {memory[SERVERS['redis']]:.0f}, and Valkey {memory[SERVERS['valkey']]:.0f}.",
        "* **Failover that keeps acknowledged writes.** With the optional [synchronous replication](docs/guides/HIGH_AVAILABILITY.md#losing-no-acknowledged-write), "
        f"it lost {lost} writes in [{faults} kills, pauses, partitions and restarts](docs/PERF.md#failover)."])


def list_losses(ratios):
    return ", ".join(f"`{name}` ({ratio_cell(ratio)})" for name, ratio in ratios.items() if ratio > 1) or "none"


def block_suite():
    suite = data("suite")
    against_one = {name: float(match[1]) for name, reason in suite["not_compared"].items()
                   if (match := re.search(r"ratio without that peer: ([\d.]+)", reason))}  # fmt: skip
    rows = [[title, count, f"{float(mean):.2f}", above] for title, count, mean, above in suite["rows"]]
    return (f"{report.table(suite['header'], rows)}\n\nAbove 1.0: {list_losses(suite['ratios'])}.\n\n"
            f"{len(suite['not_compared'])} more workloads could not be compared with both peers; the data gives each reason. "
            f"{len(against_one)} of them ran on one peer. Above 1.0 against that peer: {list_losses(against_one)}.")  # fmt: skip


def block_defaults():
    lines = []
    for title, server, rate, _, p99, cpu, *ratios in data("defaults")["rows"]:
        cells = [ratio_cell(value_of(ratio), is_rate) if ratio else "" for ratio, is_rate in zip(ratios, (True, False, False))]
        lines.append([title, server.replace("basalt", "Basalt"), rate, p99, cpu, *cells])
    return report.table(["Workload", "Server", "Thousand op/s", "p99, ms", "CPU, µs", "Basalt / this: op/s", "p99", "CPU"], lines)


def block_latency():
    return comparison("Job, location", by_row("latency", {"p99 during, ms": "p99, ms", "duration, s": "duration, s"}))


def block_noisy_neighbour():
    table = data("noisy_neighbour")
    redis, basalt = (next(column for column in table["header"] if server_of(column) == SERVERS[name]) for name in ("redis", "basalt"))
    alone = [column for column in table["header"] if column.startswith("throughput")]
    lines = []
    for title, shards, *cells in table["rows"]:
        row = dict(zip(table["header"][2:], cells))
        ratio = ratio_cell(value_of(row[basalt]) / value_of(row[redis])) if row[redis] else ""
        lines.append([title, shards, row[redis], row[basalt], ratio, *(ratio_cell(value_of(row[column]), True) for column in alone)])
    return report.table(["Worst GET, ms", "Shards", SERVERS["redis"], "Basalt", RATIO, *["Alone"] * len(alone)], lines)


def block_tenants():
    header = ["CPU per command, µs", "Server", "Tenants", "With one", "With many", RATIO]
    return report.table(header, [[command, server.replace("basalt", "Basalt"), tenants, one, many, ratio]
                                 for server, command, tenants, one, many, ratio in data("tenants")["rows"]])  # fmt: skip


def block_features():
    tls = {"CPU per operation, SET:GET 1:10, 32 B (µs)": "TLS, SET:GET 1:10, 50 x 1", "the same at pipeline 16 (µs)": "TLS, SET:GET 1:10, 50 x 16",
           "CPU per GET of 64 KiB (µs)": "TLS, GET of 64 KiB", "CPU per handshake (µs)": "TLS handshake"}  # fmt: skip
    rows = scenario_rows("everysec", "AOF `everysec`, {}") | scenario_rows("scripts", "Script with {}") | by_column("tls", tls)
    return comparison("CPU per operation, µs", rows)


def block_memory():
    sizes = {size: f"Strings of {size}" for size in ("32 B, no TTL", "256 B", "1,000 B", "4,097 B", "65,536 B")}
    hashes = {fields: f"Hashes of {fields}, B each" for fields in ("5 fields", "50 fields")}
    members = by_column("memory_member_ttls", {"members of 16 B": "Set members with TTLs, B each"})
    return comparison("Resident memory", by_column("memory_sizes", sizes) | by_column("memory_hashes", hashes) | members)


def type_rows(table, labels):
    return {label: figures for family, titles in labels.items() for label, figures in by_column(f"{family}_{table}", titles).items()}


def block_types():
    document, sets = "1 KB document", {size: f"{size} dimensions, Q8" for size in (128, 768)}
    cpu = {"json_documents": {f"JSON.SET of all; {document}": "JSON.SET, 1 KB", f"JSON.GET of all; {document}": "JSON.GET, 1 KB",
                              f"JSON.SET $.address.city; {document}": "JSON.SET, one path", f"JSON.GET $.address.city; {document}": "JSON.GET, one path",
                              "JSON.SET; 768 doubles": "JSON.SET, 768 doubles"},
           "probabilistic": {title: title.partition(";")[0] for title in ("BF.ADD; Bloom filter", "CF.ADDNX; cuckoo filter", "TDIGEST.ADD; t-digest")},
           "timeseries": {"TS.ADD; 100 series": "TS.ADD", "TS.RANGE avg over 1,000; 100 series of 1,000 samples": "TS.RANGE, mean of 1,000"},
           "vectorset": {f"{name}; {title}": f"{name.split()[0]}, {size}" for size, title in sets.items() for name in ("VADD", "VSIM NOTHREAD")}}  # fmt: skip
    memory = {"json_documents": {document: "B per document of 1 KB"}, "probabilistic": {"Bloom filter, defaults": "B per Bloom filter"},
              "timeseries": {"regular, two decimals": "B per sample"},
              "vectorset": {title: f"B per vector, {size}" for size, title in sets.items()}}  # fmt: skip
    return comparison("CPU per command, µs", type_rows("cpu", cpu) | type_rows("memory", memory))


def block_search():
    cpu = {"HSET, µs": "Indexed HSET"} | {f"{kind}, µs": kind.capitalize() for kind in ("tag", "range", "word", "phrase", "prefix")}
    knn = {"HSET, µs": "HSET of a vector"} | {f"KNN among {share}%, µs": f"KNN among {share}%" for share in (50, 10, 1)}
    others = {"index, allocated B per document": "Index, B per document", "longest wait of a GET, worst, ms": "Worst GET during a 50 ms query, ms"}
    rows = by_column("search_text", cpu)
    if is_measured("search_groups"):
        rows |= by_column("search_groups", {title: title.removesuffix(", µs") for title, *_ in data("search_groups")["rows"]})
    table = comparison("CPU per command, µs", rows | by_column("search_knn", knn) | by_column("search_text", others))
    return f"{table}\n\n{search_cluster_table()}" if is_measured("search_cluster") else table


def search_cluster_table():
    lines = [[title[0].upper() + title[1:].removesuffix(", µs"), *(report.number(value_of(cell)) for cell in cells), ratio.removesuffix(" x")]
             for title, *cells, ratio in data("search_cluster")["rows"]]  # fmt: skip
    method = ("In a cluster, every primary works on each query. Here *Ratio* is the CPU time of three primaries together, divided by a standalone server's.\n"
              "The three share one core. Each other primary costs one call, or two if the query has scores, so short queries lose the most.")
    return method + "\n\n" + report.table(["CPU per query, µs", "Standalone", "Three primaries", RATIO], lines)


def block_eviction():
    table, rows = data("miss_ratio"), {}
    for case, *cells in table["rows"][:-1]:  # the last has the mean
        for column, cell in zip(table["header"][1:], cells):
            if (server := server_of(column)) and (server != "Basalt" or column.endswith("auto")):
                figures = rows.setdefault(case.split(",")[0], {})
                figures[server] = min(100 * value_of(cell), figures.get(server, 100.0))
    return comparison("Misses, %", rows)


def block_warm_restart():
    return comparison("Planned restart", by_column("warm_restart", {row[0]: row[0] for row in data("warm_restart")["rows"]}))


def joined_table(feature, parts, columns):
    """Joins the tables of those parts that have been measured. `columns` maps the saved titles to those shown."""
    lines = []
    for table in (data(f"{feature}_{part}") for part in parts if is_measured(f"{feature}_{part}")):
        for title, *cells, ratio in table["rows"]:
            row = dict(zip(table["header"][1:], cells))
            lines.append([title, *(row.get(column, "") for column in columns), ratio and ratio_cell(float(ratio), title.endswith("/s"))])
    return [report.table(["Measurement", *columns.values(), RATIO], lines)] if lines else []


def block_key_prefixes():
    tables = joined_table("key_prefixes", ("cpu",), {"Redis 8.8": "Redis 8.8", "basalt": "Basalt"})
    method = "Basalt runs MEMORY PREFIXES, and Redis serves `redis-cli --memkeys`. `bench/compare/key_prefixes.py --help` has the method."
    return "\n\n".join(["## Memory by key prefix", method, *tables]) if tables else ""


def block_compression():
    columns = {"Redis 8.8": "Redis 8.8", "Valkey 9.1": "Valkey 9.1", "Reference": "Reference", "basalt": "Basalt"}
    tables = joined_table("compression", ("memory", "cpu"), columns)
    tables += joined_table("compression", ("capacity", "incompressible", "instructions", "neighbour"), {"Reference": "Reference", "basalt": "Basalt"})
    method = ("Basalt has `compression-enabled yes`; the peers have no such feature. The values are real: Debian's package index as JSON of 870 B, six of its fields as short JSON of 235 B,\n"
              "and Python's documentation as HTML of 2,000 B. Each set has 100 MB, and keys have 16 B and a TTL. Memory is measured once all values have been idle.\n"
              "While it is off, a hot SET takes up to 0.6 % more instructions than in a build without it (9e49b476), and a GET no more. That is from three separate runs.\n"
              "The CPU ratios for random values have varied from 1.03 to 1.17 between runs.\n"
              "Here *Ratio* is Basalt's figure divided by that of the better peer, or of the reference that the row names. `bench/compare/compression.py --help` has the method.")  # fmt: skip
    return "\n\n".join(["## Compression", method, *tables]) if tables else ""


def block_pattern_deletion():
    tables = joined_table("pattern_deletion", ("cpu",), {"Redis 8.8": "Redis 8.8", "basalt": "Basalt"})
    method = ("One client deletes a tenth of 5 million keys, with `COUNT 1000`. Redis runs SCAN, and one UNLINK for each reply. It also runs with `COUNT 10000`, and its better result counts.\n"
              "The figures are the CPU time of the whole server. `bench/compare/pattern_deletion.py --help` has the method.")  # fmt: skip
    return "\n\n".join(["## Deleting by pattern", method, *tables]) if tables else ""


def block_database_limits():
    tables = joined_table("database_limits", ("flood", "instructions"), {"Reference": "Reference", "basalt": "Basalt"})
    method = ("Sidekiq, django-cacheops and Symfony Cache share a server of 288 MiB. Each has [a database with a limit](guides/TENANTS.md) of 64 MiB, and its own policy.\n"
              "A fourth client floods the server with new keys, in a database without a limit or with one. Instructions are counted apart from that, in a database that is not full.\n"
              "Under valgrind the server is dozens of times slower, so its periodic work weighs that much more. With 64 shards, that is most of the difference in instructions.\n"
              "Here *Ratio* is Basalt's figure divided by the reference that the row names. `bench/compare/database_limits.py --help` has the method.")  # fmt: skip
    return "\n\n".join(["## Limits of databases", method, *tables]) if tables else ""


def block_flash():
    tables = joined_table("flash", ("memory", "reads", "fill", "overwrites"), {"fio": "fio, 4 KiB", "memcached": "extstore", "basalt": "Basalt"})
    tables += joined_table("flash", ("restart", "misses", "instructions"), {"Reference": "Reference", "basalt": "Basalt"})
    method = ("Keys have 16 B, and values 1 KiB of random bytes. The page cache is excluded, and lost keys are counted at the client.\n"
              "Here *Ratio* is Basalt's figure divided by that of memcached's extstore, or of the reference that the row names. "
              "`bench/compare/flash.py --help` has the method.")  # fmt: skip
    if shapes := joined_table("flash", ("mixed", "evictions", "hot_set", "full_cache", "read_wear", "readers"), {"Reference": "Reference", "basalt": "Basalt"}):
        tables += ["### Mixed data",
                   "The *mixed cache* has `maxmemory 256mb`, ten times that in flash, and `allkeys-lru`. Its reference has as much RAM as both, and the data is three times as large.\n"
                   "Sizes are log-normal, with a median of 1 KB and a tail to 5 MB. The keys are in three databases, and a fifth are collections.\n"
                   "Clients read by a Zipf distribution, and write a value after a miss. Each other row has a workload of its own, which `--help` describes.", *shapes]  # fmt: skip
    return "\n\n".join(["## Flash tier", method, *tables]) if tables else ""


def block_replication():
    titles = ["CPU per SET on the primary, pipeline 1, µs", "CPU per SET on the primary, pipeline 16, µs", "CPU per SET on the replica, pipeline 16, µs"]
    rows = by_column("replication", dict(zip(titles, titles)) | {"Full sync, repl-diskless-load disabled, s": "Full sync of 5 million keys, s"})
    losses = data("replication_losses")
    for server, _, kills, _, with_loss, _, mebibytes, _ in losses["rows"]:
        rows.setdefault("SET of 64 KiB, MiB/s", {})[server_of(server)] = mebibytes / losses["settings"]["seconds"]
        rows.setdefault(f"Kills of the primary that lose a write, of {kills}", {})[server_of(server)] = with_loss
    return comparison("Measurement", rows)


def block_failover():
    rows = {}
    for mode in "Sentinel", "Cluster":
        for label, faults, _, lost, _, median, *longest in data(f"{mode.lower()}_failover")["rows"]:
            case, server = label.split(", ")
            figures = {}
            if case == "all faults":
                figures = {f"writes lost in {faults} faults": lost, "median downtime, s": value_of(median)}
            elif case == "kill" and mode == "Sentinel":
                figures = {"median downtime after a kill, s": value_of(median)}
            elif case == "planned stop":
                figures = {f"median pause in {faults} planned stops, s": value_of(median), "longest of those pauses, s": value_of(longest[0])}
            for title, figure in figures.items():
                rows.setdefault(f"{mode}: {title}", {})[server_of(server)] = figure
    return comparison("Measurement", rows)


def block_operator_rounds():
    runs = [data(name) for name in ("operator_rounds", "operator_pairs") if is_measured(name)]
    return "\n\n".join(report.table(table["header"], table["rows"]) for run in runs for table in run["tables"])


def block_model():
    results = data("model")["results"]
    rows = [[title, *(report.number(result["million_ops_per_s"]) for result in row.values())] for title, row in results.items()]
    return report.table(["Modelled million commands/s, by shards", *next(iter(results.values()))], rows)


def block_machine():
    machine = data("memtier")["machine"]
    runs = [data(path.stem)["machine"] for path in report.DIRECTORY.glob("*.json") if path.stem != "applications"]  # it names its own
    commits = sorted({run["commit"][:8] for run in runs})
    source = f"commit {commits[0]}" if len(commits) == 1 else "runs of several commits, named in the data"
    has_one_cpu = all(run["CPU"] == machine["CPU"] for run in runs)
    cpu = f"an {machine['CPU']}" if has_one_cpu else "the machines named there"
    return f"Unless a table names its own run, the figures are from {source}, on {machine['cores']} cores of {cpu}, over loopback."


BLOCKS = {name.removeprefix("block_"): function for name, function in list(globals().items()) if name.startswith("block_")}
BLOCKS |= {name: functools.partial(saved_table, name) for name in ("instructions_hop", "undeclared_keys", "model_scaling", "model_queues")}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--check", action="store_true")
    is_check = parser.parse_args().check
    for page in PAGES:
        old = (ROOT / page).read_text(encoding="utf-8")
        new = BLOCK.sub(lambda match: f"{match[1]}\n{BLOCKS[match[2]]()}\n\n{match[3]}", old)
        if not is_check:
            (ROOT / page).write_text(new, encoding="utf-8")
        elif new != old:
            return f"{page} is out of date: run docs/tools/gen_perf_docs.py"
    return 0


if __name__ == "__main__":
    sys.exit(main())
