"""The offline tools on Basalt's own AOF. test_redis_files.py covers files written by Redis."""

from support.server import tool


def test_a_corrupt_aof_is_repaired(new_server):
    """Startup rejects corruption in synced data; the tool truncates all segments to a point before it."""
    server = new_server(shards=2, args={"appendonly": "yes", "appendfsync": "always"})
    client = server.client()
    for number in range(40):
        assert client("MSET", "left", number, "right", number, "other", number) == "OK"
    assert server.terminate() == 0
    segment = max(server.data_dir.glob("appendonlydir/*.seg"), key=lambda path: path.stat().st_size)
    data = bytearray(segment.read_bytes())
    data[len(data) // 2] ^= 1
    segment.write_bytes(data)
    server.start(wait=False)
    assert server.wait_for_exit() == 1
    data_dir = server.data_dir / "appendonlydir"
    assert "damaged" in tool("--check-aof", data_dir, code=1)
    assert "No errors found" in tool("--fix-aof", data_dir)
    assert segment.with_name(segment.name + ".damaged").read_bytes() == data
    for shards in (2, 3):
        server.start(shards=shards)
        client = server.client()
        left, right, other = client("MGET", "left", "right", "other")
        assert left == right == other and (shards == 3 or 0 < int(left) < 39)
        assert client("MSET", "left", 100, "right", 100, "other", 100) == "OK"
        assert server.terminate() == 0
    assert "No errors found" in tool("--check-aof", data_dir)


def test_help_fits_on_one_screen_and_points_to_the_directive_list():
    text = tool("--help")
    lines = text.splitlines()
    assert text.startswith("Usage: basalt-server ") and "--help-config" in text
    assert len(lines) <= 24 and max(map(len, lines)) <= 80
    assert "\n  --appendfsync\n" in tool("--help-config")


def test_help_lists_the_tools():
    text = tool("--help")
    for name in ("--check-rdb", "--check-aof", "--fix-aof", "--cut-aof", "--export-rdb", "--export-aof"):
        assert f"  {name} " in text
    assert tool("--check-rdb", code=2) == ""
