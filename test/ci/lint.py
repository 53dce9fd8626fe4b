"""Runs the standard linters on the files that were added after version 0.3.0, and counts each linter as one test."""

import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import skips

ROOT = Path(__file__).resolve().parents[2]
EXEMPT_COMMIT = "5254ead254df9f7ded0b6b1b26ab8226cc4e44fc"  # version 0.3.0


def git(root, *arguments):
    command = ["git", "-c", f"safe.directory={root}", *arguments]
    return subprocess.run(command, cwd=root, check=True, text=True, stdout=subprocess.PIPE).stdout.split("\0")[:-1]


def new_files(root, commit):
    """The files that the commit did not have, under any name. The clone must include that commit."""
    added = git(root, "diff", "-z", "--name-only", "--find-renames", "-l0", "--diff-filter=A", commit)
    return sorted(added + git(root, "ls-files", "-z", "--others", "--exclude-standard"))


def is_shell_script(path):
    with path.open("rb") as file:
        first_line = file.readline(80).rstrip()
    return path.suffix == ".sh" or (first_line.startswith(b"#!") and first_line.endswith(b"sh"))


def files_by_linter(root, files):
    python = [path for path in files if path.endswith(".py")]
    return {"clang-tidy": [path for path in files if path.endswith((".c", ".h"))],
            "ruff": python,
            "mypy": [path for path in python if not path.startswith("test/")],
            "shellcheck": [path for path in files if is_shell_script(root / path)]}


def commands_of(linter, files):
    """cmake/setup.sh installs the programs. The stage has configured build/clang."""
    program = ROOT / "build/peers" / linter / "bin" / linter
    match linter:
        case "clang-tidy":
            return [["clang-tidy-22", "--quiet", "-p", "build/clang", "--header-filter=", "--extra-arg-before=-w", path]
                    for path in files]
        case "ruff":
            return [[program, "check", "--quiet", *files]]
        case "mypy":  # one at a time, because scripts in different directories may have the same name
            return [[program, "--no-error-summary", path] for path in files]
        case "shellcheck":
            return [[program, "--external-sources", *files]]
    raise ValueError(linter)


def passes(command):
    result = subprocess.run(command, cwd=ROOT, text=True, capture_output=True, check=False)
    if result.returncode != 0:
        print(result.stdout, result.stderr, sep="", end="", flush=True)
    return result.returncode == 0


def main():
    verdicts = []
    for linter, files in files_by_linter(ROOT, new_files(ROOT, EXEMPT_COMMIT)).items():
        print(f"{linter}: {len(files)} files", flush=True)
        if not files:
            continue
        if linter != "clang-tidy" and not skips.succeeds("command -v micromamba", frozenset(os.environ.items())):
            print(f"SKIPPED {linter}: it is installed from conda-forge, which needs micromamba", flush=True)
            continue
        with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
            verdicts.append(all(list(pool.map(passes, commands_of(linter, files)))))
    print(f"{verdicts.count(True)} passed, {verdicts.count(False)} failed")
    return 0 if all(verdicts) else 1


if __name__ == "__main__":
    sys.exit(main())
