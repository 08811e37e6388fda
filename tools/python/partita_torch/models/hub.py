# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Finds a pretrained model's files, and what the way back to them needs."""

from __future__ import annotations

import contextlib
import copy
import dataclasses
import json
import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ..errors import InputError, summary
from . import four_bit
from .block_scaled import Scaled
from .preprocessing import resized_processor

if TYPE_CHECKING:
    import torch

_SINGLE = "model.safetensors"
_INDEX = "model.safetensors.index.json"
# An ONNX file with its weights stays usable by other tools, which is worth a
# copy of this size.
_LARGEST_COPY = 2 * 10**9


@dataclasses.dataclass(frozen=True)
class StoredTensor:
    """A tensor of a safetensors file, of which only the header was read."""

    file: Path
    key: str
    dtype: str
    shape: tuple[int, ...]
    # Stacked experts are the rows of these tensors, until `file` is written.
    parts: tuple[StoredTensor, ...] = ()
    # A 4-bit weight is decoded from these tensors, of which the codes are first.
    encoding: tuple[StoredTensor, ...] = ()
    # An MXFP4 or FP8 weight is decoded from this.
    scaled: Scaled | None = None
    # The compiler opens no file that has 8-bit floats.
    is_in_fp8_file: bool = False

    def pieces(self) -> Iterator[torch.Tensor]:
        """Yields the elements in order, an expert's matrix at a time."""
        if self.parts:
            yield from (part.read() for part in self.parts)
        elif self.scaled:
            yield from self.scaled.matrices()
        else:
            yield self.read()

    def read(self, rows: slice | None = None) -> torch.Tensor:
        import safetensors
        import torch

        if self.parts or self.scaled:
            return torch.cat([*self.pieces()]).view(self.shape)[rows or ...]
        if self.encoding:
            return four_bit.decode(self)[rows or ...]
        with safetensors.safe_open(self.file, "pt") as opened:
            if rows is None:
                return opened.get_tensor(self.key).clone()
            return opened.get_slice(self.key)[rows].clone()


@dataclasses.dataclass
class Pretrained:
    """A module, and where the values of its parameters are."""

    module: Any
    # By name, the parameters whose values were left in their files.
    places: dict[str, StoredTensor] = dataclasses.field(default_factory=dict)
    # The tensors that the stored model lacks, such as a new head.
    fresh: list[str] = dataclasses.field(default_factory=list)
    # This says why loading the stored model does not give these weights, if it
    # does not. No PEFT adapter can then name that model as its base.
    base_change: str = ""
    notes: list[str] = dataclasses.field(default_factory=list)


def fresh_names(report: dict[str, Any]) -> list[str]:
    """The tensors that `from_pretrained` reports as newly initialised."""
    resized = (name for name, *_ in report["mismatched_keys"])
    return sorted({*report["missing_keys"], *resized})


def find_file(name: str, file: str) -> Path | None:
    """The file of a folder or of a model on the Hub, which is downloaded."""
    from transformers.utils import cached_file

    with contextlib.suppress(OSError, ValueError):
        # For a folder without config.json, this returns None.
        if found := cached_file(name, file):
            return Path(found)
    return None


def require_config(name: str) -> Path:
    if file := find_file(name, "config.json"):
        return file
    raise InputError(
        f"cannot find the model '{name}'; expected a Hugging Face Hub name or "
        "a folder with a config.json. If the name is right, check the "
        "connection, and for a gated or private model run `hf auth login`"
    )


def stored_tensors(name: str) -> dict[str, StoredTensor]:
    """The tensors of a model, or none if it is not saved as safetensors."""
    import safetensors

    files = [find_file(name, _SINGLE)]
    try:
        if files == [None] and (index := find_file(name, _INDEX)):
            shards = json.loads(index.read_bytes())["weight_map"].values()
            files = [_shard(name, shard) for shard in sorted(set(shards))]
        tensors = {}
        for file in filter(None, files):
            with safetensors.safe_open(file, "numpy") as opened:
                for key in opened.keys():  # noqa: SIM118
                    part = opened.get_slice(key)
                    shape = tuple(part.get_shape())
                    tensors[key] = StoredTensor(
                        file, key, part.get_dtype(), shape
                    )
        return four_bit.as_decoded(tensors)
    except (
        safetensors.SafetensorError,
        KeyError,
        json.JSONDecodeError,
    ) as error:
        raise InputError(
            f"the weights of '{name}' are damaged: {summary(error)}; download "
            "or copy them again"
        ) from error


