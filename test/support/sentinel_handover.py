"""Helpers for the tests that stop and restart the nodes of a group with sentinels."""

from support.resp import info_dict
from support.sentinel import FAST
from support.sync_election import ask
from support.wait import wait_until

NEVER_MS = 600000
CHANNEL = "__sentinel__:handover"


def state(node):
    return info_dict(ask(node, "INFO"))


def deploy(site, *lines_of_each, common=(), sentinels=({"quorum": 1},)):
    """Returns the data nodes."""
    nodes = [site.add_data("shards 2", "shutdown-timeout 600", "repl-ping-replica-period 600", "repl-timeout 6000", *common, *lines, program=None)
             for lines in lines_of_each]
    for options in sentinels:
        sentinel = site.add_sentinel(f"sentinel down-after-milliseconds m {NEVER_MS}", **options)
        assert sentinel("SENTINEL", "SET", "m", "failover-timeout", NEVER_MS) == "OK"
        assert sentinel("SENTINEL", "DEBUG", "tilt-trigger", NEVER_MS, "election-timeout", NEVER_MS,
                        "min-link-reconnect-period", NEVER_MS) == "OK"
        wait_until(lambda sentinel=sentinel: sentinel.info()["sentinel_tilt"] == "0")  # it may have stalled under the default trigger
    site.wait_for_discovery()
    if "min-replicas-to-ack 1" in common:
        wait_until(lambda: all(state(node).get("member_replicas") == str(len(nodes) - 1) for node in nodes))
    basalt_count = sum(options.get("program") is None for options in sentinels)
    wait_until(lambda: nodes[0]("PUBSUB", "NUMSUB", CHANNEL)[1] == basalt_count)
    for sentinel in site.sentinels:
        assert sentinel("SENTINEL", "DEBUG", "ping-period", NEVER_MS, "info-period", NEVER_MS) == "OK"
    return nodes


def named_port(sentinel):
    return int(sentinel("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "m")[1])


def deploy_watched(site, *lines_of_each):
    """Returns the data nodes, once all have a key and know of the sentinel."""
    primary, *replicas = nodes = deploy(site, *lines_of_each)
    assert site.sentinels[0]("SENTINEL", "DEBUG", *FAST) == "OK"
    assert primary.client().pipeline("SET a 1", f"WAIT {len(replicas)} 0") == ["OK", len(replicas)]
    wait_until(lambda: all("failover_possible" in state(node) for node in replicas))
    return nodes
