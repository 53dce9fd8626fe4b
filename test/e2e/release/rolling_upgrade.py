"""Upgrades running deployments from earlier versions, as in "Upgrading one node at a time" of PERSISTENCE.md. No acknowledged write may be lost.

This is the stage `upgrade` of the long tier. It builds the earlier servers from the repository's history into build/earlier, and keeps them.
"""

import contextlib
import itertools
import random
import threading

import pytest

from support import data_types, flash, sample_data, sentinel, slot_migration
from support.earlier import EARLIER_VERSIONS, earlier_server
from support.resp import Client, Closed, Error
from support.server import free_port, program_under_test
from support.wait import let_time_pass, wait_until

SETTINGS = ("shards 2", "appendonly yes", "enable-debug-command yes")
INDEX = "FT.CREATE index PREFIX 1 doc: SCHEMA t TEXT n NUMERIC SORTABLE v VECTOR HNSW 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2".split()
TRY_ANOTHER_NODE = ("READONLY", "MOVED", "LOADING", "CLUSTERDOWN", "TRYAGAIN")


@pytest.fixture(scope="module", params=EARLIER_VERSIONS)
def earlier(request):
    """The path of an earlier server."""
    return earlier_server(request.param)


def samples_known_to(client, tag, rng):
    """Fills a key of each type that the server has. Commands that it lacks are left out."""
    known, samples = sample_data.commands_of(client), []
    for prefix, name, _ in data_types.ROW.findall(data_types.TABLE):
        sample = data_types.Sample(prefix, name, 200, rng, tag)
        sample.lines = {section: [line for line in lines if line.split()[0].lower() in known] for section, lines in sample.lines.items()}
        if sample.lines["fill"]:
            sample.fill(client)
            samples.append(sample)
    assert len(samples) >= 15
    return samples


class Load(threading.Thread):
    """Keeps writing keys that begin with `tag`, to whichever node accepts them: numbered items of a list, documents, and values of all types."""

    def __init__(self, nodes, primary, tag, seed):
        super().__init__()
        self.ports, self.tag, self.client = itertools.cycle([node.port for node in nodes]), tag, None
        self.pause, self.is_done, self.failure = threading.Lock(), False, None
        self.items, self.documents = [], []  # the acknowledged ones
        client, rng = primary.client(), random.Random(seed)
        data_types.run(client, [("FUNCTION", "LOAD", "REPLACE", sample_data.LIBRARY)])
        self.changing, self.constant = samples_known_to(client, f"{tag}changing:", rng), samples_known_to(client, f"{tag}constant:", rng)
        self.constant_states = [sample.state(client) for sample in self.constant]

    def send(self, *command):
        """Returns whether the write was acknowledged."""
        with contextlib.suppress(OSError, Closed):
            self.client = self.client or Client(next(self.ports))
            if not isinstance(reply := self.client(*command), Error):
                return True
            assert reply.code in TRY_ANOTHER_NODE, (command, reply)
        if self.client:
            self.client.close()
        self.client = None
        return False

    def write(self, number):
        if self.send("RPUSH", f"{self.tag}items", number):
            self.items.append(number)
        if self.send("HSET", key := f"doc:{self.tag}{number}", "t", "running", "n", number, "v", f"{number % 1000:03}?"):
            self.documents.append(key.encode())
        all(self.send(*command) for command in self.changing[number % len(self.changing)].commands("change"))

    def run(self):
        try:
            for number in itertools.takewhile(lambda _: not self.is_done, itertools.count()):
                with self.pause:
                    self.write(number)
                let_time_pass(0.002, "paces the load")
        except Exception as error:
            self.failure = error

    def stop(self):
        self.is_done = True
        self.join()
        assert not self.failure

    def check(self, primary, replica):
        """Waits for more writes of every type. Both nodes must then have all that were acknowledged."""
        count = len(self.items) + 2 * len(self.changing)
        wait_until(lambda: self.failure or len(self.items) >= count)
        assert not self.failure
        with self.pause, primary.client() as first, replica.client() as second:
            second("READONLY")
            mark = first("INCR", f"{self.tag}mark")
            wait_until(lambda: second("GET", f"{self.tag}mark") == b"%d" % mark)
            for client in (first, second):
                items = list(map(int, client("LRANGE", f"{self.tag}items", 0, -1)))
                assert items == sorted(set(items)) and not set(self.items) - set(items)
                assert client("EXISTS", *self.documents) == len(self.documents)
                assert [sample.state(client) for sample in self.constant] == self.constant_states
                assert len(client("FUNCTION", "LIST")) == 1
            for sample in self.changing:
                assert sample.state(first) == sample.state(second), sample.key
        assert replica.info()["unexpected_error_replies"] == "0"

    def check_index(self, node):
        with self.pause:
            found = node("FT.SEARCH", "index", "runs", "NOCONTENT", "LIMIT", 0, 100000, "TIMEOUT", 0)
            assert isinstance(found, list) and not set(self.documents) - set(found), found


