"""Gives test servers a flash tier."""

import tempfile
from pathlib import Path

PARENT = Path(__file__).resolve().parents[2] / "build/flash"  # the temporary directory may be a tmpfs, which the tier refuses
SPILL_ALL = {"flash-size": "256mb", "flash-spill-all": "yes"}

default_args = {}  # of the tier of each server that does not choose its own; set by --flash


def new_directory():
    PARENT.mkdir(parents=True, exist_ok=True)
    return Path(tempfile.mkdtemp(dir=PARENT))
