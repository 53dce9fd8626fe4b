"""How bench/suite reads, scales and judges workloads in the format of redis-benchmarks-specification."""

import pathlib
import sys
from types import SimpleNamespace

import pytest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "bench" / "suite"))

import suite  # noqa: E402
from suite import scale, verdict, workloads  # noqa: E402

FILE = """
redis-topologies: [{topology}]
dbconfig:
  configuration-parameters: {{save: '""'}}
  check: {{keyspacelen: {keys}}}
  preload_tool:
    tool: memtier_benchmark
    arguments: >
      {preload}
  {more}
clientconfigs:
- tool: {tool}
  arguments: >
    {client}
{other}
"""
FILL = '"--data-size" "10" --ratio 1:0 --key-pattern P:P --key-minimum=1 --key-maximum 1000000 -n allkeys -c 5 -t 2'
READ = '--command "GET __key__" --key-minimum 1 --key-maximum 2000000 --test-time 120 --pipeline=10 -c 25 -t 4'


@pytest.fixture
def scaled(tmp_path):
    def read(**fields):
        defaults = {"topology": "oss-standalone", "keys": 1000000, "preload": FILL, "more": "", "tool": "memtier_benchmark",
                    "client": READ, "other": ""}  # fmt: skip
        path = tmp_path / "memtier_benchmark-example.yml"
        path.write_text(FILE.format(**defaults | fields))
        return scale.scale(workloads.read(path), 100_000)

    return read


def test_scaling_keeps_the_hit_rate_the_pipeline_and_the_connections(scaled):
    workload = scaled()
    preload, (client,) = workload.data.preload, workload.clients
    assert (workload.name, workload.key_count, workload.data.settings) == ("example", 100_000, (("save", ""),))
    assert (preload.key_count(), scale.total_requests(preload), client.key_count()) == (100_000, 100_000, 200_000)
    assert {"--command=GET __key__", "--pipeline=10", "--clients=100", "--threads=1"} <= set(client.argv())
    assert workload.is_pipelined()


def test_the_default_key_range_is_scaled_too(scaled):
    (client,) = scaled(client="--ratio 0:1 --test-time 60").clients
    assert client.number("key-maximum") == 1_000_000
    assert "--key-minimum=0" not in client.argv()  # memtier refuses its own default


def test_large_values_get_fewer_keys(scaled):
    assert scaled(preload=FILL.replace('"10"', "10000")).key_count == 10_000


def test_a_draining_workload_keeps_its_elements_per_key_and_the_share_that_it_takes(scaled):
    keys = "--key-minimum 1 --key-maximum 1000000"
    workload = scaled(preload=f'--command "LPUSH __key__ __data__" --command-key-pattern P {keys} -n 100000',
                      client=f'--command "LPOP __key__" {keys} -n 10000')  # fmt: skip
    pushes = scale.total_requests(workload.data.preload)
    assert (workload.key_count, pushes, scale.total_requests(workload.clients[0])) == (20_000, 20 * 20_000, pushes / 10)


def test_a_preload_that_overwrites_its_keys_runs_once(scaled):
    workload = scaled(preload='--command "SET __key__ 1" --command-key-pattern P --key-minimum 1 --key-maximum 1000000 -n allkeys')
    assert (workload.key_count, scale.total_requests(workload.data.preload)) == (100_000, 100_000)


def test_a_bitmap_keeps_its_size(scaled):
    bits = '--key-prefix "" --command-key-pattern R --key-maximum 100000000'
    workload = scaled(keys=1, preload=f'--command "SETBIT b __key__ 1" {bits}', client=f'--command "BITCOUNT b __key__ -1" {bits}')
    assert workload.data.preload.number("key-maximum") == workload.clients[0].number("key-maximum") == 100_000_000


def test_initial_commands_are_split_and_their_loops_end_at_the_last_key(scaled):
    more = """init_commands: ['SET a 1000000', '"SET" "b" "x y"', [SET, c, 1]]\n  init_lua: for i=1,1000000 do end"""
    assert scaled(more=more).data.commands == (
        ("SET", "a", "1000000"), ("SET", "b", "x y"), ("SET", "c", "1"), ("EVAL", "for i=1,100000 do end", "0"))  # fmt: skip


def test_subscribers_become_listening_connections(scaled):
    arguments = "-clients 3 -channel-minimum 7 -channel-maximum 7 -subscriber-prefix c- -mode subscribe"
    assert scaled(other=f"- {{tool: pubsub-sub-bench, arguments: {arguments}}}").listeners == ((("SUBSCRIBE", "c-7"),),) * 3


