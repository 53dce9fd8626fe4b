"""Checks or records the names of the peers' commands and directives, which docs/tools/gen_peer_docs.py reads.

After the names have changed, run that script too."""

import pytest

from support.data_types import MODULES_OF_8_8
from support.reference import find_peer


def names_of(server):
    client = server.client()
    return {(kind, name.decode().lower())
            for kind, names in (("command", client("COMMAND", "LIST")), ("directive", client("CONFIG", "GET", "*")[::2])) for name in names}


def check_or_record(reference, names_by_peer):
    rows = [(*name, ", ".join(peer for peer, names in names_by_peer.items() if name in names))
            for name in sorted(set().union(*names_by_peer.values()))]
    path, text = reference.directory / "peer_names.tsv", "".join("\t".join(row) + "\n" for row in rows)
    if reference.is_recording and text:
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)
    assert (path.read_text() if path.exists() else "") == text, f"the recording is out of date; run: {reference.record_command}"


@pytest.mark.parametrize("peer_module", [None, *MODULES_OF_8_8])
def test_recorded_names_are_those_of_the_peers(new_server, live_reference, peer_module):
    """The file of a module has the names that loading it adds."""
    redis = names_of(new_server(program=live_reference.program))
    if peer_module:
        check_or_record(live_reference, {"Redis": names_of(new_server(program=live_reference.program, args=live_reference.args)) - redis})
    else:
        valkey = find_peer("Valkey server v=9.1.") or pytest.skip("needs Redis 8.8 and Valkey 9.1")
        check_or_record(live_reference, {"Redis": redis, "Valkey": names_of(new_server(program=valkey))})
