"""Every node says beforehand whether a failover would succeed. Redis and Valkey have no such answer."""

import signal

import pytest

from support.cluster import Node, create_cluster, meet, replicate
from support.metrics import fetch
from support.resp import info_dict
from support.sentinel import PEER
from support.server import free_port
from support.sync_election import block_state_file
from support.wait import suspend, wait_until

SYNC = "min-replicas-to-ack 1"


def answer(node):
    """Returns the refusal in INFO, "possible", or None."""
    info = info_dict(node("INFO"))
    if "failover0" in info:
        info = {f"failover_{key}": value for key, value in (pair.split("=") for pair in info["failover0"].split(","))}
    return "possible" if info.get("failover_possible") == "1" else info.get("failover_refusal")


def agreed(nodes, ending):
    """Waits until all nodes give the same answer, with this ending, and returns it."""
    def find():
        first, *others = {answer(node) for node in nodes}
        return not others and (first or "").endswith(ending) and first
    return wait_until(find)


def test_all_nodes_name_the_replica_in_the_way_until_it_is_back(site):
    ports = free_port(), free_port()
    primary, good, bad = (site.add_data(SYNC, *lines, program=None) for lines in (["shards 16", f"metrics-port {ports[0]}"], ["shards 1"], ["shards 1"]))
    sentinels = [site.add_sentinel(f"metrics-port {ports[1]}"), site.add_sentinel()]
    nodes = [primary, good, *sentinels]
    wait_until(lambda: all(node.info().get("member_replicas") == "2" for node in site.data))
    agreed(nodes, "possible")

    suspend(bad.process)
    silent = agreed(nodes, f"missing or not caught up: 127.0.0.1:{bad.port}; 127.0.0.1:{bad.port} does not answer")
    for sentinel in sentinels:
        wait_until(lambda: sentinel("SENTINEL", "CKQUORUM", "m") == f"NOGOODSLAVE 2 usable Sentinels. A failover would not succeed: {silent}")
        wait_until(lambda: sentinel.master()["failover-refusal"] == silent)
    for port in ports:
        wait_until(lambda: f'refusal="{silent}"}} 0' in fetch(port, "/metrics")[1] and silent in fetch(port, "/status.json")[1])
        wait_until(lambda: fetch(port, "/readyz")[0] == 200)
    bad.process.send_signal(signal.SIGCONT)
    agreed(nodes, "possible")
    wait_until(lambda: all(s("SENTINEL", "CKQUORUM", "m").startswith("OK") and "failover-refusal" not in s.master() for s in sentinels))

    assert all(node("CONFIG", "SET", "replica-priority", 0) == "OK" for node in (good, bad))
    assert f"127.0.0.1:{bad.port} has replica-priority 0" in agreed(nodes, "has replica-priority 0 or is unhealthy")
    assert good("CONFIG", "SET", "replica-priority", 100) == "OK"
    agreed(nodes, "possible")  # it would fetch what it lacks
    assert bad("CONFIG", "SET", "masterauth", "wrong") == "OK" and bad("CLIENT", "KILL", "TYPE", "master") == 1
    agreed(nodes, f"too few replicas to accept writes; 127.0.0.1:{bad.port} has no link to the primary")  # it still vouches

    for node in (bad, primary):
        node.kill()
    site.detect_quickly()
    wait_until(lambda: any(f"#{silent}" in sentinel.log_since_start() for sentinel in sentinels), seconds=90)
    agreed(nodes[1:], silent)


def test_the_leader_of_a_failover_judges_the_new_primary_while_a_replica_cannot_follow_it(site):
    old, new, bad = (site.add_data(SYNC, "shards 1", f"replica-priority {priority}", program=None) for priority in (1, 1, 2))
    sentinel = site.add_sentinel("sentinel failover-timeout m 600000", quorum=1)
    wait_until(lambda: all(node.info().get("member_replicas") == "2" for node in site.data))
    agreed([sentinel], "possible")
    assert bad("CONFIG", "SET", "masterauth", "wrong") == "OK" and bad("CLIENT", "KILL", "TYPE", "master") == 1
    wait_until(lambda: old("SET", "a", 1) == "OK")
    old.kill()
    wait_until(lambda: sentinel("SENTINEL", "FAILOVER", "m") and "+slave-reconf-inprog" in sentinel.log_since_start())
    wait_until(lambda: answer(sentinel).startswith(f"127.0.0.1:{bad.port} may lack acknowledged writes") and answer(new) == answer(sentinel))


