# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Draws shapes, and writes a chat about each for pictures.yaml."""

import json
import random
from pathlib import Path

from PIL import Image, ImageDraw

CORNERS = {"triangle": 3, "square": 4, "hexagon": 6}
COLOURS = "red", "green", "blue", "orange"

random.seed(0)
Path("pictures").mkdir(exist_ok=True)
with open("pictures.jsonl", "w") as file:
    for number in range(20):
        shape, colour = random.choice(list(CORNERS)), random.choice(COLOURS)
        image = Image.new("RGB", (320, 240), "white")
        circle = random.randint(80, 240), random.randint(80, 160), 70
        ImageDraw.Draw(image).regular_polygon(
            circle, CORNERS[shape], fill=colour
        )
        image.save(path := f"pictures/{number}.png")

        question = [{"type": "image"}, {"type": "text", "text": "Tag this."}]
        messages = [
            {"role": "user", "content": question},
            {"role": "assistant", "content": f"shape={shape} colour={colour}"},
        ]
        print(json.dumps({"messages": messages, "images": [path]}), file=file)
