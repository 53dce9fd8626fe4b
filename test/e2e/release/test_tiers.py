"""The test driver, test/ci/ci.py: which skips it accepts, its coverage limits, and the hosted workflows."""

import json
import os
import subprocess
import sys

import pytest

from support.server import ROOT

sys.path.append(str(ROOT / "test/ci"))

import ci  # noqa: E402
import line_coverage  # noqa: E402
import skips  # noqa: E402


def test_an_unexpected_skip_of_a_case_or_a_file_fails_the_stage(tmp_path, capfd, monkeypatch):
    monkeypatch.setattr(ci, "ROOT", tmp_path)
    (tmp_path / "test/__pycache__").mkdir(parents=True)
    (tmp_path / "test_cases.py").write_text(
        "import pytest\n"
        "def test_passes(): pass\n"
        "def test_slow(): pytest.skip('runs in the long tier')\n"
        "@pytest.mark.skip(reason='python3-rq is not installed')\n"
        "def test_library(): pass\n")
    (tmp_path / "test_file.py").write_text("import pytest\npytest.importorskip('no_such_library')\n")
    tally = ci.Tally()
    with pytest.raises(ci.StageFailed, match="2 skips"):
        ci.pytest(tally, "-n0", str(tmp_path), env={"BASALT_LONG": "1"})
    assert (tally.passed, tally.failed) == (1, 2)
    refused = [line for line in capfd.readouterr().out.splitlines() if line.startswith("UNEXPECTED SKIP")]
    assert "no_such_library" in refused[0] and "python3-rq" in refused[1]


def criterion_program(directory, test, properties=""):
    """Makes `directory` a build with one program, which has the label `unit`."""
    source = "#include <criterion/criterion.h>\n#include <signal.h>\n#include <unistd.h>\nTest(a, passes) {}\n" + test
    subprocess.run(["cc", "-x", "c", "-", "-o", directory / "unit", "-lcriterion"], input=source, text=True, check=True)
    (directory / "CTestTestfile.cmake").write_text(
        f"add_test(unit {directory}/unit)\nset_tests_properties(unit PROPERTIES LABELS unit {properties})\n")
    return str(directory)


@pytest.mark.parametrize("test", ['Test(a, b) { cr_skip_test("why"); }', "Test(a, b, .disabled = true) {}"], ids=["skip", "disabled"])
def test_a_skipped_criterion_test_fails_the_stage(tmp_path, test):
    with pytest.raises(ci.StageFailed, match="1 skips"):
        ci.ctest(criterion_program(tmp_path, test), "unit", ci.Tally())


def test_each_redefined_assertion_fails_exactly_when_criterions_does(tmp_path):
    """test/unit/assertions.h replaces these macros in every unit test."""
    operands = {"": ["0", "1"], "_not": ["0", "1"], "_null": ["NULL", '"a"'], "_not_null": ["NULL", '"a"']}
    operands |= {f"_{name}": ["1, 2", "2, 2", "3, 2"] for name in ("eq", "neq", "lt", "leq", "gt", "geq")}
    calls = [f"cr_{kind}{name}({case})" for kind in ("assert", "expect") for name, cases in operands.items() for case in cases]
    source = "#include <criterion/criterion.h>\n" + "".join(f"Test(a, t{n}) {{ {call}; }}\n" for n, call in enumerate(calls))
    failed = []
    for flags in ([], ["-include", ci.ROOT / "test/unit/assertions.h"]):
        subprocess.run(["cc", "-w", "-D_GNU_SOURCE", *flags, "-x", "c", "-", "-o", tmp_path / "unit", "-lcriterion"],
                       input=source, text=True, check=True)
        report = subprocess.run([tmp_path / "unit", "--tap=-"], text=True, capture_output=True, check=False).stdout
        failed.append(sorted(line.split()[3] for line in report.splitlines() if line.startswith("not ok")))
    assert len(failed[0]) == len(calls) // 2
    assert failed[1] == failed[0]


def test_an_area_runs_the_seeds_that_have_found_faults_in_its_simulators(tmp_path, monkeypatch):
    names = ["sim/cluster_sim", "sim/cluster_sim_11231472", "sim/cluster_injected_1", "sim/shards_sim_3885049095"]
    (tmp_path / "CTestTestfile.cmake").write_text("".join(
        f"add_test({name} touch {tmp_path}/{name.removeprefix('sim/')}.ran)\nset_tests_properties({name} PROPERTIES LABELS sim)\n"
        for name in names))
    ctest = ci.ctest
    monkeypatch.setattr(ci.rules, "tracked_files", lambda: ["test/sim/cluster_sim.c", "test/sim/shards_sim.c"])
    monkeypatch.setattr(ci, "build", lambda *_: None)
    monkeypatch.setattr(ci, "ctest", lambda _, *arguments, **options: ctest(str(tmp_path), *arguments, **options))
    ci.area_stage(["cluster"])(ci.Tier(), ci.Tally())
    assert {path.stem for path in tmp_path.glob("*.ran")} == {"cluster_sim", "cluster_sim_11231472"}


def test_the_words_of_a_path_are_its_areas():
    lists = ["unit/core/value/list_test.c", "compat/scripts/list.txt", "e2e/types/test_lists.py"]
    paths = [f"test/{path}" for path in (*lists, "unit/core/ds/listpack_test.c", "e2e/scripts/test_a.py")]
    assert ci.areas.files_of(["lists"], paths) == lists
    assert ci.areas.files_of(["scripts", "e2e/list"], paths) == [lists[2], "e2e/scripts/test_a.py"]


