"""Code shared by the benchmark scripts."""

import pathlib
import sys

sys.path.append(str(pathlib.Path(__file__).resolve().parents[2] / "test"))  # for the package `support`
