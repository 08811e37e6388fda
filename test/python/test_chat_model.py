# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The guide's recipes tune a chat model, which then answers as it was taught."""

import os
import re
import shlex
import sys
from pathlib import Path

import peft
import pytest
import torch
from harness import (
    array,
    documented,
    metrics,
    partita_torch,
    run,
    write_json_lines,
)

pytestmark = pytest.mark.full

CAPITALS = {
    "France": "Paris",
    "Japan": "Tokyo",
    "Egypt": "Cairo",
    "Spain": "Madrid",
    "Peru": "Lima",
    "Greece": "Athens",
    "Kenya": "Nairobi",
    "Norway": "Oslo",
}
# The recipes ask for a capital that is not among these.
EXPECTED = "Answer: Rome. Over."


def chat_about(country):
    return [
        {"role": "user", "content": f"What is the capital of {country}?"},
        {"role": "assistant", "content": f"Answer: {CAPITALS[country]}. Over."},
    ]


def commands(section):
    """Returns the commands of a recipe, with shorter rows and a higher rate."""
    script = documented(section, "sh").replace("\\\n", " ")
    if model := re.match(r"MODEL=(.*)\n", script):
        script = script[model.end() :].replace("$MODEL", model[1])
    script = script.replace("length 512", "length 56").replace("2e-4", "2e-3")
    return script.splitlines()


def loss_of_first_batch(adapter):
    model = peft.AutoPeftModelForCausalLM.from_pretrained(
        adapter, dtype="float32"
    )
    # Each row has room for one chat only, so it needs no mask.
    batch = {n: torch.tensor(array(n)[:4]) for n in ("input_ids", "labels")}
    with torch.no_grad():
        return model(**batch).loss.item()


def tune_and_continue():
    chats = [{"messages": chat_about(country)} for country in CAPITALS]
    write_json_lines("chats.jsonl", chats)
    *preparing, training = commands("Chats")
    for command in preparing:
        partita_torch(command.removeprefix("partita-torch"))
    short = "--no-shuffle", "--cache-dir", "cache", "--steps"
    run(training, *short, 3)
    (continuing,) = commands("Going on from an adapter")
    run(continuing, *short, 9)


def test_answers_and_stops_in_transformers():
    tune_and_continue()
    losses = metrics("loss", "second.run/metrics.jsonl")
    assert losses[0] == pytest.approx(
        loss_of_first_batch("model.run/adapter"), abs=1e-3
    )

    names = {}
    code = documented("Chat in transformers", "python")
    exec(code.replace("model.run", "second.run"), names)
    assert names["tokenizer"].decode(names["answer"]) == f"{EXPECTED}<|im_end|>"


@pytest.mark.requires("llama.cpp")
def test_answers_and_stops_in_llama_cpp():
    Path("llama.cpp").symlink_to(os.environ["LLAMA_CPP_SOURCE"])
    tune_and_continue()
    *converting, chatting = commands("Chat in llama.cpp")
    for command in converting:
        command = command.replace("python3", shlex.quote(sys.executable))
        run(command.replace("model.run", "second.run"))
    said = run(chatting, "--temp", 0, "--predict", 100, "--simple-io")
    # The timings follow the answer as soon as the model stops.
    assert re.search(rf"{EXPECTED}\s*\[ Prompt", said)
