# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Saves a tiny Llama with a chat template.

usage: tiny_chat_model.py FOLDER [BLOCKS]

With BLOCKS, it has so many and a tied embedding.
"""

import string
import sys

import tokenizers
import torch
import transformers

WORDS = ["<end>", "<user>", "<assistant>", *string.ascii_lowercase]
TEMPLATE = (
    "{% for m in messages %}<{{ m.role }}> {{ m.content }} <end> {% endfor %}"
    "{% if add_generation_prompt %}<assistant> {% endif %}"
)

core = tokenizers.Tokenizer(
    tokenizers.models.WordLevel({word: i for i, word in enumerate(WORDS)}, "a")
)
core.pre_tokenizer = tokenizers.pre_tokenizers.WhitespaceSplit()
transformers.PreTrainedTokenizerFast(
    tokenizer_object=core, eos_token="<end>", chat_template=TEMPLATE
).save_pretrained(sys.argv[1])
config = transformers.LlamaConfig(
    vocab_size=len(WORDS),
    hidden_size=16,
    intermediate_size=32,
    num_hidden_layers=int(sys.argv[2]) if sys.argv[2:] else 1,
    tie_word_embeddings=bool(sys.argv[2:]),
    num_attention_heads=2,
    eos_token_id=0,
    initializer_range=0.3,
)
torch.manual_seed(0)
transformers.LlamaForCausalLM(config).save_pretrained(sys.argv[1])
