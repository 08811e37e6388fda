# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Packed samples give what transformers gives for each sample alone."""

import json
import re
import subprocess
import tracemalloc
from pathlib import Path

import numpy as np
import pytest
import safetensors.torch
import torch
import transformers as hf
from partita_torch import InputError, export
from partita_torch.errors import NotPackable
from partita_torch.cli import main
from partita_torch.exporting.libraries.packed_model import packed
from partita_torch.text.packed_rows import best_fit, packed_rows
from partita_torch.text.samples import Sample
from quick_build import toolchain_for
from test_export import evaluate
from test_tokenize import END, NO, WORDS, save_config, save_tokenizer, written
from torch.nn import functional

PACK = "--pack-samples"
LENGTH = 13
# With their eos tokens, these fill four rows, not all of them completely.
SIZES = (8, 1, 5, 3, 2, 6, 12, 4)
SMALL = dict(
    vocab_size=len(WORDS),
    hidden_size=16,
    intermediate_size=24,
    num_hidden_layers=2,
    num_attention_heads=4,
    max_position_embeddings=32,
    initializer_range=0.3,
    pad_token_id=END,
    bos_token_id=END,
    eos_token_id=END,
)
# cuDNN takes heads in multiples of 8.
GROUPED = dict(num_key_value_heads=2, head_dim=8)
EAGER = dict(attn_implementation="eager")
MIXED = dict(layer_types=["sliding_attention", "full_attention"])
MODELS = {
    "llama": ("llama", "CausalLM", GROUPED),
    "llama-eager": ("llama", "CausalLM", GROUPED | EAGER),
    "gpt2": ("gpt2", "CausalLM", {}),
    "gpt2-eager": ("gpt2", "CausalLM", EAGER),
    "mistral": ("mistral", "CausalLM", GROUPED | dict(sliding_window=3)),
    "gemma3": (
        "gemma3_text",
        "CausalLM",
        GROUPED | MIXED | {"sliding_window": 3},
    ),
    "opt": ("opt", "CausalLM", dict(ffn_dim=24)),
    "bert": ("bert", "TokenClassification", {}),
    "roberta": ("roberta", "TokenClassification", {}),
    "modernbert": (
        "modernbert",
        "TokenClassification",
        MIXED | {"local_attention": 4},
    ),
}


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    torch.manual_seed(0)
    save_tokenizer()


