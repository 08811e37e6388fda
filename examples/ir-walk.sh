#!/usr/bin/env bash
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# Follows two convolutions through the compiler, after python3 convnet.py. The
# IR of each phase stays in ir/, where partita compile takes it up again.
set -euo pipefail

# show FILE PATTERN TEXT: prints the text, and the first lines that match.
show() {
  printf '\n== %s\n%s\n\n' "$1" "$3"
  grep -E -m 4 -- "$2" "$1" | sed -E 's/^ +//; s/ loc\(.*//'
}

# Four ranks form a grid of 2 x 2. Its axis "outer" splits the batch. Over
# "inner", the first layer splits the image and the second its own weights.
# They are the modules 0 and 2 of a Sequential.
partita compile convnet.onnx --batch 2 --grid outer=2,inner=2 \
  --split '0=batch:outer,domain.h:inner' \
  --split '2=batch:outer,model:inner' \
  --save-temps ir --emit source -o convnet.src

show ir/1-import.mlir 'nn\.conv ' \
  'Each ONNX node becomes operations of the dialect nn, with static shapes.'
show ir/2-train.mlir 'nn\.conv_|nn\.sgd @"0\.weight' \
  'The compiler appends the loss, the gradients and the updates.'
show ir/3-plan.mlir 'nn\.variable @"[02]\.weight|nn\.conv ' \
  'The plan is attributes. n is the samples, h the rows, co the output channels.'
show ir/4-spmd.mlir 'spmd\.(halo_exchange|all_gather)|nn\.conv ' \
  'One rank has one sample, half of its rows plus a halo, then half the channels.'
show ir/5-schedule.mlir 'spmd\.(communicate halo|launch "nn\.conv"|wait . on +compute)' \
  'The halo travels on the stream comm while the convolution runs without it.'
show convnet.src/train.cpp '^ +v0(Halo\.\w+)?\(co' \
  'The program makes the same calls to the runtime.'

printf '\n== convnet.src/certificate.json\n%s\n\n' \
  'A separate checker proves that the ranks cannot deadlock or race.'
partita-check convnet.src/certificate.json
