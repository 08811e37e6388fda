# python3 pictures.py
# partita-torch train --config pictures.yaml
#
# Teaches a vision-language model to tag pictures in a fixed form. Its vision
# tower stays frozen.
model: HuggingFaceTB/SmolVLM-256M-Instruct
data: pictures.jsonl
run-dir: pictures.run

lora: all-linear=8
# A picture takes 68 of these tokens.
sequence-length: 96
batch: 2
lr: 1e-3
