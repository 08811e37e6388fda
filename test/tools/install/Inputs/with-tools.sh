#!/bin/sh
# SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
# with-tools.sh BIN COMMAND...: runs a command in a new directory, with the
# programs of BIN before all others.
PATH=$1:$PATH
shift
cd "$(mktemp -d cases.XXXXXX)" && exec "$@"
