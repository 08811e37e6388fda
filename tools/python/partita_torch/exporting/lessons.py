# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Keeps what one trace of a step finds out for the next."""

import dataclasses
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
    # If this is set, it tells why no custom backward can be exported.
    backward_failure: str = ""
    must_retrace: bool = False

    def retrace(self) -> NoReturn:
        self.must_retrace = True
        raise RetraceError
