"""Corrupt AOF files: the server either truncates a torn tail or refuses to start and explains why.

After damage that a power cut can do, it serves a prefix of the writes. It never overwrites a file that it could not read.
"""

import random
import re
import shutil

import pytest

from write_model import Model, contents, prefix_length, random_command

from support.wait import let_time_pass, wait_until


def make_aof(new_server, seed, commands=120, policy="always", shards=2):
    """Creates an AOF of known commands by writing to a server and killing it.

    With everysec the writes span several epochs, and truncating at any of them leaves a prefix of the global command
    order. Trailing zeros are removed, so that corruption at any offset hits data.
    """
    rng = random.Random(seed)
    server = new_server(shards=shards, args={"appendonly": "yes", "appendfsync": policy})
    client = server.client()
    sent = [random_command(rng, "", i) for i in range(commands)]
    for number, command in enumerate(sent):
        client(*command)
        if policy == "everysec" and number % (commands // 3) == 0:
            let_time_pass(1.1, "everysec ends an epoch each second")
    server.kill()
    for path in aof_files(server.data_dir):
        path.write_bytes(path.read_bytes().rstrip(b"\0"))
    return server, sent


def aof_files(data_dir):
    return sorted(path for path in data_dir.glob("appendonlydir/*") if path.is_file() and path.suffix not in (".tails", ".journal"))


def try_start(new_server, data_dir, shards=3):
    """Starts on a copy of the directory; returns (contents, server), or (None, server log) if startup fails."""
    server = new_server(start=False, shards=shards, args={"appendonly": "yes", "appendfsync": "always"}, data_dir=data_dir)
    server.start(wait=False)
    if server._wait_until_ready():
        return contents(server.client()), server
    status = server.process.poll()
    server.process = None
    assert status not in (0, None), "the failed start exited with status 0"
    assert status > 0, f"killed by signal {-status}:\n{server.log()}"
    return None, server.log()


def copy_of(server, tmp_path, name):
    """A copy that passes for the original files: its tail table names no file."""
    data_dir = tmp_path / name
    shutil.copytree(server.data_dir, data_dir, ignore=shutil.ignore_patterns("sock", "server.log"))
    for path in data_dir.glob("appendonlydir/*.tails"):
        table = path.read_bytes()
        path.write_bytes(b"".join(table[at:at + 24].ljust(64, b"\0") for at in range(0, len(table), 64)))
    return data_dir


def check_outcome(new_server, data_dir, sent, what):
    found, rest = try_start(new_server, data_dir)
    if found is None:
        assert len(rest.strip().splitlines()) >= 2, f"{what}: startup failed without an error message"
        return "refused"
    length = prefix_length(Model(), sent, found)
    is_short = "otherwise data was lost" in rest.log()  # beyond what a power cut does; see test_live_copy.py
    assert length is not None or is_short, f"{what}: the data is not a prefix of the writes"
    assert rest.client()("SET", "later", "x") == "OK"
    rest.kill()
    rest.start(shards=2)
    assert contents(rest.client()) == {**found, "later": "x"}, f"{what}: the data differs after a second restart"
    rest.kill()
    return "all" if length == len(sent) else "cut"


@pytest.mark.slow
def test_aof_truncated_near_its_end(new_server, tmp_path, seed, long, tiered):
    server, sent = make_aof(new_server, seed, policy="everysec")
    outcomes = {}
    for path in aof_files(server.data_dir):
        if path.suffix == ".manifest":
            continue
        size = path.stat().st_size
        step = max(1, int(tiered(17, 7) / long))
        for cut in range(1, min(size, 160), step):
            data_dir = copy_of(server, tmp_path, f"{path.name}-{cut}")
            with open(data_dir / "appendonlydir" / path.name, "r+b") as file:
                file.truncate(size - cut)
            outcome = check_outcome(new_server, data_dir, sent, f"{path.name} cut by {cut}")
            outcomes[outcome] = outcomes.get(outcome, 0) + 1
            shutil.rmtree(data_dir)
    print(outcomes)
    assert outcomes.get("cut", 0) > 0, "with everysec, a torn tail must be truncated, not rejected"


@pytest.mark.slow
@pytest.mark.axes("filling")
@pytest.mark.parametrize("filling", [b"\x00", b"\xff", None], ids=["zeros", "ones", "garbage"])
def test_overwritten_tail(new_server, tmp_path, seed, filling):
    server, sent = make_aof(new_server, seed, policy="everysec")
    rng = random.Random(seed)
    for path in aof_files(server.data_dir):
        if path.suffix == ".manifest":
            continue
        size = path.stat().st_size
        for length in (1, 5, 30, 100, min(700, size)):
            data_dir = copy_of(server, tmp_path, f"{path.name}-{length}")
            with open(data_dir / "appendonlydir" / path.name, "r+b") as file:
                file.seek(size - length)
                file.write(filling * length if filling else bytes(rng.randrange(256) for _ in range(length)))
            check_outcome(new_server, data_dir, sent, f"{path.name} overwritten for {length}")
            shutil.rmtree(data_dir)


@pytest.mark.slow
def test_trailing_zeros_are_not_corruption(new_server, tmp_path, seed):
    """A file that was preallocated, or whose size reached the disk before its data."""
    server, sent = make_aof(new_server, seed)
    for path in aof_files(server.data_dir):
        if path.suffix != ".manifest":
            with open(path, "ab") as file:
                file.write(bytes(5000))
    found, rest = try_start(new_server, server.data_dir)
    assert found is not None, rest
    assert prefix_length(Model(), sent, found) == len(sent)


@pytest.mark.slow
def test_a_bit_flip_never_silently_changes_data(new_server, tmp_path, seed, long, tiered):
    server, sent = make_aof(new_server, seed, commands=60, policy="everysec")
    rng = random.Random(seed)
    outcomes = {}
    for i in range(int(tiered(25, 60) * long)):
        path = rng.choice(aof_files(server.data_dir))
        data_dir = copy_of(server, tmp_path, f"flip{i}")
        data = bytearray(path.read_bytes())
        bit = rng.randrange(len(data) * 8)
        data[bit // 8] ^= 1 << (bit % 8)
        (data_dir / "appendonlydir" / path.name).write_bytes(data)
        outcome = check_outcome(new_server, data_dir, sent, f"{path.name}, bit {bit} (seed {seed})")
        outcomes[outcome] = outcomes.get(outcome, 0) + 1
        shutil.rmtree(data_dir)
    print(outcomes)
    assert outcomes.get("refused", 0) + outcomes.get("cut", 0) > 0


@pytest.mark.slow
def test_a_missing_file_is_detected(new_server, tmp_path, seed):
    server, sent = make_aof(new_server, seed)
    for path in aof_files(server.data_dir):
        data_dir = copy_of(server, tmp_path, f"without-{path.name}")
        (data_dir / "appendonlydir" / path.name).unlink()
        before = {p.name: p.read_bytes() for p in aof_files(data_dir)}
        found, rest = try_start(new_server, data_dir)
        assert found is None, f"started without {path.name}, with {len(found)} keys"
        assert path.name in rest or "manifest" in rest, f"the error does not name the missing file:\n{rest}"
        assert {p.name: p.read_bytes() for p in aof_files(data_dir)} == before, "the failed start modified the files"


@pytest.mark.slow
def test_unrelated_files_are_not_modified(new_server, seed):
    server, sent = make_aof(new_server, seed)
    unrelated = server.data_dir / "appendonlydir" / "appendonly.aof.99.0-of-2.seg"
    unrelated.write_bytes(b"not mine")
    found, rest = try_start(new_server, server.data_dir)
    assert found is not None, rest
    assert prefix_length(Model(), sent, found) == len(sent)
    assert unrelated.read_bytes() == b"not mine"


@pytest.mark.slow
def test_files_of_another_server_are_refused(new_server, tmp_path, seed):
    """A segment replaced by its counterpart from another AOF is not loaded."""
    first, sent = make_aof(new_server, seed, commands=80)
    second, _ = make_aof(new_server, seed + 1, commands=80)
    segments = [path for path in aof_files(first.data_dir) if path.suffix != ".manifest"]
    other = second.data_dir / "appendonlydir" / segments[0].name
    assert other.exists()
    data_dir = copy_of(first, tmp_path, "swapped")
    shutil.copy(other, data_dir / "appendonlydir" / segments[0].name)
    found, rest = try_start(new_server, data_dir)
    assert found is None or prefix_length(Model(), sent, found) is not None


@pytest.mark.slow
def test_corruption_in_the_middle_is_rejected(new_server, tmp_path, seed):
    """Data that was known to be durable must never be truncated silently."""
    server, _ = make_aof(new_server, seed, commands=200)
    for path in aof_files(server.data_dir):
        if path.suffix == ".manifest":
            continue
        data_dir = copy_of(server, tmp_path, f"middle-{path.name}")
        data = bytearray(path.read_bytes())
        data[len(data) // 4] ^= 0x20
        (data_dir / "appendonlydir" / path.name).write_bytes(data)
        found, rest = try_start(new_server, data_dir)
        assert found is None, f"started with {len(found)} keys although {path.name} is damaged in its first half"
        assert path.name in rest, f"the error does not name the file:\n{rest}"


def is_settled(segment, value):
    """Whether a marker records that the write of `value` is durable (docs/internals/FORMATS.md)."""
    after = segment.read_bytes().partition(value)[2]
    markers = [(int(epoch, 16), int(settled, 16)) for epoch, settled in re.findall(rb"#[mM] \w+ 0 \w+ (\w+) (\w+) ", after)]
    return any(settled >= markers[0][0] for _, settled in markers)


@pytest.mark.parametrize("policy, is_restarted", [("everysec", False), ("always", False), ("everysec", True)])
def test_damage_to_the_last_write_of_an_idle_server_is_rejected(new_server, tmp_path, policy, is_restarted):
    """No later write is needed to record that this one was fsynced. Without the record, the damage would pass for a torn
    tail, and the start would drop the write."""
    server = new_server(shards=2, args={"appendonly": "yes", "appendfsync": policy})
    assert server.client()("SET", "k", "last value") == "OK"
    if is_restarted:
        server.kill()
        server.start()
    [segment] = [path for path in aof_files(server.data_dir) if b"last value" in path.read_bytes()]
    wait_until(lambda: is_settled(segment, b"last value"))
    server.kill()
    data_dir = copy_of(server, tmp_path, "damaged")
    (data_dir / "appendonlydir" / segment.name).write_bytes(segment.read_bytes().replace(b"last value", b"lost value"))
    found, log = try_start(new_server, data_dir)
    assert found is None and segment.name in log
