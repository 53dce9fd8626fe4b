"""Builds the servers of earlier commits from the repository's history, for upgrade tests and as baselines of benchmarks."""

import shutil
import subprocess
import tempfile

from support.server import ROOT

# The versions from which a rolling upgrade works. This is the last commit of 0.3.0.
EARLIER_VERSIONS = ("5254ead2",)


def earlier_server(commit):
    """Returns the path of an optimised server of that commit or tag. The first call builds it in build/earlier, which takes minutes."""
    program = ROOT / "build/earlier" / commit / "basalt-server"
    if not program.exists():
        archive = subprocess.run(["git", "archive", commit], cwd=ROOT, stdout=subprocess.PIPE, check=False)
        assert archive.returncode == 0, f"building {commit} needs a clone with the whole history; run git fetch --unshallow"
        program.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=program.parent) as source:
            subprocess.run(["tar", "-x"], input=archive.stdout, cwd=source, check=True)
            subprocess.run(["cmake", "--preset", "release", "-DBASALT_BENCH=OFF"], cwd=source, check=True)
            subprocess.run(["ninja", "-C", "build/release", "basalt-server"], cwd=source, check=True)
            shutil.move(f"{source}/build/release/basalt-server", program)
    return program
