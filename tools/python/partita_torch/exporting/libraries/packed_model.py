# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Makes a transformers model keep apart the samples that share a row.

transformers builds all attention masks through one table of functions. While
the model runs, these are replaced by one that compares each key's position with
two bounds per query. The compiler recognizes that form and builds no matrix.
Recurrences and causal convolutions start anew at each sample.
"""

import contextlib
import inspect
import itertools
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import torch
from transformers.masking_utils import ALL_MASK_ATTENTION_FUNCTIONS

from ...errors import InputError, NotPackable, summary
from .recurrences import fused_recurrences, has_replacements, restarting_at
from .stand_ins import one_block_of_each_kind, run_with_stand_ins

_MASKED_TYPES = {"full_attention", "sliding_attention", "chunked_attention"}
_RECURRENT_TYPES = {"linear_attention", "conv", "hybrid", "hybrid_sliding"}
_LAYER_TYPES = _MASKED_TYPES | _RECURRENT_TYPES | {"mlp", "moe"}
_IMPLEMENTATIONS = ("sdpa", "eager")
# The middle one of samples of these lengths is compared with itself alone.
_PROBE = (3, 4, 2)
_TOLERANCE = 1e-3


class _Window(NamedTuple):
    """How many keys before and after its own a query may see."""

    back: int
    ahead: int


@contextlib.contextmanager
def packed(
    module: Any, batch: int, length: int
) -> Iterator[dict[str, torch.Tensor]]:
    """Lets `module` take packed rows, and yields an example of its inputs.

    Raises:
        NotPackable: A sample's result would depend on what else is in its row.
    """
    with fused_recurrences(module), contextlib.ExitStack() as undo:
        if obstacle := _obstacle(module, length):
            raise _refusal(module, obstacle)
        forward = _PackedForward(module, length)
        tokens = _probe_tokens(module, length)
        with _probing(module), contextlib.ExitStack() as shortcuts:
            alone = _run_alone(module, tokens[1], shortcuts)
            module.forward = forward.forward
            undo.callback(delattr, module, "forward")
            if _is_recurrent(module):
                inside = _run_isolated(module, tokens)
            else:
                inside = _run_middle(module, tokens)
        if not forward.windows and not _is_recurrent(module):
            raise _refusal(module, "it builds its attention masks by itself")
        if not (inside - alone).norm() <= _TOLERANCE * alone.norm():
            raise _refusal(
                module,
                "a sample gives other results in a packed row than alone, so "
                "some layer mixes or counts positions outside of attention",
            )
        row = _row_of([torch.ones(length, dtype=torch.int64)])
        yield {name: value.repeat(batch, 1) for name, value in row.items()}


def _refusal(module: Any, reason: str) -> NotPackable:
    return NotPackable(
        f"--pack-samples cannot keep samples apart in {type(module).__name__}: "
        f"{reason}; drop the flag from export and tokenize"
    )


def _layer_types(module: Any) -> set[str]:
    config = module.config.get_text_config()
    return set(getattr(config, "layer_types", None) or ())


def _is_recurrent(module: Any) -> bool:
    return bool(_layer_types(module) & _RECURRENT_TYPES) or any(
        map(has_replacements, module.modules())
    )


def _takes_positions(module: Any) -> bool:
    return "position_ids" in inspect.signature(module.forward).parameters


def _obstacle(module: Any, length: int) -> str | None:
    """Names the part of the model that a mask does not reach, if it has one."""
    for name, layer in module.named_modules():
        # The towers for images and sound are not run on text.
        if any(word in name for word in ("audio", "vision", "visual")):
            continue
        for child in layer.children():
            slides = (
                isinstance(child, torch.nn.Conv1d)
                and child.kernel_size[0] > 1
                and not (child.dilation == (1,) and has_replacements(layer))
            )
            if slides or isinstance(child, torch.nn.RNNBase):
                return (
                    f"its layer '{name}' ({type(layer).__name__}) has a "
                    f"{type(child).__name__} that runs along the row"
                )
    config = module.config.get_text_config()
    if unknown := _layer_types(module) - _LAYER_TYPES:
        return f"it has layers of the type {min(unknown)}"
    if "chunked_attention" in _layer_types(module):
        if (chunk := config.attention_chunk_size) < length:
            return f"it attends in chunks of {chunk} tokens, less than a row"
    # The token that is scaled first may be the row's last, which has no label.
    if getattr(config, "attn_temperature_tuning", False):
        if (step := config.floor_scale) < length:
            return f"it scales its queries anew every {step} tokens of the row"
    if getattr(config, "alibi", False):
        return "its ALiBi counts positions from the start of the row"
    if not _takes_positions(module) and not _is_recurrent(module):
        return "it takes no position_ids, so positions cannot start again"
    return None


class _PackedForward:
    """The module's forward function with the inputs of packed rows."""

    def __init__(self, module: Any, length: int) -> None:
        self._module, self._plain, self._length = module, module.forward, length
        self._takes_positions = _takes_positions(module)
        # A trace has no values to measure windows with, so they are kept from
        # the first run, in the order in which the model asks for its masks.
        self.windows: list[_Window] = []
        # RoBERTa and its like count positions from behind their pad token.
        self._first_position = next(
            (
                each.padding_idx + 1
                for each in module.modules()
                if hasattr(each, "create_position_ids_from_input_ids")
                and hasattr(each, "position_embeddings")
            ),
            0,
        )

    def forward(
        self,
        input_ids: torch.Tensor,
        position_ids: torch.Tensor,
        sample_lengths: torch.Tensor,
    ) -> Any:
        calls = itertools.count()

        def mask(
            mask_function: Callable[..., Any], config: Any, **options: Any
        ) -> torch.Tensor:
            call = next(calls)
            if call == len(self.windows):
                self.windows.append(self._measure(mask_function, options))
            shown = _shown(self.windows[call], position_ids, sample_lengths)
            if config._attn_implementation == "sdpa":
                return shown
            # Every query sees itself, so no finite fill is needed against NaN.
            zero = torch.zeros((), dtype=options["dtype"])
            return torch.where(shown, zero, -torch.inf)

        if self._first_position:
            counted = position_ids + self._first_position
        else:
            counted = position_ids
        positions = {"position_ids": counted} if self._takes_positions else {}
        # Without attention, only this keeps the lengths in use; see _shown.
        if not self.windows:
            position_ids = position_ids.minimum(sample_lengths)
        with _masks_built_by(mask), restarting_at(position_ids):
            # Without a padding mask, transformers would add a dense mask of
            # its own for the samples.
            return self._plain(
                input_ids=input_ids,
                attention_mask=torch.ones_like(input_ids),
                **positions,
            )

    def _measure(
        self, mask_function: Callable[..., Any], options: dict[str, Any]
    ) -> _Window:
        """Finds the window that the model's own mask moves along a row."""
        if options.get("use_vmap"):
            raise _refusal(self._module, "its mask depends on the tokens")
        key = torch.arange(self._length)
        query = torch.linspace(0, self._length - 1, 101).round().long()[:, None]
        zero = torch.zeros((), dtype=torch.int64)
        shown = mask_function(zero, zero, query, key).expand(
            len(query), len(key)
        )
        window = _Window(int(shown[-1].sum()) - 1, int(shown[0].sum()) - 1)
        band = (key >= query - window.back) & (key <= query + window.ahead)
        if min(window) < 0 or not torch.equal(shown, band):
            raise _refusal(
                self._module, "its mask depends on the position in the row"
            )
        return window


