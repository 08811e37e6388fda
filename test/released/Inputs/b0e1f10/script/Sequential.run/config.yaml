# Written by partita train, which replaces this file at every start.
# partita train --config FILE resumes the run; paths are relative to this file.
# Started by partita 0.4.0 (commit b0e1f106af70)
# The run was in /mnt/Sequential.run
model: "./inputs/call-nvt32w22/Sequential.onnx"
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
data: "./inputs/call-7y52yp_r/datasets.pkl:data"
array:
  - "input=input"
  - "labels=labels"
workers: 1
epochs: 3
seed: 0
schedule-table: "./inputs/call-7y52yp_r/schedule.csv"
if-finished: note
train.threads: 1
callback: "epoch,optimizer"
callback-dir: "./inputs/call-7y52yp_r/callbacks"
