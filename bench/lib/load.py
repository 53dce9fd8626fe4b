"""Runs basalt-load and parses its JSON output."""

import json
import shutil
import statistics
import subprocess

from lib import launch


def argv(server, *, cpus, pinned=True, **settings):
    """The command line. Settings are basalt-load's options with underscores; `commands` is a list of (text, weight).
    Without `pinned` its threads may run on any CPU."""
    program = launch.built("basalt-load")
    if not shutil.which(program):
        raise SystemExit(f"{program} not found: build the release preset, or set BENCH_BUILD")
    args = [program, "--json", "--port", str(server.port), "--pid", str(server.pid)]
    args += ["--threads", str(settings.pop("threads", len(cpus)))]
    if pinned:
        args += ["--cpu", ",".join(map(str, cpus))]
    for text, weight in settings.pop("commands", []):
        args += ["--command", text, "--weight", str(weight)]
    for name, value in settings.items():
        option = "--" + name.replace("_", "-")
        if value is True:
            args.append(option)
        elif value is not None and value is not False:
            args += [option, str(value)]
    return args


def run(server, *, strict=True, **settings):
    """Runs once and returns the statistics as a dict. With `strict`, exits on an error reply or a closed connection."""
    args = argv(server, **settings)
    done = subprocess.run(args, capture_output=True, text=True, check=False)
    if not done.stdout.startswith("{"):
        raise SystemExit(f"{done.stderr.strip()}\n{' '.join(args)}")
    result = json.loads(done.stdout)
    if strict and (result["errors"] or result["closed"]):
        raise SystemExit(
            f"{server.name}: {result['errors']} error replies ({result['first_error']}), {result['closed']} connections"
            f" closed\n{' '.join(args)}\n{server.log()}"
        )
    return result


def fill(server, *, cpus, keys, data_bytes, key_bytes=16, key_prefix="key:", connections=4, pipeline=64):
    """Sets every key once, in order."""
    return run(
        server, cpus=cpus[:1], requests=keys, keys=keys, key_dist="sequential", key_bytes=key_bytes,
        key_prefix=key_prefix, data_bytes=data_bytes, connections=connections, pipeline=pipeline,
        commands=[("SET __key__ __data__", 1)],
    )  # fmt: skip


def medians(results):
    """The median of every number over several runs of one case."""
    names = [name for name, value in results[0].items() if isinstance(value, (int, float))]
    return {name: statistics.median(result[name] for result in results) for name in names}