@pytest.fixture
def group():
    yield (deployment := sentinel.Deployment())
    deployment.stop()


@pytest.fixture
def start_load(group, seed):
    with contextlib.ExitStack() as stack:
        def start(primary, tag=""):
            (load := Load(group.data, primary, tag, seed)).start()
            stack.callback(load.stop)
            return load

        yield start


def upgrade(node):
    assert node.process is None or node.terminate() == 0
    node.program = program_under_test()
    node.start()


def wait_for_link(replica, primary):
    def is_up():
        with contextlib.suppress(Closed, ConnectionError):  # a sentinel disconnects the clients when it changes a role
            info = replica.info()
            return info.get("master_link_status") == "up" and info["master_port"] == str(primary.port) and primary.info()["role"] == "master"

    wait_until(is_up, seconds=90)


def upgrade_replica(replica, primary, load):
    upgrade(replica)
    wait_for_link(replica, primary)
    load.check(primary, replica)


@pytest.mark.parametrize("appendfsync", ["everysec", "always"])
def test_a_pair(earlier, group, start_load, appendfsync):
    first, second = (group.add_data(*SETTINGS, f"appendfsync {appendfsync}", program=earlier) for _ in range(2))
    assert first(*INDEX) == "OK"
    (load := start_load(first)).check(first, second)
    upgrade_replica(second, first, load)
    assert first("FAILOVER") == "OK"
    wait_for_link(first, second)
    assert first("CONFIG", "REWRITE") == second("CONFIG", "REWRITE") == "OK"
    load.check(second, first)
    upgrade_replica(first, second, load)
    load.check_index(second)
    assert second.info()["sync_full"] == "0" and first.info()["master_streams"] == "2"


def test_full_syncs_work_between_the_versions(earlier, group, start_load):
    first = group.add_data(*SETTINGS, program=earlier)
    assert first(*INDEX) == "OK"
    (load := start_load(first)).check(first, second := group.add_data(*SETTINGS, program=None))
    load.check(first, third := group.add_data(*SETTINGS, f"replicaof 127.0.0.1 {second.port}", program=earlier))
    assert second("FT._LIST") == third("FT._LIST") == ["index"]


def test_data_that_is_only_on_flash_survives(earlier, new_server, flash_dir, seed):
    server = new_server(program=earlier, shards=2, args=flash.SPILL_ALL | flash_dir() | {"enable-debug-command": "yes"})
    samples = samples_known_to(client := server.client(), "", random.Random(seed))
    states = [sample.state(client) for sample in samples]
    upgrade(server)
    assert [sample.state(server.client()) for sample in samples] == states


def test_a_pair_with_sentinels(earlier, group, start_load):
    first, second = (group.add_data(*SETTINGS, program=earlier) for _ in range(2))
    for _ in range(3):
        group.add_sentinel(program=earlier)
    assert first(*INDEX) == "OK"
    (load := start_load(first)).check(first, second)
    upgrade_replica(second, first, load)
    group.wait_for_discovery()
    assert first.terminate() == 0
    group.wait_for_primary(second)
    load.ports = itertools.repeat(second.port)  # clients ask the sentinels
    upgrade_replica(first, second, load)
    for node in group.sentinels:
        upgrade(node)
        group.wait_for_discovery()
    load.check(second, first)
    load.check_index(second)


@pytest.mark.parametrize("persistence", [["appendfsync everysec"], ["appendfsync always"], ["appendonly no", "save 3600 1"]], ids=["everysec", "always", "snapshots"])
def test_a_member_keeps_its_claim(earlier, group, persistence):
    """The primary is gone when its only replica is upgraded, so only the old state file can justify the promotion."""
    first, second = (group.add_data(*SETTINGS, "min-replicas-to-ack 1", *persistence, program=earlier) for _ in range(2))
    watcher = group.add_sentinel(quorum=1, program=earlier)
    group.wait_for_discovery()
    wait_until(lambda: second.info().get("member_replicas") == "1" and first("SET", "a", 1) == "OK")
    wait_until(lambda: (info := second.info())["aof_rewrite_in_progress"] == info["aof_rewrite_scheduled"] == "0")
    first.kill()
    record = second.info()["acceptor"].split("-")[:4]
    for node in second, watcher:
        upgrade(node)
    wait_until(lambda: second.info()["acceptor"].split("-")[:4] == record)
    group.detect_quickly()
    group.wait_for_primary(second)
    assert second("CONFIG", "SET", "min-replicas-to-ack", 0) == "OK"
    assert second("GET", "a") == b"1" and "may-lose-writes" not in watcher.log_since_start()


