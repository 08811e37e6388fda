# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Loads Hugging Face and timm models by name or folder."""

from __future__ import annotations

import contextlib
import copy
import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ..errors import InputError, summary
from ..exporting.versions import checking_versions
from . import block_scaled
from .heads import require_backbone
from .hub import Pretrained, StoredTensor, fresh_names, stored_tensors
from .stored_adapter import (
    apply_adapter,
    base_of,
    has_adapter,
    refuse_bare_adapter,
)
from .tokenizer import is_model_token, load_tokenizer, pad_id
from .vocabulary import grow_vocabulary

if TYPE_CHECKING:
    import torch

# The ending of transformers' class names for each task.
TASKS = {
    "causal-lm": "ForCausalLM",
    "masked-lm": "ForMaskedLM",
    "seq2seq-lm": "ForSeq2SeqLM",
    "text-classification": "ForSequenceClassification",
    "token-classification": "ForTokenClassification",
    "image-classification": "ForImageClassification",
}
# The flags of `partita compile` that train for a task.
LOSSES = dict.fromkeys(TASKS, "--loss cross_entropy --class-axis -1") | {
    "causal-lm": "--loss causal_lm",
    "text-classification": "--loss cross_entropy",
    "image-classification": "--loss cross_entropy",
}
TEXT_ALONE = (
    "only the text model is trained; the other weights pass into the "
    "result unchanged"
)


def loss_flags(module: Any, task: str) -> str:
    """The flags of `partita compile` for the loss that transformers takes."""
    config = getattr(module, "config", None)
    config = config and config.get_text_config()
    weight = getattr(config, "router_aux_loss_coef", 0)
    if weight and getattr(config, "output_router_logits", False):
        return f"{LOSSES[task]} --balancing-loss {weight}"
    return LOSSES[task]


def load_pretrained(
    name: str,
    *,
    task: str | None = None,
    num_labels: int | None = None,
    seed: int = 0,
    vocab_size: int | None = None,
) -> torch.nn.Module:
    """Loads the float32 module that `partita-torch export` would export.

    Use it to freeze parts of the module before `export`, or to load trained
    weights into it.

    Args:
        name: A Hugging Face Hub name, such as "timm/resnet18.a1_in1k", or a
            folder with config.json and weights. No code in it is run.
        task: A name that `--task` takes, such as "causal-lm". Default: the
            checkpoint's own task, or classification if `num_labels` is given.
        num_labels: Classes of the head, which is new if the checkpoint has
            none of that size.
        seed: Seeds the weights of a new head and of new embedding rows.
        vocab_size: Grows the embedding table to so many rows.

    Raises:
        InputError: The model is not found or does not fit the task.
    """
    loaded = load_for_tracing(name, task, num_labels, seed, vocab_size, {})
    module: torch.nn.Module = loaded.module
    return module


def load_for_tracing(
    name: str,
    task: str | None,
    num_labels: int | None,
    seed: int,
    vocab_size: int | None,
    stored: dict[str, StoredTensor] | None,
) -> Pretrained:
    """As load_pretrained, but leaves the tensors of `stored` in their files.

    If that is None, no file of weights is opened or downloaded.
    """
    if task is not None and task not in TASKS:
        raise InputError(f"task '{task}' is not one of {', '.join(TASKS)}")
    if num_labels and task and task.endswith("-lm"):
        raise InputError(f"task '{task}' has no classes; drop --num-labels")
    try:
        is_timm = "architecture" in _read_config(name)
        import torch

        with (
            checking_versions("transformers"),
            torch.random.fork_rng(devices=[]),
        ):
            torch.default_generator.manual_seed(seed)
            if is_timm:
                loaded = _load_timm(name, task, num_labels, stored is not None)
            else:
                loaded = _load_transformers(name, task, num_labels, stored)
            if vocab_size:
                grow_vocabulary(name, loaded, vocab_size)
            return loaded
    except (InputError, ImportError):
        raise
    except Exception as error:
        raise InputError(
            f"cannot load '{name}': {summary(error)}; expected a Hugging Face "
            "Hub name (timm/NAME for timm) or a folder with config.json"
            + " and weights"
            * (stored is not None)
        ) from error


