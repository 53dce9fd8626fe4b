#!/usr/bin/python3
"""Writes the tables of docs/PERF.md and the README from the data in docs/perf, which bench/publish.py measures.

    docs/tools/gen_perf_docs.py [--check]
    docs/tools/gen_perf_docs.py --print NAME...      prints all rows of docs/perf/NAME.json

Each function in BLOCKS produces the text between the comments `<!-- NAME -->` and `<!-- end -->` of a page. The rest of a page is
written by hand, and has no measured figures."""

import argparse
import json
import re
import statistics
import sys
import textwrap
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


def saved_rows(name):
    """The rows of a saved table, each as a dict from column to cell. The first cell is also under the key "title"."""
    table = data(name)
    return [dict(zip(table["header"], row)) | {"title": row[0]} for row in table["rows"]]


def saved_row(name, title):
    return next(row for row in saved_rows(name) if row["title"] == title)


def against_reference(title, selection):
    """`selection` lists a data file, a row's saved title, its label here, and the column of its reference."""
    lines = []
    for name, saved_title, label, reference in selection:
        row = saved_row(name, saved_title)
        ratio = row[data(name)["header"][-1]]
        lines.append([label, row[reference], row["basalt"], ratio and ratio_cell(float(ratio), label.endswith("/s"))])
    return report.table([title, "Reference", "Basalt", RATIO], lines)


def scenario_rows(name, label):
    return {label.format(case): {server_of(server): result["server_cpu_us"] for server, result in row.items()}
            for case, row in data(name)["results"].items()}  # fmt: skip


def block_machine():
    machine = data("memtier")["machine"]
    runs = [data(path.stem)["machine"] for path in report.DIRECTORY.glob("*.json")]
    commits = sorted({run["commit"][:8] for run in runs})
    source = f"commit {commits[0]}" if len(commits) == 1 else "several commits, named in the data"
    has_one_cpu = all(run["CPU"] == machine["CPU"] for run in runs)
    cpu = f"an {machine['CPU']}" if has_one_cpu else "the machines named in the data"
    return f"The figures are from {source}, on {machine['cores']} cores of {cpu}, over loopback."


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
        "* **Failover that keeps acknowledged writes.** With the optional [synchronous replication](docs/guides/REPLICATION.md#losing-no-acknowledged-write), "
        f"it lost {lost} writes in [{faults} kills, pauses, partitions and restarts](docs/PERF.md#failover)."])


def block_memtier():
    memory = {f"{title}, B per key": figures for title, figures in memtier_medians("bytes_per_key").items()}
    peers, own = (SERVERS["redis"], SERVERS["valkey"]), (ONE_SHARD, MANY_SHARDS)
    rows = [[title, *(report.number(figures[name]) for name in (*peers, "memcached", *own)),
             " / ".join(ratio_cell(figures[name] / min(figures[peer] for peer in peers)) for name in own)]
            for title, figures in (memtier_medians("server_cpu_us") | memory).items()]  # fmt: skip
    return report.table(["CPU per operation, µs", *peers, "memcached", "1 shard", "16 shards", RATIO], rows)


def block_defaults():
    lines = []
    for title, server, _, _, _, _, *ratios in data("defaults")["rows"]:
        if server in (SERVERS["redis"], SERVERS["valkey"], "memcached"):
            lines.append([title, server, *(ratio_cell(value_of(ratio), is_rate) for ratio, is_rate in zip(ratios, (True, False, False)))])
    return report.table(["Basalt's ratio", "Against", "Operations/s", "p99 latency", "CPU"], lines)


def list_losses(ratios):
    return ", ".join(f"`{name}` ({ratio_cell(ratio)})" for name, ratio in ratios.items() if ratio > 1) or "none"


def block_suite():
    suite = data("suite")
    against_one = {name: float(match[1]) for name, reason in suite["not_compared"].items()
                   if (match := re.search(r"ratio without that peer: ([\d.]+)", reason))}  # fmt: skip
    (_, count, mean, _), (_, _, pipelined, _), (_, _, plain, _) = suite["rows"]
    return (f"The geometric mean of the ratio is {float(mean):.2f} over {count} workloads: {float(pipelined):.2f} with pipelines, and "
            f"{float(plain):.2f} without. The losses are {list_losses(suite['ratios'])}. Another {len(suite['not_compared'])} workloads "
            f"could not be compared with both peers. Of the {len(against_one)} that ran on one, the losses are {list_losses(against_one)}.")  # fmt: skip


