# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""partita-torch train learns samples whole, and chooses its defaults for that."""

import json
import shlex
import shutil
from pathlib import Path

import numpy as np
import pytest
import torch
import transformers
from harness import (
    load_model,
    load_tokenizer,
    metrics,
    partita_torch,
    save_model,
    save_tokenizer,
    tiny_config,
    tune,
    write_json_lines,
)
from partita_torch import driver
from partita_torch.commands import preparation
from partita_torch.commands.project import Project
from partita_torch.models.pretrained import position_limit
from partita_torch.text.lengths import Shape, choose_short_shape


def chat(question, answer="b"):
    turns = ("user", question), ("assistant", answer)
    return {"messages": [{"role": r, "content": text} for r, text in turns]}


@pytest.fixture
def start(monkeypatch):
    """Runs the command up to `partita train`, and returns what that would get."""
    found = {}

    def export(flags):
        flags.output.touch()
        found[flags.output.stem] = flags.sequence_length, flags.target_length
        return "--loss causal_lm"

    def become(words, options, _):
        pairs = (word.removeprefix("--").partition("=") for word in words)
        found.update(options, **{key: value for key, _, value in pairs})

    monkeypatch.setenv("PARTITA_CALLER_KEYS", "")
    monkeypatch.setattr(preparation, "export_model", export)
    monkeypatch.setattr(driver, "become_training", become)
    save_tokenizer()

    def start(rows, flags="", status=0):
        found.clear()
        write_json_lines("rows.jsonl", rows)
        command = "train hub rows.jsonl --no-rehearse --target cpu"
        said = partita_torch(command, *shlex.split(flags), status=status)
        return found | {"said": said}

    return start


def tokens_in(folder):
    return np.load(Path(folder, "input_ids.npy"))


def add_checkpoint(settings):
    folder = Path("hub.run/checkpoints/step-000000001")
    folder.mkdir(parents=True)
    index = {"identity": {"settings": settings}}
    (folder / "index.json").write_text(json.dumps(index))


def test_rows_grow_up_to_the_limit_of_the_model(start):
    save_model(max_position_embeddings=2100)
    rows = [chat("a" * 900)] * 30
    assert start(rows)["hub"] == (1024, None)
    job = start([*rows, chat("a" * 1100, "z")])
    assert (job["hub"], job["batch"]) == ((1152, None), 8)
    assert "--sequence-length 1152" in job["said"]
    labels = np.load(Path(job["data"], "labels.npy"))
    assert load_tokenizer().convert_tokens_to_ids("z") in labels
    assert "rows     " not in start([*rows, chat("a" * 1100, "z")])["said"]

    rows.append(chat("a" * 2200))
    said = start(rows, status=1)["said"]
    assert "rows.jsonl:31: 1 of 31 samples are too long" in said
    assert "the model takes 2100" in said and "--truncate" in said
    job = start(rows, "--truncate left")
    assert (job["hub"], job["batch"]) == ((2100, None), 4)
    said = start(rows[:1], "--sequence-length 64", status=1)["said"]
    assert "pass --sequence-length 905" in said


def test_pairs_and_held_out_samples_are_whole(start):
    save_model()
    pair = {"prompt": "a" * 600, "chosen": "b", "rejected": "c"}
    assert start([pair])["hub"] == (1216, None)
    write_json_lines("held.jsonl", [chat("a" * 1100)])
    job = start([chat("a")], "--eval-data held.jsonl")
    assert tokens_in(job["data"]).shape == tokens_in(job["eval-data"]).shape
    assert job["hub"] == (1152, None)


def test_sources_and_targets_grow_apart(start):
    config = tiny_config("t5", decoder_start_token_id=0)
    config.architectures = ["T5ForConditionalGeneration"]
    config.save_pretrained("hub")
    rows = [{"source": "a" * 300, "target": "b" * 150}]
    assert start(rows)["hub"] == (320, 192)
    assert "--target-length 151" in start(rows, "--target-length 9", 1)["said"]
    assert start(rows, "--target-length 9 --truncate right")["hub"] == (320, 9)
    job = start(rows + [{"source": "a", "target": "b"}] * 120)
    assert job["hub-short"] == (64, 64)
    labels = np.load(Path(job["data"], "hub-short/labels.npy"))
    assert labels.shape == (113, 64)


