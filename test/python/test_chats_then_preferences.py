# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The guide's project on SmolLM2: chats, and then preferences."""

import shlex

import peft
import pytest
import transformers
from harness import metrics, tune, write_json_lines
from test_chat_model import CAPITALS, chat_about, commands
from test_preferences import losses_of, trainer_of

pytestmark = pytest.mark.full

STEPS, RATE = 10, 1e-4


def follow(section, flags, without=""):
    (line,) = commands(section)
    words = shlex.split(line.replace(without, ""))[2:]
    return tune(*words, "--sequence-length", 112, *flags.split())


def test_ten_steps_have_the_losses_of_trl():
    chats = [chat_about(country) for country in CAPITALS]
    write_json_lines("chats.jsonl", [{"messages": each} for each in 2 * chats])
    follow("One command", "--epochs 2 --batch 2 --lr 2e-3")
    held_out = metrics("eval_loss", "sft/metrics.jsonl")
    assert held_out[1] < held_out[0]

    pairs = [
        {
            "prompt": [question],
            "chosen": [answer],
            "rejected": [chats[i + 1][1]],
        }
        for i, (question, answer) in enumerate(chats[:3])
    ]
    write_json_lines("pairs.jsonl", pairs)

    trainer = trainer_of(
        peft.AutoPeftModelForCausalLM.from_pretrained(
            "sft/adapter", dtype="float32", is_trainable=True
        ),
        pairs,
        tokenizer=transformers.AutoTokenizer.from_pretrained("sft/adapter"),
        max_steps=STEPS,
        learning_rate=RATE,
        beta=0.1,
        optim="adamw_torch",
        max_grad_norm=1,
    )
    trainer.train()
    for run, plan in ("dpo", ""), ("stages", "--pipeline 2 --search off"):
        flags = f"--steps {STEPS} --lr {RATE} --run-dir {run} {plan}"
        # Every step takes all pairs, so none is held out.
        follow("Preferences", flags, without="--validation-split 0.1")
        ours = metrics("loss", f"{run}/metrics.jsonl")
        print("Partita", ours, "TRL", losses_of(trainer), sep="\n")
        assert ours == pytest.approx(losses_of(trainer), abs=1e-3)
    assert ours[-1] < 0.6
