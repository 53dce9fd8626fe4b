"""What rows of core/types/types.def expand to, for rows that no build has."""

import bisect
import functools
import shutil
import subprocess

import pytest

from support.server import ROOT

# Prints the ACL categories of a write command of the first added type.
PROGRAM = r"""
#include "core/base/bytes.c"
#include "core/command/command_category.c"
#include <stdio.h>
const struct command *command_get(unsigned id) { return NULL; }
bool command_is_container(const struct command *c) { return false; }
int main(void) {
    uint32_t bits = command_category_bits(&(struct command){.flags = CMD_WRITE, .group = GROUP_T0});
    for (unsigned i = 0; i < CATEGORY_COUNT; i++)
        printf(bits >> i & 1 ? "%s " : "", command_category_name(i));
    printf("%d", command_category_find(BYTES_LIT("t0")) != CATEGORY_COUNT);
}"""


def compile_with_rows(directory, source, categories, *options):
    rows = [f'MODULE_TYPE(T{i}, t{i}, "type-{i:04}", M, {category})\n' for i, category in enumerate(categories)]
    (directory / "types_for_tests.inc").write_text('MODULE(M, "m", 1, "m.so")\n' + "".join(rows))
    compiler = shutil.which("cc") or pytest.skip("no C compiler is installed")
    command = [compiler, "-std=c23", "-D_GNU_SOURCE", f"-I{ROOT}", f"-I{directory}", "-x", "c", "-", *options]
    return subprocess.run(command, input=source, text=True, capture_output=True, check=False).stderr


@pytest.mark.parametrize("category, printed", [("WITH_CATEGORY", "write slow t0 1"), ("NO_CATEGORY", "write slow 0")])
def test_the_category_of_a_module_type(tmp_path, category, printed):
    errors = compile_with_rows(tmp_path, PROGRAM, [category, "WITH_CATEGORY"], "-o", tmp_path / "program")
    assert (tmp_path / "program").exists(), errors
    assert subprocess.check_output([tmp_path / "program"], text=True) == printed


@pytest.mark.parametrize("header, count, limit, message", [
    ("core/value/entry.h", "VALUE_TYPE_COUNT", 32, "types.def has more than 32 types"),
    ("core/command/command_category.h", "CATEGORY_COUNT", 32, "there are more than 32 ACL categories"),
])  # fmt: skip
def test_one_row_too_many_does_not_compile(tmp_path, header, count, limit, message):
    source = f'#include "{header}"\n_Static_assert({count} != {limit + 1}, "one too many");'
    errors = functools.cache(lambda rows: compile_with_rows(tmp_path, source, ["WITH_CATEGORY"] * rows, "-fsyntax-only"))
    first = errors(bisect.bisect_left(range(limit), True, key=lambda rows: bool(errors(rows))))
    assert "one too many" in first and message in first