def test_a_stock_replica_is_no_obstacle_and_is_sent_no_forecast(site):
    nodes = [site.add_data(SYNC, "shards 1", program=None) for _ in range(2)]
    stock = site.add_data(program=PEER)
    nodes.append(site.add_sentinel(quorum=1))
    site.wait_for_discovery()
    agreed(nodes, "possible")
    assert "errorstat_ERR" not in stock.info()


def test_ckquorum_heeds_the_setting_before_the_first_membership(site):
    nodes = [site.add_data(SYNC, "shards 1", "replica-priority 0", program=None) for _ in range(3)]
    sentinels = [site.add_sentinel(quorum=3) for _ in range(2)]  # too few to let the primary found one
    site.wait_for_discovery()
    assert sentinels[0]("SENTINEL", "DEBUG", "info-period", 600000) == sentinels[0]("SENTINEL", "SET", "m", "quorum", 2) == "OK"
    wait_until(lambda: nodes[0].info().get("member_replicas") == "2")
    assert sentinels[0]("SENTINEL", "CKQUORUM", "m").startswith("NOGOODSLAVE")


def test_without_the_setting_one_healthy_replica_is_enough_and_ckquorum_counts_only_sentinels(site):
    primary = site.add_data("shards 1", program=None)
    assert answer(primary) is None
    nodes = [primary, sentinel := site.add_sentinel(quorum=1)]
    agreed(nodes, "no replica is known")
    assert sentinel("SENTINEL", "CKQUORUM", "m") == "OK 1 usable Sentinels. Quorum and failover authorization can be reached"
    unhealthy = site.add_data("shards 1", "save 3600 1", program=None)
    agreed(nodes, "possible")
    (unhealthy.data_dir / "dump.rdb").unlink(missing_ok=True)
    (unhealthy.data_dir / "dump.rdb").mkdir()
    wait_until(lambda: unhealthy("BGSAVE").startswith("Background"))
    agreed(nodes, f"no replica can be promoted; 127.0.0.1:{unhealthy.port} fails PING")
    site.add_data(program=PEER)
    agreed(nodes, "possible")
    unhealthy.kill()

    peer = site.add_sentinel(quorum=9)
    wait_until(lambda: sentinel.members("SENTINELS"))
    peer.kill()
    assert sentinel("SENTINEL", "SET", "m", "down-after-milliseconds", 1000) == "OK"
    agreed(nodes, f"2 of the sentinels must vote but only 1 can; the sentinel 127.0.0.1:{peer.port} is down")


def test_a_successor_needs_its_min_replicas_to_write(site):
    *nodes, lost = (site.add_data("shards 1", "min-replicas-to-write 1", program=None) for _ in range(3))
    nodes.append(site.add_sentinel(quorum=1))
    site.wait_for_discovery()
    agreed(nodes, "possible")
    lost.kill()
    agreed(nodes, f"too few replicas to accept writes; 127.0.0.1:{lost.port} has no link to the primary")


def test_a_cluster_counts_min_replicas_to_write_too(new_server):
    *nodes, lost = create_cluster(new_server, 1, 2, shards=1, args={"min-replicas-to-write": 1})
    lost.server.kill()
    wait_until(lambda: all(f"{lost.address} has no link to the primary" in answer(node) for node in nodes))


@pytest.mark.axes("mode")
@pytest.mark.parametrize("mode", ["sentinel", "cluster"])
def test_a_replica_that_cannot_save_its_state_is_named_until_it_can_vote_again(site, new_server, mode):
    """It has no persistence, so nothing else would notice."""
    if mode == "sentinel":
        primary, replica = (site.add_data(SYNC, "shards 1", program=None) for _ in range(2))
        site.add_sentinel(quorum=1)
    else:
        primary, replica = create_cluster(new_server, 1, 1, shards=1, args={"min-replicas-to-ack": 1, "cluster-node-timeout": 600000})
    wait_until(lambda: info_dict(replica("INFO")).get("member_replicas") == "1")
    obstacle = f"127.0.0.1:{replica.port} cannot save its state file"
    unblock = block_state_file((replica if mode == "sentinel" else replica.server).data_dir)
    wait_until(lambda: obstacle in (answer(primary) or ""))
    unblock()
    wait_until(lambda: obstacle not in (answer(primary) or obstacle))


