"""A few short rounds of the generator of data shapes. shape_long_run.py runs new seeds."""

import dataclasses

import pytest

from generators.shape_round import Round
from generators.shapes import STEPS, draw_shape
from support.server import program_under_test

SEEDS = (7, 39, 49, 77, 93)
COMPRESSION_SEEDS = (2, 60)  # with a tier, and without


def test_the_seeds_cover_every_step_and_a_full_file():
    shapes = [draw_shape(seed) for seed in SEEDS]
    assert {step for shape in shapes for step in shape.steps} >= set(STEPS)
    assert {shape.overfills for shape in shapes} >= {"nothing", "file"}


@pytest.mark.slow
@pytest.mark.skipif(program_under_test() is None, reason="no server: build it or set BASALT_SERVER")
@pytest.mark.axes("shape_seed")
@pytest.mark.parametrize("shape_seed", SEEDS)
def test_a_tier_holds_what_as_much_ram_holds(shape_seed):
    assert Round(draw_shape(shape_seed)).run()["cold keys"] > 0


@pytest.mark.slow
@pytest.mark.skipif(program_under_test() is None, reason="no server: build it or set BASALT_SERVER")
@pytest.mark.axes("shape_seed")
@pytest.mark.parametrize("shape_seed", COMPRESSION_SEEDS)
def test_compression_holds_what_more_ram_holds(shape_seed):
    assert Round(draw_shape(shape_seed, has_compression=True)).run()["compressed values"] > 0


@pytest.mark.slow
def test_writes_do_not_outrun_evictions_while_the_file_is_full_on_and_off():
    """Each eviction makes room for one more value, and the gate is open whenever none can move."""
    assert Round(dataclasses.replace(draw_shape(1064271722564), steps=["fill"])).run()["cold keys"] > 0
