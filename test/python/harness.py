# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Runs Partita's commands on tiny models, for all tests in this directory.

The helpers agree on paths in the working directory: the checkpoint is `hub`,
its export `model.onnx`, the data folder `data` and the run `model.run`. A
helper that runs a command checks its exit status and returns what it printed.
"""

import contextlib
import io
import json
import re
import shlex
import subprocess
import sys
from pathlib import Path

import numpy as np
import tokenizers
import peft
import pytest
import torch
import transformers
from partita_torch import cli

IGNORED = -100
SPECIAL_TOKENS = "<pad> <s> </s> <system> <user> <assistant> <tool> <end>"
PAD, BOS, EOS = 0, 1, 2
VOCABULARY_SIZE = len(SPECIAL_TOKENS.split()) + 256
CHAT_TEMPLATE = (
    "{% for m in messages %}<{{ m.role }}>{{ m.content }}</s>{% endfor %}"
    "{% if add_generation_prompt %}<assistant>{% endif %}"
)


def _words(command):
    """Splits the first argument as a shell would and keeps the others whole."""
    first, *others = command
    words = shlex.split(first) if isinstance(first, str) else [first]
    return [str(word) for word in (*words, *others)]


def run(*command, status=0):
    """Runs a program, as in `run("partita lint", path, status=1)`."""
    words = _words(command)
    done = subprocess.run(
        words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )
    print("$", shlex.join(words), f"\n{done.stdout}", end="", flush=True)
    assert done.returncode == status, done.stdout
    return done.stdout


def partita_torch(*command, status=0):
    """Runs partita-torch in this process, which has imported PyTorch."""
    words, output = _words(command), io.StringIO()
    with contextlib.redirect_stdout(output), contextlib.redirect_stderr(output):
        try:
            found = cli.main(words)
        except SystemExit as stop:
            found = stop.code
    said = output.getvalue()
    print("$ partita-torch", shlex.join(words), f"\n{said}", end="", flush=True)
    assert found == status, said
    return said


def tune(*flags, status=0):
    """Runs partita-torch train in a process of its own, which it hands over."""
    own = "--run-dir model.run --threads 1 --cache-dir cache".split()
    return run(Path(sys.executable), "-m", "partita_torch", "train", *own, *flags, status=status)


def export(*flags, model="hub", length=12, status=0):
    command = "export --no-dropout -o model.onnx --sequence-length"
    return partita_torch(command, length, model, *flags, status=status)


def tokenize(source, *flags, model="hub", length=12, status=0):
    """Tokenizes a file, or a list of records as JSON Lines."""
    if isinstance(source, list):
        source = write_json_lines("rows.jsonl", source)
    command = "tokenize -o data --sequence-length"
    return partita_torch(command, length, model, source, *flags, status=status)


def train(*flags, steps=1, rate=0.2, status=0):
    """Takes steps of SGD, each on all rows of the data folder."""
    return run(
        "partita train model.onnx --data data --no-shuffle --threads 1",
        *("--cache-dir", "cache", "--batch", len(array("input_ids"))),
        *("--steps", steps, "--lr", rate, *flags),
        status=status,
    )


def export_result(form, output, *flags, weights="model.run/weights", status=0):
    command = "partita export model.onnx --weights"
    return run(
        command, weights, "--format", form, "-o", output, *flags, status=status
    )


def metrics(key, file="model.run/metrics.jsonl"):
    """Returns all values that a run has logged under `key`."""
    rows = map(json.loads, Path(file).read_text().splitlines())
    return [row[key] for row in rows if key in row]


def documented(section, language):
    """Returns a section's first code block in the manual on fine-tuning."""
    docs = Path(__file__).parents[2] / "docs"
    pages = "".join(
        page.read_text() for page in sorted(docs.glob("*/fine-tuning.md"))
    )
    block = f"## {section}\n.*?```{language}\n(.*?)```"
    return re.search(block, pages, re.S)[1]


def write_json_lines(file, records):
    Path(file).write_text("".join(json.dumps(row) + "\n" for row in records))
    return file


def write_arrays(**arrays):
    Path("data").mkdir(exist_ok=True)
    for name, value in arrays.items():
        np.save(f"data/{name}.npy", value)


