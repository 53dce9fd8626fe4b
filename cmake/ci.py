"""Runs one tier of the test suite, stage by stage, and reports durations and test counts (docs/internals/TESTING.md).

    cmake/test.sh [quick|ci|long] [STAGE...]

A failing stage does not stop later ones, so one run shows every problem. A stage that fails without a failing test, such
as a build, counts as one failure. The last line is `N passed, M failed`: Criterion tests, other test programs, pytest
cases, and rule and model checks, each counted once per execution.
"""

import argparse
import os
import random
import re
import shutil
import subprocess
import sys
import tempfile
import threading
import time
import xml.etree.ElementTree as ElementTree
from dataclasses import dataclass, replace
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
PYTHON = sys.executable
JOBS = str(len(os.sched_getaffinity(0)))
# End-to-end tests often wait for timers, so extra workers keep the CPUs busy. test/support/server.py has 8 port ranges.
PYTEST_WORKERS = str(min(int(JOBS) + 2, 8))

# A command that runs longer is considered hung.
COMMAND_SECONDS_MAX = 1800
SOAK_SECONDS_MAX = 7200


class StageFailed(Exception):
    """Aborts the current stage; the message gives the reason."""


class Tally:
    """Tests that passed and failed so far."""

    def __init__(self):
        self.passed = 0
        self.failed = 0

    def add(self, passed, failed):
        self.passed += passed
        self.failed += failed


def call(*command, env=None, check=True, quiet=False, timeout=COMMAND_SECONDS_MAX):
    """Runs a command in the repository root; a non-zero exit status fails the stage."""
    full_env = dict(os.environ, **(env or {}))
    if not quiet:
        print("+", " ".join(command), flush=True)
    result = subprocess.run(command, cwd=ROOT, env=full_env, check=False, timeout=timeout)
    if check and result.returncode != 0:
        raise StageFailed(f"{command[0]} exited with status {result.returncode}")
    return result.returncode


def built_server(preset):
    """Returns the path of a preset's server, which an earlier stage must have built."""
    path = ROOT / "build" / preset / "basalt-server"
    if not path.exists():
        raise StageFailed(f"build/{preset}/basalt-server is missing: run the {preset} stage first")
    return str(path)


def build_commands(preset, tier):
    """Returns the commands that configure and build a preset."""
    options = {"release": ["-DBASALT_WERROR=ON"],
               "asan": ["-DBASALT_BENCH=OFF", f"-DBASALT_SIM_SEEDS={tier.asan_seeds}"],
               "tsan": ["-DBASALT_BENCH=OFF"],
               "fuzz": [f"-DBASALT_FUZZ_SECONDS={os.environ.get('BASALT_FUZZ_SECONDS', tier.fuzz_seconds)}"]}
    flags = tier.fuzz_flags if preset == "fuzz" else tier.flags
    target = {"release": tier.release_target, "model": "basalt-model"}.get(preset, "all")
    return (["cmake", "--preset", preset, *options.get(preset, ()), f"-DBASALT_EXTRA_FLAGS={flags}"],
            ["ninja", "-C", f"build/{preset}", "-j", JOBS, "-k", "0", target])