def block_many_shards():
    redis = SERVERS["redis"]
    rows = {row["title"]: row for row in saved_rows("many_shards")}
    lines = [[title, rows[title]["basalt / one shard"], ratio_cell(value_of(rows[title][f"basalt / {redis}"]))]
             for title in rows if not title.startswith("SET:GET")]  # fmt: skip
    lines[-1][0] += ", with GET and SET"
    against_cluster = " and ".join(ratio_cell(float(row[-2])) for row in data("equal_threads")["rows"] if row[0].startswith("16 threads"))
    return (report.table(["CPU of 16 shards", "Against 1 shard", "Against Redis"], lines) +
            f"\n\nAgainst a Redis Cluster of 16 processes on that core, the ratios for SET:GET 1:10 are {against_cluster}, without and with pipelines.")  # fmt: skip


def block_large_machine():
    redis = SERVERS["redis"]
    labels = {"INFO, µs": None, "INFO all, µs": None, "An idle second, µs": None,
              "One replicated SET every 5 ms: primary, µs": "A lone replicated SET, primary, µs",
              "One replicated SET every 5 ms: replica, µs": "The same, replica, µs",
              "Peak / `maxmemory 192mb`, mixed sizes": None, "Peak / `maxmemory 96mb`, shifting sizes": None}  # fmt: skip
    lines = []
    for title, label in labels.items():
        row = saved_row("large_machine", title)
        lines.append([label or title, row[redis], row["basalt"], ratio_cell(float(row[RATIO] or value_of(row["basalt"]) / value_of(row[redis])))])
    return report.table(["64 shards", redis, "Basalt", RATIO], lines)


def block_waiting_clients():
    table = data("waiting_clients")
    return report.table([*table["header"][:2], "Ratio, 1 / 16 / 64 shards"],
                        [[title, redis, " / ".join(ratio_cell(float(ratio)) for ratio in ratios.split(" / "))]
                         for title, redis, *_, ratios in table["rows"]])  # fmt: skip


def block_always():
    rows = data("disks_shards")["rows"]
    redis = {disk: value_of(rate) for disk, server, _, rate, *_ in rows if server == SERVERS["redis"]}
    ratios = {disk: [ratio_cell(value_of(row[3]) / rate, True) for row in rows if row[:2] == [disk, "basalt"]] for disk, rate in redis.items()}
    shards = " / ".join(dict.fromkeys(str(row[2]) for row in rows if row[1] == "basalt"))
    return report.table(["SET/s, by disk", SERVERS["redis"], f"Ratio, {shards} shards"],
                        [[disk, report.number(rate), " / ".join(ratios[disk])] for disk, rate in redis.items()])  # fmt: skip


def model_table():
    results = data("model")["results"]
    rows = [[title, *(report.number(result["million_ops_per_s"]) for result in row.values())] for title, row in results.items()]
    return report.table(["Million commands/s, by shards", *next(iter(results.values()))], rows)


def block_model():
    one, many = (saved_row("model_queues", f"{queues}, thousand jobs/s")["Basalt"] for queues in ("1 queue", "32 queues"))
    return f"{model_table()}\n\nOn 64 shards, one job queue takes {one} thousand jobs/s, and 32 queues take {many} thousand."


def application_medians():
    """For each application, the medians of Redis's figures and then of Basalt's for each shard count."""
    return {name: [{field: statistics.median(rounds) for field, rounds in figures.items()} for figures in result["servers"].values()]
            for name, result in data("applications")["results"].items()}  # fmt: skip


def block_applications():
    ratios = {name: [figures["ratio"] for figures in own] for name, (_, *own) in application_medians().items()}
    ratios["Geometric mean"] = [statistics.geometric_mean(column) for column in zip(*ratios.values())]
    shards = " / ".join(map(str, data("applications")["settings"]["shards"]))
    undeclared = [float(row[RATIO]) for row in saved_rows("undeclared_keys")]
    return (report.table(["CPU against Redis", f"{shards} shards"], [[name, " / ".join(map(ratio_cell, row))] for name, row in ratios.items()]) +
            f"\n\nA script with undeclared keys takes {min(undeclared):.2f} to {max(undeclared):.2f} times the CPU time of the same script with all keys declared.")  # fmt: skip


def block_latency():
    rows = by_row("latency", {"p99 during, ms": "p99, ms", "duration, s": "duration, s"})
    return comparison("During", {title: figures for title, figures in rows.items() if title.startswith("BGSAVE")})


def block_noisy_neighbour():
    table = data("noisy_neighbour")
    redis, basalt = (next(column for column in table["header"] if server_of(column) == SERVERS[name]) for name in ("redis", "basalt"))
    alone = next(column for column in table["header"] if column.startswith("throughput"))
    loads = {}
    for row in saved_rows("noisy_neighbour"):
        if row[redis]:
            loads.setdefault(row["title"], []).append(row)
    lines = [[title, rows[0][redis], " / ".join(f"**{row[basalt]}**" if value_of(row[basalt]) > value_of(row[redis]) else row[basalt] for row in rows),
              " / ".join(ratio_cell(value_of(row[alone]), True) for row in rows)] for title, rows in loads.items()]  # fmt: skip
    return report.table(["Worst GET, ms", SERVERS["redis"], "1 / 4 shards", "Throughput"], lines)


