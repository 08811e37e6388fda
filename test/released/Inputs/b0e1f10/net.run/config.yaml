# Written by partita train, which replaces this file at every start.
# partita train --config FILE resumes the run; paths are relative to this file.
# Started by partita 0.4.0 (commit b0e1f106af70)
# The run was in /project/net.run
model: "/project/net.onnx"
run-dir: "."
cache-dir: "/project/cache"
train.hosts: "far"
train.ssh: "/project/login"
train.remote-dir: "/project/host"
batch: 8
optimizer: adam
search: "off"
data: "/project/data"
epochs: 9
steps: 2
lr: 0.003
train.threads: 1
