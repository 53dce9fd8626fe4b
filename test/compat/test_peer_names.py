"""Checks or records the names of the peers' commands and directives, from which docs/guides/SUPPORT.md is generated."""

import pytest

from support.reference import RECORD_COMMAND, RECORDED, find_peer

NAMES = RECORDED / "peer_names.tsv"


def test_recorded_names_are_those_of_the_peers(new_server, reference):
    programs = {"Redis": reference.program, "Valkey": find_peer("Valkey server v=9.1.")}
    if not all(programs.values()):
        pytest.skip("needs Redis 8.8 and Valkey 9.1")
    peers_of = {}
    for peer, program in programs.items():
        client = new_server(program=program).client()
        for kind, names in (("command", client("COMMAND", "LIST")), ("directive", client("CONFIG", "GET", "*")[::2])):
            for name in names:
                peers_of.setdefault((kind, name.decode().lower()), []).append(peer)
    text = "".join(f"{kind}\t{name}\t{', '.join(peers)}\n" for (kind, name), peers in sorted(peers_of.items()))
    if reference.is_recording:
        NAMES.write_text(text)
    assert NAMES.read_text() == text, f"the recording is out of date; run: {RECORD_COMMAND}"
