#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
# Runs in a clone in a fresh system, as root, with the wheel in /opt. It removes
# the clone, and goes on as a new user who has only Python and g++.
set -euxo pipefail

if [ "$(id -u)" = 0 ]; then
  apt-get update -qq
  apt-get install -qq --no-install-recommends python3-venv >/dev/null
  useradd --create-home user
  sed -n 's/^\$ //p' README.md >~user/readme.sh
  cp "$0" test/Inputs/models/lenet5.onnx ~user
  cd ~user
  rm -rf /partita
  runuser -u user -- bash use-wheel.sh without-compiler
  apt-get install -qq --no-install-recommends g++ >/dev/null
  exec runuser -u user -- bash use-wheel.sh
fi

refuses() {
  local saying=$1 status=0
  shift
  "$@" 2>said || status=$?
  grep -F -- "$saying" said
  test $status = 1
}

wheel=$(echo /opt/partita-*.whl)
PATH=$PWD/venv/bin:$PATH
if [ $# = 1 ]; then
  python3 -m venv venv
  pip install --quiet "$wheel"
  refuses "no C++ compiler found" partita train lenet5.onnx --batch 8 --synthetic
  refuses "with the extra 'hub'" partita-torch --help
  exit
fi

partita doctor
refuses "with the extra 'cuda'" partita compile lenet5.onnx --batch 8 --target cuda -o gpu
partita compile lenet5.onnx --batch 8 --ranks 2 -o train
partita-mpirun --oversubscribe -np 2 ./train --synthetic --steps 3

pip install --no-compile "${wheel}[hub,cuda]" >installed
if grep "looking at multiple versions" installed; then exit 1; fi
grep -E '^Successfully installed .* nvidia-cudnn-cu13-9\.28\.' installed
partita compile lenet5.onnx --batch 8 --target cuda --arch sm_86 -o gpu
ldd gpu | tee libraries
grep -q "libcudnn.* => $PWD/venv" libraries
if grep "not found" libraries; then exit 1; fi
refuses "driver" ./gpu --synthetic --steps 1

bash -ex readme.sh 2>&1 | tee said
test -s examples/chats.run/adapter/adapter_model.safetensors
grep -q '"loss"' examples/chats.run/metrics.jsonl
grep -q '^after: *In short' said
grep -q '^epoch 4/4 ' said
grep -q '^proved: ' said
grep -q '^ *equal shares ' said

partita doctor --full --build-for sm_75 | tee said
grep -Eq '^diloco +ok: linked' said
