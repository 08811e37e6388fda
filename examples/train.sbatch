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

# Only processes with this secret can join the job.
PARTITA_JOB_KEY=$(head -c 24 /dev/urandom | base64)
export PARTITA_JOB_KEY
# Open MPI and NCCL connect the nodes without encryption or authentication. Keep
# this line only if you trust all who can reach the cluster's network.
export PARTITA_TRUST_NETWORK=1

# When Slurm ends the job, this shell must live until the run has saved.
ending=no
trap ending=yes TERM

srun --cpus-per-task="${SLURM_CPUS_PER_TASK:-1}" \
  partita-torch train --config chats.yaml "$@"
code=$?

# The id of an array's last task is also that of the whole array.
task=${SLURM_ARRAY_JOB_ID:+${SLURM_ARRAY_JOB_ID}_$SLURM_ARRAY_TASK_ID}
# Only the run was warned, of the time limit or in a grace time, and has saved.
case $ending,$code in
  no,138 | no,143) scontrol requeue "${task:-$SLURM_JOB_ID}" ;;
esac
exit $code
