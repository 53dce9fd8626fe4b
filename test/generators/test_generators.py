"""Short runs of the checks with fixed seeds, and tests of the generator itself. run.py searches with new seeds."""

import pytest

from generators import amplification, growth, recount, transit
from generators.amplification import Amplification
from generators.examples import LEFT_OUT, Knowledge, is_left_out
from generators.generator import Generator
from generators.grammar import read_commands
from generators.non_interference import NonInterference, read_exceptions
from generators.recount import Recount
from generators.round_trip import RoundTrip
from generators.search import search, show_step
from generators.session import Lab, Step, is_error, plain
from support.server import program_under_test

pytestmark = [pytest.mark.slow, pytest.mark.skipif(program_under_test() is None, reason="no server: build it or set BASALT_SERVER")]
TRIES_MAX = 400


@pytest.fixture(scope="module")
def shared_lab():
    with Lab(None, seconds_max=60) as lab:
        yield lab


@pytest.fixture(scope="module")
def knowledge(shared_lab):
    return Knowledge(shared_lab)


@pytest.fixture
def lab(shared_lab):
    yield shared_lab
    shared_lab.stop_servers()


def assert_nothing_is_found(check, seeds):
    findings = [str(finding) for finding in search(check, seeds)]
    assert not findings, "\n\n".join(findings)
    assert sum(map(len, check.unjudged.values())) <= 1 + len(seeds) / 10, check.unjudged


def find_accepted(lab, server, knowledge, command):
    """Returns generated steps that end with the command, and its reply. That is an error only if all attempts have failed."""
    for seed in range(TRIES_MAX):
        generator = Generator(knowledge, seed, command)
        steps = generator.setup * command.is_data + generator.unmutated(command)
        if command.is_data:
            server.empty()
        with lab.session(server) as session:
            if not is_error(reply := session.run(steps)[-1]):
                break
    return steps, reply


def refusal_of(lab, server, knowledge, command):
    """Returns None if the server accepts a generated form of the command, else the last attempt and its reply."""
    steps, reply = find_accepted(lab, server, knowledge, command)
    return f"{show_step(steps[-1])}: {reply[:100]}" if is_error(reply) else None


def test_every_command_is_generated_in_an_accepted_form(lab, knowledge):
    """If this fails for a new command, complete its syntax in core/command/docs, or add a line to examples.txt."""
    server, refusals = lab.start(), []
    for command in sorted(knowledge.commands.values(), key=lambda command: not command.is_data):
        refusals.append(refusal_of(lab, server, knowledge, command))
        if "admin" in command.categories and "write" not in command.flags and command.nodes:  # it may have locked everybody out
            lab.stop_servers()
            server = lab.start()
    assert not any(refusals), "\n".join(filter(None, refusals))


def test_the_lists_of_exceptions_name_existing_commands(lab):
    commands = read_commands(lab.start().client(3))
    for pattern in " ".join(LEFT_OUT).split():
        assert any(name.startswith(pattern.rstrip("*")) and is_left_out(name) for name in commands), pattern
    first_words = {command.words[0] for command in commands.values()}
    assert read_exceptions() and not [words for _, words in read_exceptions() if words[0] not in first_words]


def test_a_fork_repeats_a_change_with_another_factor(knowledge):
    """The largest factor exceeds the size of a step, and must give a long list nevertheless."""
    generator = Generator(knowledge, 0, knowledge.commands["del"])
    args = (b"DEL", b"a", b"b", b"c")
    step = Step(args, generator.focus.roles_of(args), generator.focus)
    for seed in range(10):
        small, large = (generator.fork(seed).grow(step, times).args for times in (3, 100000))
        assert len(large) > 1000 and max(args, key=small.count) == max(args, key=large.count)


def test_round_trip(lab, knowledge, tiered):
    assert_nothing_is_found(RoundTrip(lab, knowledge, batch=30, length=30), range(tiered(20, 70)))


def test_round_trip_after_each_write(lab, knowledge):
    assert_nothing_is_found(RoundTrip(lab, knowledge, batch=1, length=10), range(100, 108))


def test_non_interference(lab, knowledge, tiered):
    assert_nothing_is_found(NonInterference(lab, knowledge, length=30, probes=2), range(tiered(50, 200)))


