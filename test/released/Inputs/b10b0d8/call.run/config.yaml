# Written by partita train, which replaces this file at every start.
# partita train --config FILE resumes the run; paths are relative to this file.
# Started by partita 0.2.0 (commit b10b0d82b7d6)
# The run was in /mnt/call.run
model: "./inputs/Sequential.onnx"
run-dir: "."
cache-dir: "/mnt/cache"
batch: 2
loss: "output:loss"
optimizer: adam
target: cpu
data: "./inputs/datasets.pkl:data"
array:
  - "labels=1"
  - "input=0"
steps: 2
lr: 0.05
train.threads: 1
