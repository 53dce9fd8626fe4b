"""Finds a server that was built with DEBUG FAILPOINT."""

import os
from pathlib import Path

import pytest

from support.server import ROOT


def failpoint_program():
    named = os.environ.get("BASALT_FAILPOINT_SERVER")
    for path in [Path(named)] if named else [ROOT / "build" / preset / "basalt-server" for preset in ("dev", "asan")]:
        if path.exists():
            return path
    pytest.skip("no server with failpoints: build the preset dev")


def hits(client, point):
    return dict(client("DEBUG", "FAILPOINT"))[point.encode()]
