"""Runs memtier_benchmark, which must be on PATH."""

import json
import shutil
import subprocess
import tempfile


def run(server, args, wrapper=(), expected_error=""):
    """Returns the totals of its JSON report. Exits on an error reply, unless it contains `expected_error`.
    `wrapper` is a command that runs it, such as taskset."""
    if not shutil.which("memtier_benchmark"):
        raise SystemExit("memtier_benchmark is not on PATH")
    with tempfile.NamedTemporaryFile("r") as output:
        argv = [*wrapper, "memtier_benchmark", "-s", "127.0.0.1", "-p", str(server.port), *args, "--json-out-file", output.name]
        argv += ["--protocol", "memcache_text"] if server.program.is_memcached else []
        done = subprocess.run(argv, capture_output=True, text=True, check=False)
        errors = [line for line in done.stderr.splitlines() if "error response" in line]
        if done.returncode != 0 or any(not expected_error or expected_error not in line for line in errors):
            raise SystemExit(f"{done.stderr[-1000:]}\n{' '.join(argv)}")
        return json.load(output)["ALL STATS"]["Totals"]
