"""bench/publish.py takes hours, so a run must be able to continue after an interruption or a failed benchmark."""

import pathlib
import subprocess
import sys

import pytest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "bench"))

import publish  # noqa: E402
from lib import host  # noqa: E402


@pytest.fixture
def root(tmp_path, monkeypatch):
    monkeypatch.setattr(host, "ROOT", tmp_path)
    return tmp_path


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def commit(root):
    for arguments in ["init"], ["add", "."], ["-c", "user.name=Test", "-c", "user.email=test@example.org", "commit", "-m", "change"]:
        subprocess.run(["git", *arguments], cwd=root, check=True, capture_output=True)
    return host.output("git", "rev-parse", "--short=12", "HEAD")


def test_results_keep_their_commit_until_the_server_changes(root):
    write(root / "core/server.c", "1")
    first = commit(root)
    write(root / "docs/perf/memtier.json", "{}")
    for path in "README.md", "core/README.md", "bench/compare/memtier.py", "test/conftest.py":
        write(root / path, "changed")
    assert commit(root) != first == host.measured_commit()
    write(root / "core/server.c", "2")
    assert host.measured_commit() == f"{first} with local changes"
    assert commit(root) == host.measured_commit()


def test_a_failed_benchmark_does_not_stop_the_later_ones(root):
    write(root / "bench/fails.py", "raise SystemExit(1)")
    write(root / "bench/writes.py", "import sys; open(sys.argv[1], 'w').close()")
    assert publish.run_all({"first": "fails.py", "second": f"writes.py '{root}/result'"}) == ["first"]
    assert (root / "result").exists()
