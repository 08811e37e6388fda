# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Saves tiny vision-language models with their processors, and draws pictures."""

import numpy as np
import transformers as t
from harness import VOCABULARY_SIZE, save_tokenizer, tiny_config
from PIL import Image

TEMPLATE = (
    "{% for m in messages %}<s>{{ m.role }}:{% for part in m.content %}"
    "{% if part.type == 'image' %}IMAGE{% else %}{{ part.text }}{% endif %}"
    "{% endfor %}</s>{% endfor %}{% if add_generation_prompt %}<s>assistant:{% endif %}"
)
TOWER = dict(
    hidden_size=16,
    intermediate_size=24,
    num_hidden_layers=2,
    num_attention_heads=2,
    image_size=16,
    patch_size=4,
)
SQUARE = dict(height=16, width=16)


def llava(tokenizer):
    images = t.CLIPImageProcessor(size=dict(shortest_edge=16), crop_size=SQUARE)
    processor = t.LlavaProcessor(
        images, tokenizer, 4, "default", num_additional_image_tokens=1
    )
    return (
        processor,
        "<image>",
        dict(text_config=words("llama"), vision_config=dict(TOWER)),
    )


def gemma3(tokenizer):
    processor = t.Gemma3Processor(
        t.Gemma3ImageProcessor(size=SQUARE), tokenizer, image_seq_length=4
    )
    text = words("gemma3_text", head_dim=8, sliding_window=32)
    return (
        processor,
        "<boi>",
        dict(
            text_config=text, vision_config=dict(TOWER), mm_tokens_per_image=4
        ),
    )


def idefics3(tokenizer):
    """SmolVLM has this architecture."""
    images = t.Idefics3ImageProcessor(
        size=dict(longest_edge=32), max_image_size=dict(longest_edge=16)
    )
    processor = t.Idefics3Processor(images, tokenizer, image_seq_len=4)
    return (
        processor,
        "<image>",
        dict(
            text_config=words("llama"),
            vision_config=dict(TOWER),
            pad_token_id=0,
        ),
    )


def qwen2_5_vl(tokenizer):
    images = t.Qwen2VLImageProcessor(patch_size=4, min_pixels=64)
    processor = t.Qwen2_5_VLProcessor(
        images, tokenizer, t.Qwen2VLVideoProcessor()
    )
    rope = dict(rope_type="default", mrope_section=[2, 1, 1], rope_theta=10.0)
    tower = dict(
        depth=2,
        hidden_size=16,
        intermediate_size=24,
        num_heads=2,
        patch_size=4,
        window_size=16,
        out_hidden_size=16,
        fullatt_block_indexes=[1],
    )
    return (
        processor,
        "<boi><image><eoi>",
        dict(
            text_config=words("qwen2_5_vl_text", rope_parameters=rope),
            vision_config=tower,
        ),
    )


def words(kind, **settings):
    return tiny_config(
        kind, vocab_size=VOCABULARY_SIZE + 16, **settings
    ).to_dict()


def save(family):
    marks = dict(
        image_token="<image>",
        boi_token="<boi>",
        eoi_token="<eoi>",
        video_token="<video>",
    )
    tokenizer = save_tokenizer(
        special_tokens=[*marks.values(), "<global-img>"],
        extra_special_tokens=marks,
        chat_template=None,
    )
    processor, spelling, settings = family(tokenizer)
    processor.chat_template = TEMPLATE.replace("IMAGE", spelling)
    processor.save_pretrained("hub")
    config = t.AutoConfig.for_model(family.__name__, **settings)
    config.image_token_id = tokenizer.image_token_id
    model = t.AutoModelForImageTextToText.from_config(config)
    # Zeros, as in Gemma's projector, would hide the images.
    for each in model.parameters():
        each.data += 0.2 * each.clone().normal_()
    model.save_pretrained("hub")
    return processor


def picture(name, width=40, height=24):
    coarse = np.random.randint(256, size=(3, 3, 3), dtype=np.uint8)
    Image.fromarray(coarse).resize((width, height)).save(name)
    return name
