"""Prints results as Markdown and saves them as JSON in docs/perf."""

import json

from lib import host

DIRECTORY = host.ROOT / "docs" / "perf"


def number(value):
    """Formats a value with two decimals below 10, one below 100 and none above."""
    return f"{value:,.{(value < 10) + (value < 100)}f}"


def table(header, rows):
    """Returns a Markdown table. The first column is left-aligned, the others right-aligned."""
    lines = ["| " + " | ".join(header) + " |", "|" + "|".join(["---"] + ["---:"] * (len(header) - 1)) + "|"]
    lines += ["| " + " | ".join(str(cell) for cell in row) + " |" for row in rows]
    return "\n".join(lines)


def publish(name, text, data, programs, write):
    """Prints `text` and the environment. With `write`, also saves the dict `data` as docs/perf/NAME.json."""
    machine = host.describe() | {label: program.version() for label, program in programs.items()}
    print(f"\n{text}\n\nEnvironment: " + "; ".join(f"{key} {value}" for key, value in machine.items()) + ".\n", flush=True)
    if write:
        (DIRECTORY / f"{name}.json").write_text(json.dumps({"machine": machine, **data}, indent=1) + "\n", encoding="utf-8")


def publish_table(name, header, rows, programs, options, **more):
    """publish() for a result that is one table. Saves the script's numeric options and `more` with it."""
    if not rows:
        raise SystemExit("nothing was measured: check the options that select cases")
    settings = {key: value for key, value in vars(options).items() if type(value) in (int, float)}
    publish(name, table(header, rows), {"settings": settings, "header": header, "rows": rows, **more}, programs, options.write)
