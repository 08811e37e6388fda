# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Runs a module on the stand-in: python3 -m stand_in_gpu -m MODULE ARGUMENT..."""

import os
import runpy
import sys

from . import environment, install

if "libcuda" not in os.environ.get("LD_PRELOAD", ""):
    os.execve(sys.executable, sys.orig_argv, {**os.environ, **environment(".")})
# Children start as they would without the stand-in.
del os.environ["LD_PRELOAD"], sys.argv[:2]
install()
runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
