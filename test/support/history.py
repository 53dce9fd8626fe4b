"""Builds the history checker (test/history) and the servers with injected bugs that it must detect."""

import os
import subprocess

from support.server import ROOT

SOURCES = (ROOT / "test" / "history", ROOT / "test" / "workloads")


def build(directory):
    """Compiles the checker and returns its path."""
    program = directory / "history"
    sources = [str(path.relative_to(ROOT)) for folder in SOURCES for path in sorted(folder.glob("*.c"))]
    subprocess.run([os.environ.get("CC", "cc"), "-std=c11", "-D_GNU_SOURCE", "-Og", "-g1", "-pthread", "-I.", "-o", str(program), *sources],
                   cwd=ROOT, check=True)
    return program


def buggy_server(bug, directory):
    """Returns a server binary with one injected bug (injected_bugs.h), building it in `directory`/`bug` if necessary."""
    place = directory / str(bug)
    if not (place / "basalt-server").exists():
        subprocess.run(["cmake", "-G", "Ninja", "-S", str(ROOT), "-B", str(place), "-DCMAKE_BUILD_TYPE=Release",
                        "-DBASALT_TESTS=OFF", "-DBASALT_BENCH=OFF", f"-DBASALT_INJECTED_BUG={bug}"], check=True)
        subprocess.run(["cmake", "--build", str(place), "--target", "basalt-server", "--parallel"], check=True)
    return str(place / "basalt-server")
