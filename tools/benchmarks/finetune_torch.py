# ===- finetune_torch - PyTorch's side of the fine-tuning benchmark --------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Runs in a process of its own, so that its peak memory is its own.

usage: finetune_torch.py chats|trainer|trl JOB.json ANSWER.json

`chats` makes up the data. The others train on it for one epoch, and answer with
the tokens and the end time of each step.
"""

import json
import os
import re
import sys
import time
from pathlib import Path
from typing import Any

import numpy as np
import peft
import torch
import transformers

Job = dict[str, Any]

# With the template's tokens, chats then have 140 tokens on average and a long
# tail, so that they fill a good quarter of a row of 512.
MEDIAN_WORDS = 80
SPREAD = 0.75


def make_chats(job: Job) -> list[Any]:
    """Returns chats of random words that take one token each."""
    tokenizer = transformers.AutoTokenizer.from_pretrained(job["model"])
    decoded = (tokenizer.decode([i]) for i in range(min(len(tokenizer), 8000)))
    words = [w.strip() for w in decoded if re.fullmatch(r" ?[a-z]+", w)]
    words = [
        w for w in sorted(set(words)) if len(tokenizer.tokenize(f" {w}")) == 1
    ]
    random = np.random.default_rng(0)

    def turn(role: str, count: int) -> dict[str, str]:
        content = " ".join(random.choice(words, max(count, 1)))
        return {"role": role, "content": content}

    chats: list[Any] = []
    for _ in range(100 * job["chats"]):
        count = int(random.lognormal(np.log(MEDIAN_WORDS), SPREAD))
        asked = int(count * random.uniform(0.1, 0.5))
        chat = [turn("user", asked), turn("assistant", count - asked)]
        tokens = tokenizer.apply_chat_template(chat, return_dict=False)
        if len(tokens) <= job["length"]:
            chats.append({"messages": chat})
        if len(chats) == job["chats"]:
            return chats
    sys.exit(f"too few chats fit into {job['length']} tokens; raise --length")


def read_samples(folder: Path) -> list[dict[str, list[int]]]:
    """Returns the tokens and labels that Partita packs, without padding."""
    tokens, labels, masks = (
        np.load(folder / f"{name}.npy")
        for name in ("input_ids", "labels", "attention_mask")
    )
    return [
        {"input_ids": ids[mask].tolist(), "labels": targets[mask].tolist()}
        for ids, targets, mask in zip(tokens, labels, masks > 0, strict=True)
    ]


def make_trainer(side: str, job: Job) -> Any:
    model: Any = transformers.AutoModelForCausalLM.from_pretrained(
        job["model"], dtype="float32", use_cache=False
    )
    tokenizer = transformers.AutoTokenizer.from_pretrained(job["model"])
    tokenizer.pad_token = tokenizer.pad_token or tokenizer.eos_token
    adapters = peft.LoraConfig(
        r=job["rank"], target_modules=job["adapted"], task_type="CAUSAL_LM"
    )
    samples = read_samples(Path(job["folder"], "unpacked"))
    settings: dict[str, Any] = {
        "output_dir": str(Path(job["folder"], side)),
        "learning_rate": job["rate"],
        "lr_scheduler_type": "constant",
        "num_train_epochs": 1,
        "use_cpu": True,
        "bf16": False,
        "gradient_checkpointing": False,
        "dataloader_drop_last": True,
        "save_strategy": "no",
        "report_to": "none",
        "disable_tqdm": True,
    }
    if side == "trainer":
        return transformers.Trainer(
            peft.get_peft_model(model, adapters),
            transformers.TrainingArguments(
                per_device_train_batch_size=job["chats_per_step"], **settings
            ),
            data_collator=transformers.DataCollatorForSeq2Seq(tokenizer),
            train_dataset=samples,
        )
    import datasets
    import trl

    return trl.SFTTrainer(
        model,
        trl.SFTConfig(
            per_device_train_batch_size=job["rows"],
            packing=True,
            max_length=job["length"],
            **settings,
        ),
        train_dataset=datasets.Dataset.from_list(samples),
        processing_class=tokenizer,
        peft_config=adapters,
    )


def initial_loss(trainer: Any) -> float:
    """Returns the mean loss of all labels, in the trainer's own batches."""
    total = count = 0.0
    trainer.model.eval()
    for sample in trainer.train_dataset:
        batch = trainer.data_collator([sample])
        labels = int((batch["labels"][:, 1:] >= 0).sum())
        with torch.no_grad():
            total += labels * float(trainer.compute_loss(trainer.model, batch))
        count += labels
    return total / count


def train(side: str, job: Job) -> dict[str, Any]:
    trainer = make_trainer(side, job)
    answer: dict[str, Any] = {"tokens": [], "ends": []}
    if job["evaluates"]:
        answer["loss"] = initial_loss(trainer)
    collate = trainer.data_collator

    def counting(samples: list[Any]) -> Any:
        answer["tokens"].append(sum(len(s["input_ids"]) for s in samples))
        return collate(samples)

    class Clock(transformers.TrainerCallback):  # type: ignore[misc]
        def on_step_end(self, *_arguments: Any, **_others: Any) -> None:
            answer["ends"].append(time.perf_counter())

    trainer.data_collator = counting
    trainer.add_callback(Clock())
    trainer.train()
    status = Path("/proc/self/status").read_text()
    peak = 1024 * int(re.findall(r"VmHWM:\s*(\d+)", status)[0])
    return answer | {"peak_bytes": peak}


def main() -> None:
    side, job_file, answer_file = sys.argv[1:]
    job = json.loads(Path(job_file).read_text())
    torch.set_num_threads(int(os.environ["OMP_NUM_THREADS"]))
    answer = make_chats(job) if side == "chats" else train(side, job)
    Path(answer_file).write_text(json.dumps(answer))


if __name__ == "__main__":
    main()
