"""Import path and fixtures for the differential tests against Redis."""

import sys
from pathlib import Path

import pytest

sys.path.insert(0, str(Path(__file__).resolve().parent))


@pytest.fixture(scope="session")
def redis_replies():
    """Cache of Redis's replies, keyed by (section, protocol)."""
    return {}
