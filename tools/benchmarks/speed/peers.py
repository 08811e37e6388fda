# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The sides of eager PyTorch, torch.compile, DDP and onnxruntime."""

import fcntl
import math
import os
import time
from typing import Any

import torch
import torch.distributed as dist

from .job import Job
from .task import Task


def lay_out(job: Job, channels_last: bool) -> None:
    """Sets the memory format of filters, images and volumes."""
    last = {4: torch.channels_last, 5: torch.channels_last_3d}
    for tensor in [*job.module.parameters(), *job.batch]:
        if tensor.dim() in last:
            form = (
                last[tensor.dim()] if channels_last else torch.contiguous_format
            )
            tensor.data = tensor.data.to(memory_format=form, copy=True)


def seconds_in(channels_last: bool, job: Job) -> float:
    """Takes the CPU time of one thread, since other sides are starting too."""
    lay_out(job, channels_last)
    seconds = []
    for _ in range(2):
        start = time.process_time()
        try:
            with torch.set_grad_enabled(not job.row.predicts):
                loss = job.loss(job.module, job.batch)
            if loss.requires_grad:
                loss.backward()
        # The views of some models need one layout.
        except RuntimeError:
            return math.inf
        seconds.append(time.process_time() - start)
    return min(seconds)


def best_job(task: Task) -> Job:
    """Returns the job in the faster memory format, which one side finds out."""
    row, job, threads = task.row, Job(task.row), torch.get_num_threads()
    job.module.train(not row.predicts)
    if job.batch[0].dim() < 4:
        return job
    name = f"{row.model}-{row.size}-{row.predicts}-{row.precision}.format"
    with (task.shared / name).open("a+") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        if not os.path.getsize(file.name):
            torch.set_num_threads(1)
            file.write(str(min(True, False, key=lambda x: seconds_in(x, job))))
            torch.set_num_threads(threads)
        file.seek(0)
        lay_out(job, file.read() == "True")
    return job


def compiled(task: Task, function: Any) -> Any:
    if "torch.compile" not in task.side:
        return function
    # Freezing folds batch norms and packs weights for inference.
    return torch.compile(function, options={"freezing": task.row.predicts})


def train(task: Task, job: Job | None = None) -> None:
    job = job or best_job(task)
    task.train(job.stepper(job.module, compiled(task, job.loss)))


def predict(task: Task) -> None:
    job = best_job(task)
    module = compiled(task, job.module)
    # One region of autocast casts the weights only once.
    with torch.no_grad(), job.autocast():
        task.predict(lambda: module(*job.inputs).float().numpy())


def fork_ranks(task: Task) -> int:
    """Makes this process a group of ranks with a thread each."""
    torch.set_num_threads(1)
    ranks = task.row.ranks
    rank = next((each for each in range(1, ranks) if not os.fork()), 0)
    os.environ["GLOO_SOCKET_IFNAME"] = "lo"
    store = dist.FileStore(str(task.folder / "store"), ranks)
    dist.init_process_group("gloo", store=store, rank=rank, world_size=ranks)
    return rank


def train_by_ddp(task: Task) -> None:
    rank, job = fork_ranks(task), best_job(task)
    # On CPUs, DDP has batch norms only for each rank, whose loss is another.
    with torch.no_grad():
        whole = job.loss(job.module, job.batch).item() if job.norms else None
    job.batch = [each.chunk(task.row.ranks)[rank] for each in job.batch]
    module = torch.nn.parallel.DistributedDataParallel(
        job.module,
        forward_sync_buffers=False,
        gradient_as_bucket_view=True,
        static_graph=True,
    )
    step = job.stepper(module, compiled(task, job.loss))
    first = torch.tensor(step() / task.row.ranks)
    dist.all_reduce(first)
    while rank:
        step()
    task.report(whole or first.item())
    task.train(step)


def predict_by_onnxruntime(task: Task) -> None:
    import onnxruntime  # type: ignore[import-untyped]

    job = Job(task.row)
    path = task.shared / f"{task.row.model}-{task.row.size}.onnx"
    if not path.exists():
        torch.onnx.export(
            job.module.eval(), tuple(job.inputs), path, input_names=job.names
        )
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = task.row.ranks
    levels = onnxruntime.GraphOptimizationLevel
    options.graph_optimization_level = levels.ORT_ENABLE_ALL
    session = onnxruntime.InferenceSession(
        path, options, ["CPUExecutionProvider"]
    )
    feed = {x: y.numpy() for x, y in zip(job.names, job.inputs, strict=True)}
    task.predict(lambda: session.run(None, feed)[0])