def write_tokens(**arrays):
    """Writes four full rows of random tokens, and returns them."""
    ids = torch.randint(8, VOCABULARY_SIZE, (4, 12))
    write_arrays(input_ids=ids, attention_mask=torch.ones_like(ids), **arrays)
    return ids


def expect_first_loss(model, file="model.run/metrics.jsonl"):
    """Checks a run's first loss against that of a causal model on the data."""
    ids = torch.from_numpy(array("input_ids"))
    expected = model(input_ids=ids, labels=ids).loss.item()
    assert metrics("loss", file)[0] == pytest.approx(expected, rel=1e-5)


def expect_logits(model, tolerance=1e-4, file="logits.npy"):
    """Checks what --predict has written against `model` on the data."""
    logits = torch.from_numpy(np.load(file))
    with torch.no_grad():
        ids = torch.from_numpy(array("input_ids"))
        found = model.eval()(input_ids=ids).logits
    assert (found - logits).norm() < tolerance * logits.norm()


def expect_first_loss_from(weights, model):
    """Starts the run's program from `weights`, which must act as `model`."""
    Path("again.jsonl").unlink(missing_ok=True)
    said = start_from(weights, "--metrics", "again.jsonl")
    expect_first_loss(model, "again.jsonl")
    return said


def start_from(weights, *flags, status=0):
    """Takes one step with the run's program, without compiling it again."""
    command = "model.run/program/train --data data --threads 1 --steps 1"
    return run(command, "--weights", weights, *flags, status=status)


def array(name):
    return np.load(f"data/{name}.npy")


def save_tokenizer(folder="hub", special_tokens=(), **settings):
    """Saves a tokenizer that has SPECIAL_TOKENS and a token for each byte."""
    special = SPECIAL_TOKENS.split()
    words = special + sorted(tokenizers.pre_tokenizers.ByteLevel.alphabet())
    core = tokenizers.Tokenizer(
        tokenizers.models.BPE({word: i for i, word in enumerate(words)}, [])
    )
    core.pre_tokenizer = tokenizers.pre_tokenizers.ByteLevel(False)
    core.decoder = tokenizers.decoders.ByteLevel()
    core.add_special_tokens([*special, *special_tokens])
    defaults = dict(
        pad_token="<pad>",
        bos_token="<s>",
        eos_token="</s>",
        chat_template=CHAT_TEMPLATE,
    )
    tokenizer = transformers.PreTrainedTokenizerFast(
        tokenizer_object=core, **defaults | settings
    )
    tokenizer.save_pretrained(folder)
    return tokenizer


def tiny_config(kind="llama", **settings):
    """Returns a configuration of one layer that fits `save_tokenizer`."""
    defaults = dict(
        vocab_size=VOCABULARY_SIZE,
        hidden_size=16,
        intermediate_size=24,
        num_hidden_layers=1,
        num_attention_heads=2,
        num_key_value_heads=2,
        initializer_range=0.3,
        pad_token_id=PAD,
        bos_token_id=BOS,
        eos_token_id=EOS,
    )
    return transformers.AutoConfig.for_model(kind, **defaults | settings)


def save_model(kind="llama", task="CausalLM", folder="hub", **settings):
    """Saves a tiny model in bf16 and in several files, as large ones come."""
    auto = getattr(transformers, f"AutoModelFor{task}")
    model = auto.from_config(tiny_config(kind, **settings))
    model.bfloat16().save_pretrained(folder, max_shard_size=4000)


def load_model(folder="hub", task="CausalLM", **options):
    auto = getattr(transformers, f"AutoModelFor{task}")
    return auto.from_pretrained(folder, dtype="float32", **options)


def load_adapted(adapter="model.run/adapter", task="CausalLM", **options):
    """Loads a PEFT adapter onto the checkpoint."""
    return peft.PeftModel.from_pretrained(
        load_model("hub", task, **options), adapter
    )


def save_adapter(folder, **settings):
    """Saves a PEFT adapter that changes the checkpoint, and returns the two."""
    config = peft.LoraConfig(**dict(r=2, init_lora_weights=False) | settings)
    model = peft.get_peft_model(load_model(), config)
    model.save_pretrained(folder)
    return model.eval()


def edit_json(file, **changes):
    path = Path(file)
    path.write_text(json.dumps(json.loads(path.read_text()) | changes))


def load_tokenizer(folder="hub"):
    return transformers.AutoTokenizer.from_pretrained(folder)
