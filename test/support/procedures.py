"""An operator's procedures from the guides, for operator_rounds.py. To add one, write a function and add a row to PROCEDURES.

Each takes the Round as `r`. It calls r.step() before each action, and the fault begins shortly after one of those calls.
Any command can therefore fail, so r.wait() repeats it, as an operator would.
Without acks, the same steps must also work on Redis. The operator sends Basalt no CONFIG REWRITE, so its configuration files must not change.
"""

import dataclasses
import functools
import time

from support.resp import info_dict
from support.sentinel import fields
from support.sync_failover import DATA, GROUPS, followers, replication_states, working_primary
from support.wait import let_time_pass

SLOT = 3300  # of the first workload's keys
FAILOVER_SECONDS = 8  # how long the operator waits for a failover that may be impossible


# ---- steps that several procedures share ----

def terminate(r, node):
    node.terminate()
    r.wait(f"{node} to exit", lambda: (process := node.process) is None or process.poll() is not None)


def stop(r, node):
    r.step(f"stop {node}", node)
    terminate(r, node)
    if r.plan.persistence == "none":
        r.note_loss(node, "restarted without persistence")


def start(r, node):
    r.step(f"start {node}", node)
    node.program = r.program
    node.start()


def await_links(r):
    """Returns the primary, once all other nodes follow it and, with acks, a failover is possible. The guides require that before a node is stopped."""
    def can_fail_over():
        return not r.plan.has_acks or all(state.get("failover_possible") == "1" for state in replication_states(r.nodes).values())

    def linked():
        primary, replicas = r.survey(r.nodes)
        return len(replicas) == len(r.nodes) - 1 and not r.losses.keys() & r.nodes and can_fail_over() and primary
    return r.wait("all replicas to follow the primary", linked)


def pick_replica(r):
    primary = await_links(r)
    return r.rng.choice([node for node in r.nodes if node is not primary])


def meet(node, primary):
    """Returns whether the primary lists the node, and otherwise repeats CLUSTER MEET, as "Grow" in CLUSTER.md says."""
    is_listed = node("CLUSTER", "MYID") in primary("CLUSTER", "NODES")
    if not is_listed:
        node("CLUSTER", "MEET", primary, DATA)
    return is_listed


def attach(r, node):
    """Points a node at the primary, also at its successor, until the node follows it."""
    def is_attached():
        if r.is_cluster and node is r.visitor and r.others[0] in followers(replication_states([node, *r.others]), node):
            return not r.others[0]("CLUSTER", "FAILOVER")  # the shard that it visits has elected it
        primary, replicas = r.survey(r.nodes)
        if primary and node is not primary and info_dict(node("INFO", "replication")).get("master_host") != primary.ip:
            r.group.point(node, primary)
        return node in (primary, *replicas) and (not r.is_cluster or meet(node, primary))
    r.wait(f"{node} to follow the primary", is_attached)


def attach_for_good(r, node):
    """A failover leaves a replica behind if the sentinels have not found it yet, so the operator checks again after the fault."""
    attach(r, node)
    r.await_fault()
    attach(r, node)


def deploy(r, node, primary):
    r.step(f"start {node} as a new, empty replica", node)
    r.group.deploy_data(node, primary)
    if node not in r.nodes:
        r.nodes.append(node)


def remove_member(r, nodes, node):
    """Under Sentinel, that takes REPLGROUP REMOVE. A cluster removes a member by itself, once it has been forgotten or moved."""
    def is_removed():
        primary, _ = r.survey(nodes)
        if not primary or f"{node}:{DATA}" not in str(primary("REPLGROUP", "MEMBERS")):
            return primary
        return not r.is_cluster and not primary("REPLGROUP", "REMOVE", f"{node}:{DATA}")
    if r.plan.has_acks:
        r.wait(f"the removal of {node}", is_removed)


def cluster_id(r, node):
    return r.is_cluster and r.order(node, "CLUSTER", "MYID")


def forget(r, name):
    for node in r.group.enabled():
        r.wait(f"{node} to forget a node", lambda: name not in node("CLUSTER", "NODES") or node("CLUSTER", "FORGET", name))


