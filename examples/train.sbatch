#!/bin/bash
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# sbatch train.sbatch
#
# Trains the chats on two nodes, and survives pre-emption and the time limit.
# For GPUs, submit it with --gpus-per-node=4 --cpus-per-task=16. This directory
# should be on a disk that all nodes have, so that any of them can resume.
#SBATCH --nodes=2 --ntasks-per-node=1
#SBATCH --time=4:00:00 --signal=USR1@180
#SBATCH --requeue --open-mode=append

# When Slurm ends the job, this shell must live until the run has saved.
ending=no
trap ending=yes TERM

srun --cpus-per-task="${SLURM_CPUS_PER_TASK:-1}" \
  partita-torch train --config chats.yaml "$@"
code=$?

# Only the run was warned, of the time limit or in a grace time, and has saved.
if [ $ending = no ] && [ $code = 143 ]; then
  scontrol requeue "$SLURM_JOB_ID"
fi
exit $code
