# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Gives every image of a vision-language model the same shape and tokens.

The model's own processor prepares the images. Data keeps their pixels in 8 bits,
and the graph normalises them.
"""

import contextlib
from collections.abc import Iterator, Sequence
from typing import Any

import numpy as np
import torch
import transformers
from PIL import Image

from ..errors import InputError, summary

# These settings would make the number of tokens depend on the image.
_TILINGS = "do_image_splitting", "do_pan_and_scan", "crop_to_patches"
_TOKEN_TYPES = "token_type_ids", "mm_token_type_ids"
_USUAL_SIDE = 448


class Vision:
    def __init__(
        self, name: str, config: Any, count: int, side: int | None
    ) -> None:
        """A row has `count` images. `side` is for models that take any size."""
        self.name, self.count = name, count
        self.token: Any = getattr(config, "image_token_id", None)
        try:
            if self.token is None or config.is_encoder_decoder:
                raise ValueError("it is no decoder with a token for images")
            self.processor = transformers.AutoProcessor.from_pretrained(
                name, trust_remote_code=False
            )
            self._options = {
                x: False
                for x in _TILINGS
                if hasattr(self.processor.image_processor, x)
            }
            self.side: int | None = None
            if (
                self._probe((300, 500))["pixel_values"].shape
                != self._probe((900, 300))["pixel_values"].shape
            ):
                self.side = side or _USUAL_SIDE
            black, white = (
                self._probe((64, 64), colour) for colour in ("black", "white")
            )
        except (
            ValueError,
            OSError,
            AttributeError,
            LookupError,
            TypeError,
        ) as error:
            raise InputError(
                f"'{name}' cannot be trained on images: {summary(error)}; name a model such as "
                "SmolVLM, Gemma 3, LLaVA or Qwen-VL, with its processor's files"
            ) from error
        if side and not self.side:
            raise InputError(
                f"the processor of '{name}' fixes the size of images; drop --image-size"
            )
        # These tokens stand for one image, with what frames it and a full stop.
        self.tokens: list[int] = black["input_ids"][0].tolist()
        self._black = black["pixel_values"].squeeze().numpy()
        self._range = white["pixel_values"].squeeze().numpy() - self._black
        self.shape = count, *self._black.shape

    def process(self, text: str, images: Sequence[Image.Image]) -> Any:
        if self.side:
            images = [
                x.resize((self.side, self.side), Image.Resampling.BICUBIC)
                for x in images
            ]
        return self.processor(
            text=[text],
            images=[list(images)],
            add_special_tokens=False,
            return_tensors="pt",
            **self._options,
        )

    def in_8_bits(self, pixel_values: torch.Tensor) -> np.ndarray:
        shades = (
            pixel_values.numpy().reshape(-1, *self._black.shape) - self._black
        ) / np.where(self._range, self._range, 1)
        return np.asarray((255 * shades).round().clip(0, 255), np.uint8)

    def _probe(
        self, size: tuple[int, int], colour: str = "black", count: int = 1
    ) -> Any:
        return self.process(
            f"{self.processor.image_token}." * count,
            [Image.new("RGB", size, colour)] * count,
        )

    def example(self, length: int) -> dict[str, torch.Tensor]:
        """Returns one sample. The compiler extends its graph to any batch."""
        tokens = self.tokens * self.count
        if len(tokens) >= length:
            raise InputError(
                f"{self.count} image(s) take {len(tokens)} tokens, but --sequence-length is {length}; "
                "raise it, or lower --max-images"
            )
        ids = torch.tensor([tokens + tokens[-1:] * (length - len(tokens))])
        return dict(
            input_ids=ids,
            attention_mask=torch.ones_like(ids),
            images=torch.full((1, *self.shape), 0.2),
        )

    @contextlib.contextmanager
    def taking_images(self, module: Any, trains_tower: bool) -> Iterator[str]:
        """Lets `module` take the inputs of `example`, and yields its tower's name."""
        tower = module.get_encoder(modality="image")
        prefix = next(name for name, x in module.named_modules() if x is tower)
        if not prefix:
            raise InputError(
                f"{type(module).__name__} has no vision tower; drop --task"
            )
        probe = self._probe((64, 64), count=self.count)
        shape, types = (
            probe.pop("pixel_values").shape,
            probe.keys() & _TOKEN_TYPES,
        )
        # Grids and sizes are the same for all samples, and no pixel is padding.
        fixed = {
            key: x.tolist()
            for key, x in probe.items()
            if key not in ("input_ids", *types)
            and not (key.endswith("mask") and x.all())
        }
        scale, shift = (
            _without_repeats(x).tolist() for x in (self._range, self._black)
        )
        plain, token = module.forward, self.token

        def forward(input_ids: Any, attention_mask: Any, images: Any) -> Any:
            pixels = images * torch.tensor(scale) + torch.tensor(shift)
            return plain(
                input_ids=input_ids,
                attention_mask=attention_mask,
                pixel_values=pixels.view(shape),
                **{key: (input_ids == token).long() for key in types},
                **{key: torch.tensor(x) for key, x in fixed.items()},
            )

        with contextlib.ExitStack() as undo:
            for each in tower.parameters():
                undo.callback(each.requires_grad_, each.requires_grad)
            tower.requires_grad_(trains_tower)
            module.forward = forward
            undo.callback(delattr, module, "forward")
            yield prefix


def _without_repeats(array: np.ndarray) -> np.ndarray:
    for axis in range(array.ndim):
        if (array == (first := array.take([0], axis))).all():
            array = first
    return array
