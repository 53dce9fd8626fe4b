"""The README's two commands: their help, and how they end when a set-up step fails."""

import shutil
import subprocess

import pytest

from support.server import ROOT

SUCCEEDS = {"dpkg-query": "echo installed", "redis-server": "echo Redis server v=7.0.15", "id": "echo 0", "apt-get": "", "cmake": "",
            "gcc": "", "node": "", "npm": "mkdir -p test/e2e/node/node_modules", "micromamba": ""}
VERSIONS = {"gcc": "16.1.0", "cmake": "cmake version 4.4.0", "node": "v26.0.0"}
FAILS = "echo the reason on stdout; echo the reason on stderr >&2; exit 3"


def run_script(tmp_path, command, programs, **versions):
    """Runs a copy of the scripts, with stand-ins for the tools that they call."""
    for directory in ("cmake", "bin", "tmp", "test/ci", "test/e2e/node"):
        (tmp_path / directory).mkdir(parents=True)
    for script in ROOT.glob("cmake/*.sh"):
        shutil.copy(script, tmp_path / "cmake")
    (tmp_path / "test/ci/ci.py").write_text("print('the tests ran')")
    (tmp_path / "test/e2e/node/package-lock.json").touch()
    for name, text in programs.items():
        if name in VERSIONS:
            text = f"case $1 in -*version) echo {(VERSIONS | versions)[name]}; exit ;; esac\n{text}"
        (tmp_path / "bin" / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / "bin" / name).chmod(0o755)
    return subprocess.run(command, cwd=tmp_path, env={"PATH": f"{tmp_path}/bin:/usr/bin:/bin", "TMPDIR": f"{tmp_path}/tmp"},
                          text=True, capture_output=True, start_new_session=True, timeout=60, check=False)


def test_the_tests_run_after_a_successful_setup(tmp_path):
    done = run_script(tmp_path, ["cmake/test.sh"], SUCCEEDS)
    assert (done.returncode, done.stdout) == (0, "the tests ran\n"), done.stderr


@pytest.mark.parametrize("script, program, version, error", [
    ("run.sh", "gcc", "15.3.0", "GCC 16 or later, but {}/bin/gcc is version 15.3.0."),
    ("package.sh", "gcc", "", "GCC 16 or later, but PATH has no working gcc."),
    ("test.sh", "cmake", "cmake version 4.3.4", "CMake 4.4 or later, but {}/bin/cmake is version 4.3.4."),
    ("test.sh", "node", "v8.17.0", "Node.js 26 or later, but {}/bin/node is version 8.17.0."),
], ids=["old gcc", "no gcc", "old cmake", "old node"])
def test_an_old_tool_stops_the_setup_before_it_installs_anything(tmp_path, script, program, version, error):
    done = run_script(tmp_path, [f"cmake/{script}"], SUCCEEDS | {"dpkg-query": "exit 1", "apt-get": FAILS}, **{program: version})
    assert done.returncode == 1 and done.stderr.startswith(f"setup: Basalt needs {error.format(tmp_path)}\n")
    assert "cmake/toolchain.sh" in done.stderr and "the reason" not in done.stderr


def test_the_build_accepts_later_tools_and_needs_neither_node_nor_micromamba(tmp_path):
    done = run_script(tmp_path, ["cmake/build.sh"], SUCCEEDS | {"micromamba": FAILS}, gcc="17.0.1", cmake="cmake version 4.10.0", node="")
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("script, programs", [
    ("test.sh", {"npm": FAILS}),
    ("test.sh", {"micromamba": FAILS}),
    ("test.sh", {"redis-server": "echo Redis server v=8.0.2", "apt-get": f"[ $1 = indextargets ] || {{ {FAILS}; }}"}),
    ("run.sh", {"dpkg-query": "exit 1", "apt-get": f"[ $1 = update ] || {{ {FAILS}; }}"}),
    ("run.sh", {"cmake": FAILS}),
], ids=["npm", "micromamba", "oldest peer", "apt", "cmake"])
def test_a_failed_step_shows_the_output_of_its_tool_and_stops(tmp_path, script, programs):
    done = run_script(tmp_path, [f"cmake/{script}"], SUCCEEDS | programs)
    assert (done.returncode, done.stdout) == (1, "")
    assert "the reason on stdout\nthe reason on stderr\n" in done.stderr and " failed. " in done.stderr.splitlines()[-1]


@pytest.mark.parametrize("signal", ["HUP", "INT", "QUIT", "TERM"])
def test_a_signal_to_the_process_group_ends_a_step_and_its_progress_lines(tmp_path, signal):
    """The progress loop runs in the background, where it ignores the keyboard's signals. If it survives, it keeps the pipe open."""
    done = run_script(tmp_path, ["env", "--default-signal", "cmake/run.sh"], SUCCEEDS | {"cmake": f"kill -s {signal} 0"})
    assert done.returncode != 0 and not list((tmp_path / "tmp").iterdir())


def test_progress_shows_the_last_state_of_a_line_that_the_tool_redraws(tmp_path):
    tool = r"printf '10%%\r50%%\r\n\n'; : >ticks; until [ $(wc -l <ticks) -ge 3 ]; do /bin/sleep 0.01; done"
    done = run_script(tmp_path, ["cmake/build.sh"], SUCCEEDS | {"cmake": tool, "sleep": "/bin/sleep 0.01; echo >>ticks"})
    assert done.returncode == 0 and " s: 50%\n" in done.stderr and "10%" not in done.stderr


@pytest.mark.parametrize("script", ["run.sh", "test.sh"])
def test_help_needs_no_setup(tmp_path, script):
    done = run_script(tmp_path, [f"cmake/{script}", "--help"], dict.fromkeys(SUCCEEDS, FAILS))
    assert done.returncode == 0 and done.stdout.startswith(f"Usage: cmake/{script} ")