def test_a_data_node_believes_any_sentinel_that_could_lead_and_no_replica(new_server):
    server = new_server(shards=2)
    first, second, replica = (server.client() for _ in range(3))
    assert first.do("ACL SETUSER copy on >c +psync +replconf") == replica("AUTH", "copy", "c") == "OK"
    assert replica("REPLCONF", "FORECAST", "").code == "NOPERM"
    assert first("REPLCONF", "FORECAST", "x\r\nrole:slave") == "ERR syntax error"
    assert first.pipeline("MULTI", "REPLCONF FORECAST x", "EXEC")[2] == ["ERR syntax error"] and answer(first) is None
    for sender, refusal, shown in (first, "a", "a"), (second, "", "possible"), (first, "a", "possible"), (second, "b", "b"):
        assert sender("REPLCONF", "FORECAST", refusal) == "OK" and answer(first) == shown


def test_the_nodes_of_a_shard_agree(new_server):
    options = {"shards": 1, "args": {"cluster-node-timeout": 600000}}
    primary, *voters = create_cluster(new_server, 3, **options)
    good, bad = (Node(new_server, **options) for _ in range(2))
    meet([primary, *voters, good, bad])
    assert answer(good) is None and answer(primary) == "no replica is known"
    assert bad("CONFIG", "SET", "masterauth", "wrong") == bad("CLUSTER", "REPLICATE", primary.id) == "OK"
    agreed([primary, bad], f"no replica can be promoted; {bad.address} is unhealthy or has no recent data")
    replicate(good, primary)
    agreed(nodes := [primary, good, bad], "possible")

    assert all(node("CONFIG", "SET", "masterauth", "", "min-replicas-to-ack", 1) == "OK" for node in nodes)
    wait_until(lambda: all(info_dict(node("INFO")).get("member_replicas") == "2" for node in nodes))
    assert all(node("CONFIG", "SET", "cluster-replica-no-failover", "yes") == "OK" for node in (good, bad))
    wait_until(lambda: f"{bad.address} has cluster-replica-no-failover" in agreed(nodes, "has cluster-replica-no-failover"))
    assert good("CONFIG", "SET", "cluster-replica-no-failover", "no") == "OK"
    agreed(nodes, "possible")  # it would fetch what it lacks
    assert bad("CONFIG", "SET", "cluster-replica-no-failover", "no") == "OK"
    wait_until(lambda: good.info("cluster_failover_possible") == "1")
    assert bad("CONFIG", "SET", "masterauth", "wrong") == "OK"
    wait_until(lambda: bad("CLIENT", "KILL", "TYPE", "master") == 0 and info_dict(primary("INFO"))["connected_slaves"] == "1")
    agreed(nodes, f"{bad.address} has no link to the primary")
    bad.server.kill()
    refusal = agreed(nodes[:2], f"missing or not caught up: {bad.address}; {bad.address} does not answer")
    wait_until(lambda: good.info("cluster_failover_refusal") == refusal.replace(":", " "))
    voters[0].server.kill()
    agreed(nodes[:2], f"2 of the other primaries must vote but only 1 can; {voters[0].address} does not answer")


def test_a_voter_counts_as_soon_as_it_has_been_met(new_server):
    """Its MEET came on a bus link of its own, while it was still unknown."""
    primary, voter = (Node(new_server, {"cluster-node-timeout": 600000, "cluster-ping-interval": 600000}, shards=1) for _ in range(2))
    assert primary("CLUSTER", "ADDSLOTS", 0) == voter("CLUSTER", "ADDSLOTS", 1) == "OK"
    assert primary("CLUSTER", "SET-CONFIG-EPOCH", 1) == voter("CLUSTER", "SET-CONFIG-EPOCH", 2) == "OK"
    assert voter("CLUSTER", "MEET", "127.0.0.1", primary.port, primary.bus_port) == "OK"
    assert wait_until(lambda: "2 of the other" in (refusal := answer(primary) or "") and refusal).endswith("but only 1 can")


def test_a_node_that_has_lost_its_address_is_named_by_its_id(new_server):
    primary, voter = create_cluster(new_server, 2, shards=1)
    old_id = voter.id
    assert voter("CLUSTER", "RESET", "HARD") == "OK"
    agreed([primary], f"; {old_id} does not answer")
