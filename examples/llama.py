# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Writes llama.onnx, with the shapes of Llama 3 8B and without weights."""

import partita_torch
import torch
import transformers

config = transformers.LlamaConfig(
    num_hidden_layers=32,
    hidden_size=4096,
    intermediate_size=14336,
    vocab_size=128256,
    num_attention_heads=32,
    num_key_value_heads=8,
    use_cache=False,
)
with torch.device("meta"):
    model = transformers.LlamaForCausalLM(config)
tokens = torch.ones(2, 2048, dtype=torch.int64)
partita_torch.export(model, {"input_ids": tokens}, "llama.onnx")
