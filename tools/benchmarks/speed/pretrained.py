# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The side of `partita-torch train`, and that of TRL.

A language model learns LoRA adapters on chats, or on preferences by DPO. All
chats together fill one batch of packed rows, so that each step has the same
tokens on both sides, however they pack. A model of timm is trained in full, on
the job's images.
"""

import json
import os
import random
import sys
from typing import Any

import tokenizers
import torch
import transformers

from . import models, peers
from .compiled import OPTIMIZER_FLAGS, RUN_FLAGS
from .job import Job
from .task import (
    ENDLESS,
    EPOCH_STEPS,
    LEARNING_RATE,
    WEIGHT_DECAY,
    Task,
    become,
)

ADAPTER_RANK = 8
MARKS = ["<end>", "<user>", "<assistant>"]
TEMPLATE = (
    "{% for m in messages %}<{{ m.role }}> {{ m.content }} <end> {% endfor %}"
    "{% if add_generation_prompt %}<assistant> {% endif %}"
)
# The chats of a row take these shares of it, less a token of padding each.
SHARES = 1 / 2, 1 / 4, 1 / 8, 1 / 8
# A pair of preferences takes two such shares.
PAIR_SHARES = 1 / 4, 1 / 8, 1 / 8


def tokenizer_of(words: list[str]) -> Any:
    numbers = {word: i for i, word in enumerate(MARKS + words)}
    core = tokenizers.Tokenizer(tokenizers.models.WordLevel(numbers, words[0]))
    core.pre_tokenizer = tokenizers.pre_tokenizers.WhitespaceSplit()
    return transformers.PreTrainedTokenizerFast(
        tokenizer_object=core, eos_token="<end>", chat_template=TEMPLATE
    )


def has_pairs(task: Task) -> bool:
    return task.row.model.startswith("preferences.")


def make_chats(task: Task) -> tuple[Any, list[dict[str, Any]]]:
    """Returns a tokenizer, and chats of random words that are a token each."""
    size = models.SIZES[task.row.size]
    words = [f"w{i}" for i in range(size.words - len(MARKS))]
    chance, chats = random.Random(0), []

    def turn(role: str, count: int) -> list[dict[str, str]]:
        content = " ".join(chance.choices(words, k=count))
        return [{"role": role, "content": content}]

    shares = PAIR_SHARES if has_pairs(task) else SHARES
    answers = ["chosen", "rejected"] if has_pairs(task) else ["completion"]
    for share in shares * models.BATCH:
        # The template has four tokens.
        count = int(share * size.tokens) - 5
        asked = count // 3
        chats.append(
            {"prompt": turn("user", asked)}
            | {key: turn("assistant", count - asked) for key in answers}
        )
    return tokenizer_of(words), chats


def command(task: Task) -> None:
    job, size = Job(task.row), models.SIZES[task.row.size]
    model, data = task.folder / "model", task.folder / "data"
    if task.row.chats:
        tokenizer, chats = make_chats(task)
        tokenizer.save_pretrained(model)
        job.module.model.save_pretrained(model)
        data = data.with_suffix(".json")
        data.write_text(json.dumps(chats))
        flags = ["--lora", f"all-linear={ADAPTER_RANK}"]
        flags += ["--sequence-length", str(size.tokens)]
        flags += ["--loss", "dpo"] if has_pairs(task) else []
    else:
        from timm.models._hub import save_for_hf

        save_for_hf(job.module, model, safe_serialization=True)
        job.names, flags = ["pixel_values"], []
        job.write_data(data)
    become(
        *(sys.executable, "-m", "partita_torch", "train", model, data, *flags),
        *("--batch", models.BATCH, *OPTIMIZER_FLAGS, "--clip-norm", 1),
        *("--lr-schedule", "constant", "--warmup", 0, "--steps", ENDLESS),
        *("--precision", task.row.precision, "--ranks", task.row.ranks),
        *("--no-dropout", "--no-rehearse", "--try-first", "off", *RUN_FLAGS),
        *("--checkpoint-every", ENDLESS, "--metrics", task.metrics),
        *("--run-dir", task.folder / "run"),
    )


def train_by_trl(task: Task) -> None:
    import datasets
    import peft
    import trl

    rank, ranks = 0, task.row.ranks if "ddp" in task.side else 1
    if ranks > 1:
        rank = peers.fork_ranks(task)
        os.environ.update(RANK=str(rank), LOCAL_RANK=str(rank))
        os.environ.update(WORLD_SIZE=str(ranks), LOCAL_WORLD_SIZE=str(ranks))
        os.environ["OMP_NUM_THREADS"] = "1"
    size = models.SIZES[task.row.size]
    tokenizer, chats = make_chats(task)
    # The ranks of DPOTrainer share results through the folder of their data.
    saved = str(task.folder / "data")
    if not rank:
        datasets.Dataset.from_list(chats).save_to_disk(saved)
    if ranks > 1:
        torch.distributed.barrier()

    class Reporter(transformers.TrainerCallback):  # type: ignore[misc]
        def on_log(self, *_: Any, logs: Any, **_others: Any) -> None:
            if not rank:
                task.report(logs["loss"])

    config, kind, batch = trl.SFTConfig, trl.SFTTrainer, models.BATCH
    own = {"packing": True}
    if has_pairs(task):
        config, kind, batch = trl.DPOConfig, trl.DPOTrainer, len(chats)
        own = {"precompute_ref_log_probs": True}
    settings = config(
        **own,
        output_dir=str(task.folder / "run"),
        per_device_train_batch_size=batch // ranks,
        max_length=size.tokens,
        optim="adamw_torch_fused",
        learning_rate=LEARNING_RATE,
        weight_decay=WEIGHT_DECAY,
        lr_scheduler_type="constant",
        max_steps=ENDLESS,
        train_sampling_strategy="sequential",
        use_cpu=True,
        bf16=task.row.precision == "bf16",
        gradient_checkpointing=False,
        ddp_find_unused_parameters=False,
        logging_steps=1,
        save_strategy="no",
        report_to="none",
        disable_tqdm=True,
    )
    trainer = kind(
        Job(task.row).module.model,
        args=settings,
        train_dataset=datasets.load_from_disk(saved),
        processing_class=tokenizer,
        peft_config=peft.LoraConfig(
            r=ADAPTER_RANK, target_modules="all-linear", task_type="CAUSAL_LM"
        ),
        callbacks=[Reporter()],
    )
    # Trainer would lose time between epochs of one step.
    rows = [trainer.train_dataset] * EPOCH_STEPS
    trainer.train_dataset = datasets.concatenate_datasets(rows)
    trainer.train()
