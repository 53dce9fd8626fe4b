"""Temporary mounts."""

import contextlib
import subprocess

import pytest


@contextlib.contextmanager
def mounted(*words):
    """Runs mount with these words, of which the last is the target, or skips the test if that is not permitted."""
    done = subprocess.run(["mount", *map(str, words)], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        pytest.skip(f"mount: {done.stderr.strip()}")
    try:
        yield
    finally:
        subprocess.run(["umount", "-l", words[-1]], check=True)