# ---- members: "When a member has its data" and "A replica is gone for good" in REPLICATION.md ----

def add_replica(r):
    deploy(r, r.spare, await_links(r))
    attach(r, r.spare)
    r.step("wait until it is a member", r.spare)
    attach_for_good(r, r.spare)


def replace_replica(r):
    primary, old = await_links(r), pick_replica(r)
    name, new = cluster_id(r, old), r.rng.choice([old, r.spare])
    stop(r, old)
    r.note_loss(old, "lost its files")
    r.nodes.remove(old)
    deploy(r, new, primary)
    attach(r, new)
    r.step("remove the old replica, and make the electors forget it", new)
    if r.is_cluster:
        forget(r, name)
    if new is not old:  # otherwise the new one has replaced it, by taking its address
        remove_member(r, r.nodes, old)
        r.losses.pop(old, None)
        for sentinel in [] if r.is_cluster else r.group.electors:
            attach(r, new)
            r.order(sentinel, "SENTINEL", "RESET", "m")
            r.wait("a sentinel to find the others", lambda: b"slaves=2,sentinels=3" in sentinel("INFO", "sentinel"))
    attach_for_good(r, new)


def repoint_replica(r):
    """By mistake, a replica is pointed at another group or at its sibling, or is detached."""
    primary, replica = await_links(r), pick_replica(r)
    sibling = next(node for node in r.nodes if node not in (primary, replica))
    target = r.others[0] if r.is_cluster else r.rng.choice([r.others[0], sibling, None])
    r.step(f"point {replica} at {target}", replica)
    with r.attempt():
        r.group.point(replica, target) if target else replica("REPLICAOF", "NO", "ONE")
    if target in r.others:
        r.note_loss(replica, "was repointed")
        r.visitor = replica
    let_time_pass(r.rng.uniform(0.05, 1), "the mistake goes unnoticed for a while")
    r.step(f"point {replica} back", replica)
    with r.attempt():
        r.group.point(replica, r.survey(r.nodes)[0] or primary)
    attach_for_good(r, replica)
    if r.is_cluster:
        remove_member(r, r.others, replica)
    r.visitor = None


# ---- restarts: "Restarting" and "Upgrading" in PERSISTENCE.md ----

def demote(r, node):
    """In a cluster, replaces the node if it is the primary. An attempt ends after five seconds.
    Only the first is a step, so that the fault meets the same action in each play of a plan."""
    is_first = True
    while r.is_cluster and await_links(r) is node:
        successor = pick_replica(r)
        text = f"CLUSTER FAILOVER on {successor}"
        if is_first:
            r.step(text, successor)
        else:
            r.tell(text)
        is_first = False
        with r.attempt():
            successor("CLUSTER", "FAILOVER")
        deadline = time.monotonic() + 5
        r.wait("the failover", lambda: r.survey(r.nodes)[0] not in (node, None) or time.monotonic() > deadline)


def await_sentinels(r):
    """A node that returns as a primary is repointed after a delay, but at once by a sentinel of Redis that has missed its time as a replica."""
    def see_only_replicas():
        return all(fields(replica)["role-reported"] == "slave" for node in r.group.electors for replica in node("SENTINEL", "REPLICAS", "m"))
    r.wait("the sentinels to see the roles", see_only_replicas)


def restart_each(r, keeps_files=True):
    first = await_links(r)
    for node in sorted(r.nodes, key=lambda node: node is first):
        name = cluster_id(r, node)
        demote(r, node)
        if not r.is_cluster and not r.plan.has_acks and node is first and await_links(r) is not node:
            await_sentinels(r)
        await_links(r)
        stop(r, node)
        if not keeps_files:
            node.change_files(delete=["*.rdb", "*.state", "appendonlydir", "nodes.conf"])
            r.note_loss(node, "lost its files")
        start(r, node)
        if r.is_cluster and not keeps_files:
            attach(r, node)
            forget(r, name)
    if not r.is_cluster and not keeps_files:
        r.await_fault()
        if b"slaves=0" in r.order(r.group.electors[0], "INFO", "sentinel"):  # their generated files name it, and it has forgotten its successor
            attach(r, first)
    await_links(r)


