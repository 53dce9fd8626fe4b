"""What JSON has beyond, or does differently from, RedisJSON 8.8.0, which test/compat compares it with."""

import json
import random
import struct
from contextlib import closing
from pathlib import Path

import pytest

from support.cluster import create_cluster
from support.counts import rollback_count
from support.fake_primary import FakePrimary
from support.replication import DEBUG, RawReplica, info
from support.resp import Error
from support.wait import wait_for_info, wait_until

SEEDS = Path(__file__).parents[2] / "fuzz/corpus/rdb"
ITEMS = [{"n": 1, "s": "ab", "t": [1, 2]}, {"n": 2.0, "s": "é😀", "t": []}, {"n": 2**63, "s": "a\nb", "b": True}, {"n": None, "b": False}]
FILTERS = {  # RFC 9535, or the source of RedisJSON 8.12.0 where that differs; the positions in ITEMS
    "!@.t": [2, 3], "!(@.n == 1 || @.b)": [1], "@.n == 2": [1], "@.n > 9223372036854775807": [2], "@.n == 0.1e1": [0],
    "@.n == null": [3], "@.x == @.y": [], "@.x <= @.y": [], "@.x != @.y && @.x != 1": [0, 1, 2, 3], "@.b > false": [2], "@.t <= @.t": [],
    "@.t == $[0].t": [0], "@.s < 'b'": [0, 2], r"@.s == '\u00e9\ud83d\ude00'": [1], "length(@.s) == 2": [0, 1], "length(@) == 2": [3],
    "length(@.n) == 1": [], "count(@..*) == 5": [0], "value(@.t[*]) == 1": [], "value(@..b) == true": [2], "@.t[?@ > 1]": [0],
    "match(@.s, 'a.')": [0], "match(@.s, 'a')": [], "search(@.s, 'a.b')": [], r"search(@.s, '^\\p{Ll}.$')": [0, 1],
    "match(@.s, @.s)": [0, 1, 2], "!search(@.s, '(')": [0, 1, 2, 3], "@.s =~ '(?=a)'": [], r"@.s =~ '(a)\\1?'": [], "@.s =~ '[(*b]'": [0, 2],
}
SELECTORS = {"::-1": [3, 2, 1, 0], "2:0:-1": [2, 1], "::0": [], "-9:9:3": [0, 3], "-5": [0], "-4": [0], " 1 , 'n', :1, *": [1, 0, 0, 1, 2, 3]}
INVALID_PATHS = ["$.", "$..", "$[", "$[]", "$[01]", "$[1 2]", "$['a]", r"$['\ud800']", "$[?]", "$[?@==]", "$[?@==1.]", "$[?!@==1]", "$[?(@]",
                 "$[?length(@)]", "$[?length(@.*)==1]", "$[?count(1)==1]", "$[?match(@)]", "$[?match(@,'')==true]", "$[?f(@)]", b"$.\xff",
                 "$" + ".a" * 5000, "$[?" + "(" * 60 + "@" + ")" * 60 + "]", "$" + "[?@" * 9 + "]" * 9, "$[?" + "||".join(["@=~'a'"] * 33) + "]"]
# Tests in filters that only RedisJSON 8.8.0 accepts, and that only the RFC does.
ONLY_REDIS = ["@.a-b", "@.1", "@.[0]", "@. a", "@['\n']", "@[-0]", f"@[{2**53}]", "1", "@=~'a'", "@.*==1", "1==@[0,1]"]
ONLY_RFC = ["!@", "length(@)==1", "@[::-1]", "@[::0]", "@[0,'a']", "@[*,*]", "@==1e1", r"@['\n']", "\t@", "@.é"]
IN_BOTH = ["@.a_1", "@..[0]", "@[0 , 1]", "@['a','b']", f"@[-1:{2**53 - 1}:2]", "@[0].a!=true", "@==-0.5", r"@['\'\\é']"]


