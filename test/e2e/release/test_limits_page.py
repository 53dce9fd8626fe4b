"""docs/tools/gen_limits_docs.py takes each number from the source, and fails instead of letting the page drift."""

import runpy

import pytest
from support.server import ROOT

GENERATOR = runpy.run_path(str(ROOT / "docs/tools/gen_limits_docs.py"))
SOURCE = {
    "a.c": "enum { SIZE_MAX_BYTES = 4 << 20, DIVISOR = 4, UNUSED = 1 }; /* UNUSED */ f(SIZE_MAX_BYTES / DIVISOR);",
    "b.c": "enum { DIVISOR = 32, DEPTH = SLOTS / 3 }; f(DIVISOR, DEPTH);",
    "b.h": "#define SLOTS UINT64_C(8000)\n",
    "c.def": 'ROW_INT(work, "work", NULL, 0, 900, 200, 0, "Help.")\n',
}


@pytest.fixture
def render(tmp_path):
    (tmp_path / "core").mkdir()
    for name, text in SOURCE.items():
        (tmp_path / "core" / name).write_text(text)
    return lambda template: GENERATOR["page"](template, GENERATOR["Constants"](tmp_path))


def test_numbers_come_from_the_source(render):
    template = "{size SIZE_MAX_BYTES}; {part a.DIVISOR}; {part b.DIVISOR}; {n DEPTH}; {n highest.work - default.work}"
    assert render(template) == "4 MiB; a quarter; 1/32; 2,666; 700\n"


def test_a_placeholder_may_span_lines(render):
    assert render("up to {size\nSIZE_MAX_BYTES}") == "up to 4 MiB\n"


@pytest.mark.parametrize(
    ("template", "complaint"),
    [
        ("{n GONE}", "0 definitions"),
        ("{n default.gone}", "0 definitions"),
        ("{n DIVISOR}", "2 definitions"),
        ("{n UNUSED}", "does not use"),
        ("{DEPTH}", "malformed"),
        ("at most 64 keys", "from a constant"),
        ("a quarter of it", "from a constant"),
        ("{n DEPTH * 2}", "from a constant"),
    ],
)
def test_a_number_that_could_drift_is_refused(render, template, complaint):
    with pytest.raises(GENERATOR["TemplateError"], match=complaint):
        render(template)
