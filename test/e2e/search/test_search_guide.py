"""The examples of docs/guides/DATA_TYPES.md give the replies that it shows."""

import json
import re

from support.resp import split_line
from support.server import ROOT

TIME = re.compile(r'(?<="execution_time",")[\d.]+')


def test_the_examples(new_server):
    examples = re.findall(r"```console\n(.*?)```", (ROOT / "docs/guides/DATA_TYPES.md").read_text(), re.DOTALL)
    assert len(examples) >= 3
    client = new_server(shards=4, args={"search-timeout": 0}).client()
    lines = "".join(examples).splitlines()
    for command, shown in zip(lines[::2], lines[1::2], strict=True):
        reply = client(*split_line(command.removeprefix("> ")))
        assert TIME.sub("", json.dumps(reply, default=bytes.decode, separators=(",", ":"))) == TIME.sub("", shown), command
