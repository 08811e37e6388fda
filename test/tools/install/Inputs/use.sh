#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
# use.sh PREFIX MODEL: uses every part of an installation, in this directory.
set -euxo pipefail
prefix=$1 model=$2

for tool in opt translate check lsp-server measure; do
  "$prefix/bin/partita-$tool" --help >/dev/null
done
for file in bash-completion/completions/partita zsh/vendor-completions/_partita \
  fish/vendor_completions.d/partita.fish doc/partita/docs/guide/installing.md \
  partita/python/partita_torch/__init__.py; do
  test -s "$prefix/share/$file"
done

"$prefix/bin/partita" compile "$model" --batch 8 --ranks 2 -o train --verbose \
  2>&1 | tee commands
grep -qF -- "-I$prefix/include" commands
./train --ranks 2 --synthetic --steps 3 --save direct

cmake -G Ninja -S train.src -B by-cmake "-DPARTITA_RUNTIME=$prefix"
cmake --build by-cmake
by-cmake/train --ranks 2 --synthetic --steps 3 --save packaged
cmp direct/parameters.safetensors packaged/parameters.safetensors