def example_inputs(
    module: Any,
    *,
    batch: int,
    sequence_length: int,
    image_size: int | None,
    target_length: int | None = None,
) -> dict[str, torch.Tensor]:
    """A batch of the right shapes for a module from load_pretrained."""
    import torch

    from ..exporting.libraries.rope_scaling import has_dynamic_rope

    has_decoder = task_of_module(module) == "seq2seq-lm"
    if target_length and not has_decoder:
        raise InputError(
            "--target-length is for encoder-decoder models with the task "
            "seq2seq-lm; drop it"
        )
    if hasattr(module, "pretrained_cfg"):
        channels, *size = module.pretrained_cfg["input_size"]
    elif module.main_input_name == "pixel_values":
        channels = getattr(module.config, "num_channels", 3)
        side = getattr(module.config, "image_size", 224)
        size = [side, side] if isinstance(side, int) else side
    else:
        text = module.config.get_text_config()
        limit = getattr(text, "max_position_embeddings", None) or 0
        lengths = {"sequence": sequence_length, "target": target_length or 0}
        for kind, length in lengths.items():
            if 0 < limit < length and not has_dynamic_rope(module):
                raise InputError(
                    f"--{kind}-length is {length}, but the model has {limit} "
                    "positions"
                )
        ones = torch.ones(batch, sequence_length, dtype=torch.int64)
        inputs = {"input_ids": ones, "attention_mask": ones}
        # The decoder needs no mask, since its padding comes last.
        if has_decoder:
            length = target_length or sequence_length
            inputs["decoder_input_ids"] = ones.new_ones(batch, length)
        return inputs
    if image_size:
        size = [image_size, image_size]
    return {"pixel_values": torch.zeros(batch, channels, *size)}


def without_weights(kind: Any, config: Any, **options: Any) -> Any:
    """Builds a transformers model, or that of an Auto class, on the meta device."""
    import torch

    config = copy.deepcopy(config)
    with torch.device("meta"), torch.random.fork_rng(devices=[]):
        if hasattr(kind, "from_config"):
            return kind.from_config(config, trust_remote_code=False, **options)
        return kind(config)


def position_limit(config: Any) -> int | None:
    """The most tokens that the model takes in a sample, if it has a limit."""
    if config is None:
        return None
    import transformers

    from ..exporting.libraries.rope_scaling import has_dynamic_rope

    text = config.get_text_config()
    keys = "max_position_embeddings", "max_seq_len"
    limit: int = next(filter(None, (getattr(text, x, 0) for x in keys)), 0)
    if limit <= 0:
        return None
    # Some configurations have no model class without a head.
    with contextlib.suppress(ValueError):
        module = without_weights(transformers.AutoModel, config)
        if has_dynamic_rope(module):
            return None
        # RoBERTa and its like count positions from behind their pad token.
        for layer in module.modules():
            table = getattr(layer, "position_embeddings", None)
            if (pad := getattr(table, "padding_idx", None)) is not None:
                return limit - int(pad) - 1
    return limit


def find_config(name: str) -> Any:
    """The configuration of a transformers model, or None if it has none."""
    import transformers

    try:
        return transformers.AutoConfig.from_pretrained(
            name, trust_remote_code=False
        )
    except Exception as error:
        if Path(name, "config.json").exists():
            raise InputError(
                f"cannot load the configuration of '{name}': {summary(error)}"
            ) from error
        return None


def task_of(config: Any, classes: str | None = None) -> str | None:
    """The task of the model classes, by default those of the checkpoint."""
    if config is None:
        return None
    classes = classes or " ".join(config.architectures or [])
    is_seq2seq = getattr(config, "is_encoder_decoder", False)
    if is_seq2seq and not re.search("For(?!ConditionalGeneration)", classes):
        return "seq2seq-lm"
    if _is_multimodal(config, classes):
        return "causal-lm"
    classes = classes.replace("LMHeadModel", "ForCausalLM")
    return next((task for task, end in TASKS.items() if end in classes), None)


def _is_multimodal(config: Any, classes: str) -> bool:
    """Whether `classes` has a decoder with towers for other media."""
    from transformers.models.auto import modeling_auto as auto

    if config.get_text_config() is config or config.is_encoder_decoder:
        return False
    own = auto.MODEL_FOR_MULTIMODAL_LM_MAPPING_NAMES.get(config.model_type)
    return own in classes.split()


def task_of_module(module: Any) -> str | None:
    """The task of a module from load_pretrained."""
    if hasattr(module, "pretrained_cfg"):
        return "image-classification"
    return task_of(module.config, type(module).__name__)


def token_ids(config: Any, key: str) -> list[int]:
    """The tokens that the model or its generation settings have under `key`."""
    if config is None:
        return []
    import transformers

    sources = [config.get_text_config(), config]
    with contextlib.suppress(OSError, ValueError):
        load = transformers.GenerationConfig.from_pretrained
        sources.append(load(config.name_or_path))
    found: list[Any] = []
    for value in (getattr(source, key, None) for source in sources):
        found += value if isinstance(value, list) else [value]
    return [token for token in found if is_model_token(config, token)]