def test_memory_amplification(lab, knowledge, tiered):
    """An ordinary build counts no work, so this checks only the two bounds on memory."""
    assert_nothing_is_found(Amplification(lab, knowledge, patience=1, full_server_tries=1), range(tiered(15, 60)))


@pytest.mark.not_with("flash", reason="compares a database's memory, which includes flash, with the heap")
def test_recount(lab, knowledge, tiered):
    check = Recount(lab, knowledge, limit_mib=0.25, length=10)
    assert_nothing_is_found(check, range(tiered(15, 100)))
    assert check.counts["evicted_keys"] and check.counts["expired_keys"]


def test_no_request_in_transit_makes_a_write_fail(lab, knowledge, tiered):
    """Redis 8.8.0 runs one request at a time, so only the buffers of the other clients count towards its maxmemory."""
    check, small = transit.Transit(lab), lab.start()
    names = [name for name in tiered(transit.SAMPLE, knowledge.commands) if not transit.is_left_out(name)]
    cases = [find_accepted(lab, small, knowledge, knowledge.commands[name])[0] for name in names]
    counted = [show_step(steps[-1]) for steps in cases + transit.MORE_CASES if check.is_counted(steps)]
    assert not counted, "\n".join(counted)


def test_growth_of_each_command_with_the_shards(lab, knowledge):
    """If this fails, make the command involve only the shards that it needs, or give the reason in growth.GROWING."""
    small = lab.start()
    cases = {name: find_accepted(lab, small, knowledge, command)[0] for name, command in knowledge.commands.items()
             if name not in growth.WRITTEN_FORMS and name not in growth.NOT_COMPARED}
    found = growth.compare_commands(lab, cases | growth.written_cases(growth.WRITTEN_FORMS))
    found += growth.compare_commands(lab, growth.written_cases(growth.CLUSTER_FORMS), {"cluster-enabled": "yes"})
    assert not found, "\n".join(found)


def test_growth_is_noticed_without_its_reason(lab, monkeypatch):
    monkeypatch.setattr(growth, "GROWING", {})
    found = growth.compare_commands(lab, growth.written_cases({"flushall": "FLUSHALL SYNC", "ping": "PING"}))
    assert len(found) == 1 and found[0].startswith("flushall: messages")


def findings_around(check, name):
    check.focuses = [check.knowledge.commands[name]]
    return search(check, range(50))


def test_round_trip_notices_a_replica_that_differs(lab, knowledge):
    check = RoundTrip(lab, knowledge)
    check.start()
    check.replica.do("CONFIG SET replica-read-only no")
    compare = check.check_replica

    def compare_after_damage(keys):
        assert check.has_replica_kept_its_link()
        check.replica.do("SELECT 0", "APPEND key x")
        return compare(keys)

    check.check_replica = compare_after_damage
    assert check.judge([plain("SET", "key", "value")]).kind == "the replica gives another string"


def test_non_interference_notices_a_command_that_is_not_excepted(lab, knowledge):
    check = NonInterference(lab, knowledge, length=5, probes=0)
    check.exceptions = [(access, words) for access, words in check.exceptions if words != [b"DBSIZE"]]
    finding = next(findings_around(check, "dbsize"))
    assert finding.kind.startswith("the reply to dbsize") and len(finding.steps) <= 5, str(finding)


@pytest.mark.not_with("flash", reason="compares a database's memory, which includes flash, with the heap")
@pytest.mark.not_with("compress", reason="needs values that stay large, in RAM or in the keys file")
def test_recount_notices_bytes_that_are_not_counted(lab, knowledge, monkeypatch):
    real = recount.dbstats
    monkeypatch.setattr(recount, "dbstats", lambda client: {db: {"used_memory": stats["used_memory"] * 97 // 100} for db, stats in real(client).items()})
    monkeypatch.setattr(recount, "SHARD_COUNTS", (4,))
    check = Recount(lab, knowledge)
    check.aged_lab.servers[0].do("SELECT 1", "SETRANGE key 1000000 x")
    assert [finding.kind for finding in check.finish()] == ["an aged database is counted wrongly"]


def test_amplification_notices_memory_beyond_a_lowered_bound(lab, knowledge, monkeypatch):
    monkeypatch.setattr(amplification, "MEMORY_FLOOR", 300_000 - amplification.MAXMEMORY - amplification.OUTPUT_LIMIT)
    assert "setrange takes too much memory" in (finding.kind for finding in findings_around(Amplification(lab, knowledge), "setrange"))
