"""Builds the history checker (test/history)."""

import os
import subprocess

from support.server import ROOT

SOURCES = (ROOT / "test" / "history", ROOT / "test" / "workloads")


def build(directory):
    """Compiles the checker and returns its path."""
    program = directory / "history"
    sources = [str(path.relative_to(ROOT)) for folder in SOURCES for path in sorted(folder.glob("*.c"))]
    subprocess.run([os.environ.get("CC", "cc"), "-std=c23", "-D_GNU_SOURCE", "-Og", "-g1", "-pthread", "-I.", "-o", str(program), *sources],
                   cwd=ROOT, check=True)
    return program
