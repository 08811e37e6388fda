# ===- finetune_torch - PyTorch's side of the fine-tuning benchmark --------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Runs in a process of its own, so that its peak memory is its own.

usage: finetune_torch.py chats|trainer|trl|dpo JOB.json ANSWER.json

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
        record, sides = {"messages": chat}, [chat]
        if job["loss"] == "dpo":
            other = turn(
                "assistant", int((count - asked) * random.uniform(0.5, 1.5))
            )
            record = {
                "prompt": chat[:1],
                "chosen": chat[1:],
                "rejected": [other],
            }
            sides.append([chat[0], other])
        tokens = tokenizer.apply_chat_template(sides, return_dict=False)
        if sum(map(len, tokens)) <= job["length"]:
            chats.append(record)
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
    if side == "dpo":
        return make_dpo_trainer(model, tokenizer, adapters, job, settings)
    samples = read_samples(Path(job["folder"], "unpacked"))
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


def make_dpo_trainer(
    model: Any, tokenizer: Any, adapters: Any, job: Job, settings: Job
) -> Any:
    import datasets
    import trl

    pairs = json.loads(Path(job["folder"], "chats.json").read_text())
    return trl.DPOTrainer(
        model,
        args=trl.DPOConfig(
            per_device_train_batch_size=job["chats_per_step"],
            precompute_ref_log_probs=True,
            **settings,
        ),
        train_dataset=datasets.Dataset.from_list(pairs),
        processing_class=tokenizer,
        peft_config=adapters,
    )


def count_tokens(sample: Job) -> int:
    if "input_ids" in sample:
        return len(sample["input_ids"])
    parts = "prompt", "chosen", "prompt", "rejected"
    return sum(len(sample[f"{part}_ids"]) for part in parts)


def initial_loss(trainer: Any) -> float:
    """Returns the mean loss of all labels or pairs, in the trainer's own batches."""
    total = count = 0.0
    trainer.model.eval()
    for sample in trainer.train_dataset:
        batch = trainer.data_collator([sample])
        labels = (
            int((batch["labels"][:, 1:] >= 0).sum()) if "labels" in batch else 1
        )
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
        answer["tokens"].append(sum(map(count_tokens, samples)))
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