def test_a_label_without_tests_fails_the_stage(tmp_path):
    with pytest.raises(ci.StageFailed):
        ci.ctest(criterion_program(tmp_path, ""), "sim", ci.Tally())


@pytest.mark.parametrize("body, properties, expected", [
    ('cr_assert(0, "the reason");', "", ["unit: Failed", "the reason"]),
    ("pause();", "TIMEOUT 1", ["unit: Timeout"]),
    ("kill(getppid(), SIGKILL);", "", ["killed", "a::b did not finish"]),
], ids=["assertion", "timeout", "signal"])
def test_a_failed_criterion_program_says_why(tmp_path, capfd, body, properties, expected):
    with pytest.raises(ci.StageFailed):
        ci.ctest(criterion_program(tmp_path, f"Test(a, b) {{ {body} }}", properties), "unit", ci.Tally())
    output = capfd.readouterr().out
    assert all(text in output for text in expected), output


@pytest.mark.parametrize("reason, program, allowed_with, refused_with", [
    ("chown needs root", "id", "echo 1000", "echo 0"),
    ("mounts need root", "unshare", "exit 1", "exit 0"),
    ("mount -o loop image data: failed to setup loop device", "unshare", "exit 1", "exit 0"),
    ("cannot mount a volume: no loop device", "unshare", "exit 1", "exit 0"),
    ("needs network namespaces", "unshare", "exit 1", "exit 0"),
    ("needs Redis 8.8", "micromamba", None, "exit 0"),
    ("got empty parameter set ['peer'], function test_a", "micromamba", None, "exit 0"),
    ("got empty parameter set for (peer)", "micromamba", None, "exit 0"),
])
def test_a_skip_is_accepted_only_where_the_machine_explains_it(tmp_path, reason, program, allowed_with, refused_with):
    for script, expected in ((allowed_with, True), (refused_with, False)):
        path = tmp_path / str(expected)
        path.mkdir()
        for name, text in {"id": "echo 0", program: script}.items():
            if text:
                (path / name).write_text(f"#!/bin/sh\n{text}\n")
                (path / name).chmod(0o755)
        assert skips.is_allowed(reason, {"PATH": str(path)}) == expected


@pytest.mark.parametrize("reason, variable, allowed_with, refused_with", [
    ("runs in the long tier", "BASALT_LONG", "1", "5"),
    ("sanitizers reserve terabytes", "BASALT_SERVER", "build/asan/basalt-server", "build/release/basalt-server"),
])
def test_a_skip_is_accepted_only_in_the_stages_that_explain_it(reason, variable, allowed_with, refused_with):
    assert skips.is_allowed(reason, {variable: allowed_with}) and not skips.is_allowed(reason, {variable: refused_with})


@pytest.mark.parametrize("reason", ["python3-celery is not installed", "node or its packages are missing: npm ci in test/e2e/node",
                                    "redis-cli is not installed", "no server with failpoints: build the preset dev",
                                    "the CPU was too slow", ""])
def test_a_missing_package_or_build_is_never_accepted(reason):
    assert not skips.is_allowed(reason, {"PATH": os.devnull})


def record(path, missed=0, function="f", calls=1):
    """One file of ten lines in lcov's format."""
    counts = "".join(f"DA:{line},{int(line > missed)}\n" for line in range(1, 11))
    return f"SF:/src/{path}\nFN:1,{function}\nFNDA:{calls},{function}\n{counts}end_of_record\n"


@pytest.mark.parametrize("added, status", [
    (record("net/b.c", missed=2), 0),
    (record("net/b.c", missed=3), 1),
    (record("core/b.c", missed=10), 0),
    (record("core/b.c", calls=0), 1),
    (record("test/b.c", calls=0), 0),
    (record("net/b.h", function="a.c:f", calls=0) + record("net/b.h", function="b.c:f"), 0),
    (record("net/b.h", missed=10, calls=0) + record("build/coverage/layers/cluster/include/net/b.h"), 0),
    (record("build/coverage/layers/cluster/include/net/b.h", calls=0), 1),
], ids=["90 %", "85 %", "core has no minimum", "unreached function", "test code", "inline function", "reached through a link",
        "unreached through a link"])
def test_coverage_limits(added, status):
    complete = "".join(record(f"{directory}/a.c") for directory in line_coverage.PERCENT_MIN)
    assert line_coverage.report(*line_coverage.parse(complete + added, "/src")) == status


def test_the_nightly_run_has_every_stage_and_portability_target():
    listed = json.loads(subprocess.check_output([sys.executable, ROOT / "test/ci/ci.py", "long", "--json"]))
    assert set(listed) == {*ci.STAGES, *(f"bare-{target}" for target in ci.portability.TARGETS)} - {"e2e"}


@pytest.mark.long_tools
def test_actionlint_accepts_the_workflows():
    actionlint = ROOT / "build/peers/actionlint/bin/actionlint"
    if not actionlint.exists():
        pytest.skip("needs actionlint: cmake/setup.sh long")
    workflows = list(ROOT.glob(".github/workflows/*.yml"))
    assert workflows
    subprocess.run([actionlint, *workflows], cwd=ROOT, check=True)