def class_names(config: Any) -> dict[int, str]:
    """The classes of a text classifier's head, if they have real names."""
    if task_of(config) not in ("text-classification", "token-classification"):
        return {}
    # transformers discards a label2id that comes without an id2label.
    saved, _ = config.get_config_dict(config.name_or_path)
    by_name = saved.get("label2id") or {}
    for names in (config.id2label, {int(i): n for n, i in by_name.items()}):
        is_made_up = all(name == f"LABEL_{i}" for i, name in names.items())
        if not is_made_up and sorted(names) == list(range(len(names))):
            return {index: str(name) for index, name in names.items()}
    return {}


def _read_config(name: str) -> Any:
    from huggingface_hub import hf_hub_download

    path = Path(name, "config.json")
    try:
        if not Path(name).exists():
            path = Path(hf_hub_download(name, "config.json"))
        return json.loads(path.read_bytes())
    except Exception:
        refuse_bare_adapter(name)
        raise


def _load_timm(
    name: str, task: str | None, num_labels: int | None, has_weights: bool
) -> Pretrained:
    import timm

    if task not in (None, "image-classification"):
        raise InputError(f"'{name}' classifies images; drop --task {task}")
    source = "local-dir" if Path(name).is_dir() else "hf-hub"
    module = timm.create_model(
        f"{source}:{name}", pretrained=has_weights, num_classes=num_labels
    )
    config = module.pretrained_cfg
    if module.num_classes == config["num_classes"]:
        return Pretrained(module)
    heads = config.get("classifier") or ()
    heads = [heads] if isinstance(heads, str) else heads
    names = [f"{head}.{kind}" for head in heads for kind in ("weight", "bias")]
    return Pretrained(
        module, fresh=[n for n in names if n in module.state_dict()]
    )


def _default_task(config: Any, num_labels: int | None) -> str:
    classes = " ".join(config.architectures or [])
    own = task_of(config) or ""
    if num_labels and not own.endswith("classification"):
        kind = "image" if hasattr(config, "num_channels") else "text"
        return f"{kind}-classification"
    if not own:
        raise InputError(
            f"cannot tell the task of '{config.name_or_path}' ({classes}); "
            "pass --task or --num-labels, or call partita_torch.export()"
        )
    return own


def _auto_class(config: Any, task: str | None, num_labels: int | None) -> Any:
    import transformers

    # The towers stay, so that the result has the original class. A task that is
    # named takes its own Auto class, which may build the text model alone.
    is_named = task and type(config) in transformers.MODEL_FOR_CAUSAL_LM_MAPPING
    task = task or _default_task(config, num_labels)
    classes = " ".join(config.architectures or [])
    if task == "causal-lm" and not is_named and _is_multimodal(config, classes):
        return transformers.AutoModelForMultimodalLM
    auto = getattr(transformers, f"AutoModel{TASKS[task]}")
    if type(config) not in auto._model_mapping:
        raise InputError(
            f"transformers has no model of the type '{config.model_type}' for "
            f"the task {task}, and the only tasks are {', '.join(TASKS)}; give "
            "another --task, or write the model with partita_torch.export and "
            "pass that file to partita plan or partita train"
        )
    return auto


def _load_transformers(
    name: str,
    task: str | None,
    num_labels: int | None,
    stored: dict[str, StoredTensor] | None,
) -> Pretrained:
    import transformers

    config = transformers.AutoConfig.from_pretrained(
        name, trust_remote_code=False
    )
    auto = _auto_class(config, task, num_labels)
    task = task or _default_task(config, num_labels)
    text = config.get_text_config()
    config.use_cache = text.use_cache = False
    if num_labels:
        config.num_labels = num_labels
    # Decoders find the last token of a sample by the padding behind it.
    is_padded = is_model_token(config, getattr(text, "pad_token_id", None))
    if task == "text-classification" and not is_padded:
        text.pad_token_id = (
            0 if stored is None else pad_id(config, load_tokenizer(name))
        )
        config.pad_token_id = text.pad_token_id
    if stored is None:
        return _build_empty(name, auto, config, task, num_labels)
    base = base_of(name)
    if base != name:
        # The adapter is merged in memory, and the base may be stored otherwise.
        stored = {}
        vars(config).pop("quantization_config", None)
        if settings := getattr(find_config(base), "quantization_config", None):
            config.quantization_config = settings
    loaded = _load_weights(base, auto, config, stored, num_labels is not None)
    if _is_multimodal(config, type(loaded.module).__name__):
        loaded.notes.append(TEXT_ALONE)
    loaded.module.config.name_or_path = name
    keeps_head = task.endswith("-lm") and task == task_of(config)
    require_backbone(name, loaded, keeps_head)
    if has_adapter(name):
        apply_adapter(name, loaded)
    return loaded


