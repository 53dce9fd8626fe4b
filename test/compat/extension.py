"""What a module of Redis adds to the differential tests in Python: modules/NAME.py."""

import functools
import importlib
from pathlib import Path


@functools.cache
def names(module):
    name = (module or "").lower()
    return vars(importlib.import_module(f"modules.{name}")) if (Path(__file__).parent / f"modules/{name}.py").exists() else {}


def extension(module, name, default):
    """Returns what the module's file defines under this name, if anything."""
    return names(module).get(name, default)