def _shown(
    window: _Window, positions: torch.Tensor, lengths: torch.Tensor
) -> torch.Tensor:
    """Returns which keys each query sees, as [batch, 1, queries, keys]."""
    places = torch.arange(positions.shape[1])
    key, query = places[None, None, None, :], places[None, None, :, None]
    before = positions[:, None, :, None]
    after = lengths[:, None, :, None] - 1 - before
    # The compiler makes attributes of the window only if it stands alone. The
    # lengths stay in use, since a program knows packed data by that input.
    band = (key >= query - window.back) & (key <= query + window.ahead)
    shown = key >= query - before.clamp(min=0)
    return shown & (key <= query + after.clamp(min=0)) & band


@contextlib.contextmanager
def _masks_built_by(function: Callable[..., torch.Tensor]) -> Iterator[None]:
    with contextlib.ExitStack() as undo:
        for name in _IMPLEMENTATIONS:
            ALL_MASK_ATTENTION_FUNCTIONS[name] = function
            undo.callback(ALL_MASK_ATTENTION_FUNCTIONS.__delitem__, name)
        yield


def _probe_tokens(module: Any, length: int) -> list[torch.Tensor]:
    """Returns three samples that fit into a row; the last may be empty."""
    config = module.config.get_text_config()
    special = [
        getattr(config, f"{name}_token_id", None) for name in ("pad", "mask")
    ]
    ordinary = (t for t in range(config.vocab_size) if t not in special)
    tokens = itertools.islice(itertools.cycle(ordinary), sum(_PROBE))
    sizes = _PROBE
    if length < sum(sizes):
        sizes = (int(length > 1), 1, int(length > 2))
    return list(torch.tensor([*tokens])[: sum(sizes)].split(sizes))


