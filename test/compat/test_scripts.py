"""Runs scripts/*.txt on Basalt and Redis and compares the replies."""

from pathlib import Path

import pytest

from script import differences, run_section, read_script


def pytest_generate_tests(metafunc):
    """One case for each section and protocol version, of all scripts or of those that --scripts names."""
    if "section" not in metafunc.fixturenames:
        return
    directory, names = Path(__file__).parent / "scripts", metafunc.config.getoption("scripts")
    paths = [directory / f"{name}.txt" for name in names.split(",")] if names else sorted(directory.glob("*.txt"))
    metafunc.parametrize("section, resp, peer_module", [pytest.param(section, resp, section.module, id=f"{section.name}-resp{resp}")
                                                        for path in paths for section in read_script(path) for resp in section.resps])


def test_replies_match_redis(section, server, resp, reference):
    theirs = reference(f"{section.name} {resp}", section.inputs, lambda redis: run_section(redis, section, resp),
                       same=lambda live, recorded: not differences(section, live, recorded))
    found = differences(section, run_section(server, section, resp, theirs), theirs)
    assert not found, f"{len(found)} replies differ from Redis:\n" + "\n".join(found)
