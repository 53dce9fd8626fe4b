"""Runs scripts/*.txt on Basalt and Redis and compares the replies."""

from pathlib import Path

import pytest

from script import differences, run_section, read_script

SECTIONS = [section for path in sorted(Path(__file__).parent.glob("scripts/*.txt")) for section in read_script(path)]


@pytest.mark.parametrize("section, resp", [pytest.param(section, resp, id=f"{section.name}-resp{resp}")
                                           for section in SECTIONS for resp in section.resps])
def test_replies_match_redis(section, server, resp, redis_oracle, redis_replies):
    if Path(section.path).stem == "acl":
        pytest.skip("ACL listings and texts are those of Redis 8.8, not 7.0")
    key = (section.path, section.title, resp)
    if key not in redis_replies:
        redis_replies[key] = run_section(redis_oracle, section, resp)
    theirs = redis_replies[key]
    ours = run_section(server, section, resp, theirs)
    found = differences(section, ours, theirs)
    assert not found, f"{len(found)} replies differ from Redis:\n" + "\n".join(found)