def eviction_rows():
    table, rows = data("miss_ratio"), {}
    for case, *cells in table["rows"][:-1]:  # the last has the mean
        for column, cell in zip(table["header"][1:], cells):
            if (server := server_of(column)) and (server != "Basalt" or column.endswith("auto")):
                figures = rows.setdefault(case.split(",")[0], {})
                figures[server] = min(100 * value_of(cell), figures.get(server, 100.0))
    return rows


def block_eviction():
    ratios = [f"{ratio_cell(figures.pop('Basalt') / min(figures.values()))} ({trace})" for trace, figures in eviction_rows().items()]
    return f"The ratios of the misses are {', '.join(ratios)}."


def block_features():
    aof, scripts = scenario_rows("everysec", "AOF `everysec`, {}"), scenario_rows("scripts", "Script with {}")
    tls = by_column("tls", {"CPU per operation, SET:GET 1:10, 32 B (µs)": "TLS, SET:GET 1:10, 50 x 1", "CPU per handshake (µs)": "TLS handshake"})
    return comparison("CPU per operation, µs", aof | dict([next(iter(scripts.items()))]) | tls)


def block_memory():
    rows = by_column("memory_hashes", {"5 fields": "Hash of 5 fields", "50 fields": "Hash of 50 fields"})
    return comparison("Resident bytes", rows | by_column("compression_memory", {"Resident bytes per key: JSON": "JSON of 870 B, compressed",
                                                                                "Resident bytes per key: HTML": "HTML of 2,000 B, compressed"}))  # fmt: skip


def block_compression():
    return against_reference("Compression", [
        ("compression_capacity", "Misses of a cache of 64 MiB, against compression off, in %", "Misses of a 64 MiB cache, %", "Reference"),
        ("compression_incompressible", "Random values: CPU per SET, against compression off, µs", "CPU per SET of random bytes, µs", "Reference"),
        ("compression_neighbour", "Longest wait of a GET beside the compression of values of 1 MB, against afterwards, ms",
         "Worst GET while values of 1 MB are compressed, ms", "Reference")])  # fmt: skip


def block_flash():
    return against_reference("Flash tier", [
        ("flash_memory", "RAM per cold key, allocated, B", "RAM per key on flash, B", "memcached"),
        ("flash_reads", "CPU per cold GET, 50 x 1, µs", "CPU per GET from flash, µs", "memcached"),
        ("flash_reads", "4 shards or threads: p99 of hot GETs beside 16 cold reads, µs", "p99 of hot GETs beside 16 cold reads, 4 threads, µs", "memcached"),
        ("flash_overwrites", "Overwrites: write amplification", "Write amplification", "memcached"),
        ("flash_misses", "Misses on orm-busy against RAM alone, in %", "Misses on the trace orm-busy, %", "Reference")])  # fmt: skip


def block_types():
    document, vectors = "1 KB document", "768 dimensions, Q8"
    parts = {"json_documents_cpu": {f"JSON.SET of all; {document}": "JSON.SET, 1 KB", "JSON.SET; 768 doubles": "JSON.SET, 768 doubles"},
             "probabilistic_cpu": {"BF.ADD; Bloom filter": "BF.ADD"},
             "timeseries_cpu": {"TS.ADD; 100 series": "TS.ADD", "TS.RANGE avg over 1,000; 100 series of 1,000 samples": "TS.RANGE, mean of 1,000"},
             "vectorset_cpu": {f"VSIM NOTHREAD; {vectors}": "VSIM, 768 dimensions"},
             "search_text": {"HSET, µs": "Indexed HSET", "word, µs": "FT.SEARCH for a word"},
             "search_knn": {"KNN among 10%, µs": "KNN among 10 % of the hashes"}}  # fmt: skip
    rows = {label: figures for name, labels in parts.items() for label, figures in by_column(name, labels).items()}
    in_cluster = [float(row[-1].removesuffix(" x")) for row in data("search_cluster")["rows"]]
    return (comparison("CPU per command, µs", rows) +
            f"\n\nOn three primaries, a query takes {min(in_cluster):.2f} to {max(in_cluster):.2f} times the CPU time of a standalone server.")  # fmt: skip


def block_warm_restart():
    row = by_column("warm_restart", {"Stop and start, s": "both"})["both"]
    return f"Stopping and starting takes {row['Basalt']} s, and {row[SERVERS['redis']]} s in Redis."


