"""Which files the lint stage gives to which linter."""

import subprocess
import sys

from support.server import ROOT

sys.path.append(str(ROOT / "test/ci"))

import lint


def test_only_new_files_are_linted(tmp_path):
    def write(*paths, text=""):
        for path in paths:
            (tmp_path / path).parent.mkdir(exist_ok=True)
            (tmp_path / path).write_text(text or f"{path}\n" * 20)

    def git(*arguments):
        subprocess.run(["git", "-c", "user.name=a", "-c", "user.email=a@example.org", *arguments], cwd=tmp_path, check=True)

    git("init", "-q")
    write("old.c", "moved.py")
    git("add", ".")
    git("commit", "-qm", "old")
    git("mv", "moved.py", "renamed.py")
    write("old.c", "core/new.c", "test/new.h", text="changed\n")
    git("add", ".")
    write("bench/untracked.py", "test/a test.py", "run.sh", "notes.md")
    write("hook", text="#!/usr/bin/env bash\n")
    assert lint.files_by_linter(tmp_path, lint.new_files(tmp_path, "HEAD")) == {
        "clang-tidy": ["core/new.c", "test/new.h"],
        "ruff": ["bench/untracked.py", "test/a test.py"],
        "mypy": ["bench/untracked.py"],
        "shellcheck": ["hook", "run.sh"]}
