"""A full, read-only, hung or deleted disk, or a stuck script, on a primary, a replica or two voters, under Sentinel and in a
cluster (support/fault_matrix.py; all cells need network namespaces, and some need root).

As with Redis 8.8, a primary that cannot serve is replaced, a replica that has stopped is passed over, and voters with full or
deleted disks still elect. docs/guides/COMPATIBILITY.md lists the differences. The cells mostly wait, so several run at once.
"""

import dataclasses
import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from support import network
from support.fault_matrix import CELLS, Cell, NoVolume, ask, info, site_of
from support.server import NEWER_PEERS, REDIS, has_fatal_text
from support.wait import wait_until

STOCK = (NEWER_PEERS or [REDIS])[0]
KEY_CELLS = [Cell("sentinel", "primary", "full"), Cell("cluster", "primary", "script"), Cell("sentinel", "replica", "full")]
ALL_CELLS = CELLS + [dataclasses.replace(cell, shards=shards) for cell in KEY_CELLS for shards in (1, 16)]
ALL_CELLS += [dataclasses.replace(cell, others=STOCK) for cell in KEY_CELLS[1:] * bool(NEWER_PEERS)]
DISK_ERRORS = ("full", "read-only", "deleted")
CONCURRENCY = 6
FAILOVER_SECONDS_MAX = 90


def has_healed(site):
    """A node that saves nodes.conf creates its deleted directory again, and can then write a new AOF."""
    return (site.cell.mode, site.cell.fault) == ("cluster", "deleted") and site.cell.victim != "voters" and site.volumes[0].data.exists()


def has_exited(site):
    """A cluster node exits if it has news to save in nodes.conf, such as the role of another node. So does Redis."""
    victim = site.victims[0]
    return (site.cell.mode, site.cell.fault) == ("cluster", "read-only") and victim.has_failed() and "Cannot save" in victim.log()


def wait_for_symptom(site, condition):
    wait_until(lambda: condition() or has_healed(site) or has_exited(site))


def check_primary(site):
    if site.cell.fault in DISK_ERRORS:
        wait_for_symptom(site, lambda: info(site.primary).get("health_status") == "aof-error"
                         and str(ask(site.primary, "PING")).startswith("MISCONF"))


def check_replica(site):
    victim = site.victims[0]
    lagging = rf"ip={victim},.*lag=([2-9]|\d\d)"
    wait_for_symptom(site, lambda: re.search(lagging, ask(site.primary, "INFO", "replication").decode()))
    if site.cell.fault in DISK_ERRORS:
        expected = {"health_status": "replica-aof-error", "master_link_status": "down", "slave_priority": "0"}
        wait_for_symptom(site, lambda: expected.items() <= info(victim).items())


def check_voters(site):
    if (site.cell.mode, site.cell.fault) == ("sentinel", "read-only"):
        wait_until(lambda: all(info(victim)["health_status"] == "config-error" for victim in site.victims))
        site.detect_quickly(site.electors[-1])
        wait_until(lambda: all(str(ask(voter, "SENTINEL", "CKQUORUM", "m")).startswith("NOQUORUM 1 usable") for voter in site.electors))


def run(cell):
    with site_of(cell) as site:
        site.begin_fault()
        {"primary": check_primary, "replica": check_replica, "voters": check_voters}[cell.victim](site)
        site.finish()
        if (cell.victim, cell.fault) == ("voters", "read-only"):  # a vote must be durable
            wait_until(lambda: cell.mode == "sentinel" or all(victim.has_failed() for victim in site.victims))
            return
        if (cell.victim, cell.fault) == ("voters", "hung"):  # as in Redis, a voter waits for its disk
            wait_until(lambda: any(info(victim, timeout=1).get("health_status") != "ok" for victim in site.victims))
            for volume in site.volumes:
                volume.thaw()
        wait_until(lambda: site.has_failed_over() or (cell.victim == "primary" and has_healed(site) and site.is_writable()), FAILOVER_SECONDS_MAX)
        if cell.victim == "replica" and not has_healed(site):
            assert site.victims[0].ip not in {ip for writer in site.writers for _, ip, _ in writer.acks}
        if cell.victim == "voters":
            files = [file for volume in site.volumes for file in volume.data.glob("*.conf")]
            assert any(re.search(rb"(leader-epoch m|lastVoteEpoch) [1-9]", file.read_bytes()) for file in files)
        assert not site.lost() & site.replicated
        assert not any(has_fatal_text(node.log()) for node in site.machines)


@pytest.fixture(scope="module")
def runs(request):
    """Starts the cells of all selected tests."""
    if not network.is_available():
        pytest.skip("needs network namespaces")
    cells = [item.callspec.params["cell"] for item in request.session.items if item.module is request.module]
    threads = ThreadPoolExecutor(CONCURRENCY)
    yield {cell: threads.submit(run, cell) for cell in cells}
    threads.shutdown(cancel_futures=True)


def behaviour_of(cell):
    """--matrix runs one cell of each behaviour. Voters, and a primary that cannot save its configuration, differ between the modes."""
    if cell.others:
        return "mixed"
    depends_on_mode = cell.victim == "voters" or (cell.victim == "primary" and cell.fault in ("read-only", "deleted"))
    return cell.victim, cell.fault, depends_on_mode and cell.mode


@pytest.mark.slow
@pytest.mark.axes("cell")
@pytest.mark.parametrize("cell, _behaviour", [pytest.param(cell, behaviour_of(cell), id=str(cell)) for cell in ALL_CELLS])
def test_cell(runs, cell, _behaviour):
    try:
        runs[cell].result()
    except NoVolume as error:
        pytest.skip(f"cannot mount a volume: {error}")
