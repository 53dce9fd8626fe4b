"""Describes the machine and commit on which a result was measured."""

import datetime
import os
import pathlib
import platform
import subprocess

ROOT = pathlib.Path(__file__).resolve().parents[2]
# Git pathspecs of the files from which the server is built.
MEASURED_PATHS = "core", "shards", "net", "persist", "cluster", "cmake", "CMakeLists.txt", "CMakePresets.json", ":!*.md"


def read(path, default=""):
    try:
        return pathlib.Path(path).read_text(encoding="utf-8").strip()
    except OSError:
        return default


def output(*argv):
    try:
        return subprocess.run(argv, capture_output=True, text=True, check=False, cwd=ROOT).stdout.strip()
    except OSError:
        return ""


def cpu_model():
    for line in read("/proc/cpuinfo").splitlines():
        if line.startswith("model name"):
            return line.split(":", 1)[1].strip()
    return platform.machine()


def cache_sizes():
    sizes = {}
    for index in sorted(pathlib.Path("/sys/devices/system/cpu/cpu0/cache").glob("index*")):
        if read(index / "type") != "Instruction":
            sizes["L" + read(index / "level")] = read(index / "size")
    return " ".join(f"{level} {size}" for level, size in sizes.items())


def is_virtual():
    return "hypervisor" in read("/proc/cpuinfo")


def measured_commit():
    """The last commit that changes the server. It stays the same when results or a repaired benchmark are committed, so a run can continue."""
    commit = output("git", "log", "-1", "--format=%h", "--abbrev=12", "--", *MEASURED_PATHS)
    return commit + " with local changes" * bool(output("git", "status", "--porcelain", "--untracked-files=no", "--", *MEASURED_PATHS, "bench"))


def describe():
    """One dict of strings, in the order in which it is printed."""
    memory_kib = next((line.split()[1] for line in read("/proc/meminfo").splitlines() if line.startswith("MemTotal")), "0")
    return {
        "CPU": cpu_model() + (" (virtual machine)" if is_virtual() else ""),
        "cores": str(os.cpu_count()),
        "caches": cache_sizes(),
        "memory": f"{int(memory_kib) / 1048576:.0f} GiB",
        "kernel": platform.release(),
        "governor": read("/sys/devices/system/cpu/cpu0/cpufreq/scaling_governor", "none"),
        "transparent huge pages": read("/sys/kernel/mm/transparent_hugepage/enabled", "unknown"),
        "commit": measured_commit(),
        "date": datetime.date.today().isoformat(),
    }
