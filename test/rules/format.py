"""Formats the C files that git tracks with clang-format 22; --check only lists the unformatted ones."""

import argparse
import hashlib
import shutil
import subprocess
import sys

from rules import ROOT, tracked_files

CACHE = ROOT / "build" / "formatted.txt"  # digests of the contents that are known to be formatted


def digests_of(files, style):
    return {path: hashlib.sha256(style + (ROOT / path).read_bytes()).hexdigest() for path in files}


def unchanged_since(commit):
    """The files that are as in the commit. There are none if the style has changed, or if the clone lacks the commit."""
    git = ["git", "-c", f"safe.directory={ROOT}"]
    options = {"cwd": ROOT, "text": True, "capture_output": True, "check": False}
    had = set(subprocess.run([*git, "ls-tree", "-r", "--name-only", commit], **options).stdout.splitlines())
    changed = set(subprocess.run([*git, "diff", "--name-only", "--no-renames", commit], **options).stdout.splitlines())
    return set() if ".clang-format" in changed else had - changed


def main():
    parser = argparse.ArgumentParser(description="Formats the C files, or checks that they are formatted.")
    parser.add_argument("--check", action="store_true", help="fail if a file is not formatted; change nothing")
    parser.add_argument("--since", metavar="COMMIT", help="leave out the files that are as in this formatted commit")
    arguments = parser.parse_args()
    # Versions format differently; Debian 12 and 13 both package this one.
    tool = shutil.which("clang-format-22")
    if not tool:
        print("clang-format-22 is missing: run cmake/setup.sh test")
        return 1
    # Promela models and .def tables are formatted by hand.
    left_out = unchanged_since(arguments.since) if arguments.since else set()
    files = [path for path in tracked_files() if path.endswith((".c", ".h")) and path not in left_out]
    style = subprocess.check_output([tool, "--version"]) + (ROOT / ".clang-format").read_bytes()
    known = set(CACHE.read_text(encoding="ascii").split()) if CACHE.exists() else set()
    changed = [path for path, digest in digests_of(files, style).items() if digest not in known]
    if not changed:
        print(f"format: {len(files)} files, unchanged")
        return 0
    mode = ["--dry-run"] if arguments.check else ["-i"]
    result = subprocess.run([tool, "--style=file", *mode, *changed], cwd=ROOT, text=True, stderr=subprocess.PIPE, check=False)
    unformatted = sorted({line.split(":", 1)[0] for line in result.stderr.splitlines() if "code should be clang-formatted" in line})
    for path in unformatted:
        print(f"{path}: not formatted; run `cmake --build build/dev --target format`")
    print(f"format: {len(files)} files, {len(unformatted)} to be formatted" if arguments.check else f"format: {len(files)} files")
    if unformatted or result.returncode != 0:
        return 1
    CACHE.parent.mkdir(exist_ok=True)
    CACHE.write_text("\n".join(digests_of(files, style).values()), encoding="ascii")
    return 0


if __name__ == "__main__":
    sys.exit(main())
