"""Keyspace events that Redis 7.0 lacks or has differently. The values are those of Redis 8.8.0."""

import pytest

from support.placement import client_on, keys_of
from support.wait import wait_until

EXPIRED = "HSET h z 1 ; HSETEX h PX 1 FIELDS 2 a 1 b 2 ; SET {h}clock 1 PX 2"


class Events:
    """Collects events as "channel message", without the channel's database and underscores."""

    def __init__(self, server, classes, subscriber=None):
        self.client, self.subscriber = server.client(), subscriber or server.client()
        assert self.client("CONFIG", "SET", "notify-keyspace-events", classes) == "OK"
        self.subscriber("PSUBSCRIBE", "*")

    def take(self):
        self.client("PUBLISH", "end", "")
        found = []
        while (message := self.subscriber.read())[2] != b"end":
            found.append((message[2] + b" " + message[3]).decode().replace("__keyevent@0__:", "").replace("@0__", "").lstrip("_"))
        return found

    def of_last(self, lines):
        for line in lines.split(" ; "):
            self.take()
            self.client.do(line)
            if "{h}clock" in line:
                wait_until(lambda: not self.client("EXISTS", "{h}clock"))
        return self.take()


def of_key(events, key):
    return " ".join(event.split()[0] for event in events if event.split()[1] == key)


KEY_EVENTS = [
    ("SET k a ; SET k b EX 100", "overwritten set expire"),
    ("RPUSH k a ; SET k b", "overwritten type_changed set"),
    ("SET k a ; GETSET k b", "overwritten set"),
    ("SET k a ; SET k " + "b" * 100_000, "overwritten set"),
    ("MSET k a s 1 k b", "new set overwritten set"),
    ("RPUSH k a ; MSETEX 2 s 1 k b EX 100", "overwritten type_changed expire set"),
    ("SET k 1 ; INCRBYFLOAT k 1.5", "incrbyfloat"),
    ("PFADD s 1 ; PFADD k 2 ; PFMERGE k s", "pfadd"),
    ("MSET s 1 k 1 ; BITOP NOT k s", "overwritten set"),
    ("MSET s 1 k 1 ; RENAME s k", "new rename_to overwritten"),
    ("SET s 1 ; RPUSH k 1 ; COPY s k REPLACE", "new copy_to overwritten type_changed"),
    ("SET s 1 ; COPY s k", "new copy_to"),
    ("RPUSH k 1 ; SORT k STORE k", "overwritten sortstore"),
    ("SADD s 1 ; SET k 1 ; SUNIONSTORE k s", "overwritten type_changed sunionstore"),
    ("ZADD s 1 m ; SET k 1 ; ZRANGESTORE k s 0 -1", "overwritten type_changed zrangestore"),
    ("SET k 1 ; SDIFFSTORE k s", "del"),
    ("SET k v EXAT 1", ""),
    ("RPUSH k a ; SET k v EXAT 1", "del"),
    ("HSETEX k EXAT 1 FIELDS 1 a 1", "new hset hdel del"),
    ("DELEX k IFEQ x", "keymiss"),
    ("DELEX k", ""),
]


def test_events_of_keys(server):
    events = Events(server, "EAnmoc")
    for lines, expected in KEY_EVENTS:
        assert of_key(events.of_last("FLUSHALL ; " + lines), "k") == expected, lines[:80]


def test_restore_reports_the_overwrite_last(server):
    events = Events(server, "Egnoc")
    events.of_last("SET s 1 ; RPUSH k a")
    events.client("RESTORE", "k", 0, events.client("DUMP", "s"), "REPLACE")
    assert of_key(events.take(), "k") == "new restore overwritten type_changed"


FIELD_EVENTS = [
    ("HSET h a 1 bb 2 a 3", ["hset|1:a,2:bb,1:a"]),
    ("HSETNX h a 1", ["hset|1:a"]),
    ("HINCRBY h a 1", ["hincrby|1:a"]),
    ("HINCRBYFLOAT h a 1", ["hincrbyfloat|1:a"]),
    ("HSET h a 1 c 3 ; HDEL h x a a c", ["hdel|1:a,1:c"]),
    ("HSET h a 1 ; HDEL h x", []),
    ("HSET h a 1 b 2 ; HGETDEL h FIELDS 3 b x b", ["hdel|1:b"]),
    ("HSET h a 1 b 2 ; HEXPIRE h 100 NX FIELDS 4 b x a b", ["hexpire|1:b,1:a"]),
    ("HSET h a 1 b 2 ; HEXPIRE h 0 FIELDS 2 b x", ["hdel|1:b"]),
    ("HSET h a 1 b 2 ; HEXPIRE h 100 FIELDS 1 b ; HPERSIST h FIELDS 3 a b b", ["hpersist|1:b"]),
    ("HSET h a 1 b 2 ; HGETEX h EX 100 FIELDS 3 b x b", ["hexpire|1:b,1:b"]),
    ("HSETEX h EX 100 FIELDS 2 a 1 b 2", ["hset|1:a,1:b", "hexpire|1:a,1:b"]),
    ("HSET h a 1 ; HSETEX h EXAT 1 FIELDS 2 a 1 b 2", ["hset|1:a,1:b", "hdel|1:a,1:b"]),
    (f"{EXPIRED} ; HGET h a", ["hexpired|1:a"]),
    (f"{EXPIRED} ; HMGET h b z a", ["hexpired|1:b,1:a"]),
    (f"{EXPIRED} ; HGETDEL h FIELDS 3 b z a", ["hexpired|1:b,1:a", "hdel|1:z"]),
    (f"{EXPIRED} ; HSETEX h FXX FIELDS 2 b 1 a 1", ["hexpired|1:b"]),
    ("SET h 1", []),
]


