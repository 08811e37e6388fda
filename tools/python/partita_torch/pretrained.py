# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Loads Hugging Face and timm models by name or folder."""

from __future__ import annotations

import json
from pathlib import Path
from typing import TYPE_CHECKING, Any

from .errors import InputError, summary

if TYPE_CHECKING:
    import torch

# The ending of transformers' class names for each task.
TASKS = {
    "causal-lm": "ForCausalLM",
    "masked-lm": "ForMaskedLM",
    "text-classification": "ForSequenceClassification",
    "token-classification": "ForTokenClassification",
    "image-classification": "ForImageClassification",
}


def load_pretrained(
    name: str,
    *,
    task: str | None = None,
    num_labels: int | None = None,
    seed: int = 0,
) -> torch.nn.Module:
    """Loads the float32 module that `partita-torch export` would export.

    Args:
        name: A Hugging Face Hub name, such as "timm/resnet18.a1_in1k", or a
            folder with config.json and weights. No code in it is run.
        task: A key of TASKS. Default: the checkpoint's own task, or
            classification if `num_labels` is given.
        num_labels: Classes of the head, which is new if the checkpoint has
            none of that size.
        seed: Seeds the weights of a new head.

    Raises:
        InputError: The model is not found or does not fit the task.
    """
    if task is not None and task not in TASKS:
        raise InputError(f"task '{task}' is not one of {', '.join(TASKS)}")
    if num_labels and task in ("causal-lm", "masked-lm"):
        raise InputError(f"task '{task}' has no classes; drop --num-labels")
    try:
        is_timm = "architecture" in _read_config(name)
        load = _load_timm if is_timm else _load_transformers
        import torch

        with torch.random.fork_rng(devices=[]):
            torch.default_generator.manual_seed(seed)
            module: torch.nn.Module = load(name, task, num_labels)
    except (InputError, ImportError):
        raise
    except Exception as error:
        raise InputError(
            f"cannot load '{name}': {summary(error)}; expected a Hugging Face "
            "Hub name (timm/NAME for timm) or a folder with config.json and "
            "weights"
        ) from error
    return module


def example_inputs(
    module: Any, *, batch: int, sequence_length: int, image_size: int | None
) -> dict[str, torch.Tensor]:
    """A batch of the right shapes for a module from load_pretrained."""
    import torch

    if hasattr(module, "pretrained_cfg"):
        channels, *size = module.pretrained_cfg["input_size"]
    elif module.main_input_name == "pixel_values":
        channels = getattr(module.config, "num_channels", 3)
        side = getattr(module.config, "image_size", 224)
        size = [side, side] if isinstance(side, int) else side
    else:
        limit = getattr(module.config, "max_position_embeddings", None) or 0
        if 0 < limit < sequence_length:
            raise InputError(
                f"--sequence-length is {sequence_length}, but the model has "
                f"{limit} positions"
            )
        ones = torch.ones(batch, sequence_length, dtype=torch.int64)
        return {"input_ids": ones, "attention_mask": ones}
    if image_size:
        size = [image_size, image_size]
    return {"pixel_values": torch.zeros(batch, channels, *size)}


def _read_config(name: str) -> Any:
    from huggingface_hub import hf_hub_download

    path = Path(name, "config.json")
    if not Path(name).exists():
        path = Path(hf_hub_download(name, "config.json"))
    return json.loads(path.read_bytes())


def _load_timm(name: str, task: str | None, num_labels: int | None) -> Any:
    import timm

    if task not in (None, "image-classification"):
        raise InputError(f"'{name}' classifies images; drop --task {task}")
    source = "local-dir" if Path(name).is_dir() else "hf-hub"
    return timm.create_model(
        f"{source}:{name}", pretrained=True, num_classes=num_labels
    )


def _default_task(config: Any, num_labels: int | None) -> str:
    classes = " ".join(config.architectures or [])
    classes = classes.replace("LMHeadModel", "ForCausalLM")
    own = next((task for task, end in TASKS.items() if end in classes), "")
    if num_labels and not own.endswith("classification"):
        kind = "image" if hasattr(config, "num_channels") else "text"
        return f"{kind}-classification"
    if not own:
        raise InputError(
            f"cannot tell the task of '{config.name_or_path}' ({classes}); "
            "pass --task or --num-labels, or call partita_torch.export()"
        )
    return own


def _load_transformers(
    name: str, task: str | None, num_labels: int | None
) -> Any:
    import transformers

    from .tokenization import load_tokenizer

    config = transformers.AutoConfig.from_pretrained(
        name, trust_remote_code=False
    )
    task = task or _default_task(config, num_labels)
    config.use_cache = False
    if num_labels:
        config.num_labels = num_labels
    # Decoders find the last token of a sample by the padding behind it.
    unpadded = getattr(config, "pad_token_id", None) is None
    if task == "text-classification" and unpadded:
        config.pad_token_id = load_tokenizer(name).pad_token_id
    return getattr(transformers, f"AutoModel{TASKS[task]}").from_pretrained(
        name,
        config=config,
        dtype="float32",
        ignore_mismatched_sizes=num_labels is not None,
        trust_remote_code=False,
    )
