"""Real JSON and HTML from a Debian system: its package index, and the package python3-doc. Each list is shuffled, and has no value twice."""

import functools
import json
import pathlib
import random
import re
import subprocess

SHORT_FIELDS = "Package", "Version", "Maintainer", "Section", "Size", "Description"
PAGES = pathlib.Path("/usr/share/doc/python3/html/library")


def shuffled(values, remedy):
    values = list(dict.fromkeys(values))
    if len(values) < 1000:
        raise SystemExit(f"too few values were found: run {remedy}")
    random.Random(1).shuffle(values)
    return values


@functools.cache
def packages():
    index = subprocess.run(["apt-cache", "dumpavail"], check=True, capture_output=True, text=True).stdout
    return [dict(re.findall(r"^(\S+): (.*(?:\n .*)*)", record, re.MULTILINE)) for record in index.split("\n\n") if record]


@functools.cache
def json_records():
    """Each record of the index; about 870 B."""
    return shuffled((json.dumps(package).encode() for package in packages()), "apt-get update")


@functools.cache
def short_json_records():
    """Six fields of each record; about 235 B."""
    return shuffled((json.dumps({name: package.get(name) for name in SHORT_FIELDS}).encode() for package in packages()), "apt-get update")


@functools.cache
def html_fragments():
    """The pages of Python's library, cut before each definition, in pieces of 256 B to 16 KiB; about 2,000 B."""
    pieces = (piece for page in sorted(PAGES.glob("*.html")) for piece in re.split(rb"(?=<dl class)", page.read_bytes()))
    return shuffled((piece for piece in pieces if 256 <= len(piece) <= 16384), "apt-get install python3-doc")


SETS = {"JSON": json_records, "short JSON": short_json_records, "HTML": html_fragments}
