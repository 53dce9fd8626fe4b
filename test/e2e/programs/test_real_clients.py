"""Unmodified clients: redis-cli, redis-benchmark, memtier_benchmark and redis-py."""

import shutil
import subprocess
import threading

import pytest

# These tests are slow, so cover each shard count and backend without the full matrix.
pytestmark = pytest.mark.parametrize("server", [(1, "io_uring"), (2, "epoll"), (7, "io_uring")], indirect=True,
                                     ids=lambda pair: f"{pair[0]}-{pair[1]}")


def cli(server, *args, stdin=None, timeout=30):
    result = subprocess.run(["redis-cli", "-h", "127.0.0.1", "-p", str(server.port), *args], input=stdin, text=True,
                            capture_output=True, timeout=timeout, check=False)
    return result.stdout.strip()


needs_cli = pytest.mark.skipif(not shutil.which("redis-cli"), reason="redis-cli is not installed")


@needs_cli
def test_redis_cli_runs_commands(server):
    assert cli(server, "SET", "k", "v") == "OK"
    assert cli(server, "GET", "k") == "v"
    assert cli(server, "-3", "CONFIG", "GET", "maxmemory").replace('"', "").split() == ["maxmemory", "0"]
    assert cli(server, "--no-raw", "MGET", "k", "x") == '1) "v"\n2) (nil)'
    assert cli(server, "-n", "3", "SET", "k", "three") == "OK"
    assert cli(server, "-n", "3", "DBSIZE") == "1"
    assert "redis_version" in cli(server, "INFO", "server")
    assert cli(server, stdin="SET a 1\nINCR a\nGET a\n").split() == ["OK", "2", "2"]


@needs_cli
def test_redis_cli_scans_keys(server):
    client = server.client()
    client("MSET", *[word for i in range(500) for word in (f"key:{i}", "v" * (i % 50 + 1))])
    assert len(set(cli(server, "--scan").split())) == 500
    assert len(set(cli(server, "--scan", "--pattern", "key:1*").split())) == 111
    assert "Biggest string found" in cli(server, "--bigkeys")
    assert "Biggest string found" in cli(server, "--memkeys")


@needs_cli
def test_redis_cli_finds_hot_keys(server):
    client = server.client()
    client("CONFIG", "SET", "maxmemory-policy", "allkeys-lfu", "lfu-log-factor", 0)
    client("MSET", "cold", 1, "hot", 1)
    for _ in range(20):
        client("GET", "hot")
    found = cli(server, "--hotkeys")
    assert "Sampled 2 keys" in found
    assert [line.split()[-1] for line in found.splitlines() if line.startswith("hot key found")][0] == '"hot"'


@needs_cli
def test_redis_cli_monitoring_modes(server):
    server.client()("SET", "k", "v")
    fastest, slowest, average, count = map(float, cli(server, "--latency", "--raw", "-i", "0.1").split())
    assert fastest <= average <= slowest and count > 0
    command = ["redis-cli", "-h", "127.0.0.1", "-p", str(server.port), "--stat", "-i", "0.001"]
    with subprocess.Popen(command, text=True, stdout=subprocess.PIPE) as process:
        head, columns, numbers = (process.stdout.readline().split() for _ in range(3))
        process.kill()
    assert "data" in head and columns[:3] == ["keys", "mem", "clients"]
    assert numbers[0] == "1" and int(numbers[2]) >= 2


@needs_cli
def test_redis_cli_pipe_mode(server):
    commands = "".join(f"*3\r\n$3\r\nSET\r\n${len(key)}\r\n{key}\r\n$1\r\nv\r\n" for key in (f"k{i}" for i in range(5000)))
    result = subprocess.run(["redis-cli", "-h", "127.0.0.1", "-p", str(server.port), "--pipe"], input=commands.encode(),
                            capture_output=True, timeout=30, check=False)
    assert b"errors: 0, replies: 5000" in result.stdout
    assert server.client()("DBSIZE") == 5000


