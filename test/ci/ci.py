"""Runs one tier of the test suite, stage by stage, and reports durations and test counts (docs/CONTRIBUTING.md).

    cmake/test.sh [quick|ci|long] [STAGE...]
    cmake/test.sh area NAME...

A failing stage does not stop later ones, so one run shows every problem. A stage that fails without a failing test, such
as a build, counts as one failure, and so does a skip that skips.py does not accept. The last line is `N passed, M failed`:
Criterion tests, other test programs, pytest cases, and rule and model checks, each counted once per execution.

The long tier prints its seed with each stage; BASALT_SEED repeats it. BASALT_FUZZ_SECONDS is the time per fuzz target,
and BASALT_ROOTS the directory in which the portability stages keep their Debian roots.

In CI, a failed check of UBSan appears as an ASan report of the signal ILL (TRAP on Arm), with its file and line;
`cmake/test.sh long asan` shows the check and its values. UBSan's checks of pointers run only there, because they
compile slowly. The long tier's ASan and UBSan are gcc's, and those of CI are clang's. No tier uses the preset ubsan.
The sanitizer and fuzz builds start early, at idle priority. Warnings are errors here in the release build too.

Docker permits the tests' io_uring only with --privileged or another seccomp profile.
"""

import argparse
import contextlib
import ctypes
import errno
import json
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
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import areas
import lint
import portability
import skips

ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "test/rules"))

import rules  # noqa: E402

PYTHON = sys.executable
SUDO = [] if os.geteuid() == 0 else ["sudo", "--preserve-env"]
JOBS = str(len(os.sched_getaffinity(0)))
# End-to-end tests often wait for timers, so extra workers keep the CPUs busy. test/support/server.py has 8 port ranges.
PYTEST_WORKERS = str(min(4 * int(JOBS), 8))

# A command that runs longer is considered hung.
COMMAND_SECONDS_MAX = 3600
FUZZ_SECONDS = 60  # per target
ASAN_SEEDS = 300  # per simulator, in the long tier
FEW_SEEDS = 40  # per simulator, in the slowest builds of the long tier
SOAK_SEEDS = 3000  # per simulator
SOAK_COSTS = {"sim_group_sim": 5}  # a simulator with slow seeds runs that many times fewer
SOAK_MINUTES = "10"
TSAN_E2E_TESTS = [f"test/e2e/{name}.py" for name in (
    "clients/test_reply_limits", "clients/test_turns", "memory/test_expiry_pace", "persistence/test_skip_unloadable",
    "scripts/test_borrowing", "scripts/test_busy_command", "scripts/test_stuck_command", "search/test_search_deletion", "search/test_search_indexing",
    "search/test_search_definitions", "search/test_search_nodes", "search/test_search_nodes_limits", "shards/test_moving_clients",
    "search/test_search_skipping", "persistence/test_backup", "shards/test_shared_dictionaries",
    "server/test_name_lookups", "server/test_write_gate", "shards/test_tenants", "types/test_label_queries", "types/test_work_limit",
    "memory/test_script_memory", "replication/test_replicated_blobs", "replication/test_unapplied_writes",
    "compression/test_compression_loads")]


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


def call(*command, env=None, check=True, quiet=False):
    """Runs a command in the repository root; a non-zero exit status fails the stage."""
    full_env = dict(os.environ, **(env or {}))
    if not quiet:
        print("+", " ".join(command), flush=True)
    result = subprocess.run(command, cwd=ROOT, env=full_env, check=False, timeout=COMMAND_SECONDS_MAX)
    if check and result.returncode != 0:
        raise StageFailed(f"{command[0]} exited with status {result.returncode}")
    return result.returncode


def seed():
    """The run's seed. Only the long tier draws one."""
    return os.environ.get("BASALT_SEED", "1")


def build_commands(preset, tier, target=None):
    """Returns the commands that configure a preset and build one target, or by default all that the tier tests."""
    few_seeds = ["-DBASALT_BENCH=OFF", f"-DBASALT_SIM_SEEDS={FEW_SEEDS};{seed()}"]
    options = {"release": ["-DBASALT_WERROR=ON"],
               tier.asan_preset: ["-DBASALT_BENCH=OFF", f"-DBASALT_SIM_SEEDS={ASAN_SEEDS};{seed()}",
                                  f"-DBASALT_ASAN_QUARANTINE_MB={tier.asan_quarantine_mb}",
                                  f"-DBASALT_UNIT_USE_AFTER_RETURN={tier.asan_unit_use_after_return}"],
               "hostile": few_seeds,
               "coverage": few_seeds,
               "tsan": ["-DBASALT_BENCH=OFF"],
               "fuzz": [f"-DBASALT_FUZZ_SECONDS={os.environ.get('BASALT_FUZZ_SECONDS', FUZZ_SECONDS)}"]}
    flags = {"dev": tier.dev_flags, tier.asan_preset: tier.asan_flags, "tsan": tier.tsan_flags}.get(preset, "")
    target = target or {"dev": tier.dev_target, "release": tier.release_target, "tsan": "stress-programs",
                        tier.asan_preset: " ".join(["basalt-server", *(f"{label}-programs" for label in tier.asan_labels.split("|"))]),
                        }.get(preset, "all")
    return (["cmake", "--preset", preset, *options.get(preset, ()), f"-DBASALT_EXTRA_FLAGS={flags}"],
            ["ninja", "-C", f"build/{preset}", "-j", JOBS, "-k", "0", *target.split()])


