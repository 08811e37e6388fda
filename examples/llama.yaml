# partita plan --config llama.yaml
#
# Plans to train all weights of the model that llama.py writes, on eight GPUs.
model: llama.onnx
machine: four-hosts.yaml
batch: 64
loss: causal_lm
optimizer: adamw
lr: 2e-5
clip-norm: 1
precision: bf16
comm-precision: bf16
target: cuda