@pytest.mark.axes("options")
@pytest.mark.skipif(not shutil.which("redis-benchmark"), reason="redis-benchmark is not installed")
@pytest.mark.parametrize("options", [(), ("-P", "32"), ("--threads", "2", "-c", "40")], ids=lambda o: "".join(o) or "plain")
def test_redis_benchmark_runs(server, options):
    result = subprocess.run(["redis-benchmark", "-h", "127.0.0.1", "-p", str(server.port), "-q", "-n", "3000", "-r", "1000",
                             "-t", "ping,set,get,incr,mset", *options], text=True, capture_output=True, timeout=60,
                            check=False)
    assert result.returncode == 0, result.stderr  # an error reply makes it exit with status 1
    for name in ("PING_INLINE", "SET", "GET", "INCR", "MSET"):
        assert name in result.stdout


@pytest.mark.skipif(not shutil.which("memtier_benchmark"), reason="memtier_benchmark is not installed")
@pytest.mark.parametrize("protocol", ["resp2", "resp3"])
def test_memtier_benchmark_runs(server, protocol):
    subprocess.run(["memtier_benchmark", "-s", "127.0.0.1", "-p", str(server.port), "-P", protocol, "-t", "2", "-c", "5",
                    "--pipeline", "8", "--ratio", "1:0", "--key-pattern", "P:P", "--key-minimum", "1", "--key-maximum", "5000",
                    "-n", "500"], capture_output=True, timeout=60, check=True)
    assert server.client()("DBSIZE") == 5000