def _build_empty(
    name: str, auto: Any, config: Any, task: str, num_labels: int | None
) -> Pretrained:
    """Returns the module that loading would give, with weights on the meta device."""
    import torch

    from .weightless import complete_empty

    _prepare_quantization(name, config)
    vars(config).pop("quantization_config", None)
    module = without_weights(auto, config, dtype=torch.float32)
    # T5 ties its head whatever the file says, and loading unties it again.
    head = module.get_output_embeddings()
    if head and _read_config(name).get("tie_word_embeddings") is False:
        head.weight = torch.nn.Parameter(torch.empty_like(head.weight))
    loaded = complete_empty(module, bool(num_labels) or task != task_of(config))
    if _is_multimodal(config, type(module).__name__):
        loaded.notes.append(TEXT_ALONE)
    return loaded


@contextlib.contextmanager
def _showing_only_slow_progress() -> Iterator[None]:
    """Most loads take a moment, and their bars would only fill the screen."""
    from transformers.utils.logging import set_tqdm_hook

    former = set_tqdm_hook(
        lambda make, words, options: make(*words, **options | {"delay": 5})
    )
    try:
        yield
    finally:
        set_tqdm_hook(former)


@_showing_only_slow_progress()
def _load_weights(
    name: str,
    auto: Any,
    config: Any,
    stored: dict[str, StoredTensor],
    may_resize: bool,
) -> Pretrained:
    """Loads the checkpoint itself, without an adapter that lies beside it."""
    from .expert_keys import with_stacked_experts
    from .hollow import load_hollow

    options = {
        "dtype": "float32",
        "output_loading_info": True,
        "ignore_mismatched_sizes": may_resize,
    }
    method = _prepare_quantization(name, config)
    is_decoded, is_adapted = method == "bitsandbytes", has_adapter(name)
    tensors = stored
    if method in block_scaled.METHODS:
        block = config.quantization_config.get("weight_block_size")
        tensors = block_scaled.as_decoded(stored or stored_tensors(name), block)
        if is_decoded := bool(tensors):
            del config.quantization_config
    if is_decoded or is_adapted or tensors:
        empty = without_weights(auto, config)
        tensors = tensors or stored_tensors(name)
        if not tensors:
            refuse_bare_adapter(name)
        transposed = _transposed_by_quantization(empty, tensors)
        options["config"] = empty.config
        if stored and not is_adapted and not transposed:
            stacked = with_stacked_experts(empty, tensors)
            if hollow := load_hollow(empty, stacked, **options):
                return hollow
        # from_pretrained would keep the codes, or wrap the layers for PEFT.
        if is_decoded or is_adapted:
            state = {key: tensor.read() for key, tensor in tensors.items()}
            state |= {key: state[key].T.contiguous() for key in transposed}
            module, report = type(empty).from_pretrained(
                None, state_dict=state, **options
            )
            return Pretrained(module, fresh=fresh_names(report))
    module, report = auto.from_pretrained(
        name, trust_remote_code=False, **options | {"config": config}
    )
    return Pretrained(module, fresh=fresh_names(report))


def _prepare_quantization(name: str, config: Any) -> str | None:
    """Has `config` load plain float weights, and returns their stored format."""
    settings = getattr(config, "quantization_config", None)
    if not settings:
        return None
    method: str = settings.get("quant_method", "bitsandbytes")
    if method in block_scaled.METHODS:
        # With a GPU, transformers would keep these in kernels of its own.
        settings["dequantize"] = True
    elif method == "bitsandbytes" and settings.get("load_in_4bit"):
        del config.quantization_config
    else:
        bits = " in 8 bits" if settings.get("load_in_8bit") else ""
        raise InputError(
            f"'{name}' is quantised with {method}{bits}, and only bitsandbytes "
            "in 4 bits, mxfp4 and fp8 can be read; export the model that it "
            "was made from, and train with --frozen-type nf4"
        )
    return method


def _transposed_by_quantization(
    module: Any, tensors: dict[str, StoredTensor]
) -> list[str]:
    """bitsandbytes saves a Conv1D, which is [in, out], as a linear layer."""
    from transformers.pytorch_utils import Conv1D

    keys = (
        f"{name}.weight"
        for name, layer in module.named_modules()
        if isinstance(layer, Conv1D)
    )
    return [key for key in keys if key in tensors and tensors[key].encoding]