def compact(value):
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False).encode()


def get(client, key, *paths):
    return json.loads(client("JSON.GET", key, *paths))


def test_paths_follow_the_rfc(client):
    client("JSON.SET", "k", "$", compact(ITEMS))
    for selector, positions in ({f"?{test}": found for test, found in FILTERS.items()} | SELECTORS).items():
        assert get(client, "k", f"$[{selector}]") == [ITEMS[i] for i in positions], selector
    for path in INVALID_PATHS:
        assert client("JSON.GET", "k", path).startswith("ERR invalid path: "), path


def test_a_path_is_in_one_dialect(client):
    client("JSON.SET", "k", "$", "[]")
    for first in ONLY_REDIS + ONLY_RFC + IN_BOTH:
        others = ONLY_REDIS + ONLY_RFC
        for other, reply in zip(others, client.pipeline(*(("JSON.GET", "k", f"$[?{first}||{other}]") for other in others))):
            is_mixed = first not in IN_BOTH and (first in ONLY_RFC) != (other in ONLY_RFC)
            assert "is mixed with" in str(reply) if is_mixed else reply == b"[]", (first, other)
    assert "is mixed with" in client("JSON.GET", "k", "$[::-1] ") and client("JSON.GET", "k", "[::-1]") == Error("ERR Path does not exist")


@pytest.mark.parametrize("options", [[], ["FORMAT", "EXPAND"]])
def test_the_operator_for_keys_is_refused_but_a_name_may_end_in_a_tilde(server, options):
    """Redis 8.12 lists the keys of an object, and in Redis 8.8 the tilde is part of the name."""
    client = server.client()
    client.pipeline("HELLO 3", ("JSON.SET", "k", "$", '{"a":{"x":1},"b":{"x":1},"b~":2,"c":3}'))
    assert "use JSON.OBJKEYS" in client("JSON.GET", "k", *options, "$.a~") and "use JSON.OBJKEYS" in client("JSON.MGET", "k", "$.a~")[0]
    found = [client("JSON.GET", "k", *options, path) for path in ("$.b~", "$.c~", "$.d~", '$["a~"]')]
    assert found == ([[[2]], [[]], [[]], [[]]] if options else [b"[2]", b"[]", b"[]", b"[]"])
    for line in "GET k $~", "RESP k $.a~", "RESP k $..a~", "GET k $[?$.a~]", 'GET k $[?@.x==1&&$.a~=="x"]', "DEL k $[?$.a~]":
        assert "use JSON.OBJKEYS" in str(client(*f"JSON.{line}".split())), line
    assert client.pipeline("JSON.RESP k $[?$.b~==@]", "JSON.SET k $.a~ 4", "JSON.RESP k $.a~") == [[2], "OK", [4]]


def test_syntax_that_only_redis_has_is_never_taken_for_a_missing_value(client):
    client("JSON.SET", "k", "$", '{"a":[[1]]}')
    for path in "$.a.length()", "$.a[0][0] + 1", "$.a[0][?@ in [1]]", "$.a[?@ == [1]]", "$.a[0]~", "$.a[?abs(@[0]) == 1]":
        assert "invalid path" in client("JSON.MGET", "k", path) and "invalid path" in client("JSON.TYPE", "k", path[1:]), path
    for path in "[", "first name", "@type":  # invalid in Redis too, which gives nil
        assert client("JSON.MGET", "k", path) == [None] and client("JSON.OBJLEN", "k", path) is None, path