def _row_of(samples: list[torch.Tensor]) -> dict[str, torch.Tensor]:
    """Returns the inputs for one row that holds these samples."""
    columns = {
        "input_ids": samples,
        "position_ids": [torch.arange(len(each)) for each in samples],
        "sample_lengths": [torch.full_like(x, len(x)) for x in samples],
    }
    return {name: torch.cat(parts)[None] for name, parts in columns.items()}


def _run_alone(
    module: Any, sample: torch.Tensor, shortcuts: contextlib.ExitStack
) -> torch.Tensor:
    """A model without weights is only planned, so it may skip repeated blocks."""
    inputs = {"input_ids": sample[None]}
    if module.get_input_embeddings().weight.is_meta:
        shortcuts.enter_context(one_block_of_each_kind(module))
        # A block may need what a skipped one shares with it, as in Gemma 4.
        with contextlib.suppress(Exception):
            return run_with_stand_ins(module, inputs)
        shortcuts.close()
    return run_with_stand_ins(module, inputs)


def _run_middle(module: Any, samples: list[torch.Tensor]) -> torch.Tensor:
    """Returns the features of the second sample in a row of all."""
    features = run_with_stand_ins(module, _row_of(samples))
    return features.narrow(1, len(samples[0]), len(samples[1]))


def _run_isolated(module: Any, samples: list[torch.Tensor]) -> torch.Tensor:
    """As _run_middle, but refuses any dependence on the other samples.

    A state that decays quickly would leak less than any tolerance, whereas the
    gradient across a boundary must be exactly zero.
    """
    embedded = []

    def track(_table: object, _args: object, rows: Any) -> Any:
        embedded.append(rows.detach().requires_grad_())
        return embedded[-1].clone()

    table = module.get_input_embeddings()
    with torch.enable_grad(), table.register_forward_hook(track):
        features = _run_middle(module, samples)
        (gradient,) = torch.autograd.grad(features.sin().sum(), embedded[0])
    before, _, after = gradient.split([len(each) for each in samples], 1)
    if before.any() or after.any():
        raise _refusal(
            module,
            "a layer carries a state from one sample to the next, and only the "
            "gated delta rule, Mamba 2's scan and short causal convolutions "
            "can be reset",
        )
    return features.detach()


@contextlib.contextmanager
def _probing(module: Any) -> Iterator[None]:
    try:
        with torch.no_grad():
            yield
    except InputError:
        raise
    except Exception as error:
        reason = f"it fails on an example: {summary(error)}"
        raise _refusal(module, reason) from error