@pytest.mark.parametrize("fields, reason", [
    ({"topology": "oss-cluster"}, "needs the topology oss-cluster"),
    ({"tool": "queue-bench"}, "needs the tool queue-bench"),
    ({"more": "dataset: dump.rdb"}, "needs an RDB file"),
    ({"client": '--command "unclosed'}, "the file is not understood"),
])  # fmt: skip
def test_a_workload_that_cannot_run_has_a_reason(scaled, fields, reason):
    assert verdict.reason(scaled(**fields), []).startswith(reason)


def one_round(**last):
    result = {"cpu_us": 2.0, "keys": 100_000, "hit_rate": 0.5}
    return {"slow": result | {"cpu_us": 4.0}, "fast": result, "ours": result | last}


@pytest.mark.parametrize("last, reason", [
    ({"error": "ERR no"}, "ours: ERR no"), ({"keys": 90_000}, "the numbers of keys differ"), ({"hit_rate": 0.3}, "the hit rates differ"),
])  # fmt: skip
def test_unequal_work_in_any_round_is_not_a_win(scaled, last, reason):
    assert verdict.reason(scaled(), [one_round(cpu_us=0.1)]) == ""
    assert verdict.reason(scaled(), [one_round(), one_round(cpu_us=0.1, **last)]).startswith(reason)


def test_an_error_of_one_peer_leaves_only_a_note(scaled):
    rounds = [one_round() | {"fast": {"error": "ERR no"}}]
    assert verdict.reason(scaled(), rounds) == "fast: ERR no (ratio without that peer: 0.50)"


def test_a_data_set_of_the_wrong_size_is_not_compared(scaled):
    assert verdict.reason(scaled(keys=2_000_000), [one_round()]) == "the data set has 100,000 keys instead of 200,000"


def test_only_a_loss_is_repeated_and_the_median_against_the_better_peer_decides(scaled):
    options = SimpleNamespace(rounds=1, repeats=2, repeat_above=0.95)
    rounds = [one_round(cpu_us=cost) for cost in (3.0, 1.0, 1.2)]
    assert [verdict.needs_round(scaled(), rounds[:count], options) for count in range(4)] == [True, True, True, False]
    assert not verdict.needs_round(scaled(), rounds[1:2], options)
    assert verdict.ratio(rounds) == 0.6


def test_a_bad_repeat_does_not_take_a_loss_out_of_the_report(scaled, tmp_path, monkeypatch):
    published = []
    monkeypatch.setattr(suite.report, "publish", lambda name, text, data, *_: published.append(data))
    monkeypatch.setattr(suite.host, "output", lambda *_: "memtier")
    options = SimpleNamespace(rounds=1, repeats=3, repeat_above=0.95, keys=1, seconds=1, only="", write=False, chart=None)
    state = suite.State(tmp_path / "state.jsonl", {})
    for last in ({"cpu_us": 3.0}, {"cpu_us": 0.1, "hit_rate": 0.3}, {"error": "closed connections"}):
        state.add("example", one_round(**last))
        assert verdict.needs_round(scaled(), state.of("example"), options)
    suite.publish([scaled()], state, one_round(), options)
    assert (published[0]["ratios"], published[0]["failed"]) == ({"example": 1.5}, ["example"])


def test_a_sample_waits_until_earlier_replies_are_written():
    """Redis 8.8 writes 64 KiB to a client at a time, so it can be far behind the commands that it has counted."""
    target = suite.measure.Target("peer", None)
    target.info_bytes = 4000
    written = iter((0, 70_000, 140_000, 143_000))
    target.read = lambda names: suite.measure.Sample(10, 0, 0, next(written), 1, 0.0)
    assert target.sample(set(), []).reply_bytes == 143_000


def test_discarding_a_large_reply_keeps_errors_and_the_order_of_replies(server):
    with suite.measure.Client(server.port) as client:
        client("RPUSH", "list", *["x" * 1000] * 3000)
        client.call_and_discard("LRANGE", "list", 0, -1)
        with pytest.raises(client.Error, match="WRONGTYPE"):
            client.call_and_discard("GET", "list")
        assert client("LLEN", "list") == 3000


def test_a_run_resumes_after_a_torn_line_but_not_with_other_settings(tmp_path):
    path = tmp_path / "state.jsonl"
    suite.State(path, {"keys": 1}).add("first", one_round())
    path.write_text(path.read_text() + '["second", {"sl')
    suite.State(path, {"keys": 1}).add("third", one_round())
    assert suite.State(path, {"keys": 1}).rounds == {"first": [one_round()], "third": [one_round()]}
    with pytest.raises(SystemExit, match="other servers or settings"):
        suite.State(path, {"keys": 2})


def test_an_unrelated_file_is_not_taken_for_a_torn_state(tmp_path):
    path = tmp_path / "notes"
    path.write_text("no final newline")
    with pytest.raises(SystemExit, match="not a state file"):
        suite.State(path, {})
    assert path.read_text() == "no final newline"