class TestRedisPy:
    """redis-py over RESP2 and, if supported, RESP3."""

    @pytest.fixture
    def redis(self, server):
        redis = pytest.importorskip("redis")
        client = redis.Redis("127.0.0.1", port=server.port, client_name="redis-py-test")
        yield client
        client.close()

    def test_strings(self, redis):
        assert redis.set("k", "v", ex=100) is True
        assert redis.get("k") == b"v"
        assert 0 < redis.ttl("k") <= 100
        assert redis.set("k", "w", nx=True) is None
        assert redis.getex("k", persist=True) == b"v"
        assert redis.getdel("k") == b"v"
        assert redis.incrbyfloat("f", 1.5) == 1.5
        assert redis.mset({"a": 1, "b": 2}) is True
        assert redis.mget("a", "b", "c") == [b"1", b"2", None]
        assert redis.msetnx({"a": 1, "z": 2}) is False
        assert redis.setrange("r", 3, "x") == 4
        assert redis.lcs("a", "b") == b""

    def test_bits(self, redis):
        assert redis.setbit("b", 7, 1) == 0
        assert redis.bitcount("b") == 1
        assert redis.bitop("NOT", "n", "b") == 1
        assert redis.bitfield("b").get("u8", 0).execute() == [1]

    def test_keys(self, redis):
        redis.mset({f"k{i}": i for i in range(100)})
        assert sorted(redis.scan_iter(count=10)) == sorted(redis.keys())
        assert redis.rename("k1", "renamed") is True
        assert redis.copy("k2", "copied") is True
        assert redis.object("ENCODING", "k3") == b"int"
        assert redis.dbsize() == 101
        assert redis.delete(*redis.keys()) == 101

    def test_lists(self, redis):
        assert redis.rpush("l", "a", "b", "c", "b") == 4
        assert redis.lrange("l", 0, -1) == [b"a", b"b", b"c", b"b"]
        assert redis.lpos("l", "b", rank=-1) == 3
        assert redis.lmove("l", "m", "LEFT", "RIGHT") == b"a"
        assert redis.blpop(["none", "l"], timeout=1) == (b"l", b"b")
        assert redis.lrem("l", 0, "b") == 1
        assert redis.lpop("l", 5) == [b"c"]

    def test_sets(self, redis):
        assert redis.sadd("s", "a", "b", "c") == 3
        assert redis.sadd("t", "b", "c", "d") == 3
        assert redis.sinter("s", "t") == {b"b", b"c"}
        assert redis.sdiffstore("u", "s", "t") == 1
        assert redis.smismember("s", "a", "d") == [1, 0]
        assert set(redis.sscan_iter("s")) == {b"a", b"b", b"c"}

    def test_hashes(self, redis):
        assert redis.hset("h", mapping={"a": 1, "b": 2}) == 2
        assert redis.hgetall("h") == {b"a": b"1", b"b": b"2"}
        assert redis.hincrbyfloat("h", "a", 0.5) == 1.5
        assert redis.execute_command("HEXPIRE", "h", 100, "FIELDS", 1, "a") == [1]
        assert dict(redis.hscan_iter("h")) == {b"a": b"1.5", b"b": b"2"}

    def test_sorted_sets(self, redis):
        assert redis.zadd("z", {"a": 1, "b": 2.5, "c": 3}) == 3
        assert redis.zrange("z", 0, -1, withscores=True) == [(b"a", 1.0), (b"b", 2.5), (b"c", 3.0)]
        assert redis.zrangebyscore("z", "(1", "+inf") == [b"b", b"c"]
        assert redis.zunionstore("y", {"z": 2}) == 3
        assert redis.zscore("y", "b") == 5.0
        assert redis.zpopmax("z") == [(b"c", 3.0)]
        assert redis.bzpopmin("z", timeout=1) == (b"z", b"a", 1.0)

    def test_streams(self, redis):
        first = redis.xadd("x", {"f": "1"})
        assert redis.xgroup_create("x", "g", id="0") is True
        assert redis.xreadgroup("g", "me", {"x": ">"}) == [[b"x", [(first, {b"f": b"1"})]]]
        assert redis.xpending("x", "g")["pending"] == 1
        assert redis.xack("x", "g", first) == 1
        assert redis.xrange("x") == [(first, {b"f": b"1"})]
        assert redis.xinfo_stream("x")["length"] == 1

    def test_geo_and_hyperloglog(self, redis):
        assert redis.geoadd("g", (13.361389, 38.115556, "Palermo", 15.087269, 37.502669, "Catania")) == 2
        assert redis.geodist("g", "Palermo", "Catania", unit="km") == 166.2742
        assert redis.geosearch("g", longitude=15, latitude=37, radius=100, unit="km") == [b"Catania"]
        assert redis.pfadd("p", "a", "b", "a") == 1
        assert redis.pfcount("p") == 2

    def test_sort_dump_and_restore(self, redis):
        redis.rpush("l", 3, 1, 2)
        redis.mset({"w1": 3, "w2": 2, "w3": 1})
        assert redis.sort("l", by="w*", get="#") == [b"3", b"2", b"1"]
        assert redis.restore("copy", 0, redis.dump("l")) == b"OK"
        assert redis.lrange("copy", 0, -1) == [b"3", b"1", b"2"]

    def test_server_replies_parse(self, redis):
        assert redis.info()["redis_mode"] == "standalone"
        assert redis.info("keyspace") == {}
        assert redis.config_get("maxmemory")["maxmemory"] == "0"
        assert any(one["name"] == "redis-py-test" for one in redis.client_list())
        assert redis.command_count() > 60
        assert "get" in redis.command()
        assert isinstance(redis.slowlog_get(), list)
        assert redis.time()[0] > 1700000000
        assert redis.memory_usage("none") is None
        assert redis.ping() is True

    def test_pipeline(self, redis):
        pipe = redis.pipeline(transaction=False)
        for i in range(300):
            pipe.set(f"p{i}", i)
            pipe.get(f"p{i}")
        replies = pipe.execute()
        assert replies[1::2] == [str(i).encode() for i in range(300)]

    def test_errors_become_exceptions(self, redis):
        import redis as module
        redis.set("k", "v")
        with pytest.raises(module.ResponseError, match="not an integer"):
            redis.incr("k")

    def test_threads_share_a_pool(self, redis):
        def work():
            for _ in range(200):
                redis.incr("counter")

        threads = [threading.Thread(target=work) for _ in range(8)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert redis.get("counter") == b"1600"
