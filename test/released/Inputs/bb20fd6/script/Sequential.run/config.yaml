# Written by partita train, which replaces this file at every start.
# partita train --config FILE resumes the run; paths are relative to this file.
# Started by partita 0.5.0 (commit bb20fd627ce1)
# The run was in /mnt/script/Sequential.run
model: "./inputs/call-t2z9kjej/Sequential.onnx"
run-dir: "."
cache-dir: "/mnt/script/cache"
batch: 4
loss: "output:loss"
optimizer: adamw
group:
  - "0.weight:optimizer=adamw,beta2=0.95,eps=1e-08,schedule=1,weight_decay=0"
  - "0.bias:optimizer=adamw,beta2=0.95,eps=1e-08,schedule=1,weight_decay=0"
  - "2.weight:optimizer=adamw,beta2=0.95,eps=1e-08,schedule=2,weight_decay=0.01"
  - "2.bias:optimizer=adamw,beta2=0.95,eps=1e-08,schedule=2,weight_decay=0.01"
target: cpu
train.data: "./inputs/call-t2z9kjej/datasets.pkl:data"
train.array:
  - "input=input"
  - "labels=labels"
train.workers: 1
epochs: 3
seed: 0
schedule-table: "./inputs/call-t2z9kjej/schedule.csv"
train.threads: 1
try-first: "off"
callback: "epoch,optimizer"
callback-dir: "./inputs/call-t2z9kjej/callbacks"
