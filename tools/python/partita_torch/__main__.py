# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""python -m partita_torch, the same as the partita-torch command."""

import sys

from .cli import main

sys.exit(main())
