"""What a module of Redis adds to the differential tests in Python: modules/NAME.py.

The file is optional, is named after the module in lower case, and may define:

    COMPUTED              maps a variable of the templates, as bytes, to a function of the generator that returns its value
    MODES                 maps a comparison mode to a function of the parsed reply that returns what is compared
    RECORDED_DIFFERENCES  for a documented difference in a recorded episode: maps a command and Basalt's reply to Redis's
    adjust_metadata       f(name, info, doc) removes documented differences from COMMAND INFO and COMMAND DOCS, in place"""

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