class IdleBuilder:
    """Builds the presets of later stages in the CPU time that earlier ones leave idle. A stage then continues the build
    itself, and reports any errors."""

    def __init__(self):
        self.lock = threading.Lock()
        self.presets = []  # the first is being built
        self.process = None

    def start(self, presets, tier):
        self.presets = list(presets) if shutil.which("chrt") and shutil.which("ninja") else []
        threading.Thread(target=self.run, args=(presets, tier), daemon=True).start()

    def run(self, presets, tier):
        quietly = {"cwd": ROOT, "stdin": subprocess.DEVNULL, "stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
        for preset in presets:
            with self.lock:
                if preset not in self.presets:
                    continue
                configure, make = build_commands(preset, tier)
                subprocess.run(configure, check=False, **quietly)
                self.process = subprocess.Popen(["chrt", "--idle", "0", *make], **quietly)
            self.process.wait()
            self.stop(preset)

    def stop(self, preset):
        """Returns when nothing works in the preset's directory any more."""
        with self.lock:
            if self.process and self.presets[:1] == [preset]:
                self.process.terminate()
                self.process.wait()
            self.presets = [other for other in self.presets if other != preset]


IDLE_BUILDER = IdleBuilder()


def build(preset, tier):
    """Configures and builds a preset; prints only the last line of a successful step."""
    IDLE_BUILDER.stop(preset)
    for command in build_commands(preset, tier):
        print("+", " ".join(command), flush=True)
        result = subprocess.run(command, cwd=ROOT, text=True, errors="replace", check=False,
                                stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        lines = result.stdout.splitlines()
        if result.returncode != 0:
            print("\n".join(line for line in lines if not re.match(r"^\[\d+/\d+\] ", line)))
            raise StageFailed(f"the build of {preset} failed")
        print(lines[-1] if lines else "", flush=True)


def criterion_counts(output):
    """Returns (passed, failed) from a Criterion program's summary line, or None for another program."""
    found = re.search(r"Synthesis: Tested: (\d+) \| Passing: (\d+) \| Failing: (\d+) \| Crashing: (\d+)", output)
    if not found:
        return None
    tested, passing = int(found[1]), int(found[2])
    return passing, tested - passing


def tally_ctest(report, tally):
    """Adds up a JUnit report written by ctest."""
    for case in ElementTree.parse(report).getroot().iter("testcase"):
        succeeded = case.get("status") == "run"
        if case.get("name", "").startswith("sanitizer-logs"):
            tally.add(0, 0 if succeeded else 1)
            continue
        counts = criterion_counts(case.findtext("system-out") or "")
        if counts is None:
            counts = (1, 0) if succeeded else (0, 1)
        elif not succeeded and counts[1] == 0:
            counts = (counts[0], 1)
        elif succeeded and counts == (0, 0):
            raise StageFailed(f"{case.get('name')} ran no test")
        tally.add(*counts)


def ctest(preset, labels, tally, jobs=JOBS):
    """Runs the tests with one of the labels."""
    with tempfile.TemporaryDirectory() as directory:
        report = Path(directory) / "ctest.xml"
        status = call("ctest", "--test-dir", f"build/{preset}", "-L", f"^({labels})$", "-j", jobs, "--quiet",
                      "--output-on-failure", "--no-tests=ignore", "--output-junit", str(report),
                      "--output-log", str(Path(directory) / "log"),
                      "--test-output-size-passed", "10000000", "--test-output-size-failed", "10000000", check=False)
        before = (tally.passed, tally.failed)
        if report.exists():
            tally_ctest(report, tally)
            if status != 0:
                show_failures(report)
        passed, failed = tally.passed - before[0], tally.failed - before[1]
        print(f"{passed} passed, {failed} failed", flush=True)
        if status != 0:
            raise StageFailed(f"ctest exited with status {status}")


def show_failures(report):
    """Prints the output of the failed tests of a ctest run."""
    for case in ElementTree.parse(report).getroot().iter("testcase"):
        if case.get("status") != "run":
            print(f"---- {case.get('name')}: {case.get('status')}")
            print("\n".join((case.findtext("system-out") or "").splitlines()[-80:]), flush=True)


def pytest(tally, *arguments, marks="not long_tools", env=None, timeout=COMMAND_SECONDS_MAX):
    """Runs pytest and adds up its JUnit report. Skipped cases are neither passed nor failed, and are listed."""
    env = {**(env or {}), "PYTHONDONTWRITEBYTECODE": ""}
    if not (ROOT / "test/__pycache__").exists():  # otherwise each worker of each run would compile all tests
        subprocess.run([PYTHON, "-m", "pytest", "--collect-only", "-p", "no:cacheprovider", "test"], cwd=ROOT,
                       env=os.environ | env, stdout=subprocess.DEVNULL, check=False, timeout=timeout)
    with tempfile.TemporaryDirectory() as directory:
        report = Path(directory) / "pytest.xml"
        status = call(PYTHON, "-m", "pytest", "-q", "-ra", "-p", "no:cacheprovider", "-n", PYTEST_WORKERS, "--dist", "loadfile",
                      "-o", "faulthandler_timeout=120", f"--junitxml={report}", "-m", marks,
                      *arguments, env=env, check=False, timeout=timeout)
        if report.exists():
            for suite in ElementTree.parse(report).getroot().iter("testsuite"):
                total, skipped = int(suite.get("tests")), int(suite.get("skipped"))
                failed = int(suite.get("failures")) + int(suite.get("errors"))
                tally.add(total - skipped - failed, failed)
        if status != 0:
            raise StageFailed(f"pytest exited with status {status}")


def counted(tally, *command):
    """Runs a command whose last line is `N passed, M failed`, and adds that up."""
    print("+", " ".join(command), flush=True)
    result = subprocess.run(command, cwd=ROOT, text=True, stdout=subprocess.PIPE, check=False)
    print(result.stdout, end="", flush=True)
    found = re.search(r"^(\d+) passed, (\d+) failed\s*\Z", result.stdout, re.MULTILINE)
    if not found:
        raise StageFailed(f"{command[0]} did not print its test counts")
    tally.add(int(found[1]), int(found[2]))
    if result.returncode != 0 or int(found[2]) > 0:
        raise StageFailed(f"{command[0]} exited with status {result.returncode}")


def no_sanitizer_reports(directory):
    """Fails the stage if a sanitizer has left a report."""
    call("cmake/sanitizers/check_logs.sh", str(directory), quiet=True)


def stage_rules(_tier, tally):
    """Repository rules and their self-test"""
    counted(tally, PYTHON, "cmake/rules.py", "--self-test")
    call(PYTHON, "cmake/rules.py")
    tally.add(1, 0)


def stage_format(_tier, tally):
    """C files match clang-format"""
    call(PYTHON, "cmake/format.py", "--check")
    tally.add(1, 0)


def stage_docs(_tier, tally):
    """Generated documentation is up to date"""
    for program in sorted(ROOT.glob("cmake/gen_*_docs.py")):
        call(PYTHON, str(program.relative_to(ROOT)), "--check")
        tally.add(1, 0)


def stage_dev(tier, tally):
    """Debug build of every target with gcc; symbol rules; C tests"""
    build("dev", tier)
    call(PYTHON, "cmake/rules.py", "--objects", "build/dev")
    tally.add(1, 0)
    ctest("dev", tier.dev_labels, tally)


def stage_clang(tier, _tally):
    """Debug build of every target with clang"""
    build("clang", tier)


def stage_release(tier, _tally):
    """Optimised build"""
    build("release", tier)


def stage_asan(tier, tally):
    """ASan and UBSan: unit tests, simulators, and the end-to-end tests marked smoke"""
    build("asan", tier)
    ctest("asan", "unit|sim", tally)
    logs = ROOT / "build/asan/sanitizer-logs-e2e"
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir()
    env = {"BASALT_SERVER": built_server("asan"),
           "ASAN_OPTIONS": f"log_path={logs}/asan:detect_stack_use_after_return=1",
           "UBSAN_OPTIONS": f"log_path={logs}/ubsan:print_stacktrace=1",
           "BASALT_TLS": "7",  # about half of the cases
           "BASALT_STOP": "gentle"}
    try:
        pytest(tally, "test/e2e", "test/compat/test_pipelines.py", f"--matrix={tier.asan_matrix}",
               marks="smoke and not long_tools", env=env)
    finally:
        no_sanitizer_reports(logs)


def stage_tsan(tier, tally):
    """TSan: stress tests"""
    build("tsan", tier)
    ctest("tsan", "stress", tally, jobs="1")


def stage_spin(tier, tally):
    """Model checking: the models hold and their injected bugs are found"""
    counted(tally, "test/model/run.sh", *tier.model_arguments)


def stage_fuzz(tier, tally):
    """libFuzzer: each target's corpus, then new inputs for a fixed time"""
    build("fuzz", tier)
    ctest("fuzz", "fuzz", tally)


def stage_e2e(tier, tally):
    """pytest against a real server process"""
    pytest(tally, *tier.e2e_tests, f"--matrix={tier.e2e_matrix}", "--durations=10", marks=tier.e2e_marks,
           env={"BASALT_SERVER": built_server(tier.e2e_preset)})


def stage_tools(_tier, tally):
    """The pytest cases that need large tools"""
    pytest(tally, "test", "--matrix=1", marks="long_tools", env={"BASALT_SERVER": built_server("release")})


def stage_soak(tier, tally):
    """More simulator seeds, crashes, random commands, pipelines and histories; servers with injected bugs"""
    env = {"BASALT_SERVER": built_server("release")}
    for source in sorted(ROOT.glob("test/sim/*.c")):
        call(f"build/dev/test/sim_{source.stem}", "5000")
        tally.add(1, 0)
    call("build/asan/test/unit_core_rdb_rdb_file_reader_test", env={"BASALT_LONG": "10"})
    pytest(tally, "test/crash", "test/history", "test/compat/test_random.py", "test/e2e/types/test_dump_restore.py",
           "test/e2e/types/test_sort.py", "test/e2e/replication/test_replica.py", "test/e2e/replication/test_sentinel.py",
           "test/e2e/cluster/test_cluster_bus.py", "--matrix=1",
           env={**env, "BASALT_LONG": "10", "BASALT_KILLS": "200", "BASALT_CUTS": "25"}, timeout=SOAK_SECONDS_MAX)
    for way in range(1, 6):  # the other shard counts and backends
        pytest(tally, "test/crash/test_failpoints.py", env={**env, "BASALT_FAILPOINT_VARIANT": str(way)})
    build("model", tier)
    call(PYTHON, "bench/model/model.py", "table", "--shards", "4")
    call(PYTHON, "test/history/long_run.py", "--minutes", "20", env=env)
    tally.add(1, 0)
    status = call(PYTHON, "test/compat/pipeline_long_run.py", "--minutes", "20", env=env, check=False)
    if status not in (0, 77):  # skipped without Redis 8.8
        raise StageFailed("random pipelines differ from Redis")
    tally.add(int(status == 0), 0)


# In execution order. The stages that leave most CPU time idle come before those in IDLE_BUILDS.
STAGES = {function.__name__.removeprefix("stage_"): function
          for function in (stage_rules, stage_format, stage_docs, stage_dev, stage_clang, stage_release, stage_e2e,
                           stage_spin, stage_asan, stage_tsan, stage_fuzz, stage_tools, stage_soak)}
IDLE_BUILDS = ("asan", "tsan", "fuzz")


@dataclass(frozen=True)
class Tier:
    """Which stages run and how much each repeats. The defaults are those of CI."""

    stages: tuple = tuple(name for name in STAGES if name not in ("clang", "tools", "soak"))
    dev_labels: str = "unit|sim|stress"
    release_target: str = "basalt-server"
    asan_seeds: int = 40  # per simulator
    asan_matrix: int = 1  # configurations per test, 0 for all: test/support/matrix.py
    e2e_matrix: int = 2
    e2e_preset: str = "release"
    e2e_tests: tuple = ("test", "--ignore=test/model")  # the spin stage checks the models
    e2e_marks: str = "not long_tools"
    model_arguments: tuple = ()
    fuzz_seconds: int = 3  # per target
    fuzz_flags: str = "-O0"  # optimising takes longer than so short a run
    flags: str = ""  # for the compiler, in the other builds
    has_new_seed: bool = False  # otherwise randomised tests use fixed seeds


TIERS = {
    "quick": Tier(stages=("rules", "format", "docs", "dev", "e2e"), dev_labels="unit", e2e_matrix=1, e2e_preset="dev",
                  e2e_tests=("test/e2e", "test/compat"), e2e_marks="not slow and not long_tools"),
    "ci": Tier(),
    "long": Tier(stages=tuple(STAGES), dev_labels="unit|sim|stress|long", release_target="all", asan_seeds=300,
                 asan_matrix=0, e2e_matrix=0, model_arguments=("long",), fuzz_seconds=120, fuzz_flags="", has_new_seed=True),
}


def cpu_seconds():
    """User and system time of this process and its finished children. An idle build counts in the stage in which it ends."""
    return sum(os.times()[:4])


def run_stage(name, tier, tally):
    """Runs one stage and returns its summary line."""
    print(f"\n======== {name}: {STAGES[name].__doc__}", flush=True)
    started, cpu_before, failed_before = time.monotonic(), cpu_seconds(), tally.failed
    try:
        STAGES[name](tier, tally)
        verdict = "ok"
    except (StageFailed, subprocess.SubprocessError, OSError) as failure:
        verdict = f"FAILED: {str(failure).splitlines()[0]}"
        if tally.failed == failed_before:
            tally.add(0, 1)
    line = f"{name:8} {time.monotonic() - started:5.0f} s {cpu_seconds() - cpu_before:5.0f} s CPU  {verdict}"
    print("--------", line, flush=True)
    return line


def main():
    parser = argparse.ArgumentParser(usage="cmake/test.sh [quick|ci|long] [STAGE...] [--list] [--line-tables]")
    parser.add_argument("names", nargs="*", help="a tier (default: ci), then the stages to run (default: the tier's)")
    parser.add_argument("--list", action="store_true", help="list the stages and the tiers that run them")
    parser.add_argument("--line-tables", action="store_true", help="build faster, with line numbers as the only debug information")
    arguments = parser.parse_args()
    if arguments.list:
        for name, function in STAGES.items():
            tiers = " ".join(tier for tier in TIERS if name in TIERS[tier].stages)
            print(f"{name:8} {tiers:>13}  {function.__doc__}")
        return 0
    names = arguments.names
    tier = TIERS[names.pop(0) if names and names[0] in TIERS else "ci"]
    if arguments.line_tables:
        tier = replace(tier, flags="-g1")
    unknown = set(names) - set(STAGES)
    if unknown:
        parser.error(f"unknown stage: {', '.join(sorted(unknown))} (see --list)")

    started = time.monotonic()
    tally = Tally()
    os.environ["LC_ALL"] = "C.UTF-8"  # Criterion translates its summary
    if tier.has_new_seed:
        print("BASALT_SEED=" + os.environ.setdefault("BASALT_SEED", str(random.randrange(1 << 32))))
    stages = [name for name in STAGES if name in (names or tier.stages)]
    IDLE_BUILDER.start([name for name in stages[1:] if name in IDLE_BUILDS], tier)
    try:
        summary = [run_stage(name, tier, tally) for name in stages]
    finally:
        for preset in reversed(IDLE_BUILDS):
            IDLE_BUILDER.stop(preset)
    print(f"\n======== total: {time.monotonic() - started:.0f} s", *summary, sep="\n")
    print(f"{tally.passed} passed, {tally.failed} failed")
    return 1 if tally.failed else 0


if __name__ == "__main__":
    sys.exit(main())
