"""Stream and hash behaviour that Redis 7.0 lacks or has differently. The values are those of Redis 8.8.0, or of Valkey 9.1.0 where
stated; with BASALT_SERVER set to one of them, its cases pass."""

import pytest

from support.resp import Error
from support.sample_data import pairs

READ = "XREADGROUP GROUP g c STREAMS s >"
READ_ONE = "XREADGROUP GROUP g c COUNT 1 STREAMS s >"


def last_reply(client, lines):
    return client.pipeline(*lines.split(" ; "))[-1]


@pytest.fixture
def stream(server):
    """A RESP2 client; s has the entries 1 to 3 and a group g that has read nothing."""
    client = server.client()
    client.pipeline("XADD s 1 f v", "XADD s 2 f v", "XADD s 3 f v", "XGROUP CREATE s g 0")
    return client


@pytest.mark.parametrize("lines, entries_read, lag", [
    (f"{READ_ONE} ; XTRIM s MAXLEN 1 ; {READ}", 3, 0),
    (f"{READ_ONE} ; XADD s MINID 3 4 f v ; {READ_ONE}", 3, 1),
    ("XGROUP CREATE s h 0 ENTRIESREAD 99", 3, 3),
    ("XGROUP SETID s g $ ENTRIESREAD 99", 3, 0),
    (f"{READ} ; XTRIM s MAXLEN 1 ; XSETID s 3 ENTRIESADDED 1", 1, 0),  # Redis 8.12.2
])
def test_group_counters(stream, lines, entries_read, lag):
    group = pairs(last_reply(stream, lines + " ; XINFO GROUPS s")[-1])
    assert (group[b"entries-read"], group[b"lag"]) == (entries_read, lag)


@pytest.mark.parametrize("lines, expected", [
    ("XTRIM s MAXLEN ~ 1 KEEPREF", 0),
    ("XTRIM s MAXLEN ~ 1 DELREF", 2),
    ("XTRIM s MINID ~ 2 DELREF", 1),
    ("XADD s DELREF MAXLEN ~ 1 4 f v ; XLEN s", 1),
    ("XGROUP SETID s g $ ; XTRIM s MAXLEN ~ 1 ACKED", 2),
    ("XGROUP SETID s g $ ; XDELEX s ACKED IDS 2 9-0 1-5", [2, -1]),
    ("XADD t IDMPAUTO p * a 1 b 2 ; XADD t IDMPAUTO p * b 2 a 1 ; XLEN t", 1),
    ("XADD t IDMPAUTO p * a 1 a 1 ; XADD t IDMPAUTO p * b 1 b 1 ; XLEN t", 2),
    ("XADD t IDMPAUTO p * ab c ; XADD t IDMPAUTO p * a bc ; XLEN t", 2),
    ("XADD t IDMP p i * f v ; XCFGSET t IDMP-DURATION 100 ; XADD t IDMP p i * f v ; XLEN t", 1),
    ("XADD t IDMP p i * f v ; XCFGSET t IDMP-DURATION 101 ; XADD t IDMP p i * f v ; XLEN t", 2),
    ("XIDMPRECORD s p i 1-0 ; XIDMPRECORD s p i 2-0", Error("ERR IID already exists for this producer with a different stream ID")),
    ("XIDMPRECORD s p i 1-0 ; XIDMPRECORD s p i 9-0", Error("ERR No such message in stream")),
    ('XIDMPRECORD none "" i 1-0', Error("ERR producer ID must be non-empty")),
    ('XADD s IDMP p "" * f v', Error("ERR syntax error, IDMP requires a non-empty idempotent ID")),
    ("XADD s IDMP p i 9 f v", Error("ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs")),
])
def test_stream_options(stream, lines, expected):
    assert last_reply(stream, lines) == expected


@pytest.mark.parametrize("trim", ["XTRIM s MAXLEN 3 ACKED", "XTRIM s MAXLEN ~ 3 ACKED", "XADD s MAXLEN 4 ACKED 0-6 f v"])
def test_acked_trimming_goes_past_a_node_of_pending_entries(new_server, trim):
    """Redis 8.12.2"""
    client = new_server(args={"stream-node-max-entries": 3}).client()
    client.pipeline(*["XADD s 0-* f v"] * 5, "XGROUP CREATE s g 0", READ, "XACK s g 0-2 0-5", trim)
    assert [entry[0] for entry in client.do("XRANGE s - 0-5")] == [b"0-1", b"0-3", b"0-4"]


def test_idmpauto_derives_the_same_iid_as_redis(client):
    added = client("XADD", "s", "IDMP", "p", bytes.fromhex("c5b282935f77a53123e1ff7a302a11f2"), "*", "f", "v")
    assert client.do("XADD s IDMPAUTO p * a 1 b 2") == added


def test_claim_skips_deleted_entries_and_leaves_them_pending(stream):
    reply = last_reply(stream, f"{READ} ; XDEL s 1 3 ; XREADGROUP GROUP g d COUNT 1 CLAIM 0 STREAMS s >")
    assert [entry[0] for entry in reply[0][1]] == [b"2-0"]
    assert last_reply(stream, "XDEL s 2 ; XREADGROUP GROUP g d BLOCK 1 CLAIM 0 STREAMS s >") is None
    assert stream.do("XPENDING s g")[3] == [[b"c", b"2"], [b"d", b"1"]]


def test_hash_options_may_follow_the_fields(client):
    assert client.pipeline("HSETEX h FIELDS 1 a 1 EX 100", "HEXPIRE h 100 FIELDS 1 a NX", "HGETEX h FIELDS 1 a PERSIST",
                           "HEXPIRE h 100 FIELDS 1 a NX") == [1, [0], [b"1"], [1]]


def test_hsetex_key_conditions_of_valkey(client):
    assert client.pipeline("HSETEX h XX FIELDS 1 a 1", "HSETEX h NX FXX FIELDS 1 a 1", "EXISTS h") == [0, 0, 0]
    assert client.pipeline("HSETEX h NX FIELDS 1 a 1", "HSETEX h NX FIELDS 1 b 1") == [1, 0]
    assert client.pipeline("HSETEX h XX FNX FIELDS 1 b 1", "HSETEX h XX FNX FIELDS 1 b 1") == [1, 0]
    assert client.do("HSETEX h NX XX FIELDS 1 a 1").code == "ERR"