def upgrade_one_at_a_time(r):
    restart_each(r)
    for node in r.group.electors:
        stop(r, node)
        start(r, node)


def upgrade_all_at_once(r):
    primary = await_links(r)
    nodes = r.group.electors + sorted(r.nodes, key=lambda node: node is not primary)
    for node in nodes:
        stop(r, node)
    for node in r.rng.sample(nodes, len(nodes)):
        start(r, node)


# ---- "Restoring a group" in PERSISTENCE.md ----

def allow_failovers(r, is_allowed):
    for node in r.nodes if r.is_cluster else r.group.electors:
        if r.is_cluster:
            value = "no" if is_allowed else "yes"
            node.add_config(f"cluster-replica-no-failover {value}")
            r.order(node, "CONFIG", "SET", "cluster-replica-no-failover", value)
        elif is_allowed:
            node.start()
        else:
            terminate(r, node)


def install_backup(r, primary, backup):
    """Returns False if the primary has crashed between accepting its data and passing it on."""
    allow_failovers(r, False)
    stop(r, primary)
    needs_aof = r.plan.is_on_peer and r.has_aof  # Redis then ignores dump.rdb, but accepts the same bytes as an AOF
    primary.change_files(delete=["appendonlydir"], write=[("appendonly.aof" if needs_aof else "dump.rdb", backup)])
    start(r, primary)
    r.resume_load()
    r.wait("the primary to start", lambda: primary("INFO", "server"))
    r.step("accept the data", primary)
    command = ("REPLGROUP", "ACCEPT-DATA") if r.plan.has_acks else ("PING",)
    process = r.wait("the data to be accepted", lambda: (process := primary.process) and primary(*command) and process)
    r.wait("the replicas to sync", lambda: primary.process is not process or has_all_members(r, primary))
    if has_crashed := primary.process is not process:
        r.loads[0].stop()
    r.step("allow failovers again")
    allow_failovers(r, True)
    return not has_crashed


def has_all_members(r, primary):
    states = replication_states(r.nodes)
    return len(followers(states, primary)) == 2 and (not r.plan.has_acks or all(state.get("member_replicas") == "2" for state in states.values()))


def restore_backup(r):
    """The workload pauses from the backup until the restored primary starts, so all of its writes must survive. One later key must not."""
    primary, later = await_links(r), r.loads[0].key("after the backup")
    r.loads[0].stop()
    r.order(primary, "SAVE")
    backup = (primary.directory / "dump.rdb").read_bytes()
    r.order(primary, "SET", later, 1)
    r.constants[later] = None
    while not install_backup(r, primary, backup):
        r.await_fault()
        deadline = time.monotonic() + FAILOVER_SECONDS
        r.wait("a failover", lambda: r.group.agreed_primary() or time.monotonic() > deadline)
        successor = working_primary(replication_states(r.nodes))
        if successor and r.wait("a read", lambda: successor("MGET", later)) == [None]:
            break
        primary = successor or primary
    r.resume_load()


# ---- "Moving slots" in CLUSTER.md ----

def owns_slot(node):
    line = next(line for line in node("CLUSTER", "NODES").decode().splitlines() if "myself" in line)
    ranges = [word.split("-") for word in line.split()[8:] if not word.startswith("[")]
    return any(int(ends[0]) <= SLOT <= int(ends[-1]) for ends in ranges)


def import_slot(r, source, target):
    if not owns_slot(target) and b"active_tasks:0" in target("CLUSTER", "INFO"):
        r.step(f"import the slot from {source} to {target}", target)
        target("CLUSTER", "MIGRATION", "IMPORT", SLOT, SLOT)
    return owns_slot(target) and not owns_slot(source)


