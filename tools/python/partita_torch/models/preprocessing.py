# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""States an image model's own preprocessing as the options of a program."""

import math
from collections.abc import Sequence
from typing import Any, NamedTuple

# Pillow's numbers of its filters.
_FILTERS = ("nearest", "lanczos", "bilinear", "bicubic", "box", "hamming")
# From this size on, ConvNeXt's image processor resizes without cropping.
_UNCROPPED_SIZE = 384


class _Steps(NamedTuple):
    resize: list[int]  # The shorter side, or height and width, or nothing.
    interpolation: str
    mean: Sequence[float]  # Of pixels from 0 to 1.
    deviation: Sequence[float]


def image_options(name: str, module: Any, size: Sequence[int]) -> str:
    """The options for an input of height and width `size`.

    They are empty if the model does not say how it was trained.
    """
    if hasattr(module, "pretrained_cfg"):
        steps: _Steps | None = _timm_steps(module, size)
    else:
        steps = _transformers_steps(name, size)
    if not steps:
        return ""
    interpolation = steps.interpolation
    if interpolation not in ("bilinear", "bicubic"):
        interpolation = "bicubic"
    words = ["--interpolation", interpolation]
    if steps.resize:
        words = ["--resize", "x".join(map(str, steps.resize)), *words]
    if len(steps.mean) in (1, 3):
        lists = (steps.mean, steps.deviation)
        numbers = (",".join(f"{x:.8g}" for x in each) for each in lists)
        words += ["--normalize", "/".join(numbers)]
    return " ".join(words)


def resized_processor(name: str, size: Sequence[int]) -> dict[str, Any]:
    """The settings that make the image processor give images of `size`."""
    try:
        settings = _processor_settings(name)
    except (OSError, ValueError):
        return {}
    sizes = {
        key: {side: x for side, x in dict(settings[key]).items() if x}
        for key in ("size", "crop_size")
        if settings.get(key)
    }
    is_cropped = settings.get("do_center_crop") and "crop_size" in sizes
    last = sizes.get("crop_size" if is_cropped else "size", {})
    height = last.get("height") or last.get("shortest_edge")
    if not height or [height, last.get("width", height)] == list(size):
        return {}
    factors = {"width": size[1] / last.get("width", height)}
    return {
        key: {
            side: round(x * factors.get(side, size[0] / height))
            for side, x in sides.items()
        }
        for key, sides in sizes.items()
    }


def _processor_settings(name: str) -> dict[str, Any]:
    import transformers

    processor = transformers.AutoImageProcessor.from_pretrained(
        name, trust_remote_code=False
    )
    return dict(processor.to_dict())


def _timm_steps(module: Any, size: Sequence[int]) -> _Steps:
    import timm.data

    config = timm.data.resolve_model_data_config(module)
    sides = [math.floor(side / config["crop_pct"]) for side in size]
    resize = sides if config["crop_mode"] == "squash" else [max(sides)]
    return _Steps(
        resize, config["interpolation"], config["mean"], config["std"]
    )


def _transformers_steps(name: str, size: Sequence[int]) -> _Steps | None:
    try:
        settings = _processor_settings(name)
    except (OSError, ValueError):
        return None
    mean, deviation = [0.0], [1.0]
    if settings.get("do_normalize"):
        mean, deviation = (
            list(each) if isinstance(each, Sequence) else [each]
            for each in (settings["image_mean"], settings["image_std"])
        )
    factor = 255 * (
        settings["rescale_factor"] if settings.get("do_rescale") else 1
    )
    # Some processors centre the rescaled pixels, or divide by std twice.
    if settings.get("include_top"):
        deviation = [each * each for each in deviation]
    offset = 1 if settings.get("rescale_offset") else 0
    return _Steps(
        _resized(settings, size) if settings.get("do_resize") else [],
        _FILTERS[int(settings.get("resample", 2))],
        [(each + offset) / factor for each in mean],
        [each / factor for each in deviation],
    )


def _resized(settings: dict[str, Any], size: Sequence[int]) -> list[int]:
    """The size before the centre crop, in proportion to the model's input."""
    own = dict(settings.get("size") or {})
    crop = dict(settings.get("crop_size") or {})
    edge = own.get("shortest_edge")
    if settings.get("crop_pct"):
        if edge and edge >= _UNCROPPED_SIZE and not crop:
            return list(size)
        sides = [int(side / settings["crop_pct"]) for side in size]
        return [max(sides)] if edge or own["height"] == own["width"] else sides
    if not (settings.get("do_center_crop") and crop):
        return [max(size)] if edge else list(size)
    if edge:
        return [round(edge * max(size) / crop["height"])]
    return [
        round(own[key] * side / crop[key])
        for key, side in zip(("height", "width"), size, strict=True)
    ]
