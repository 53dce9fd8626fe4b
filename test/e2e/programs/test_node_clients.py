"""Unmodified Node.js clients and libraries. Each program in node/ exercises the typical use of one."""

import shutil
import subprocess
from pathlib import Path

import pytest

from support.cluster import create_cluster

NODE = Path(__file__).parents[1] / "node"

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not shutil.which("node") or not (NODE / "node_modules").exists(),
                       reason="node or its packages are missing: npm ci in test/e2e/node"),
]


def run_program(server, program, *args):
    result = subprocess.run(["node", program, str(server.port), *args], cwd=NODE, text=True, capture_output=True, timeout=60,
                            check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    assert ": ok\n" in result.stdout  # libraries may print more at exit


@pytest.mark.parametrize("server", [(1, "io_uring"), (3, "epoll")], indirect=True, ids=lambda pair: f"{pair[0]}-{pair[1]}")
@pytest.mark.parametrize("program", sorted(path.name for path in NODE.glob("*.test.js")))
def test_node(server, program):
    run_program(server, program)


@pytest.mark.parametrize("program", sorted(path.name for path in NODE.glob("search/*.test.js")))
def test_search_library(new_server, program):
    run_program(new_server(shards=4, args={"search-timeout": 0}), f"search/{program}")


@pytest.mark.axes("program")
@pytest.mark.parametrize("program", sorted(path.name for path in NODE.glob("search/*.test.js")))
def test_search_library_on_a_cluster(new_server, program):
    nodes = create_cluster(new_server, primaries=3, replicas=3, args={"search-timeout": 0})
    run_program(nodes[0], f"search/{program}", "cluster")
