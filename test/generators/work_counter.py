"""Builds a server that counts its work (work_counter.c), and reads the counts.

    python3 test/generators/work_counter.py [SOURCE_DIRECTORY [BUILD_DIRECTORY]] [-DCMAKE_OPTION...]

The sources need no support for this, so they may be those of an older commit. The server's own budgets would not do as
a measure, because they do not see a loop that forgets to charge them.
"""

import mmap
import struct
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
WRAPPED = ("epoll_wait", "memcpy", "memmove", "memset")


def build(source, directory, cmake_options=()):
    """Builds `directory`/basalt-server. It is not optimised, so that the counts hardly depend on the compiler."""
    directory.mkdir(parents=True, exist_ok=True)
    counter = directory / "work_counter.o"
    subprocess.run(["gcc", "-O2", "-fPIE", "-c", HERE / "work_counter.c", "-o", counter], check=True)
    link_flags = " ".join([str(counter), *(f"-Wl,--wrap={name}" for name in WRAPPED)])
    subprocess.run(["cmake", "-G", "Ninja", "-S", source, "-B", directory, "-DCMAKE_C_COMPILER=gcc", "-DCMAKE_BUILD_TYPE=Release",
                    "-DBASALT_TESTS=OFF", "-DBASALT_BENCH=OFF", "-DBASALT_EXTRA_FLAGS=-O0 -g0 -fsanitize-coverage=trace-pc",
                    f"-DCMAKE_EXE_LINKER_FLAGS={link_flags}", *cmake_options], check=True, stdout=subprocess.DEVNULL)
    (directory / "basalt-server").unlink(missing_ok=True)  # the build does not know that it depends on the counter
    subprocess.run(["ninja", "--quiet", "-C", directory, "basalt-server"], check=True)


class WorkCounter:
    """The counts of a server that is started with `environment`. They stay 0 if it is an ordinary build."""

    def __init__(self, path):
        path.write_bytes(bytes(16))
        self.environment = {"WORK_COUNTER": str(path)}
        with open(path, "r+b") as file:
            self.memory = mmap.mmap(file.fileno(), 0)

    @property
    def total(self):
        return struct.unpack_from("Q", self.memory, 0)[0]

    @property
    def step_max(self):
        return struct.unpack_from("Q", self.memory, 8)[0]

    def clear_step_max(self):
        struct.pack_into("Q", self.memory, 8, 0)


if __name__ == "__main__":
    paths = [Path(word).resolve() for word in sys.argv[1:] if not word.startswith("-")] or [HERE.parents[1]]
    build(paths[0], paths[1] if paths[1:] else paths[0] / "build/counting", [word for word in sys.argv[1:] if word.startswith("-")])
