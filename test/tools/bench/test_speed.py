# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Tests the rows, the turns and the report of tools/bench speed."""

import argparse
import collections
import time
from pathlib import Path

import psutil
import pytest
import speed
from speed import models, report, rows
from speed.measure import Contest, require_agreement
from speed.rows import Row
from speed.sides import sides_of

ROW = Row("program", "text.gpt2", "small", "fp32", 1)


def options(words=""):
    parser = argparse.ArgumentParser()
    speed.add_options(parser)
    return parser.parse_args(words.split())


def candidates(kind, size, seed):
    """Weighing the models of timm would take seconds."""
    if kind == "images":
        return ["diffusion.dit_s_2", "timm.resnet18"]
    return models.candidates(kind, size, seed)


def draw(words):
    return rows.draw(options(words), candidates)


def test_all_rows_are_drawn():
    drawn = draw("")
    assert len(set(drawn)) == len(drawn) == (5 * 4 + 2) * 8
    kinds = {x.kind for x in drawn if x.interface == "partita-torch"}
    assert kinds == {"images", "text"}


def test_a_seed_draws_an_even_sample_of_pairs():
    drawn = draw("--sample 12 --seed 3")
    assert drawn == draw("--sample 12 --seed 3") != draw("--sample 12 --seed 4")
    assert [x.ranks for x in drawn] == [1, 2] * 6
    assert {x.interface for x in drawn} == set(rows.AXES["interfaces"])
    assert len({x.kind for x in drawn}) == 4
    assert set(collections.Counter(x.size for x in drawn).values()) == {6}


@pytest.mark.parametrize(
    "row, peers",
    [
        (("train", "text.bert", "small", "fp32", 2), ["eager", "ddp"]),
        (("train", "volumes.unet", "large", "fp32", 2), ["eager"]),
        (("partita-torch", "text.llama", "small", "bf16", 1), ["trl"]),
        (("predictions", "text.bert", "small", "bf16", 2), ["eager"]),
    ],
)
def test_peers_do_the_same_job(row, peers):
    allowed = [each for each in rows.PEERS if each != "torch.compile"]
    assert list(sides_of(Row(*row), allowed)) == ["partita", *peers]


def side_with(loss):
    return lambda task: task.train(lambda: time.sleep(0.005) or loss)


def broken(_task):
    raise RuntimeError("no such operator")


def contest(**sides):
    before = psutil.Process().children()
    wish = options("--rounds 2 --seconds 0.01")
    result = Contest(ROW, sides, Path.cwd(), wish).run()
    assert psutil.Process().children() == before
    return result


@pytest.mark.parametrize("loss", [2.01, None])
def test_another_loss_fails_the_row(loss):
    result = contest(partita=side_with(loss), eager=side_with(2.0))
    assert "but 2 with eager" in result.failure


def test_other_outputs_fail_the_row():
    row = Row("predictions", "text.gpt2", "small", "fp32", 1)
    with pytest.raises(Exception, match="differ from those of eager"):
        require_agreement(row, {"partita": [1, 2], "eager": [2, 1]})


def test_a_row_needs_partita_and_one_peer():
    good = side_with(2.0)
    assert "no such operator" in contest(partita=broken, eager=good).failure
    assert "no such operator" in contest(partita=good, eager=broken).failure
    result = contest(partita=good, eager=good, ddp=broken)
    assert {x: len(y) for x, y in result.rounds.items()} == {
        "partita": 2,
        "eager": 2,
    }
    assert "no such operator" in result.lost_peers[0]


def test_the_worst_row_comes_first(capsys):
    two = Row("program", "text.gpt2", "small", "fp32", 2)
    results = [
        report.Result(ROW, {"partita": [2, 4], "eager": [8, 16]}),
        report.Result(two, {"partita": [2], "eager": [6], "ddp": [2]}),
        report.Result(
            Row("train", "text.bert", "small", "bf16", 1), failure="why"
        ),
    ]
    report.write(Path("figures.json"), "", results)
    report.print_report("", results, report.read(Path("figures.json")))
    text = capsys.readouterr().out
    expected = [
        "FAILED train-text.bert-small-bf16-1: why",
        "| 2 | 2000 | ddp | 2000 | 1.00 (1.00 to 1.00) | 1.00 |",
        "| 1 | 3000 | eager | 12000 | 4.00 (4.00 to 4.00) | 4.00 |",
        "fastest peer: geometric mean 2.00, lowest 1.00",
        "two ranks over one, small: geometric mean 1.50",
    ]
    assert sorted(expected, key=text.index) == expected
