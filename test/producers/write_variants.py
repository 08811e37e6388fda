# ===- write_variants - files after the tools that optimise them -----------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Adds model.VARIANT.onnx to each given folder of a model."""

import json
import sys
from pathlib import Path

import onnxruntime
import onnxslim

LEVELS = {
    "basic": onnxruntime.GraphOptimizationLevel.ORT_ENABLE_BASIC,
    "extended": onnxruntime.GraphOptimizationLevel.ORT_ENABLE_EXTENDED,
}


def write_variants(folder):
    plain = str(folder / "model.onnx")
    onnxslim.slim(plain, str(folder / "model.slim.onnx"))
    for name, level in LEVELS.items():
        options = onnxruntime.SessionOptions()
        options.intra_op_num_threads = 1
        options.graph_optimization_level = level
        options.optimized_model_filepath = str(folder / f"model.{name}.onnx")
        onnxruntime.InferenceSession(plain, options)
    reference = json.loads((folder / "reference.json").read_text())
    if "fusion" in reference:
        # This imports PyTorch, which takes longer than all the rest.
        from onnxruntime.transformers.optimizer import optimize_model

        fused = optimize_model(plain, **reference["fusion"])
        fused.save_model_to_file(str(folder / "model.fused.onnx"))


if __name__ == "__main__":
    for argument in sys.argv[1:]:
        write_variants(Path(argument))
