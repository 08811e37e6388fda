# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Tiny models with the layers of current families, one of each kind."""

import torch
import transformers
from harness import VOCABULARY_SIZE, save_tokenizer, tiny_config

HEADS = dict(num_attention_heads=4, head_dim=8)
SLIDING = dict(
    HEADS, layer_types=["sliding_attention", "full_attention"], sliding_window=5
)
HYBRID = dict(layer_types=["linear_attention", "full_attention"])
DELTA = dict(
    HYBRID,
    num_attention_heads=4,
    head_dim=32,
    linear_num_key_heads=2,
    linear_num_value_heads=4,
    linear_key_head_dim=8,
    linear_value_head_dim=6,
)
MAMBA = dict(
    mamba_n_heads=4, mamba_d_head=8, mamba_d_state=6, mamba_chunk_size=16
)
ROUTED = dict(num_experts_per_tok=2, moe_intermediate_size=8)
LATENT = dict(
    ROUTED,
    n_routed_experts=4,
    kv_lora_rank=8,
    q_lora_rank=8,
    qk_nope_head_dim=8,
    qk_rope_head_dim=8,
    v_head_dim=8,
)
TEXT = {
    "qwen3": HEADS,
    "qwen3_5_text": DELTA,
    "qwen3_next": dict(
        DELTA | ROUTED, num_experts=4, shared_expert_intermediate_size=8
    ),
    "olmo_hybrid": DELTA,
    "gemma3_text": SLIDING,
    "gemma4_text": dict(
        SLIDING,
        global_head_dim=16,
        vocab_size_per_layer_input=VOCABULARY_SIZE,
        hidden_size_per_layer_input=4,
        final_logit_softcapping=3.0,
    ),
    "gpt_oss": dict(SLIDING, num_local_experts=4, num_experts_per_tok=2),
    "glm4_moe_lite": LATENT,
    "deepseek_v2": dict(LATENT, first_k_dense_replace=1),
    "llama4_text": dict(
        HEADS,
        num_local_experts=4,
        intermediate_size_mlp=12,
        no_rope_layers=[1, 0],
    ),
    "lfm2": dict(full_attn_idxs=[1], block_multiple_of=8, conv_bias=True),
    "granitemoehybrid": dict(
        HYBRID | MAMBA,
        num_local_experts=0,
        num_experts_per_tok=0,
        shared_intermediate_size=24,
        logits_scaling=2.0,
    ),
    "bamba": dict(MAMBA, attn_layer_indices=[1], mamba_n_groups=2),
    "falcon_h1": dict(MAMBA, mamba_d_ssm=32),
    "nemotron_h": dict(
        HEADS,
        num_hidden_layers=3,
        layers_block_type=["linear_attention", "full_attention", "mlp"],
        mamba_num_heads=4,
        mamba_head_dim=8,
        ssm_state_size=6,
        n_groups=2,
    ),
    "mamba2": dict(num_heads=4, head_dim=8, state_size=6, n_groups=2),
}
TOWER = dict(
    hidden_size=16,
    intermediate_size=16,
    num_hidden_layers=1,
    num_attention_heads=2,
    patch_size=4,
)
QWEN_TOWER = dict(TOWER, depth=1, num_heads=2, out_hidden_size=16)
# These are the text model and the tower of each vision-language model.
WITH_VISION = {
    "gemma3": ("gemma3_text", TOWER),
    "gemma4": ("gemma4_text", TOWER),
    "qwen3_5": ("qwen3_5_text", QWEN_TOWER),
    "qwen3_vl": ("qwen3_vl_text", QWEN_TOWER),
    "mistral3": ("mistral", TOWER),
    "llama4": (
        "llama4_text",
        dict(TOWER, projector_input_dim=16, projector_output_dim=16),
    ),
}


def text_config(kind):
    return tiny_config(
        kind, **dict(num_hidden_layers=2) | TEXT.get(kind, HEADS)
    )


def build_family(kind):
    if kind in WITH_VISION:
        text, tower = WITH_VISION[kind]
        config = transformers.AutoConfig.for_model(
            kind,
            text_config=text_config(text).to_dict(),
            vision_config={**tower},
        )
        model = transformers.AutoModelForImageTextToText.from_config(config)
    else:
        model = transformers.AutoModelForCausalLM.from_config(text_config(kind))
    with torch.no_grad():
        for name, weight in model.named_parameters():
            # A state that lasts would show in the next sample.
            if name.endswith("A_log"):
                weight.uniform_(-4, -1)
            elif name.endswith("bias"):
                weight.normal_(std=0.3)
    return model.eval()


def save_family(kind):
    model = build_family(kind)
    model.save_pretrained("hub")
    save_tokenizer()
    return model
