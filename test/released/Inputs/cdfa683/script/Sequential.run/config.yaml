# Written by partita train, which replaces this file at every start.
# partita train --config FILE resumes the run; paths are relative to this file.
# Started by partita 0.3.0
# The run was in /mnt/Sequential.run
model: "./inputs/call-i5ugt8_6/Sequential.onnx"
run-dir: "."
cache-dir: "/mnt/cache"
batch: 4
loss: "output:loss"
optimizer: adamw
group:
  - "0.weight:optimizer=adamw,beta2=0.95,eps=1e-08,schedule=1,weight_decay=0"
  - "0.bias:optimizer=adamw,beta2=0.95,eps=1e-08,schedule=1,weight_decay=0"
  - "2.weight:optimizer=adamw,beta2=0.95,eps=1e-08,schedule=2,weight_decay=0.01"
  - "2.bias:optimizer=adamw,beta2=0.95,eps=1e-08,schedule=2,weight_decay=0.01"
target: cpu
data: "./inputs/call-i5ugt8_6/datasets.pkl:data"
array:
  - "input=input"
  - "labels=labels"
workers: 1
epochs: 3
schedule-table: "./inputs/call-i5ugt8_6/schedule.csv"
seed: 0
train.threads: 1
callback: "epoch"
callback-dir: "./inputs/call-i5ugt8_6/callbacks"