def _shard(name: str, shard: str) -> Path:
    if Path(shard).name == shard and (file := find_file(name, shard)):
        return file
    raise InputError(
        f"'{name}' lacks the file '{shard}', which its {_INDEX} names; "
        "download or copy the model again"
    )


def is_worth_copying(tensors: dict[str, StoredTensor]) -> bool:
    """True for one small float32 file, which a copy does not make larger."""
    files = {tensor.file for tensor in tensors.values()}
    return (
        len(files) <= 1
        and all(file.stat().st_size < _LARGEST_COPY for file in files)
        and not any(t.dtype in ("BF16", "F16") for t in tensors.values())
        and not any(t.encoding for t in tensors.values())
        and not any(t.dtype.startswith("F8") for t in tensors.values())
    )


def describe_source(
    name: str,
    loaded: Pretrained,
    tensors: dict[str, StoredTensor],
    model: Path,
    image: Sequence[int],
) -> str:
    """The metadata from which `partita export` writes a folder for the Hub.

    `image` has the channels, height and width of an image model's input.
    """
    from huggingface_hub import hf_hub_download

    module = loaded.module
    is_local = Path(name).is_dir()
    folder = Path(
        name if is_local else Path(hf_hub_download(name, "config.json")).parent
    ).resolve()
    original = json.loads((folder / "config.json").read_bytes())
    is_timm = hasattr(module, "pretrained_cfg")
    if not is_local and not is_timm:
        _download_companions(name)
    source = {
        "name": str(folder) if is_local else name,
        "folder": str(folder),
        "config": _timm_config(original, module, image)
        if is_timm
        else _transformers_config(original, module),
        "dtype": _commonest_type(tensors),
        "fresh": loaded.fresh,
        # The two folders may be moved together.
        "beside": os.path.relpath(folder, model.resolve().parent),
    }
    if image and not is_timm:
        source["image_processor"] = resized_processor(name, image[1:])
    return json.dumps(source)


def _download_companions(name: str) -> None:
    """Brings the tokenizer and other small files into the model's folder."""
    import transformers

    for kind in "generation", "preprocessor", "processor", "video_preprocessor":
        find_file(name, f"{kind}_config.json")
    find_file(name, "chat_template.json")
    # An image model has no tokenizer.
    with contextlib.suppress(OSError, ValueError, KeyError, TypeError):
        transformers.AutoTokenizer.from_pretrained(
            name, trust_remote_code=False
        )


def _commonest_type(tensors: dict[str, StoredTensor]) -> str:
    floats = [
        t.dtype
        for t in tensors.values()
        if t.dtype in ("F32", "BF16", "F16")
        and len(t.shape) > 1
        and not t.encoding
        and not t.key.endswith("_scale_inv")
    ]
    return max(sorted(set(floats)), key=floats.count, default="F32")


def _timm_config(original: Any, module: Any, image: Sequence[int]) -> Any:
    config = copy.deepcopy(original) | {"num_classes": module.num_classes}
    # Older files have no such section.
    settings = config.get("pretrained_cfg", config)
    if original.get("num_classes") != module.num_classes:
        config.pop("label_names", None)
        config.pop("label_descriptions", None)
        settings["num_classes"] = module.num_classes
    if list(image) != list(module.pretrained_cfg["input_size"]):
        settings["input_size"] = list(image)
        # These belong to the former size, and timm's scripts would prefer them.
        for key in "test_input_size", "test_crop_pct", "pool_size":
            settings.pop(key, None)
    return config


def _transformers_config(original: Any, module: Any) -> Any:
    """The module's configuration, without what only tracing has changed."""
    config = copy.deepcopy(module.config)
    config.architectures = [type(module).__name__]
    saved = json.loads(config.to_json_string())
    _drop_types(saved)
    _restore_caching(saved, original)
    return saved


def _restore_caching(saved: Any, original: Any) -> None:
    saved.pop("use_cache", None)
    if "use_cache" in original:
        saved["use_cache"] = original["use_cache"]
    for key, part in saved.items():
        if isinstance(part, dict) and "use_cache" in part:
            _restore_caching(part, original.get(key) or {})


def _drop_types(config: Any) -> None:
    if isinstance(config, dict):
        config.pop("dtype", None)
        for value in config.values():
            _drop_types(value)