def texts():
    rows = [{"text": str(i), "label": "xy"[i % 2]} for i in range(130)]
    return [*rows, {"text": "a" * 300, "label": "z"}]


def test_few_long_samples_get_a_shape_of_their_own(start):
    save_model()
    job = start(texts(), "--label-column label")
    long, short = (
        tokens_in(f"{job['data']}/{x}") for x in ("hub", "hub-short")
    )
    assert (long.shape, short.shape) == ((8, 320), (123, 64))
    assert len({tuple(row[:4]) for row in (*long, *short)}) == 131
    for flags in "--no-shuffle", "--ranks 2 --sync gossip":
        job = start(texts(), f"--label-column label {flags}")
        assert tokens_in(job["data"]).shape == (131, 320)
    # A second shape would save less than half.
    assert not choose_short_shape([[256, 0, 900], [320, 0, 1]], Shape(320))


@pytest.mark.full
def test_two_shapes_have_the_loss_of_transformers():
    save_tokenizer()
    save_model("bert", "MaskedLM")
    rows = write_json_lines("rows.jsonl", texts())
    flags = "--label-column label --lr 0.01 --no-dropout --eval-data".split()
    said = tune("hub", rows, *flags, rows)
    assert "131 samples of 64 or 320 tokens" in said and "rehearsed" in said
    model = load_model("model.run/model", "SequenceClassification")
    losses = [
        model(
            load_tokenizer()(row["text"], return_tensors="pt").input_ids,
            labels=torch.tensor([model.config.label2id[row["label"]]]),
        ).loss.item()
        for row in texts()
    ]
    assert metrics("eval_samples") == [131]
    assert metrics("eval_loss") == pytest.approx([np.mean(losses)], rel=1e-4)


@pytest.mark.parametrize(
    "kind, limit", [("bert", 40), ("roberta", 39), ("mamba", None)]
)
def test_the_limit_of_a_model(kind, limit):
    positions = {"max_position_embeddings": 40} if limit else {}
    config = tiny_config(kind, **positions)
    assert position_limit(config) == limit
    model = transformers.AutoModel.from_config(config)
    model(torch.full((1, limit or 50), 9))


def test_a_released_run_keeps_its_cut_samples(start, monkeypatch):
    save_model()
    rows = [chat("a"), chat("a", "b" * 1100)]
    cut = start(rows, "--sequence-length 1024 --truncate right")["data"]
    # A release kept these samples under the digest of the default flags alone.
    provide, names = Project._provide, []

    def spy(self, kind, inputs, *others):
        names.append(self._folder_for(kind, inputs))
        return provide(self, kind, inputs, *others)

    monkeypatch.setattr(Project, "_provide", spy)
    start(rows, "--sequence-length 1024", status=1)
    shutil.move(cut, names[0])
    add_checkpoint({})
    job = start(rows)
    assert Path(job["data"]) == names[0]
    assert "--sequence-length 1024" in job["said"]
    assert start(rows, "--restart")["hub"] == (1152, None)


def test_lenient_samples_do_not_serve_a_strict_run(start):
    save_model()
    rows = [chat("a")]
    rows[0]["messages"][1]["weight"] = 0.5
    start(rows, "--no-strict")
    assert "a weight other than 0 or 1" in start(rows, status=1)["said"]


def test_added_tokens_grow_the_table(start):
    save_model()
    size = len(save_tokenizer(special_tokens=["<new>"]))
    assert f"--vocab-size {size}" in start([chat("<new>")])["said"]


def test_only_replicas_are_not_clipped(start):
    save_model()
    rows = [chat("a")]
    for method in "zero2", "q_proj=all_reduce:ring", "gossip:ring", "diloco":
        job = start(rows, f"--ranks 2 --sync {method}")
        assert ("clip_norm" in job) != method.startswith(("gossip", "diloco"))
    add_checkpoint({"--loss": "causal_lm"})
    assert "clip_norm" not in start(rows, "--ranks 2 --sync zero2")