def test_events_of_fields(new_server):
    events = Events(new_server(shards=3, args={"enable-debug-command": "yes"}), "SA")
    assert events.client.do("DEBUG SET-ACTIVE-EXPIRE 0") == "OK"
    for lines, expected in FIELD_EVENTS:
        assert events.of_last("FLUSHALL ; " + lines) == ["subkeyspace:h " + event for event in expected], lines


def test_active_expiry_names_every_field(server):
    events, fields, found = Events(server, "Ih"), [f"f{i}" for i in range(200)], []
    events.client("HSETEX", "h", "PX", 1, "FIELDS", len(fields), *(word for field in fields for word in (field, 1)))
    wait_until(lambda: found.extend(events.take()) or len(found) >= 3 * len(fields))
    assert sorted(found[2 * len(fields):]) == sorted(f"subkeyspaceitem:h\n{field} hexpired" for field in fields)


def test_subkey_channels_reach_every_shard_in_order(new_server):
    server = new_server(shards=3)
    for shard in range(3):
        events = Events(server, "KEhSTIV", client_on(server, shard))
        events.client("HSET", "h", "a,1:", 1, "", 2)
        assert events.take() == ["keyspace:h hset", "hset h", "subkeyspace:h hset|4:a,1:,0:", "subkeyevent:hset 1:h|4:a,1:,0:",
                                 "subkeyspaceitem:h\na,1: hset", "subkeyspaceitem:h\n hset", "subkeyspaceevent:hset|h 4:a,1:,0:"]


def test_a_subscriber_of_one_field_is_found_on_another_shard(new_server):
    server = new_server(shards=3)
    key, subscriber = keys_of(0, 3)[0], client_on(server, 2)
    subscriber("SUBSCRIBE", f"__subkeyspaceitem@0__:{key}\nb")
    server.client().pipeline("CONFIG SET notify-keyspace-events Ih", ("HSET", key, "a", 1, "b", 2))
    assert subscriber.read()[2] == b"hset"


def test_a_key_with_a_newline_has_no_item_channel(server):
    events = Events(server, "hIV")
    events.client("HSET", "h\nx", "a", 1)
    assert events.take() == ["subkeyspaceevent:hset|h\nx 1:a"]


def test_a_script_that_is_retried_reports_each_event_once(new_server):
    events = Events(new_server(shards=3), "EocTh")
    (mine, fields), (other,) = keys_of(0, 3, 2), keys_of(1, 3)
    events.client("RPUSH", mine, 1)
    script = "redis.call('set', KEYS[1], 1) redis.call('hset', KEYS[2], 'f', 1) return redis.call('get', ARGV[1])"
    events.client("EVAL", script, 2, mine, fields, other)
    assert [event.split()[0] for event in events.take()] == ["overwritten", "type_changed", "hset", "subkeyevent:hset"]


@pytest.mark.parametrize("classes, shown", [("VITSmEKcondtexzhsl", b"lshzxetdnocKEmSTIV"), ("KEAoc", b"AocKE"),
                                            ("Ex", b"xE"), ("", b""), ("Kg$lshzxetdanm", b"AnKm")])
def test_classes_are_listed_in_a_fixed_order(server, classes, shown):
    """Redis omits n, o and c beside A, which loses them in CONFIG REWRITE."""
    assert server.client().pipeline(("CONFIG", "SET", "notify-keyspace-events", classes), "CONFIG GET notify-keyspace-events")[1][1] == shown


@pytest.mark.parametrize("line", ["SADD s m", "SADDEX s EX 100 MEMBERS 1 m"])
def test_smove_reports_its_source_first(server, line):
    events = Events(server, "EAn").of_last(f"FLUSHALL ; {line} ; SMOVE s k m")
    assert events[:4] == ["srem s", "del s", "new k", "sadd k"]