def block_replication():
    rows = by_column("replication", {"CPU per SET on the primary, pipeline 16, µs": "CPU per pipelined SET, primary, µs",
                                     "CPU per SET on the replica, pipeline 16, µs": "The same, replica, µs",
                                     "Full sync, repl-diskless-load disabled, s": "Full sync of 5 million keys, s"})  # fmt: skip
    for server, _, kills, _, with_loss, *_ in data("replication_losses")["rows"]:
        rows.setdefault(f"Kills that lose a write, of {kills}", {})[server_of(server)] = with_loss
    return comparison("Measurement", rows)


def block_failover():
    rows = {}
    for mode in "Sentinel", "Cluster":
        for label, faults, _, lost, _, median, *_ in data(f"{mode.lower()}_failover")["rows"]:
            case, server = label.split(", ")
            figures = {"all faults": {f"writes lost in {faults} faults": lost, "median downtime, s": value_of(median)},
                       "planned stop": {"median pause of a planned stop, s": value_of(median)}}.get(case, {})  # fmt: skip
            for title, figure in figures.items():
                rows.setdefault(f"{mode}: {title}", {})[server_of(server)] = figure
    return comparison("Measurement", rows)


def block_operator_rounds():
    acked, plain = (dict(zip(table["header"], table["rows"][0])) for table in (data(f"operator_{name}")["tables"][0] for name in ("rounds", "pairs")))
    lost, lost_by_redis = plain["Lost"].split(" / ")
    return (f"With `min-replicas-to-ack 1`, {acked['Rounds']} rounds lost {acked['Lost']} of {acked['Acknowledged']} acknowledged writes. That leaves out the writes of "
            f"{acked['Excused']} rounds in which no majority kept its data. Without the setting, {plain['Pairs']} rounds lost {lost} writes, and {lost_by_redis} on Redis.")  # fmt: skip


def block_mechanisms():
    return "The gains are " + ", ".join(f"`{name}` {cells[-1]}" for name, *cells in data("mechanisms")["rows"]) + "."


BLOCKS = {name.removeprefix("block_"): function for name, function in list(globals().items()) if name.startswith("block_")}


def memtier_details():
    arguments = data("memtier")["arguments"]
    rows = [[title, f"{shares[ONE_SHARD]:.0%}", arguments[title]] for title, shares in memtier_medians("kernel_share").items()]
    return block_memtier() + "\n\n" + report.table(["Workload", "Share of the kernel, 1 shard", "Options of memtier_benchmark"], rows)


def application_details():
    saved, lines = data("applications"), []
    for name, (redis, *own) in application_medians().items():
        counts = [" / ".join(report.number(figures[field]) for figures in own) for field in ("ratio", "messages", "stopped_shards", "rollbacks")]
        lines.append([f"{name} {saved['results'][name]['version']}: {saved['results'][name]['operation']}", report.number(redis["cpu_us"]), *counts])
    return report.table([f"Per operation, {saved['settings']['shards']} shards", "Redis's CPU, µs", RATIO, "Messages", "Stopped shards", "Rollbacks"], lines)


# The data files that hold measurements, and not finished tables.
DETAILS = {"memtier": memtier_details, "applications": application_details, "model": model_table,
           "everysec": lambda: comparison("CPU per operation, µs", scenario_rows("everysec", "{}")),
           "scripts": lambda: comparison("CPU per operation, µs", scenario_rows("scripts", "{}"))}  # fmt: skip


def details(name):
    """All rows of a data file, and its machine."""
    saved = data(name)
    tables = [DETAILS[name]()] if name in DETAILS else [report.table(table["header"], table["rows"]) for table in saved.get("tables", [saved])]
    return "\n\n".join([f"## {name}", *tables, "; ".join(f"{key} {value}" for key, value in saved["machine"].items()) + "\n"])


def wrapped(text):
    """Wraps the prose of a block like that of its page. Tables and lists stay as they are."""
    return "\n\n".join(part if part.startswith(("|", "* ")) else textwrap.fill(part, 120, break_long_words=False, break_on_hyphens=False)
                       for part in text.split("\n\n"))  # fmt: skip


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--check", action="store_true")
    parser.add_argument("--print", nargs="+", metavar="NAME", choices=sorted(path.stem for path in report.DIRECTORY.glob("*.json")))
    options = parser.parse_args()
    if options.print:
        print("\n".join(map(details, options.print)))
        return 0
    for page in PAGES:
        old = (ROOT / page).read_text(encoding="utf-8")
        new = BLOCK.sub(lambda match: f"{match[1]}\n{wrapped(BLOCKS[match[2]]())}\n\n{match[3]}", old)
        if not options.check:
            (ROOT / page).write_text(new, encoding="utf-8")
        elif new != old:
            return f"{page} is out of date: run docs/tools/gen_perf_docs.py"
    return 0


if __name__ == "__main__":
    sys.exit(main())