def tokenize(rows, *flags, length=LENGTH):
    Path("f.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    command = f"tokenize words f.jsonl --sequence-length {length} -o data"
    return main([*command.split(), *flags])


def export_folder(*flags):
    command = f"export words --no-dropout --sequence-length {LENGTH} -o m.onnx"
    return main([*command.split(), *flags])


def build_module(kind, head, settings):
    config = hf.AutoConfig.for_model(kind, **SMALL | settings)
    return getattr(hf, f"AutoModelFor{head}").from_config(config).eval()


def save_module(kind, head, settings):
    module = build_module(kind, head, settings)
    module.save_pretrained("words")
    # transformers saves no choice of an implementation by itself.
    path = Path("words/config.json")
    path.write_text(json.dumps(json.loads(path.read_text()) | settings))
    return module


def test_best_fit_decreasing():
    lengths = np.random.default_rng(0).integers(1, 101, 500)
    rows = best_fit(lengths, 100)
    rooms = {}
    for sample in np.argsort(-lengths, kind="stable"):
        fitting = [room for room in rooms.values() if room >= lengths[sample]]
        room = rooms.get(rows[sample], 100)
        assert room == min(fitting, default=100)
        rooms[rows[sample]] = room - lengths[sample]


def test_only_an_index_stays_in_memory(tmp_path):
    def peak(count):
        samples = (Sample({"input_ids": [1] * 200}) for _ in range(count))
        tracemalloc.start()
        for _ in packed_rows(samples, 512, tmp_path, is_causal=True):
            pass
        size = tracemalloc.get_traced_memory()[1]
        tracemalloc.stop()
        return size

    assert peak(2000) - peak(200) < 1800 * 100


def test_rows(capsys):
    save_config("LlamaForCausalLM")
    pairs = [("a ", "b a"), ("a b ", "b a b a b"), ("b ", "b"), ("b ", "a")]
    rows = [{"prompt": a, "completion": b} for a, b in pairs]
    assert tokenize(rows, "--truncate=right", length=6) == 0
    assert tokenize(rows, PACK, "--truncate=right", length=6) == 0
    assert written("input_ids") == [
        [1, 2, 1, END, END, END],
        [1, 2, 2, 1, 2, 1],
        [2, 2, END, 2, 1, END],
    ]
    assert written("labels")[2] == [NO, 2, END, NO, 1, END]
    assert written("position_ids")[::2] == [[0, 1, 2, 3, 0, 0], [0, 1, 2] * 2]
    assert written("sample_lengths") == [[4, 4, 4, 4, 1, 1], [6] * 6, [3] * 6]
    assert not Path("data/attention_mask.npy").exists()
    assert "3 packed rows of 6 tokens, 1 truncated" in capsys.readouterr().out
    assert tokenize(rows, "--truncate=right", length=6) == 0
    assert not Path("data/sample_lengths.npy").exists()


def test_first_tokens_have_no_label(tmp_path):
    samples = [
        Sample({"input_ids": x, "labels": x}) for x in ([1, 2, 3], [4, 5])
    ]
    (row,) = packed_rows(samples, 5, tmp_path, is_causal=True)
    assert row["position_ids"] == [0, 1, 2, 0, 1]
    assert row["labels"] == [NO, 2, 3, NO, 5]


def test_padding_is_never_masked():
    save_config("BertForMaskedLM", "bert", pad_token_id=6)
    assert tokenize([{"text": "a b"}], PACK) == 0
    masking = json.loads(Path("data/masking.json").read_text())
    assert written("input_ids")[0][-1] in masking["special_token_ids"]


def test_other_tasks_are_refused(capsys):
    save_module("bert", "SequenceClassification", {})
    rows = [{"text": "a", "label": 1}]
    assert tokenize(rows, PACK, "--label-column", "label") == 1
    assert export_folder(PACK) == 1
    assert capsys.readouterr().err.count("the task is text-classification") == 2
    with pytest.raises(SystemExit, match="2"):
        tokenize(rows, PACK, "--pack")


@pytest.mark.parametrize(
    "kind, settings, reason",
    [
        ("mamba", {}, "carries a state from one sample to the next"),
        ("recurrent_gemma", {}, r"temporal_block' \(\w+\) has a Conv1d"),
        ("falcon", dict(alibi=True), "ALiBi"),
        ("bloom", {}, "BloomForCausalLM: it takes no position_ids"),
        ("llama4_text", GROUPED | dict(attention_chunk_size=8), "chunks of 8"),
        ("llama4_text", GROUPED | dict(floor_scale=12), "every 12 tokens"),
    ],
)
def test_other_mixers_are_refused(kind, settings, reason):
    module = build_module(kind, "CausalLM", settings)
    with pytest.raises(NotPackable, match=reason), packed(module, 2, LENGTH):
        pass


@pytest.mark.parametrize(
    "leak",
    [
        lambda y: y + y.cumsum(1) / 10,
        lambda y: y + y.flip(1).cumsum(1).flip(1) / 10,
        lambda y: y * torch.arange(y.shape[1])[:, None],
    ],
)
def test_unknown_mixers_are_found_without_weights(leak):
    module = build_module(*MODELS["llama"]).requires_grad_(False)
    for weight in module.parameters():
        weight.zero_()
    with packed(module, 2, LENGTH):
        pass
    module.model.layers[0].mlp.register_forward_hook(lambda m, x, y: leak(y))
    refusal = pytest.raises(InputError, match="other results in a packed row")
    with refusal, packed(module, 2, LENGTH):
        pass


def run(command, status=0):
    done = subprocess.run(command.split(), capture_output=True, text=True)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr


def first_loss():
    lines = map(json.loads, Path("log").read_text().splitlines())
    return next(line["loss"] for line in lines if "loss" in line)


class Job:
    """A packed model and its data, and what the samples give one by one."""

    def __init__(self, name):
        module = save_module(*MODELS[name])
        self.is_causal = MODELS[name][1] == "CausalLM"
        self.flags = "--batch 4 --loss " + (
            "causal_lm" if self.is_causal else "cross_entropy --class-axis -1"
        )
        self.rows, self.logits, labels = [], {}, []
        for size in SIZES:
            # A causal model's texts have the end token inside too.
            tokens = torch.randint(1 - self.is_causal, 7, (size + 1,))
            if self.is_causal:
                tokens[-2:] = torch.tensor([1, END])
                labels.append(torch.cat([tokens[1:], torch.tensor([NO])]))
                row = {"text": " ".join(WORDS[t] for t in tokens[:-1])}
            else:
                labels.append(torch.randint(2, tokens.shape))
                words = [WORDS[t] for t in tokens]
                row = {"tokens": words, "tags": labels[-1].tolist()}
            self.rows.append(row)
            self.logits[*tokens.tolist()] = module(tokens[None]).logits[0]
        logits = torch.cat([*self.logits.values()])
        self.loss = functional.cross_entropy(logits, torch.cat(labels))
        self.loss.backward()
        self.gradients = {n: p.grad for n, p in module.named_parameters()}
        assert tokenize(self.rows, PACK) == 0
        assert len(written("input_ids")) == 4
        assert export_folder(PACK) == 0

    def check_onnx(self):
        names = "input_ids", "position_ids", "sample_lengths"
        inputs = {name: torch.tensor(written(name)) for name in names}
        (logits,) = evaluate("m.onnx", **inputs)
        tokens, positions, lengths = inputs.values()
        starts = ((positions == 0) & (lengths > 1)).nonzero().tolist()
        assert len(starts) == len(SIZES)
        for row, at in starts:
            part = row, slice(at, at + int(lengths[row, at]))
            expected = self.logits[*tokens[part].tolist()].detach()
            np.testing.assert_allclose(logits[part], expected, atol=1e-4)

    def compile(self, flags=""):
        run(f"partita compile m.onnx --strict -o train {self.flags} {flags}")

    def check_step(self, tolerance=1e-4):
        Path("log").unlink(missing_ok=True)
        run(
            "./train --data data --threads 1 --steps 1 --metrics log "
            "--dump-step step.safetensors"
        )
        loss = self.loss.item()
        assert first_loss() == pytest.approx(loss, rel=tolerance / 10)
        found = safetensors.torch.load_file("step.safetensors")
        largest = max(each.norm() for each in self.gradients.values())
        for name, expected in self.gradients.items():
            error = (found[f"grad:{name}"] - expected).norm()
            assert error < tolerance * (expected.norm() + largest / 100), name

    def check_no_matrix(self):
        """Neither scores nor a mask of queries by keys are in the program."""
        run(f"partita compile m.onnx {self.flags} --emit=source -o source")
        text = Path("source/train.cpp").read_text()
        assert f"{{4, {LENGTH}, 2}}" in text
        assert not re.search(rf"\b{LENGTH}(, |x| x ){LENGTH}[\]}}x]", text)


def test_llama_trains():
    job = Job("llama")
    job.check_onnx()
    job.check_no_matrix()
    job.compile()
    job.check_step()
    run("./train --self-check")
    assert tokenize(job.rows) == 0
    said = run("./train --data data --steps 1", status=1)
    assert "exported with --pack-samples, and 'data' is not packed" in said


@pytest.mark.parametrize("name", [name for name in MODELS if name != "llama"])
@pytest.mark.full
def test_models(name):
    job = Job(name)
    job.check_onnx()
    job.check_no_matrix()
    job.compile()
    job.check_step()


@pytest.mark.full
def test_plans():
    job = Job("mistral")
    for flags in (
        "--ranks 2 --grid 2 --micro-batch 2 --recompute *layers*",
        "--ranks 2 --grid 2:model",
        "--ranks 2 --grid 2:domain",
        "--fuse-layers off",
    ):
        job.compile(flags)
        job.check_step()


@pytest.mark.full
def test_masked_language_model():
    save_module("bert", "MaskedLM", dict(pad_token_id=6))
    rows = [{"text": "a b " * size} for size in (1, 2, 3, 4)]
    assert tokenize(rows, PACK) == 0
    assert export_folder(PACK) == 0
    run("partita compile m.onnx --batch 2 --class-axis -1 -o train")
    run("./train --data data --threads 1 --steps 1 --metrics log")
    assert 0 < first_loss() < 10
    Path("data/masking.json").unlink()
    assert "labels" in run("./train --data data --steps 1", status=1)


@pytest.mark.full
def test_unpacked_model_refuses_packed_rows():
    module = save_module(*MODELS["llama"])
    assert tokenize([{"text": "a"}] * 20, PACK) == 0
    module.config.use_cache = False
    # Without an attention mask, no array would be missing.
    export(module, {"input_ids": torch.ones(2, LENGTH).long()}, "m.onnx")
    run("partita compile m.onnx --batch 2 --loss causal_lm -o train")
    said = run("./train --data data --steps 1", status=1)
    assert "'data' holds packed rows" in said


@pytest.mark.full
def test_emulated_gpus():
    job = Job("mistral")
    tools = toolchain_for("cuda")
    for flags, tolerance in (
        ("--ranks 2 --grid 2:domain --micro-batch 2", 1e-4),
        ("--precision fp16 --loss-scale 1", 3e-2),
        ("--precision fp16 --loss-scale 1 --attention fast", 3e-2),
    ):
        run(
            f"partita compile m.onnx {job.flags} {flags} --target cuda "
            "--emit=source -o train.src"
        )
        tools.build("train.src", "train")
        job.check_step(tolerance)
