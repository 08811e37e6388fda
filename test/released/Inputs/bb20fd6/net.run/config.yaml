# Written by partita train, which replaces this file at every start.
# partita train --config FILE resumes the run; paths are relative to this file.
# Started by partita 0.5.0 (commit bb20fd627ce1)
# The run was in /mnt/net.run
model: "/mnt/net.onnx"
run-dir: "."
cache-dir: "/mnt/cache"
batch: 4
optimizer: adam
search: "off"
train.data: "/mnt/data"
epochs: 3
steps: 1
lr: 0.003
checkpoint: "/mnt/store"
train.threads: 1
