# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The error that the package raises for input it cannot use."""


class InputError(ValueError):
    """A model or file cannot be used; the message says why and what to try."""


class RehearsalError(InputError):
    """The compiled step differs from PyTorch's, as several lines explain."""


class LossyExportError(InputError):
    """The graph would differ from the step in these `faults`."""

    def __init__(
        self, faults: list[str], way_out: str = "strict=False"
    ) -> None:
        super().__init__(
            "the graph would not be the step:"
            + "".join(f"\n- {each}" for each in faults)
            + f"\nPass {way_out} if that does not matter."
        )
        self.faults = faults


class NotPackable(InputError):
    """The model or its task cannot take packed rows."""


def summary(error: BaseException) -> str:
    """The first line of a library's error, which may run to pages."""
    return str(error).strip().partition("\n")[0] or type(error).__name__
