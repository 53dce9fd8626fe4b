"""Libraries that change what a server sees of the system."""

import shutil
import subprocess

import pytest


def build_library(source, directory):
    """Compiles a C file for LD_PRELOAD and returns the library's path, or skips the test."""
    compiler = shutil.which("cc") or pytest.skip("no C compiler is installed")
    path = directory / f"{source.stem}.so"
    subprocess.run([compiler, "-shared", "-fPIC", "-o", path, source, "-ldl"], check=True)
    return path