def test_doubles_survive_parsing_printing_and_saving(new_server):
    server, rng = new_server(), random.Random(1)
    client = server.client()
    doubles = [x for x in struct.unpack("3000d", rng.randbytes(24000)) if abs(x) < float("inf")] + [5e-324, 1.7976931348623157e308]
    doubles += [x for x in struct.unpack("500f", rng.randbytes(2000)) if abs(x) < float("inf")]
    decimals = [rng.randrange(-10**digits, 10**digits) / 10**rng.randrange(1, 5) for digits in range(1, 14) for _ in range(100)]
    client("JSON.SET", "k", "$", compact([doubles, decimals]))
    client("RESTORE", "r", 0, client("DUMP", "k"))
    assert get(client, "r", "[0]") == doubles and client("JSON.GET", "r", "[1]") == compact(decimals)
    short = [1e-7] * 20000 + [rng.uniform(-1, 1) / 10**rng.randrange(5) for _ in range(3000)]  # the spaces after it take several steps
    client.pipeline(("JSON.SET", "s", "$", compact(short)), "SAVE")
    server.kill()
    client = server.start().client()
    assert get(client, "k") == [doubles, decimals] and get(client, "s") == short


def test_arrays_of_numbers_follow_a_model(client, seed):
    """The random comparison with Redis leaves them out, because it stores and changes them in another way."""
    rng = random.Random(seed)
    for choices in [0, 63, -1, 300, 2**40], [0.5, -0.1, 1e-7, 0.1 + 0.2, 3.0], [1, 1.0, 70000, 2.5]:
        model = rng.choices(choices, k=rng.choice([3, 125, 129, 192, 300]))
        client("JSON.SET", "k", "$", compact({"a": model}))
        for _ in range(60):
            i, n, some = rng.randrange(len(model)), rng.choice(choices + [7, 0.25]), rng.choices(choices, k=rng.randrange(2, 40))
            first = next((at for at, old in enumerate(model) if repr(old) == repr(n)), -1)
            command, reply, model = rng.choice([
                (("ARRAPPEND", "a", *map(repr, some)), len(model + some), model + some),
                (("ARRINSERT", "a", i, *map(repr, some)), len(model + some), model[:i] + some + model[i:]),
                (("ARRINDEX", "a", repr(n)), first, model),
                (("CLEAR", f"a[{i}]"), int(model[i] != 0), model[:i] + [model[i] and 0] + model[i + 1:]),
                ((rng.choice(["SET", "MERGE"]), f"a[{i}]", repr(n)), "OK", model[:i] + [n] + model[i + 1:]),
                (("NUMINCRBY", f"$.a[{i}:]", repr(n)), None, model[:i] + [old + n for old in model[i:]]),
                (("ARRTRIM", "a", i // 8, -1), len(model) - i // 8, model[i // 8:]),
                (("DEL", "$.a[1::7]"), len(model[1::7]), [old for at, old in enumerate(model) if at % 7 != 1]),
                *[(("ARRPOP", "a", i), None, model[:i] + model[i + 1:])] * (len(model) > 1)])
            got, text = client.pipeline((f"JSON.{command[0]}", "k", *command[1:]), "JSON.GET k a")
            assert reply in (None, got) and repr(json.loads(text)) == repr(model), command


def test_a_replaced_root_is_still_saved_and_rolled_back(new_server):
    """A document changes its block when it is replaced or becomes large, which the sample of the type never does."""
    server = new_server(shards=4, args=DEBUG)
    client, values = server.client(), [[1], list(range(30000)), "s" * 2000]
    pairs = {f"k{i}": pair for i, pair in enumerate((old, new) for old in values for new in values)}
    script = """local before = redis.call('JSON.GET', KEYS[1])
        for _, name in ipairs{'JSON.SET', 'JSON.MERGE', 'JSON.MSET'} do
            redis.call('JSON.ARRAPPEND', KEYS[1], '$', ARGV[1])
            redis.call('JSON.STRAPPEND', KEYS[1], '$', '"x"')
            redis.call(name, KEYS[1], '$', ARGV[1])
        end
        for i = 1, 30 do redis.call('get', 'other:' .. i) end
        return before"""
    client.pipeline(*(("JSON.SET", key, "$", compact(old)) for key, (old, _) in pairs.items()),
                    "DEBUG POPULATE 4000", "CONFIG SET rdb-key-save-delay 100000000", "BGSAVE")
    wait_until(lambda: info(client, "current_save_keys_processed") != "0")
    for key, (old, new) in pairs.items():
        rollbacks = rollback_count(client)
        assert client("EVAL", script + f" -- {key}", 1, key, compact(new)) == compact(old)
        assert rollback_count(client) > rollbacks and get(client, key) == new
    client.do("CONFIG SET rdb-key-save-delay 0")
    wait_for_info(client, "persistence", "rdb_bgsave_in_progress", 0)
    server.kill()
    assert server.start().client()("JSON.MGET", *pairs, ".") == [compact(old) for old, _ in pairs.values()]


def test_the_dump_of_redis_8_8_is_loaded_exactly_and_validated(new_server):
    """The seed is the module's DUMP, with every typed array. It prints the floats of "f16" and "f32" with fewer digits."""
    client, body = new_server(args=DEBUG).client(), (SEEDS / "module_json_cbor").read_bytes()
    client.do("DEBUG SET-SKIP-CHECKSUM-VALIDATION 1")

    def restore(cbor, version=4):
        head = body[:9] + bytes([version, 5]) + struct.pack(">H", 0x4000 | len(cbor))
        return "RESTORE", "k", 0, head + cbor + b"\0\x0a\0" + bytes(8), "REPLACE"

    cbor = body[13:-1]
    assert client(*restore(cbor)) == "OK"
    assert compact(get(client, "k")) == compact({
        "u8": [1, 255], "i8": [-128, 2], "u16": [1, 65535], "i16": [-300, 2], "u32": [1, 4000000000], "i32": [-70000, 1], "u64": [1, 2**64 - 1],
        "i64": [-2**63, 1], "f16": [-0.5, 2**-24], "f32": [1 + 2**-20, 0.5], "f64": [0.1, 2.0],
        "mixed": [0, -1, 300, -70000, 2**64 - 1, 1.5, 100000.5, 0.1, "é\n", None, True, False, [], {}], "bf16": [1.5, -1000.0]})
    damaged = [cbor[:end] for end in range(len(cbor))] + [cbor + b"\0", b"\x81" * 129 + b"\0"]
    damaged += map(bytes.fromhex, ["f97c00", "f7", "61ff", "a10000", "9fff", "3b" + "ff" * 8, "9b" + "ff" * 8, "d8454100", "d84100", "4100"])
    commands = [*map(restore, damaged), restore(b"[1,]", 3), restore(b"[" * 129 + b"]" * 129, 3)]
    assert set(client.pipeline(*commands)) == {Error("ERR Bad data format")}


def test_an_error_changes_no_match(client):
    document = compact({"n": [1, 2**62], "a": [[1], []], "deep": json.loads("[" * 126 + "]" * 126)})
    client("JSON.SET", "k", "$", document)
    deepest = "$.deep" + "[0]" * 125
    for command, error in (("JSON.NUMMULTBY k $.n[*] 4", "overflow"), ("JSON.NUMMULTBY k $.n[0,0] 4294967296", "overflow"),
                           ("JSON.ARRINSERT k $.a[*] 1 0", "out of bounds"), ("JSON.MSET k $.n 1 other $.n 1", "at the root"),
                           (f"JSON.ARRAPPEND k {deepest} []", "recursion"), (f"JSON.SET k {deepest} [[]]", "recursion"),
                           (f"JSON.MERGE k {deepest} [[]]", "recursion"), ("JSON.SET k $ [1e5] FPHA FP16", "out of range"),
                           ("JSON.SET k $ 1 FORMAT BSON", "not supported")):
        assert error in client(*command.split()), command
    assert client("JSON.GET", "k") == document


def test_nested_and_repeated_matches_are_removed_once(client):
    for command, count, left in ("JSON.DEL k $.a[0,0,2]", 2, {"a": [[2]]}), ("JSON.CLEAR k $..*", 1, {"a": []}), ("JSON.CLEAR k $.a[0,0]", 1, {"a": [0, [2], 3]}):
        client("JSON.SET", "k", "$", '{"a":[1,[2],3]}')
        assert (client.do(command), get(client, "k")) == (count, left)


def test_work_and_results_are_limited(new_server):
    client = new_server(args={"proto-max-bulk-len": "1mb"}).client()
    client("JSON.SET", "k", "$", compact({"a": [[[0] * 100]], "s": "a" * 100000, "x": "a" * 40}))
    many = ",".join("0" * 1100)
    repeated = "$[" + ",".join(["'s'"] * 20) + "]"
    for command, error in ((("JSON.TYPE", "k", f"$.a[{many}][{many}]"), "too many matches"),
                           (("JSON.GET", "k", "$[?@=~'" + "a" * 5000 + "']"), "too many steps"),
                           (("JSON.GET", "k", repeated), "reply would exceed"), (("JSON.RESP", "k", repeated), "reply would exceed"),
                           (("JSON.GET", "k", "INDENT", " " * 10000), "reply would exceed"),
                           (("JSON.GET", "k", "INDENT", " " * 10000, *[f"$.none{n}" for n in range(500)]), "reply would exceed"),
                           (("JSON.SET", "k", "$.a[0][0][*]", compact("b" * 20000)), "change to all matches"),
                           (("JSON.MSET", *("k", "$.a[0][0][*]", compact("b" * 6000)) * 2), "change to all matches"),
                           (("JSON.MSET", *("k", "$[?@=~'(?i)[a-é]']", 1) * 40), "too many steps")):
        assert error in client(*command), command[:2]
    assert "reply would exceed" in client("JSON.MGET", "k", repeated)[0]
    costly = "(?i)" + "[b-é]" * 32  # compiling it leaves few steps, so that the test is quick
    assert client("JSON.DEL", "k", f"$[?@=~'^{costly}']") == 0
    assert "too many steps" in client("JSON.DEL", "k", f"$[?@=~'^(a|aa)+[cd]|{costly}']")
    assert client.do("JSON.OBJLEN k") == 3
    for path, error in ("$[" + ",".join(["'s'"] * 8) + "]", "reply would exceed"), (f"$.a[{many}].{'x' * 300000}", "too many steps"):
        first, *_, last = client("JSON.MGET", "k", "k", "k", path)
        assert isinstance(first, bytes) and isinstance(last, Error) and error in last
    assert len(set(client("JSON.MGET", *["k"] * 20, "$"))) == 1


def test_the_way_to_each_change_counts_as_work(client):
    """Compiling the expression leaves few steps, but enough to find the matches."""
    path = "$..x[?(@=~'^s|(?i)" + "[b-é]" * 32 + "')]"
    name, deep = "n" * 1_000_000, json.loads('{"a":' * 120 + '{"x":%s}' % json.dumps(["s"] * 3000) + "}" * 120)
    client("JSON.SET", "k", "$", compact(deep))
    assert get(client, "k", path) == ["s"] * 3000
    for document, command in ((deep, ("JSON.SET", path, 1)), ({name: []}, ("JSON.ARRAPPEND", "$.*", *[1] * 1500)),
                              ({name: {}}, ("JSON.MERGE", "$", compact({name: dict.fromkeys(map(str, range(1500)), 1)}))),
                              ({name: {}}, ("JSON.MERGE", "$.*", compact(dict.fromkeys(map(str, range(1500)), 1)))),
                              (deep, ("JSON.DEL", path))):
        client("JSON.SET", "k", "$", compact(document))
        assert "too many steps" in str(client(command[0], "k", *command[1:])) and get(client, "k") == document, command[:2]


def test_every_key_decides_the_node_in_cluster_mode(new_server):
    owner, other = create_cluster(new_server, 2)
    for command, reply in ("JSON.MSET {b}1 $ 1 {b}2 $ 2", "OK"), ("JSON.MGET {b}1 {b}2 {b}3 .", [b"1", b"2", None]), ("JSON.DEBUG MEMORY {b}1 $.a", []):
        assert owner.client.do(command) == reply and other.client.do(command).startswith("MOVED 3300 ")
    for command in "JSON.MSET {b}1 $ 0 f $ 0", "JSON.MGET {b}1 f .":
        assert owner.client.do(command).code == "CROSSSLOT"
    assert owner.client.do("JSON.GET {b}1") == b"1"


def test_acl_checks_every_key_for_the_access_it_needs(new_server):
    server = new_server(shards=4)
    client, user = server.client(), server.client()
    client.pipeline("JSON.MSET r $ 1 w $ 2 secret $ 3", "ACL SETUSER u reset on nopass +@json %R~r %W~w")
    user.do("AUTH u x")
    assert user.pipeline("JSON.MGET r r $", "JSON.SET w $ 2", "JSON.DEBUG MEMORY r $.a") == [[b"[1]", b"[1]"], "OK", []]
    for command in ("JSON.MGET r secret $", "JSON.MSET w $ 0 secret $ 0", "JSON.DEBUG MEMORY secret", "JSON.SET r $ 0", "JSON.DEL r", "JSON.GET w",
                    "JSON.NUMINCRBY w $ 0"):
        assert user.do(command).code == "NOPERM", command
    assert client.do("JSON.MGET r w secret .") == [b"1", b"2", b"3"]
    assert client.do("JSON.DEBUG MEMORY r") > 0


def test_paths_that_redis_may_misread_are_propagated_as_places(new_server):
    server = new_server(shards=4, args={"repl-redis-modules": "ReJSON", "appendonly": "yes"})
    client, replica = server.client(3), RawReplica(server, options=("capa", "rdb-channel-repl"))
    writes = {
        'JSON.SET k $ {"a":[1,2,3,4],"q\\"":[true]}': None,
        "JSON.NUMINCRBY k .a[*] 1": None,
        "JSON.DEL k $.a[?!(@>3)]": ['JSON.DEL k $["a"][1]', 'JSON.DEL k $["a"][0]'],
        "JSON.TOGGLE k $..[-1]": ['JSON.TOGGLE k $["q\\""][0]'],
        "JSON.SET k $.é 1 NX": ['JSON.SET k $["é"] 1 NX'],
        "JSON.ARRPOP k FORMAT EXPAND $.a 0": ['JSON.ARRPOP k $["a"] 0'],
        "JSON.MSET j . 1 k $.b 2 k $.no.c 3": ["JSON.MSET j $ 1", 'JSON.MSET k $["b"] 2'],
        "JSON.SET k $.no.c 3": [],
        "JSON.SET k $.a [1,2]": None,
        "JSON.CLEAR k $.a[0]": ['JSON.SET k $["a"][0] 0'],  # Redis refuses both in an array of numbers
        "JSON.MERGE k $.a[1,1] 3": ['JSON.SET k $["a"][1] 3'],
        "JSON.MERGE k $.b 3": None,
    }
    for write, effects in writes.items():
        assert not isinstance(client(*write.split()), Error)
        got = [line.encode("latin-1").decode() for line in replica.writes(client) if line.startswith("JSON")]
        assert got == ([write] if effects is None else effects)
    before = client.do("JSON.MGET k j .")
    client.do("CONFIG SET shutdown-timeout 0")  # the replica never acknowledges
    server.terminate()
    server.start()
    assert server.client().do("JSON.MGET k j .") == before


def test_commands_from_a_primary_select_what_they_did_in_redis(new_server):
    replica = new_server().client()
    with closing(FakePrimary()) as primary:
        replica("REPLICAOF", "127.0.0.1", primary.port)
        primary.accept()
        primary.send_rdb()
        primary.apply("JSON.SET k $ [1,true,[],2]", "JSON.SET k $[-9] 5", "JSON.DEL k $[?(@.x==@.y)]", "JSON.DEL k $[?(@>false)]",
                      "JSON.ARRAPPEND k $[?(@<=@)] 1")
        assert (get(replica, "k"), info(replica, "unexpected_error_replies")) == ([5, [], 2], "0")


def test_changes_to_a_large_document_take_little_memory(client):
    member = compact({"text": "x" * 160, "n": 1})
    client("JSON.SET", "k", "$", b'{"text":"%s","list":[%s],"map":{%s}}' % (
        b"x" * 2_000_000, b",".join([member] * 5000), b",".join(b'"m%d":%s' % (i, member) for i in range(5000))))
    before, script = client("MEMORY", "USAGE", "k"), "return redis.call('JSON.NUMINCRBY', KEYS[1], ARGV[1], 1)"
    replies = client.pipeline(*(command for n in range(300) for command in (
        ("JSON.ARRAPPEND", "k", "list", n), ("JSON.ARRPOP", "k", "list", 0), ("JSON.SET", "k", f"map.n{n}", n), ("JSON.DEL", "k", f"map.m{n}"),
        ("JSON.STRAPPEND", "k", "text", '"y"'), ("EVAL", script, 1, "k", "map.m4999.n"))))
    assert replies[-6:] == [5001, member, "OK", 1, 2_000_300, b"301"]
    assert client("MEMORY", "USAGE", "k") < 1.25 * before


def test_the_memory_of_a_member_includes_its_long_strings(client):
    client("JSON.SET", "k", "$", '{"small":1,"large":{"a":"%s","b":["%s"]}}' % ("x" * 5000, "y" * 3000))
    small, large = client("JSON.DEBUG", "MEMORY", "k", "$.*")
    assert 0 < small < 16 and 8000 < large < min(8200, client("JSON.DEBUG", "MEMORY", "k"))


def test_arithmetic_in_an_array_of_integers_is_exact_up_to_64_unsigned_bits(server):
    """RedisJSON 8.8.0, do_num_op."""
    client = server.client()
    for old, command, operand, new in [(2**63 + 1, "INCRBY", 1, 2**63 + 2), (2**63, "INCRBY", -3, 2**63 - 3), (7, "INCRBY", 2**63, 2**63 + 7),
                                       (2**62 + 1, "MULTBY", 3, 3 * 2**62 + 3), (3, "POWBY", 40, 3**40),
                                       (2**64 - 1, "INCRBY", 1, None), (2**64 - 1, "MULTBY", 2**64 - 1, None)]:
        client("JSON.SET", "k", "$", f"[{old},0]")
        reply = client(f"JSON.NUM{command}", "k", "$[0]", operand)
        assert reply == b"[%d]" % new if new else "overflow" in reply
        assert client("JSON.GET", "k") == b"[%d,0]" % (new or old)
    client("JSON.SET", "k", "$", "[3,null]")
    assert "overflow" in client("JSON.NUMPOWBY", "k", "$[0]", 40)


def test_resp2_ignores_a_format_after_the_first_path(server):
    """RedisJSON 8.8.0, test_fail_with_resp2."""
    client = server.client()
    client("JSON.SET", "k", "$", '{"a":[1],"FORMAT":7}')
    assert client("JSON.GET", "k", "$.a[0]", "FORMAT", "EXPAND") == b"[1]"


def test_get_takes_any_number_of_paths(client):
    """Redis 8.8 documents no limit for JSON.GET."""
    client("JSON.SET", "k", "$", json.dumps(list(range(2000))))
    paths = {f"$[{n}]": [n] for n in range(2000)}
    assert client("JSON.GET", "k", *paths, "$[7]") == json.dumps(paths, separators=(",", ":")).encode()
