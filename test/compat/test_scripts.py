"""Runs scripts/*.txt on Basalt and Redis and compares the replies."""

from pathlib import Path

import pytest

from script import differences, run_section, read_script

SECTIONS = [section for path in sorted(Path(__file__).parent.glob("scripts/*.txt")) for section in read_script(path)]


@pytest.mark.parametrize("section, resp, peer_module", [pytest.param(section, resp, section.module, id=f"{section.name}-resp{resp}")
                                                        for section in SECTIONS for resp in section.resps])
def test_replies_match_redis(section, server, resp, reference):
    theirs = reference(f"{section.name} {resp}", section.inputs, lambda redis: run_section(redis, section, resp),
                       same=lambda live, recorded: not differences(section, live, recorded))
    found = differences(section, run_section(server, section, resp, theirs), theirs)
    assert not found, f"{len(found)} replies differ from Redis:\n" + "\n".join(found)