def migrate_keys(r, source, target):
    """Does what redis-cli --cluster reshard does. Repeating it finishes an interrupted move."""
    source_id, target_id = source("CLUSTER", "MYID"), target("CLUSTER", "MYID")
    if not owns_slot(target):
        r.step(f"open the slot from {source} to {target}", target)
        target("CLUSTER", "SETSLOT", SLOT, "IMPORTING", source_id)
        source("CLUSTER", "SETSLOT", SLOT, "MIGRATING", target_id)
        while keys := source("CLUSTER", "GETKEYSINSLOT", SLOT, 10):
            r.step(f"migrate {len(keys)} keys", target)
            source("MIGRATE", target, DATA, "", 0, 1000, "REPLACE", "KEYS", *keys)
            let_time_pass(r.rng.uniform(0, 0.2), "clients use the open slot")
    r.step("assign the slot", target)
    return all(node("CLUSTER", "SETSLOT", SLOT, "NODE", target_id) for node in (target, source))


def reshard(r, move):
    """Moves the workload's slot to the other shard, and back."""
    def has_moved(shards):
        primaries = [r.survey(nodes)[0] for nodes in shards]
        return all(primaries) and move(r, *primaries)

    for shards in (r.nodes, r.others), (r.others, r.nodes):
        r.wait("the slot to move", lambda: has_moved(shards))
        r.await_writes()


# ---- "Emergencies" in REPLICATION.md ----

def rescue(r, nodes):
    """Brings back a group that stays down, with the node that has the most data."""
    states = r.group.wait_for("the nodes to answer", lambda: all((states := replication_states(nodes)).values()) and states)

    def rank(node):
        loss, offset = r.losses.get(node), int(states[node]["master_repl_offset"])
        return not loss and offset > 0, bool(loss) and loss.what in ("crashed", "lost power"), offset

    chosen = max(nodes, key=rank)
    r.tell(f"force the group to continue with the data of {chosen}")

    def has_read_priorities():
        replicas = map(fields, r.group.electors[0]("SENTINEL", "REPLICAS", "m"))
        return all(int(replica["slave-priority"]) <= 1 for replica in replicas if replica["flags"] == replica["role-reported"] == "slave")

    def is_promoted():
        if chosen("ROLE")[0] == b"master":
            return True
        if r.is_cluster:
            return not chosen("CLUSTER", "FAILOVER", "TAKEOVER")
        return not r.group.electors[0]("SENTINEL", "FAILOVER", "m", "FORCE")

    def is_followed():
        for node, state in (states := replication_states(nodes)).items():
            if node is not chosen and state.get("master_host") != chosen.ip:
                r.group.point(node, chosen)
        return len(followers(states, chosen)) == len(nodes) - 1

    for node in nodes:
        r.order(node, "CONFIG", "SET", "replica-priority", int(node is chosen))
    r.wait("a sentinel to read the priorities", lambda: r.is_cluster or has_read_priorities())
    r.wait("a forced failover", is_promoted)
    r.order(chosen, "REPLGROUP", "ACCEPT-DATA")
    r.wait("the replicas to follow", is_followed)


@dataclasses.dataclass
class Procedure:
    run: object
    steps: int  # calls of Round.step without a fault
    modes: tuple = tuple(GROUPS)
    keeps_all_nodes: bool = False  # so the group must become writable even while a fault of one node lasts
    needs_other_group: bool = False
    needs_persistence: bool = False
    starts_old: bool = False  # the deployment begins with the older program, if there is one


RESHARDING = {"modes": ("cluster",), "keeps_all_nodes": True, "needs_other_group": True}
PROCEDURES = {
    "reshard key by key": Procedure(functools.partial(reshard, move=migrate_keys), 10, **RESHARDING),
    "reshard atomically": Procedure(functools.partial(reshard, move=import_slot), 2, **RESHARDING),
    "repoint a replica": Procedure(repoint_replica, 2, needs_other_group=True),
    "add a replica": Procedure(add_replica, 2, keeps_all_nodes=True),
    "replace a replica": Procedure(replace_replica, 3),
    "rolling restart": Procedure(restart_each, 6),
    "rolling restart without files": Procedure(functools.partial(restart_each, keeps_files=False), 6),
    "upgrade one at a time": Procedure(upgrade_one_at_a_time, 11),
    "upgrade all at once": Procedure(upgrade_all_at_once, 10, needs_persistence=True, starts_old=True),
    "restore a backup": Procedure(restore_backup, 4),
}