class Builder:
    """Builds the presets. Those of later stages are started early, in the CPU time that earlier stages leave idle. A stage
    then continues the build itself, and reports any errors."""

    def __init__(self):
        self.lock = threading.Lock()
        self.idle_presets = []  # the first is being built
        self.idle_process = None
        self.configured = set()  # each preset is configured once per run, because that takes seconds

    def start_idle(self, presets, tier):
        self.idle_presets = list(presets) if shutil.which("chrt") and shutil.which("ninja") else []
        threading.Thread(target=self.run_idle, args=(presets, tier), daemon=True).start()

    def run_idle(self, presets, tier):
        quietly = {"cwd": ROOT, "stdin": subprocess.DEVNULL, "stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
        for preset in presets:
            with self.lock:
                if preset not in self.idle_presets:
                    continue
                configure, make = build_commands(preset, tier)
                if subprocess.run(configure, check=False, **quietly).returncode == 0:
                    self.configured.add(preset)
                self.idle_process = subprocess.Popen(["chrt", "--idle", "0", *make], **quietly)
            self.idle_process.wait()
            self.stop_idle(preset)

    def stop_idle(self, preset):
        """Returns when nothing works in the preset's directory any more."""
        with self.lock:
            if self.idle_process and self.idle_presets[:1] == [preset]:
                self.idle_process.terminate()
                self.idle_process.wait()
            self.idle_presets = [other for other in self.idle_presets if other != preset]

    def build(self, preset, tier, target=None):
        """Configures and builds a preset; prints only the last line of a successful step."""
        self.stop_idle(preset)
        configure, make = build_commands(preset, tier, target)
        for command in [make] if preset in self.configured else [configure, make]:
            print("+", " ".join(command), flush=True)
            result = subprocess.run(command, cwd=ROOT, text=True, errors="replace", check=False,
                                    stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
            lines = result.stdout.splitlines()
            if result.returncode != 0:
                print("\n".join(line for line in lines if not re.match(r"^\[\d+/\d+\] ", line)))
                raise StageFailed(f"the build of {preset} failed")
            print(lines[-1] if lines else "", flush=True)
        self.configured.add(preset)


BUILDER = Builder()
build = BUILDER.build


def servers(preset, tier):
    """Builds a preset's server and one with failpoints. Returns the environment that makes tests use them."""
    presets = {"BASALT_SERVER": preset, "BASALT_FAILPOINT_SERVER": "dev" if preset == "release" else preset}
    for name in dict.fromkeys(presets.values()):
        build(name, tier, "basalt-server")
    return {variable: str(ROOT / "build" / name / "basalt-server") for variable, name in presets.items()}


def refuse_skips(skipped, tally):
    """Counts each (test, reason) as a failure, and fails the stage if there is one."""
    for test, reason in skipped:
        print(f"UNEXPECTED SKIP {test}: {reason}", flush=True)
    tally.add(0, len(skipped))
    if skipped:
        raise StageFailed(f"{len(skipped)} skips that test/ci/skips.py does not accept")


def criterion_counts(output):
    """Returns (passed, failed) from a Criterion program's summary line, or None for another program."""
    found = re.search(r"Synthesis: Tested: (\d+) \| Passing: (\d+) \| Failing: (\d+) \| Crashing: (\d+)", output)
    if not found:
        return None
    tested, passing = int(found[1]), int(found[2])
    return passing, tested - passing


def tally_ctest(report, tally):
    """Adds up a JUnit report written by ctest. Returns (test, reason) for each Criterion test that was skipped."""
    skipped = []
    for case in ElementTree.parse(report).getroot().iter("testcase"):
        succeeded = case.get("status") == "run"
        if case.get("name", "").startswith("sanitizer-logs"):
            tally.add(0, 0 if succeeded else 1)
            continue
        output = case.findtext("system-out") or ""
        counts = criterion_counts(output)
        skipped += re.findall(r"^\[SKIP\] (\S+): (.*)", output, re.MULTILINE)
        if counts is None:
            counts = (1, 0) if succeeded else (0, 1)
        elif not succeeded and counts[1] == 0:
            counts = (counts[0], 1)
        elif succeeded and counts == (0, 0):
            raise StageFailed(f"{case.get('name')} ran no test")
        tally.add(*counts)
    return skipped


def ctest(build_dir, labels, tally, jobs=JOBS, env=None, names=".*"):
    """Runs the tests that have one of the labels and one of the names. None of them may skip."""
    with tempfile.TemporaryDirectory() as directory:
        report, log = Path(directory) / "ctest.xml", Path(directory) / "log"
        status = call("ctest", "--test-dir", build_dir, "-L", f"^({labels})$", "-R", f"^({names})$", "-j", jobs, "--quiet",
                      "--output-on-failure", "--no-tests=error", "--output-junit", str(report), "--output-log", str(log),
                      "--test-output-size-passed", "10000000", "--test-output-size-failed", "10000000",
                      env={"CRITERION_VERBOSITY_LEVEL": "1", **(env or {})}, check=False)  # otherwise Criterion hides skips
        before, skipped = (tally.passed, tally.failed), []
        if report.exists():
            skipped = tally_ctest(report, tally)
            if status != 0:
                show_failures(report, log.read_text(errors="replace"))
        passed, failed = tally.passed - before[0], tally.failed - before[1]
        print(f"{passed} passed, {failed} failed", flush=True)
        refuse_skips(skipped, tally)
        if status != 0:
            raise StageFailed(f"ctest exited with status {status}")


def show_failures(report, log):
    """Prints how each failed program of a ctest run ended, its output, and the Criterion tests that it did not finish."""
    endings = dict(re.findall(r"Test +#\d+: (\S+) \.*\**(.*)", log))  # the report does not tell a timeout from a signal
    for case in ElementTree.parse(report).getroot().iter("testcase"):
        if case.get("status") != "run":
            name, output = case.get("name"), case.findtext("system-out") or ""
            print(f"---- {name}:", *endings.get(name, case.get("status")).split())
            lines = [line for line in output.splitlines() if not line.startswith(("[RUN ]", "[PASS]"))]
            finished = re.findall(r"^\[(?:PASS|FAIL|SKIP)\] (\w+::\w+)", output, re.MULTILINE)
            lines += [f"{test} did not finish" for test in re.findall(r"^\[RUN \] (\w+::\w+)", output, re.MULTILINE)
                      if test not in finished]
            print("\n".join(lines[-80:]), flush=True)


def pytest_skips(report):
    """Yields (test, reason) for each skipped case or file of a JUnit report. A file's reason is quoted in the text."""
    for case in ElementTree.parse(report).getroot().iter("testcase"):
        for skip in case.iter("skipped"):
            reason = skip.text.partition("Skipped: ")[2] if skip.get("message") == "collection skipped" else skip.get("message")
            yield f"{case.get('classname')}::{case.get('name')}", reason


def pytest(tally, *arguments, marks="not long_tools", env=None, may_skip=skips.is_allowed):
    """Runs pytest and adds up its JUnit report. Accepted skips are neither passed nor failed, and are listed."""
    env = os.environ | (env or {}) | {"PYTHONDONTWRITEBYTECODE": ""}
    if not (ROOT / "test/__pycache__").exists():  # otherwise each worker of each run would compile all tests
        subprocess.run([PYTHON, "-m", "pytest", "--collect-only", "--matrix=1", "-p", "no:cacheprovider", "test"], cwd=ROOT,
                       env=env, stdout=subprocess.DEVNULL, check=False, timeout=COMMAND_SECONDS_MAX)
    with tempfile.TemporaryDirectory() as directory:
        report = Path(directory) / "pytest.xml"
        status = call(PYTHON, "-m", "pytest", "-q", "-ra", "-p", "no:cacheprovider", "-n", PYTEST_WORKERS, "--dist", "loadfile",
                      "--durations=10", f"--junitxml={report}", "-m", marks,
                      *arguments, env=env, check=False)
        if report.exists():
            for suite in ElementTree.parse(report).getroot().iter("testsuite"):
                total, skipped = int(suite.get("tests")), int(suite.get("skipped"))
                failed = int(suite.get("failures")) + int(suite.get("errors"))
                tally.add(total - skipped - failed, failed)
            refuse_skips([skip for skip in pytest_skips(report) if not may_skip(skip[1], env)], tally)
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


def check(tally, *command, env=None):
    """Runs a command that counts as one test."""
    call(*command, env=env)
    tally.add(1, 0)


def every(*steps):
    """Runs each (function, arguments...), also after one has failed. The first failure then fails the stage."""
    failures = []
    for function, *arguments in steps:
        try:
            function(*arguments)
        except StageFailed as failure:
            failures.append(failure)
    if failures:
        raise failures[0]


@contextlib.contextmanager
def sanitizer_logs(preset, tier):
    """Yields the environment that makes sanitizers write their reports to files. Any report fails the stage."""
    logs = ROOT / "build" / preset / "sanitizer-logs-e2e"
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir()
    try:
        yield {"ASAN_OPTIONS": f"log_path={logs}/asan:detect_stack_use_after_return=1:handle_sigill=1:handle_sigtrap=1"
                               f":quarantine_size_mb={tier.asan_quarantine_mb}",
               "UBSAN_OPTIONS": f"log_path={logs}/ubsan:print_stacktrace=1"}
    finally:
        call("test/ci/sanitizers/check_logs.sh", str(logs), quiet=True)


def smoke_tests(preset, tier, matrix, tally):
    """Runs the pytest cases marked smoke against a server with sanitizers."""
    env = {**servers(preset, tier),
           "BASALT_TLS": "7",  # about half of the cases
           "BASALT_STOP": "gentle"}
    # Each worker imports every file that it is given, which takes seconds for all of them.
    files = [str(path.relative_to(ROOT)) for path in sorted(ROOT.glob("test/**/test_*.py")) if "mark.smoke" in path.read_text()]
    with sanitizer_logs(preset, tier) as logging:
        pytest(tally, *files, f"--matrix={matrix}", marks=f"smoke and {tier.asan_marks}", env=env | logging)


def stage_rules(_tier, tally):
    """Repository rules and their self-test"""
    counted(tally, PYTHON, "test/rules/rules.py", "--self-test")
    check(tally, PYTHON, "test/rules/rules.py")


def stage_format(tier, tally):
    """C files match clang-format"""
    check(tally, PYTHON, "test/rules/format.py", "--check", *tier.format_arguments)


def stage_lint(tier, tally):
    """clang-tidy, ruff, shellcheck and mypy, on the files that were added after 0.3.0"""
    call(*build_commands("clang", tier)[0], "--log-level=ERROR")
    counted(tally, PYTHON, "test/ci/lint.py")


def stage_docs(_tier, tally):
    """Generated documentation is up to date"""
    for program in sorted(ROOT.glob("docs/tools/gen_*_docs.py")):
        check(tally, PYTHON, str(program.relative_to(ROOT)), "--check")


def stage_dev(tier, tally):
    """Debug build with gcc; symbol rules; C tests"""
    build("dev", tier)
    check(tally, PYTHON, "test/rules/rules.py", "--objects", "build/dev")
    ctest("build/dev", tier.dev_labels, tally, env={"BASALT_LONG": tier.dev_share})


def stage_clang(tier, _tally):
    """Debug build of every target with clang"""
    build("clang", tier)


def stage_release(tier, _tally):
    """Optimised build"""
    build("release", tier)


def stage_asan(tier, tally):
    """ASan and UBSan: unit tests, the fuzz corpus, the end-to-end tests marked smoke, and in the long tier the simulators"""
    build(tier.asan_preset, tier)
    every((lambda: ctest(f"build/{tier.asan_preset}", tier.asan_labels, tally, env={"BASALT_LONG": tier.asan_share}),),
          (smoke_tests, tier.asan_preset, tier, tier.asan_matrix, tally))


def stage_tsan(tier, tally):
    """TSan: stress tests"""
    build("tsan", tier)
    ctest("build/tsan", "stress", tally, jobs="1")


def stage_tsan_e2e(tier, tally):
    """TSan: the end-to-end tests of features whose threads the stress tests cannot run"""
    # The watchdog ends the process without joining a stuck shard, which TSan would report as a leaked thread.
    options = "report_thread_leaks=0"
    pytest(tally, *TSAN_E2E_TESTS, "--matrix=1", env=servers("tsan", tier) | {"TSAN_OPTIONS": options})


def stage_spin(tier, tally):
    """Model checking: the models hold and their injected bugs are found"""
    counted(tally, "env", "CC=clang-22", "test/model/run.sh", *tier.model_arguments)


def stage_fuzz(tier, tally):
    """libFuzzer: each target's corpus, then new inputs for a fixed time"""
    build("fuzz", tier)
    ctest("build/fuzz", "fuzz", tally)


def stage_e2e(tier, tally):
    """pytest against a real server process"""
    pytest(tally, *tier.e2e_tests, f"--matrix={tier.e2e_matrix}", marks=tier.e2e_marks, env=servers(tier.e2e_preset, tier))


def stage_tidy(tier, tally):
    """clang-tidy over the server's sources"""
    build("clang", tier, "basalt-server")  # for the generated headers
    sources = f"^{re.escape(str(ROOT))}/(core|net|persist|cluster|shards)/"
    commands = json.loads((ROOT / "build/clang/compile_commands.json").read_text())
    if not any(re.search(sources, command["file"]) for command in commands):  # run-clang-tidy would pass
        raise StageFailed(f"build/clang compiles no file in {ROOT}; is a symbolic link in the path?")
    check(tally, "run-clang-tidy-22", "-quiet", "-j", JOBS, "-p", "build/clang", sources)


def stage_hostile(tier, tally):
    """The asan stage, with values validated as they change"""
    build("hostile", tier)
    every((ctest, "build/hostile", "unit|sim|corpus", tally), (smoke_tests, "hostile", tier, 1, tally))


def stage_coverage(tier, tally):
    """Lines and functions that the C tests and pytest reach"""
    build("coverage", tier)
    env = servers("coverage", tier) | {"BASALT_WAIT_SECONDS": "120"}  # counting makes tight loops many times slower
    profiles = ROOT / "build/coverage/profiles"
    shutil.rmtree(profiles, ignore_errors=True)
    call(env["BASALT_SERVER"], "--version")
    for profile in profiles.iterdir():
        profile.chmod(0o666)  # some tests run the server as another user
    every((ctest, "build/coverage", "unit|sim|stress", tally),
          (lambda: pytest(tally, *Tier.e2e_tests, "--matrix=1", env=env),),
          (counted, tally, "test/ci/line_coverage.py"))


def stage_tools(tier, tally):
    """The pytest cases that need large tools; none may skip"""
    pytest(tally, "test", "--ignore=test/applications", "--matrix=1", marks="long_tools", env=servers("release", tier),
           may_skip=lambda *_: False)


def stage_applications(tier, tally):
    """Unmodified applications on Redis 8.8 and on 1, 16 and 64 shards; none may skip"""
    pytest(tally, "test/applications", "-n0", marks="", env=servers("release", tier), may_skip=lambda *_: False)


def stage_kubernetes(tier, tally):
    """The Helm chart and the image on a real Kubernetes node"""
    build("release", tier, "basalt-server")
    pytest(tally, "test/e2e/release/helm_on_kubernetes.py", "-n0", "-rP", may_skip=lambda *_: False,
           env={"BASALT_SERVER": str(ROOT / "build/release/basalt-server")})


def stage_injected(tier, tally):
    """A server with each injected bug must fail the history and crash checks"""
    build("injected", tier, "basalt-server")
    server = str(ROOT / "build/injected/basalt-server")
    pytest(tally, "test/crash", "test/history", "--matrix=1", marks="injected",
           env={"BASALT_SERVER": server, "BASALT_INJECTED_SERVER": server})


def stage_failpoints(tier, tally):
    """The failpoint tests with the other shard counts and backends"""
    env = servers("release", tier)
    every(*[(lambda way: pytest(tally, "test/crash/test_failpoints.py", env=env | {"BASALT_FAILPOINT_VARIANT": way}), way)
            for way in "12345"])


def stage_soak_sim(tier, tally):
    """Thousands of new seeds for each simulator"""
    programs = [f"sim_{source.stem}" for source in sorted(ROOT.glob("test/sim/*.c"))]
    build("dev", tier, " ".join(programs))
    with ThreadPoolExecutor(int(JOBS)) as pool:
        statuses = list(pool.map(lambda name: call(f"build/dev/test/{name}", str(SOAK_SEEDS // SOAK_COSTS.get(name, 1)), seed(), check=False),
                                 programs))
    failed = [name for name, status in zip(programs, statuses) if status != 0]
    tally.add(len(programs) - len(failed), len(failed))
    if failed:
        raise StageFailed(f"{', '.join(failed)} failed")


def stage_soak_rdb(tier, tally):
    """More damaged RDB files, under ASan"""
    program = "unit_core_rdb_rdb_file_reader_test"
    build(tier.asan_preset, tier, program)
    with sanitizer_logs(tier.asan_preset, tier) as logging:  # Criterion exits with 0 after a leak
        check(tally, f"build/{tier.asan_preset}/test/{program}", env=logging | {"BASALT_LONG": "10"})


def stage_soak_history(tier, tally):
    """Histories of concurrent clients, for a fixed time"""
    check(tally, PYTHON, "test/history/long_run.py", "--minutes", SOAK_MINUTES, "--seed", seed(), env=servers("release", tier))


def stage_soak_pipelines(tier, tally):
    """Random pipelines compared with Redis 8.8, which must be installed, for a fixed time"""
    check(tally, PYTHON, "test/compat/pipeline_long_run.py", "--minutes", SOAK_MINUTES, "--seed", seed(),
          env=servers("release", tier))


def stage_soak_races(tier, tally):
    """Random programs whose connections race, compared with Redis 8.8, for a fixed time"""
    check(tally, PYTHON, "test/compat/race_long_run.py", "--minutes", SOAK_MINUTES, "--seed", seed(), env=servers("release", tier))


def stage_soak_shapes(tier, tally):
    """Data of random shapes on a flash tier or compressed, under memory pressure, for a fixed time"""
    check(tally, PYTHON, "test/generators/shape_long_run.py", "--minutes", SOAK_MINUTES, "--seed", seed(), env=servers("release", tier))


def stage_soak_operator(tier, tally):
    """An operator's procedures on real processes, overlapped with faults"""
    check(tally, *SUDO, PYTHON, "bench/replication/operator_rounds.py", "--seed", seed(),
          "--server", f"basalt={servers('release', tier)['BASALT_SERVER']}")


def search_with_generator(name, tally, server):
    check(tally, PYTHON, "test/generators/run.py", name, "--minutes", SOAK_MINUTES, "--seed", seed(), "--server", server)


def stage_round_trip(tier, tally):
    """Generated writes give equal values on a replica, from the AOF and from DUMP, for a fixed time"""
    search_with_generator("round-trip", tally, servers("release", tier)["BASALT_SERVER"])


def stage_non_interference(tier, tally):
    """Hidden keys decide no reply to generated commands, for a fixed time"""
    search_with_generator("non-interference", tally, servers("release", tier)["BASALT_SERVER"])


def stage_amplification(_tier, tally):
    """No generated command takes work or memory out of proportion, for a fixed time"""
    call(PYTHON, "test/generators/work_counter.py")
    search_with_generator("amplification", tally, "build/counting/basalt-server")


def stage_recount(tier, tally):
    """The memory counted for each database is what a flush frees, after generated commands for a fixed time"""
    search_with_generator("recount", tally, servers("release", tier)["BASALT_SERVER"])


def stage_tenant_costs(_tier, tally):
    """The counted work of a command does not grow with the databases, users and clients"""
    call(PYTHON, "test/generators/work_counter.py")
    pytest(tally, "test/generators/tenant_costs.py", env={"BASALT_SERVER": str(ROOT / "build/counting/basalt-server")})


def stage_shard_costs(_tier, tally):
    """The counted work of commands and background jobs does not grow with the shards"""
    call(PYTHON, "test/generators/work_counter.py")
    pytest(tally, "test/generators/test_generators.py", "test/generators/growth_jobs.py", "-k", "test_growth",
           env={"BASALT_SERVER": str(ROOT / "build/counting/basalt-server")})


def stage_model(tier, tally):
    """The scaling model builds and runs"""
    build("model", tier, "basalt-model")
    check(tally, PYTHON, "bench/model/model.py", "table", "--shards", "4")


def stage_bounds(tier, tally):
    """Resident memory, times and rollbacks stay within their bounds, on an idle machine"""
    build("release", tier, "basalt-server")
    check(tally, PYTHON, "bench/memory/bounds.py")


def pytest_stage(summary, *arguments, marks="not long_tools", **env):
    """Returns a stage that runs pytest against the release build."""
    def stage(tier, tally):
        pytest(tally, *arguments, marks=marks, env=servers("release", tier) | env)
    stage.__doc__ = summary
    return stage


def portability_stage(target):
    """Returns a stage that runs one target of portability.py, in the roots that BASALT_ROOTS keeps or in new ones."""
    def stage(_tier, tally):
        roots = ["--roots", os.environ["BASALT_ROOTS"]] if "BASALT_ROOTS" in os.environ else []
        check(tally, *SUDO, PYTHON, "test/ci/portability.py", *roots, target)
    stage.__doc__ = f"test/ci/portability.py {target}"
    return stage


def area_stage(names):
    """Returns a stage that builds and runs only the tests of these areas (areas.py), with the debug build."""
    files = areas.files_of(names, rules.tracked_files())
    programs = [path.removesuffix(".c") for path in files if path.endswith(".c")]
    modules = [f"test/{path}" for path in files if path.endswith(".py")]
    scripts = [Path(path).stem for path in files if path.endswith(".txt")]
    if scripts:
        modules += ["test/compat/test_scripts.py", f"--scripts={','.join(scripts)}"]

    def stage(tier, tally):
        targets = [program.replace("/", "_") for program in programs] + ["basalt-server"] * bool(modules)
        build("dev", tier, " ".join(targets))
        server = str(ROOT / "build/dev/basalt-server")
        tests = f"({'|'.join(programs)})(_[0-9]+)?"  # the number is a seed that has found a fault: cmake/tests.cmake
        steps = [(programs, lambda: ctest("build/dev", "unit|sim|stress", tally, names=tests)),
                 (modules, lambda: pytest(tally, *modules, "--matrix=1",
                                          env={"BASALT_SERVER": server, "BASALT_FAILPOINT_SERVER": server})),
                 ("model/run.sh" in files, lambda: stage_spin(tier, tally))]
        every(*[(step,) for is_needed, step in steps if is_needed])
    stage.__doc__ = f"{len(files)} test files of {', '.join(names)}"
    return stage


def by_name(*functions):
    return {function.__name__.removeprefix("stage_").replace("_", "-"): function for function in functions}


E2E_DATA_TESTS = ("test/e2e/persistence", "test/e2e/replication", "test/e2e/cluster")
DATA_TESTS = ("test/crash", "test/history", *E2E_DATA_TESTS)
MANY_SHARDS = ("--shards=64", "--matrix=1", "-n3")  # with more workers, thousands of threads share two cores
MANY_SHARDS_SAMPLE = ("test/compat/test_masked_times.py", "test/compat/test_masked_statistics.py",
                      *(f"test/e2e/{name}.py" for name in ("clients/test_blocking", "clients/test_pubsub", "scripts/test_scripting",
                                                           "shards/test_multi_shard", "types/test_scan")))
COLD_TESTS = (*DATA_TESTS, "test/compat", "test/generators",
              *(f"test/e2e/{name}" for name in ("types", "clients", "scripts", "search", "shards", "memory/test_expiry.py")))
SCALED = "scaled and not long_tools"

# In execution order. The stages that leave most CPU time idle come before those in IDLE_BUILDS.
CI_STAGES = {
    **by_name(stage_rules, stage_format, stage_lint, stage_docs, stage_dev, stage_release, stage_e2e),
    "64-shards": pytest_stage("A sample of the end-to-end tests with 64 shards", *MANY_SHARDS_SAMPLE, *MANY_SHARDS,
                              marks="not slow and not long_tools"),
    **by_name(stage_spin, stage_asan, stage_tsan),
}
STAGES = {
    **CI_STAGES,
    **by_name(stage_fuzz, stage_clang, stage_tidy, stage_hostile, stage_tsan_e2e, stage_coverage, stage_tools,
              stage_applications, stage_kubernetes),
    "upgrade": pytest_stage("Rolling upgrades from earlier versions, under load", "test/e2e/release/rolling_upgrade.py", "-n0"),
    "matrix-data": pytest_stage("Persistence, replication and cluster tests in every configuration", *DATA_TESTS),
    "matrix-rest": pytest_stage("All other pytest cases in every configuration",
                                "test", "--ignore=test/model", *(f"--ignore={path}" for path in DATA_TESTS)),
    "flash-suites": pytest_stage("The suites of commands and data, with every value on flash", *COLD_TESTS, "--flash", "--matrix=2"),
    "compress-suites": pytest_stage("The same suites, with every value compressed", *COLD_TESTS, "--compress", "--matrix=2"),
    "compress-flash-suites": pytest_stage("The same suites, with every value compressed and on flash", *COLD_TESTS,
                                          "--compress", "--flash", "--matrix=1"),
    "64-shards-data": pytest_stage("Persistence, replication and cluster tests with 64 shards", *E2E_DATA_TESTS, *MANY_SHARDS),
    "64-shards-rest": pytest_stage("All other end-to-end tests with 64 shards",
                                   "test/e2e", *(f"--ignore={path}" for path in E2E_DATA_TESTS), *MANY_SHARDS),
    **by_name(stage_injected),
    "soak-crash": pytest_stage("More kills, power cuts and damaged files", "test/crash", "--matrix=1", marks=SCALED,
                               BASALT_LONG="10", BASALT_KILLS="200", BASALT_CUTS="25"),
    "soak-random": pytest_stage("More random commands and scripts, and longer histories", "test/compat", "test/history",
                                "--matrix=1", marks=SCALED, BASALT_LONG="10"),
    "soak-e2e": pytest_stage("Longer end-to-end tests, and those that are too slow for CI", "test/e2e", "--matrix=1",
                             marks=SCALED, BASALT_LONG="5"),
    **by_name(stage_failpoints, stage_soak_sim, stage_soak_rdb, stage_soak_history, stage_soak_pipelines, stage_soak_races,
              stage_soak_shapes, stage_soak_operator),
    "encodings": pytest_stage("Values around every threshold of the encodings, to and from all peers",
                              "test/generators/test_formats.py", "-n0", BASALT_LONG="10"),
    **by_name(stage_round_trip, stage_non_interference, stage_amplification, stage_recount, stage_tenant_costs, stage_shard_costs, stage_model,
              stage_bounds),
    **{f"bare-{target}": portability_stage(target) for target in portability.TARGETS},
}
IDLE_BUILDS = ("asan", "tsan", "fuzz")


@dataclass(frozen=True)
class Tier:
    """Which stages run and how much each repeats. The defaults are those of CI."""

    stages: tuple = tuple(CI_STAGES)
    dev_target: str = "native"  # the asan stage has the other unit tests: cmake/tests.cmake
    dev_flags: str = ""
    dev_labels: str = "unit-native|sim|stress"
    dev_share: str = "0.15"  # of the unit tests' repetitions and the simulators' seeds: test/unit/seed.h
    release_target: str = "basalt-server"
    asan_preset: str = "asan-clang"  # with -O0, clang takes less than half as long as gcc with -Og
    # UBSan's checks trap instead of printing their values, and ASan reports the trap's stack. This compiles a fifth faster.
    # Its four checks of pointers would take a third of the remaining time, and ASan finds the invalid accesses without them.
    # gcc has no check of the types of called functions.
    asan_flags: str = "-O0 -fsanitize-undefined-trap-on-error -fno-sanitize=null,alignment,object-size,pointer-overflow,function"
    asan_labels: str = "unit|corpus"  # the dev stage runs the simulators
    asan_share: str = "0.1"  # like dev_share
    asan_quarantine_mb: int = 16  # until it is full, each allocation takes new pages from the kernel
    asan_marks: str = "not slow and not long_tier and not long_tools"  # of the smoke tests
    asan_unit_use_after_return: bool = False  # see cmake/tests.cmake
    asan_matrix: int = 1  # configurations per test, 0 for all: test/support/matrix.py
    e2e_matrix: int = 1
    e2e_preset: str = "release"
    e2e_tests: tuple = ("test", "--ignore=test/model")  # the spin stage checks the models
    e2e_marks: str = "(slow or not smoke) and not long_tier and not long_tools"  # the asan stage has the others
    format_arguments: tuple = ("--since", lint.EXEMPT_COMMIT)
    model_arguments: tuple = ()
    tsan_flags: str = "-O0"  # for the compiler: optimising takes longer than the run
    has_new_seed: bool = False  # otherwise randomised tests use fixed seeds


TIERS = {
    "quick": Tier(stages=("rules", "format", "docs", "dev", "e2e"), dev_target="all", dev_labels="unit|quick",
                  e2e_preset="dev", e2e_tests=("test/e2e", "test/compat"),
                  e2e_marks="not slow and not long_tier and not long_tools"),
    "ci": Tier(),
    # The matrix stages replace e2e.
    "long": Tier(stages=tuple(name for name in STAGES if name != "e2e"), dev_target="all", dev_flags="-O1",
                 dev_labels="unit|sim|stress|long", dev_share="1", release_target="all", asan_preset="asan", asan_flags="",
                 asan_labels="unit|sim|corpus", asan_share="1", asan_quarantine_mb=256, asan_marks="not long_tools",
                 asan_unit_use_after_return=True, asan_matrix=0, e2e_matrix=0, e2e_marks="not long_tools", format_arguments=(),
                 model_arguments=("long",), tsan_flags="", has_new_seed=True),
}


def cpu_seconds():
    """User and system time of this process and its finished children. An idle build counts in the stage in which it ends."""
    return sum(os.times()[:4])


def run_stage(name, stage, tier, tally):
    """Runs one stage and returns its summary line."""
    print(f"\n======== {name}: {stage.__doc__}", flush=True)
    if tier.has_new_seed:
        print(f"BASALT_SEED={seed()}", flush=True)
    started, cpu_before, failed_before = time.monotonic(), cpu_seconds(), tally.failed
    try:
        stage(tier, tally)
        verdict = "ok"
    except (StageFailed, subprocess.SubprocessError, OSError) as failure:
        verdict = f"FAILED: {str(failure).splitlines()[0]}"
        if tally.failed == failed_before:
            tally.add(0, 1)
    line = f"{name:16} {time.monotonic() - started:5.0f} s {cpu_seconds() - cpu_before:5.0f} s CPU  {verdict}"
    print("--------", line, flush=True)
    return line


def has_io_uring():
    """A kernel that offers io_uring_setup rejects the missing parameters with EFAULT."""
    ctypes.CDLL(None, use_errno=True).syscall(425, 1, None)
    return ctypes.get_errno() == errno.EFAULT


def choose_stages(names, tier, parser):
    """Returns {name: stage} for the words of the command line that follow the tier."""
    if names[:1] == ["area"]:
        if not names[1:] or not all(areas.files_of([name], rules.tracked_files()) for name in names[1:]):
            parser.error("an area is a word in the paths of tests, such as flash, replication or list")
        return {"area": area_stage(names[1:])}
    if unknown := set(names) - set(STAGES):
        parser.error(f"unknown stage: {', '.join(sorted(unknown))} (see --list)")
    return {name: stage for name, stage in STAGES.items() if name in (names or tier.stages)}


def main():
    parser = argparse.ArgumentParser(usage="cmake/test.sh [quick|ci|long] [STAGE...] | area NAME... | --list")
    parser.add_argument("names", nargs="*", help="a tier (default: ci), then the stages to run (default: the tier's)")
    parser.add_argument("--list", action="store_true", help="list the stages and the tiers that run them")
    parser.add_argument("--json", action="store_true", help="print the names of the tier's stages")
    arguments = parser.parse_args()
    if arguments.list:
        for name, function in STAGES.items():
            tiers = " ".join(tier for tier in TIERS if name in TIERS[tier].stages)
            print(f"{name:16} {tiers:>13}  {function.__doc__}")
        return 0
    names = arguments.names
    tier = TIERS[names.pop(0) if names and names[0] in TIERS else "ci"]
    if arguments.json:
        print(json.dumps(tier.stages))
        return 0
    stages = choose_stages(names, tier, parser)
    if not has_io_uring():
        print("warning: io_uring is denied here, so its tests will fail. A container needs --privileged.", flush=True)

    started = time.monotonic()
    tally = Tally()
    os.environ["LC_ALL"] = "C.UTF-8"  # Criterion translates its summary
    if tier.has_new_seed:
        os.environ.setdefault("BASALT_SEED", str(random.randrange(1, 1 << 32)))
    idle_presets = [tier.asan_preset if name == "asan" else name for name in list(stages)[1:] if name in IDLE_BUILDS]
    BUILDER.start_idle(idle_presets, tier)
    try:
        summary = [run_stage(name, stage, tier, tally) for name, stage in stages.items()]
    finally:
        for preset in reversed(idle_presets):
            BUILDER.stop_idle(preset)
    print(f"\n======== total: {time.monotonic() - started:.0f} s", *summary, sep="\n")
    print(f"{tally.passed} passed, {tally.failed} failed")
    return 1 if tally.failed else 0


if __name__ == "__main__":
    sys.exit(main())