def test_a_group_with_acknowledgements(earlier, group):
    """Both versions lead the other, and the membership changes under each."""
    def increment(primary):
        wait_until(lambda: not isinstance(primary("SET", "b", 1), Error))
        return primary("INCR", "a")

    def wait_for_members(primary):
        for node in group.data:
            if node is not primary:
                wait_for_link(node, primary)
        wait_until(lambda: all(node.info().get("member_replicas") == str(len(group.data) - 1) for node in group.data))

    lines = [*SETTINGS, "min-replicas-to-ack 1", "min-replicas-ack-timeout 60000"]
    first, second = (group.add_data(*lines, f"replica-priority {priority}", program=earlier) for priority in (2, 1))
    watcher = group.add_sentinel(quorum=1, program=earlier)
    wait_for_members(first)
    upgrade(second)
    third = group.add_data(*lines, program=earlier)
    wait_for_members(first)
    assert increment(first) == 1
    group.wait_for_discovery()
    assert first.terminate() == 0
    group.wait_for_primary(second)
    wait_for_link(third, second)
    assert increment(second) == 2
    for value, node in enumerate([first, third, watcher], 3):
        upgrade(node)
        wait_for_members(second)
        assert increment(second) == value
    second.kill()
    group.detect_quickly()
    group.wait_for_primary(first)
    wait_for_link(third, first)
    assert increment(first) == 6


def import_slots(node, first, last):
    slot_migration.start(node, [first, last])
    slot_migration.wait_for_state(node, "completed")


def start_cluster(group, program):
    """Returns three pairs of a primary and its replica."""
    bus_ports = [free_port() for _ in range(6)]
    for i, port in enumerate(bus_ports):
        group.data.append(node := sentinel.Node([*SETTINGS, "repl-diskless-sync-delay 0", "cluster-enabled yes", f"cluster-port {port}", "cluster-ping-interval 100"], program))
        assert node.start()("CLUSTER", "SET-CONFIG-EPOCH", i + 1) == node("CLUSTER", "MEET", "127.0.0.1", group.data[0].port, bus_ports[0]) == "OK"
    pairs = list(zip(group.data[:3], group.data[3:]))
    assert group.data[0]("CLUSTER", "ADDSLOTSRANGE", 0, 16383) == "OK"
    for primary, replica in pairs:
        wait_until(lambda: replica("CLUSTER", "REPLICATE", primary("CLUSTER", "MYID")) == "OK")
        wait_for_link(replica, primary)
    wait_for_cluster(group)
    assert group.data[0](*INDEX) == "OK"
    for i in (1, 2):
        import_slots(group.data[i], i * 16384 // 3, (i + 1) * 16384 // 3 - 1)
    return pairs


def wait_for_cluster(group):
    def is_settled(node):
        nodes = node("CLUSTER", "NODES")
        return b"cluster_state:ok" in node("CLUSTER", "INFO") and nodes.count(b" connected") == 6 and nodes.count(b"slave") == 3

    wait_until(lambda: all(map(is_settled, group.data)) and len({node("DEBUG", "INTERNAL_SECRET") for node in group.data}) == 1)


def move_slot(load, primary, replica):
    import_slots(primary, *[primary("CLUSTER", "KEYSLOT", load.tag)] * 2)
    load.check(primary, replica)


def test_a_cluster(earlier, group, start_load):
    """While the primaries have different versions, a slot moves between them in both directions."""
    pairs = start_cluster(group, earlier)
    loads = [start_load(primary, tag) for (primary, _), tag in zip(pairs, ("{b}", "{c}", "{a}"))]
    for (first, second), load in zip(pairs, loads):
        upgrade_replica(second, first, load)
    for (first, second), load in zip(pairs, loads):
        wait_for_cluster(group)
        assert second("CLUSTER", "FAILOVER") == "OK"
        wait_for_link(first, second)
        load.check(second, first)
        if load is loads[0]:
            wait_for_cluster(group)
            move_slot(load, *pairs[1])
            move_slot(load, second, first)
        upgrade_replica(first, second, load)
    wait_for_cluster(group)
    wait_until(lambda: all(node("FT._LIST") == ["index"] for node in group.data))
    for load in loads:
        load.check_index(pairs[0][1])
    assert pairs[0][1]("FT.DROPINDEX", "index") == "OK"
    wait_until(lambda: all(node("FT._LIST") == [] for node in group.data))
