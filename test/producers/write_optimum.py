# ===- write_optimum - models of Transformers, through Optimum -------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Writes tiny transformers with Optimum, and trains them without dropout."""

import copy
import sys

# These would be imported if found, and build/python has too new versions.
sys.modules.update(dict.fromkeys(["diffusers", "kernels", "peft", "timm"]))

import numpy as np
import torch
import transformers
from optimum.exporters.onnx import onnx_export_from_model
from produced_model import (
    BATCH,
    STEPS,
    as_if_trained,
    classes,
    normal,
    record,
    write_models,
)

# With as many heads as samples, a confusion of both fits all shapes.
HEADS, WIDTH, LENGTH, WORDS = BATCH, 32, 6, 50
SIZES = dict(hidden_size=WIDTH, num_attention_heads=HEADS, num_hidden_layers=2)
TEXT = dict(vocab_size=WORDS, max_position_embeddings=24, **SIZES)
ONE_SAMPLE = dict(no_dynamic_axes=True, batch_size=1)
# At the usual rate, the loss of Llama swings, which magnifies rounding errors.
RATE = 0.01


def build(kind, **config):
    torch.manual_seed(0)
    model = kind(kind.config_class(**config)).eval()
    for weight in model.parameters():
        weight.data = torch.from_numpy(as_if_trained(weight.data))
    return model


def write(folder, model, task, data, flags, family, **options):
    """`family` is the model's type for onnxruntime's transformer optimizer."""
    # The export patches the model and its configuration.
    onnx_export_from_model(
        copy.deepcopy(model), folder, task=task, do_validation=False, **options
    )
    tensors = {name: torch.from_numpy(array) for name, array in data.items()}
    optimizer, losses = torch.optim.SGD(model.parameters(), RATE), []
    for _ in range(STEPS):
        optimizer.zero_grad()
        loss = model(**tensors).loss
        loss.backward()
        optimizer.step()
        losses.append(loss.item())
    fusion = dict(model_type=family, num_heads=HEADS, hidden_size=WIDTH)
    record(
        folder,
        data,
        losses,
        model.num_parameters(),
        flags,
        rate=RATE,
        fusion=fusion,
    )


def padded_text():
    mask = np.ones((BATCH, LENGTH), np.int64)
    mask[1, -2:] = mask[2, -1:] = 0
    tokens = np.random.randint(1, WORDS, mask.shape)
    return dict(input_ids=tokens * mask, attention_mask=mask)


def write_bert(folder, flags, attention="sdpa", **options):
    model = build(
        transformers.BertForSequenceClassification,
        intermediate_size=48,
        num_labels=3,
        attn_implementation=attention,
        **TEXT,
    )
    data = padded_text() | dict(
        token_type_ids=classes(2, BATCH, LENGTH), labels=classes(3, BATCH)
    )
    flags = f"cross_entropy {flags}"
    write(folder, model, "text-classification", data, flags, "bert", **options)


def bert(folder):
    write_bert(folder, f"--dim sequence_length={LENGTH}")


def bert_eager(folder):
    """This is the form of older files, whose attention onnxruntime fuses."""
    write_bert(folder, f"--dim sequence_length={LENGTH}", "eager")


def bert_batch_1(folder):
    write_bert(folder, "", sequence_length=LENGTH, **ONE_SAMPLE)


def write_decoder(folder, model):
    data = padded_text()
    data["position_ids"] = np.tile(np.arange(LENGTH), (BATCH, 1))
    data["labels"] = np.where(data["attention_mask"], data["input_ids"], -100)
    flags = (
        f"causal_lm --dim sequence_length={LENGTH} "
        f"--dim past_sequence_length=0 --dim attention_mask[1]={LENGTH}"
    )
    write(folder, model, "text-generation-with-past", data, flags, "gpt2")


def llama(folder):
    sizes = dict(intermediate_size=48, num_key_value_heads=2, **TEXT)
    write_decoder(folder, build(transformers.LlamaForCausalLM, **sizes))


def gpt2(folder):
    write_decoder(folder, build(transformers.GPT2LMHeadModel, **TEXT))


def write_vit(folder, flags, **options):
    model = build(
        transformers.ViTForImageClassification,
        intermediate_size=48,
        image_size=8,
        patch_size=4,
        num_labels=3,
        **SIZES,
    )
    data = dict(pixel_values=normal(BATCH, 3, 8, 8), labels=classes(3, BATCH))
    flags = f"cross_entropy {flags}"
    write(folder, model, "image-classification", data, flags, "vit", **options)


def vit(folder):
    write_vit(folder, f"--shape pixel_values={BATCH}x3x8x8")


def vit_batch_1(folder):
    write_vit(folder, "", **ONE_SAMPLE)


if __name__ == "__main__":
    write_models(bert, bert_eager, bert_batch_1, llama, gpt2, vit, vit_batch_1)
