# Written by partita train, which replaces this file at every start.
# partita train --config FILE resumes the run; paths are relative to this file.
# Started by partita 0.2.0 (commit b10b0d82b7d6)
# The run was in /mnt/dpo.run
model: "./inputs/model-ebbe7923480f/hub.onnx"
run-dir: "."
cache-dir: "/mnt/cache"
batch: 2
loss: "dpo"
optimizer: adamw
clip-norm: 1
lora:
  - "all-linear=2"
target: cpu
data: "./inputs/data-c0204873c287"
steps: 2
lr: 0.01
lr-schedule: constant
warmup: 0
train.threads: 1
