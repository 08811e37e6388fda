# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Keeps what one trace of a step finds out for the next."""

import collections
import dataclasses
import re
from collections.abc import Iterable
from typing import Any, NoReturn


class RetraceError(Exception):
    """Ends a trace that has to begin anew."""


@dataclasses.dataclass
class Lessons:
    # These are the names of the tensors that the step writes.
    written: set[str] = dataclasses.field(default_factory=set)
    # The step leaves these parameters with another `requires_grad`.
    requires_grad: dict[str, bool] = dataclasses.field(default_factory=dict)
    # Code with these globals calls int() on a written tensor.
    int_scopes: list[dict[str, Any]] = dataclasses.field(default_factory=list)
    calls_autograd: bool = False
    # Some batch norm reaches no result, and would be dropped as dead code.
    keeps_norms: bool = False
    # If this is set, it tells why no custom backward can be exported.
    backward_failure: str = ""
    # The calls at these places take their sizes from the example.
    fixed_sites: set[str] = dataclasses.field(default_factory=set)
    # These calls of the last trace have left each unknown size a symbol.
    sites_of_symbols: dict[str, set[str]] = dataclasses.field(
        default_factory=lambda: collections.defaultdict(set)
    )
    # This is the last place at which the trace has branched on a draw.
    steering_draw: str = ""
    keeps_on_low_draws: bool = False
    # Each layer under LayerDrop has the length of its tuple, or 0 for a tensor.
    dropped_layers: dict[Any, int] = dataclasses.field(default_factory=dict)
    # The step means to train these blocks or to fill these lists, and would not.
    # Unlike omissions, they are no fault of the graph, which does not list them.
    lost_work: set[str] = dataclasses.field(default_factory=set)
    # Each pair has a block, and a template that it does not repeat.
    unlike_blocks: set[tuple[str, str]] = dataclasses.field(default_factory=set)
    # Blocks of these structures have effects besides their results.
    unrepeatable: set[object] = dataclasses.field(default_factory=set)
    must_retrace: bool = False

    def fix_sites(self, sites: Iterable[str]) -> None:
        fresh = set(sites) - self.fixed_sites
        self.fixed_sites |= fresh
        self.must_retrace |= bool(fresh)

    def fix_symbols(self, text: str) -> None:
        """Fixes the unknown sizes that `text` names, or else all of them."""
        known = self.sites_of_symbols
        for symbol in known.keys() & re.findall(r"\w+", text) or known:
            self.fix_sites(known[symbol])

    def retrace(self) -> NoReturn:
        self.must_retrace = True
        raise RetraceError
