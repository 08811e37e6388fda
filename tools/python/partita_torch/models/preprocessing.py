# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""States an image model's own preprocessing as the options of a program."""

import math
from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np

# Pillow's numbers of its filters.
_FILTERS = ("nearest", "lanczos", "bilinear", "bicubic", "box", "hamming")
# From this size on, ConvNeXt's image processor resizes without cropping.
_UNCROPPED_SIZE = 384
# LeViT's resizes to so much more than it says.
_LEVIT_MARGIN = 256 / 224


class _Steps(NamedTuple):
    resize: list[int]  # The shorter side, or height and width, or nothing.
    interpolation: str
    mean: Sequence[float]  # Of pixels from 0 to 1.
    deviation: Sequence[float]
    is_bgr: bool = False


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
    if steps.is_bgr:
        words.append("--bgr")
    return " ".join(words)


def resized_processor(name: str, size: Sequence[int]) -> dict[str, Any]:
    """The settings that make the image processor give images of `size`."""
    try:
        settings = _load_processor(name).to_dict()
    except (OSError, ValueError):
        return {}
    sizes = {
        key: {side: x for side, x in dict(settings[key]).items() if x}
        for key in ("size", "crop_size")
        if settings.get(key)
    }
    is_cropped = settings.get("do_center_crop") and "crop_size" in sizes
    crops_last = is_cropped and not _is_of(settings, "Perceiver")
    last = sizes.get("crop_size" if crops_last else "size", {})
    height = last.get("height") or last.get("shortest_edge")
    if not height or [height, last.get("width", height)] == list(size):
        return {}
    factors = {"width": size[1] / last.get("width", height)}
    changes: dict[str, Any] = {
        key: {
            side: round(x * factors.get(side, size[0] / height))
            for side, x in sides.items()
        }
        for key, sides in sizes.items()
    }
    if edge := settings.get("resize_short"):
        changes["resize_short"] = round(edge * max(size) / height)
    return changes


def _is_of(settings: dict[str, Any], model: str) -> bool:
    return str(settings.get("image_processor_type")).startswith(model)


def _load_processor(name: str) -> Any:
    import transformers

    return transformers.AutoImageProcessor.from_pretrained(
        name, trust_remote_code=False
    )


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
        processor = _load_processor(name)
    except (OSError, ValueError):
        return None
    settings = processor.to_dict()
    mean, deviation = [0.0], [1.0]
    if settings.get("do_normalize"):
        mean, deviation = (
            list(each) if isinstance(each, Sequence) else [each]
            for each in (settings["image_mean"], settings["image_std"])
        )
    factor = 255 * (
        settings["rescale_factor"] if settings.get("do_rescale") else 1
    )
    stated = _Steps(
        _resized(settings, size) if settings.get("do_resize") else [],
        _FILTERS[int(settings.get("resample", 2))],
        [each / factor for each in mean],
        [each / factor for each in deviation],
    )
    return _as_measured(stated, processor) if len(mean) in (1, 3) else stated


def _as_measured(stated: _Steps, processor: Any) -> _Steps:
    """Corrects the colours by what the processor makes of plain pictures.

    The settings do not tell it all. Some classes ignore theirs, centre the
    pixels, divide by the deviation twice, or always reverse the colours.
    """
    from PIL import Image

    def centre_of(colour: str) -> Any:
        picture = Image.new("RGB", (64, 64), colour)
        (pixels,) = processor(picture, return_tensors="np")["pixel_values"]
        return pixels[:, pixels.shape[1] // 2, pixels.shape[2] // 2]

    try:
        black, white, red = map(centre_of, ("black", "white", "red"))
    except (LookupError, RuntimeError, ValueError):
        # This processor takes no colours, or gives no planes of pixels.
        return stated
    is_bgr = bool(np.abs(red - black).argmax() == 2)
    order = slice(None, None, -1 if is_bgr else 1)
    deviation = 1 / (white - black).astype(float)[order]
    mean = 0 - black[order] * deviation
    # The stated numbers have more digits than a measurement in float32.
    if np.allclose(mean, stated.mean) and np.allclose(
        deviation, stated.deviation
    ):
        return stated._replace(is_bgr=is_bgr)
    # One number serves all colours, and grey pictures too.
    count = 1 if np.ptp(mean) == 0 == np.ptp(deviation) else len(mean)
    return stated._replace(
        mean=[float(f"{each:.6g}") for each in mean[:count]],
        deviation=[float(f"{each:.6g}") for each in deviation[:count]],
        is_bgr=is_bgr,
    )


def _resized(settings: dict[str, Any], size: Sequence[int]) -> list[int]:
    """The size before the centre crop, in proportion to the model's input."""
    own = dict(settings.get("size") or {})
    crop = dict(settings.get("crop_size") or {})
    edge = settings.get("resize_short") or own.get("shortest_edge")
    if edge and _is_of(settings, "Levit"):
        edge = int(edge * _LEVIT_MARGIN)
    if settings.get("crop_pct"):
        if edge and edge >= _UNCROPPED_SIZE and not crop:
            return list(size)
        sides = [int(side / settings["crop_pct"]) for side in size]
        return [max(sides)] if edge or own["height"] == own["width"] else sides
    if not (settings.get("do_center_crop") and crop):
        return [max(size)] if edge else list(size)
    if _is_of(settings, "Perceiver"):
        # It crops a share of the shorter side, and resizes after that.
        return [round(crop["height"] * max(size) / own["height"])]
    if edge:
        return [round(edge * max(size) / crop["height"])]
    return [
        round(own[key] * side / crop[key])
        for key, side in zip(("height", "width"), size, strict=True)
    ]
