"""Values around every threshold of the encodings pass between Basalt and its peers, and read back equal.

The peers are Redis 7.0.15 and, with BASALT_LONG, Redis 8.8.0 and Valkey 9.1.0. The expected replies are those of the server that wrote the data.
"""

import os

import pytest

from generators.format_values import LONG_SWEEPS, short_sweep
from generators.formats import SETTINGS, check_route
from support.server import NEWER_PEERS, REDIS, program_under_test

BASALT = program_under_test()
IS_LONG = float(os.environ.get("BASALT_LONG", 1)) > 1
PEERS = {"oldest": REDIS} | {f"{os.path.basename(path)}{i}": path for i, path in enumerate(NEWER_PEERS) if IS_LONG}
SWEEPS = {"short": short_sweep} | (LONG_SWEEPS if IS_LONG else {})

pytestmark = [pytest.mark.slow, pytest.mark.skipif(BASALT is None, reason="no server: build it or set BASALT_SERVER"),
              pytest.mark.parametrize("sweep", SWEEPS), pytest.mark.parametrize("other", PEERS),
              pytest.mark.parametrize("settings", SETTINGS if IS_LONG else ["default", "raised"])]


def test_peers_read_what_basalt_writes(other, settings, sweep):
    check_route([BASALT, PEERS[other]], SETTINGS[settings], SWEEPS[sweep]())


def test_basalt_reads_what_peers_write_and_passes_it_on(other, settings, sweep):
    programs = list(PEERS.values())
    previous = programs[programs.index(PEERS[other]) - 1]
    check_route([PEERS[other], BASALT, previous], SETTINGS[settings], SWEEPS[sweep]())
