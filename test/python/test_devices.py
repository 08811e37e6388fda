# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Tests scripts whose tensors are on `cuda`, on the stand-in GPU."""

import concurrent.futures
import contextlib
import copy
import functools
import gc
import io
import multiprocessing
import os
import pickle
import subprocess
import sys
import warnings
from pathlib import Path
from unittest import mock

import onnx
import partita_torch
import pytest
import stand_in_gpu
import torch
from partita_torch import InputError, targets
from partita_torch.devices import pickling
from partita_torch.devices.host import on_host
from partita_torch.options import TrainOptions
from torch import nn
from torch.nn import functional as F
from torch.utils.data import DataLoader, TensorDataset

sys.path.append(str(Path(__file__).parents[1] / "tools/train"))
import stand_ins

_ON_GPU = {}


@pytest.fixture(scope="module")
def gpu_process(tmp_path_factory):
    """The stand-in has to be there before PyTorch is loaded."""
    if not torch.version.cuda:
        pytest.skip("needs PyTorch's CUDA build")
    variables = stand_in_gpu.environment(tmp_path_factory.mktemp("gpu"))
    spawn = multiprocessing.get_context("spawn")
    with concurrent.futures.ProcessPoolExecutor(1, spawn) as process:
        with mock.patch.dict(os.environ, variables):
            os.environ.pop("CUDA_VISIBLE_DEVICES", None)
            process.submit(stand_in_gpu.install).result()
        yield process


def run_here(name, folder):
    os.chdir(folder)
    torch.manual_seed(0)
    # Tests count the GPU's bytes, so earlier ones must leave none behind.
    gc.collect()
    torch.cuda.empty_cache()
    try:
        _ON_GPU[name]()
    except pytest.fail.Exception as failure:
        raise AssertionError(str(failure)) from failure


def on_gpu(test):
    """Runs the test in the process that has the stand-in."""
    _ON_GPU[test.__name__] = test

    def send(gpu_process):
        gpu_process.submit(run_here, test.__name__, os.getcwd()).result()

    functools.update_wrapper(send, test)
    del send.__wrapped__
    return pytest.mark.requires("cuda")(send)


class Net(nn.Module):
    def __init__(self, forward=None, **layers):
        super().__init__()
        self.a, self.b = nn.Linear(4, 4), nn.Linear(4, 4)
        for name, layer in layers.items():
            self.add_module(name, layer)
        self.compute = forward or (lambda m, x: m.b(m.a(x).tanh()))

    def forward(self, x):
        return self.compute(self, x)


def take_step(module, optimizer):
    optimizer.zero_grad()
    module(torch.ones(2, 4, device="cuda")).square().mean().backward()
    optimizer.step()


def devices_of(*tensors):
    return {each.device.type for each in tensors}


def held_bytes():
    torch.cuda.empty_cache()
    return torch.cuda.memory_allocated(), torch.cuda.memory_reserved()


@on_gpu
def test_tensors_leave_and_return_with_their_ties():
    before = held_bytes()
    module = Net(lambda m, x: m.b(m.a(x) * scale), norm=nn.BatchNorm1d(4))
    module.cuda().b.weight = module.a.weight
    scale = torch.rand(4, device="cuda")
    rate = torch.tensor(0.1, device="cuda")
    optimizer = torch.optim.Adam(module.parameters(), rate, fused=True)
    take_step(module, optimizer)
    table = torch.rand(20_000, 4, device="cuda")
    module.rows, on_cpu = table[1:3].T, torch.zeros(3)
    data = DataLoader(TensorDataset(table))
    weight, state = module.a.weight, optimizer.state[module.a.weight]
    tensors = [weight, weight.grad, scale, rate, table, module.rows]
    tensors += [*state.values(), *module.buffers()]
    values = [each.detach().cpu() for each in tensors]
    roots = dict(module=module, optimizers=[optimizer], data=[data, on_cpu])
    with pytest.raises(KeyError), on_host(roots):
        assert devices_of(*tensors) == {"cpu"}
        now = torch.cuda.memory_allocated(), torch.cuda.memory_reserved()
        assert now == before
        raise KeyError
    assert devices_of(*tensors) == {"cuda"} and on_cpu.is_cpu
    assert all(map(torch.equal, (x.cpu() for x in tensors), values))
    assert module.b.weight is weight
    assert module.rows.data_ptr() == table[1].data_ptr()



@on_gpu
def test_a_state_dict_remains_an_alias():
    module = Net().cuda()
    state = module.state_dict()
    with on_host({"module": module}):
        module.a.bias.data.fill_(3)
    assert state["a.bias"].tolist() == [3] * 4
    assert state["a.bias"].data_ptr() == module.a.bias.data_ptr()


@on_gpu
def test_new_optimizer_state_goes_to_its_parameter():
    for kind in None, "fused", "capturable":
        module = Net().cuda()
        twin = copy.deepcopy(module)
        ours, theirs = (
            torch.optim.AdamW(x.parameters(), **{kind: True} if kind else {})
            for x in (module, twin)
        )
        with on_host({"module": module, "optimizers": [ours]}):
            take_step(module, ours)
            ours.load_state_dict(copy.deepcopy(ours.state_dict()))
        assert module.a.weight.grad.is_cuda
        take_step(module, ours)
        take_step(twin, theirs)
        take_step(twin, theirs)
        # This compares the devices too.
        torch.testing.assert_close(
            (module.state_dict(), ours.state_dict()["state"]),
            (twin.state_dict(), theirs.state_dict()["state"]),
        )


@on_gpu
def test_callbacks_have_the_gpu():
    module = Net(norm=nn.BatchNorm1d(4)).cuda()
    with on_host({"module": module}) as placement:
        before = torch.cuda.memory_allocated()
        with placement.on_devices():
            assert module.a.weight.is_cuda
            module.norm.running_mean = torch.ones(4).cuda()
            module.kept = torch.ones(4, device="cuda")
        assert devices_of(module.kept, *module.buffers()) == {"cpu"}
        assert torch.cuda.memory_allocated() == before
        module.norm.running_var = torch.ones(4, device="cuda")

        # The ranks may have left no room.
        torch.cuda.set_per_process_memory_fraction(0.0)
        try:
            with pytest.warns(match="no room"), placement.on_devices():
                assert module(torch.ones(2, 4).cuda()).is_cpu
        finally:
            torch.cuda.set_per_process_memory_fraction(1.0)
    assert devices_of(module.kept, *module.state_dict().values()) == {"cuda"}


@on_gpu
def test_cuda_means_cpu_only_in_the_block():
    x, generator = torch.ones(2), torch.Generator("cuda").manual_seed(1)

    def make():
        with torch.device("cuda:0"):
            inner = torch.ones(2)
        spelled = x.cuda(), x.to(0), x.to(device="cuda", dtype=torch.half)
        legacy = x.type(torch.cuda.FloatTensor)
        return inner, *spelled, legacy, torch.ones(2), x.new_ones(2, device=0)

    def draw():
        return torch.randperm(99, generator=generator).tolist()

    torch.set_default_device("cuda")
    try:
        with on_host({"module": Net()}):
            assert devices_of(*make()) == {"cpu"}
            x.cuda().zero_()
            assert x.tolist() == [1, 1] and not x.pin_memory().is_pinned()
            first, second = draw(), draw()
            generator.manual_seed(1)
            assert first == draw() != second
        assert devices_of(*make()) == {"cuda"}
    finally:
        torch.set_default_device(None)


class Reverse(torch.autograd.Function):
    forward = staticmethod(lambda context, x: x.view_as(x))
    backward = staticmethod(lambda context, gradient: -gradient)


def graph_of(module, inputs):
    with warnings.catch_warnings(action="ignore"):
        partita_torch.export(module, inputs, "model.onnx")
    graph = onnx.load("model.onnx").graph
    nodes = [(x.op_type, x.input, x.attribute) for x in graph.node]
    return nodes, [(x.name, x.raw_data) for x in graph.initializer]


@on_gpu
def test_the_graph_is_that_of_the_cpu():
    def forward(device, m, x):
        x = m.norm(x.to(device, non_blocking=True))
        with torch.autocast("cuda", torch.bfloat16, device == "cuda"):
            x = Reverse.apply(m.a(x))
        x = m.gru(x, torch.zeros(x.shape, device=device))
        x = x.gather(1, torch.randperm(4, device=device).expand_as(x))
        return m.b(x * torch.empty_like(x).bernoulli_(x.detach().sigmoid()))

    module = Net(norm=nn.RMSNorm(4), gru=nn.GRUCell(4, 4))
    module.compute = functools.partial(forward, "cpu")
    expected = graph_of(module, torch.ones(2, 4))
    module.compute = functools.partial(forward, "cuda")
    assert graph_of(module.cuda(), torch.ones(2, 4).cuda()) == expected
    assert module.a.weight.is_cuda


@pytest.mark.full
@on_gpu
def test_the_graphs_of_further_layers_are_those_of_the_cpu():
    import transformers

    def align(m, x):
        scores = m.lstm(m.a(x))[0][None].expand(3, -1, -1).log_softmax(2)
        ones = torch.ones_like(x[:, 0], dtype=torch.long)
        loss = F.ctc_loss(scores, ones[:, None], 3 * ones, ones, 0, "none")
        pairs = partita_torch.match(x[:, :, None] * x[:, None])
        return m.b(x).gather(1, pairs) * loss[:, None]

    small = dict(vocab_size=8, hidden_size=16, num_hidden_layers=1)
    llama = transformers.LlamaConfig(
        **small,
        num_attention_heads=2,
        intermediate_size=8,
        max_position_embeddings=4,
        rope_parameters=dict(rope_type="dynamic", rope_theta=1e4, factor=4.0),
        use_cache=False,
    )
    mamba = transformers.Mamba2Config(
        **small, num_heads=4, head_dim=8, n_groups=1, use_cache=False
    )
    ids = torch.ones(2, 6, dtype=torch.long)
    for module, x in (
        (Net(align, lstm=nn.LSTMCell(4, 4)), torch.rand(2, 4)),
        (transformers.LlamaForCausalLM(llama), ids),
        (transformers.Mamba2ForCausalLM(mamba), ids),
    ):
        expected = graph_of(module, x)
        assert graph_of(module.cuda(), x.cuda()) == expected


@on_gpu
def test_autocast_mixes_types_and_rounds_nothing():
    module, x = Net().cuda(), torch.rand(2, 4)
    module.a.bfloat16()
    region = torch.autocast("cuda", torch.bfloat16)
    with on_host({"module": module}):
        expected = copy.deepcopy(module).float()(x)
        for each in region, torch.autocast(x.cuda().device.type):
            with each:
                assert torch.equal(module(x), expected)
        with pytest.raises(RuntimeError, match="dtype"):
            module(x)
    assert torch.get_autocast_dtype("cpu") == torch.bfloat16


@contextlib.contextmanager
def having(*cards, **fields):
    """Lets nvidia-smi show these cards."""
    with mock.patch.dict(os.environ):
        stand_ins.install(*cards, **fields)
        yield


def chosen_for(module, gpus=(89,), **options):
    """Returns the options, and the line, after a trace of the module."""
    cards = [["A card", x / 10, 16384, 16000] for x in gpus]
    options = TrainOptions(options)
    with on_host({"module": module}) as placement, having(*cards):
        placement.find_gpus(options)
        x = torch.ones(2, 4, dtype=module.a.weight.dtype)
        torch.export.export(module, (x,), strict=False)
        chosen, lines = placement.choose(options)
    return chosen, "\n".join(lines)


def under_autocast(device, dtype):
    return Net(torch.autocast(device, dtype)(Net().compute)).to(device)


@on_gpu
def test_target_and_precision_follow_the_script():
    plain, mixed = Net().cuda(), under_autocast("cuda", torch.bfloat16)
    assert chosen_for(mixed, (89, 89)) == (
        dict(target="cuda", precision="bf16", ranks=2),
        "device    cuda on 2 GPUs in bf16, as the step's autocast",
    )
    given = dict(target="cuda", precision="tf32", ranks=1)
    assert chosen_for(mixed, **given) == (
        {},
        "device    cuda in tf32, as given",
    )

    def precision(module, gpus=(89,)):
        return chosen_for(module, gpus, target="cuda")[0]["precision"]

    assert precision(plain) == "fp32"
    assert precision(mixed, (75,)) == "fp16"
    assert precision(Net().cuda().bfloat16()) == "bf16"
    with torch.autocast("cuda"):
        assert precision(plain) == "fp16"
    torch.set_float32_matmul_precision("high")
    try:
        assert (precision(plain), precision(plain, (75,))) == ("tf32", "fp32")
    finally:
        torch.set_float32_matmul_precision("highest")


@on_gpu
def test_a_run_that_leaves_the_gpu_warns():
    module = under_autocast("cuda", torch.float16)
    for gpus, cause in ((), "finds no GPU"), ((70,), "sm_70.*cudnn=9.10"):
        with pytest.warns(match=f"on the CPU, because .*{cause}") as seen:
            chosen, line = chosen_for(module, gpus)
        assert not chosen and line.startswith("device    cpu in fp32, although")
        assert seen[-1].filename == __file__
    with warnings.catch_warnings(action="error", category=UserWarning):
        assert chosen_for(module, target="cpu")[0] == {}


@on_gpu
def test_unfit_gpus_are_refused_before_the_export():
    def untraced(*_):
        raise AssertionError("the export has begun")

    data = TensorDataset(torch.ones(2, 4), torch.ones(2, 4))
    old, exclusive = {"driver": "535.183.06"}, {"mode": "Exclusive_Process"}
    for device, fields, options, advice in (
        ("cuda", exclusive, {}, 'on the CPU, and pass target="cuda"'),
        ("cuda", old, {}, "cuda-compat"),
        ("cpu", old, {"target": "cuda"}, "cuda-compat"),
    ):
        module = Net(untraced).to(device)
        with (
            having(stand_ins.A100, **fields),
            pytest.raises(InputError, match=advice),
        ):
            partita_torch.train(module, data, "mse", **options)
        assert devices_of(*module.parameters()) == {device}


def test_a_script_on_the_cpu_leaves_an_exclusive_gpu_to_the_ranks(capsys):
    found = targets.Gpus([80], is_exclusive=True, notes=["one note"])
    with (
        mock.patch.object(targets, "find_gpus", return_value=found),
        on_host({"module": Net()}) as placement,
    ):
        placement.find_gpus(TrainOptions({"target": "cuda"}))
        assert not torch.ones(1).pin_memory().cuda().is_cuda
    assert capsys.readouterr().out == "note: one note\n"


def test_a_script_on_the_cpu_keeps_its_options():
    assert chosen_for(Net()) == ({}, "")
    assert chosen_for(under_autocast("cpu", torch.bfloat16)) == (
        {},
        "device    cpu in fp32, although the step's autocast has bf16; pass "
        'precision="bf16" for 16 bits',
    )


def test_flags_of_precision_are_set_aside():
    conv, matmul = torch.backends.cudnn.conv, torch.backends.cuda.matmul
    before = conv.fp32_precision, matmul.fp32_precision
    conv.fp32_precision, matmul.fp32_precision = "ieee", "tf32"
    try:
        with on_host({"module": Net()}):
            assert torch.backends.cudnn.allow_tf32 and not matmul.allow_tf32
        assert (conv.fp32_precision, matmul.fp32_precision) == ("ieee", "tf32")
    finally:
        conv.fp32_precision, matmul.fp32_precision = before


def test_a_scaled_loss_is_refused():
    idle, scaler = (torch.GradScaler("cpu", enabled=x) for x in (False, True))
    module = Net(lambda m, x: scaler.scale(idle.scale(m.a(x))))
    with pytest.raises(InputError, match='GradScaler.*precision="fp16"'):
        partita_torch.export(module, torch.ones(2, 4), "model.onnx")


def pickled(value):
    file = io.BytesIO()
    pickling.dump(value, file)
    return file.getvalue()


def test_views_are_pickled_once_and_by_their_values():
    def make():
        table = torch.arange(1e5).bfloat16().reshape(100, -1)
        return [table.T, *table, torch.empty(0), nn.Parameter(torch.ones(2))]

    data = make()
    assert pickled(data) == pickled(make()) and len(pickled(data)) < 250_000
    loaded = pickle.loads(pickled(data))
    torch.testing.assert_close(loaded, data)
    assert loaded[0].data_ptr() == loaded[1].data_ptr()


def test_pickling_does_not_change_the_next_pickle():
    class Row:
        pass

    data = [Row, Row(), type(None)]
    assert pickled(data) == pickled(data)


WORKER = """
import os, pickle, sys
sys.modules["partita_torch"] = None
loader = pickle.load(sys.stdin.buffer)
if os.fork() == 0:
    import torch
    print(sum(x.sum().item() for x in loader), torch.cuda.is_initialized())
else:
    os.wait()
"""


@on_gpu
def test_workers_do_not_start_cuda():
    def collate(rows):
        noise = torch.Generator("cuda")
        zero = 0 * torch.rand(1, device="cuda", generator=noise)
        return torch.stack([x for (x,) in rows]).cuda() + zero

    data = TensorDataset(torch.ones(4, 3).cuda())
    generator = torch.Generator("cuda")
    loader = DataLoader(data, 2, True, collate_fn=collate, generator=generator)
    first = pickled(loader)
    with on_host({"module": Net(), "data": loader}):
        assert pickled(loader) == first
    assert pickled(loader) == first
    said = subprocess.check_output([sys.executable, "-c", WORKER], input=first)
    assert said.split() == [b"12.0", b"False"]


@pytest.mark.full
@on_gpu
def test_a_script_trains_as_its_loop():
    def step(module, batch):
        with torch.autocast("cuda", enabled=module.is_mixed):
            return F.mse_loss(module(batch[0]), batch[1].cuda())

    def decay(module, _metrics):
        assert devices_of(*module.state_dict().values()) == {"cuda"}
        module.b.bias.data *= torch.full((4,), 0.5, device="cuda")

    def optimizer_of(module):
        rate = torch.tensor(0.01, device="cuda")
        return torch.optim.AdamW(module.parameters(), rate, capturable=True)

    module = Net(lambda m, x: m.b(m.norm(m.a(x))), norm=nn.RMSNorm(4)).cuda()
    twin = copy.deepcopy(module)
    module.is_mixed, twin.is_mixed = True, False
    data = TensorDataset(torch.randn(8, 4).cuda(), torch.randn(8, 4))
    loader, theirs = DataLoader(data, 4), optimizer_of(twin)
    for _ in range(2):
        for batch in loader:
            theirs.zero_grad()
            step(twin, batch).backward()
            theirs.step()
        decay(twin, {})

    ours = optimizer_of(module)
    options = dict(step=step, on_epoch_end=decay, epochs=2, target="cpu")
    torch.set_default_device("cuda")
    try:
        partita_torch.train(module, loader, optimizer=ours, **options)
    finally:
        torch.set_default_device(None)
    torch.testing.assert_close(
        (module.state_dict(), ours.state_dict()["state"]),
        (twin.state_dict(), theirs.state_dict()["state"]),
    )


@pytest.mark.full
@pytest.mark.requires("emulation")
@on_gpu
def test_a_compiled_module_stays_on_its_gpu():
    """The host never waits, and no tensor of the script moves."""

    def forward(m, x):
        noise = torch.randn(x.shape, device=x.device, generator=m.own)
        # The stand-in's generators are not repeatable.
        return m.b(m.norm(m.a(x * scale)).tanh()) + 0 * noise * torch.randn_like(x)

    scale, results = torch.rand(4, device="cuda"), []
    for is_compiled in False, True:
        torch.manual_seed(0)
        module = Net(forward, norm=nn.BatchNorm1d(4)).cuda()
        # As cuDNN does for an LSTM, this makes all weights views of one buffer.
        joined = nn.utils.parameters_to_vector(module.parameters()).detach()
        nn.utils.vector_to_parameters(torch.cat([joined[:1], joined])[1:], module.parameters())
        module.own = torch.Generator("cuda")
        if is_compiled:
            partita_torch.compile(module, strict=True)
        addresses = [x.data_ptr() for x in module.parameters()]
        optimizer = torch.optim.SGD(module.parameters(), 0.1)
        for i, x in enumerate(torch.randn(3, 8, 4).cuda()):
            torch.cuda.set_sync_debug_mode("error" if i else "default")
            optimizer.zero_grad()
            (y := module(x)).square().mean().backward()
            optimizer.step()
            torch.cuda.set_sync_debug_mode("default")
        assert addresses == [x.data_ptr() for x in module.parameters()]
        assert y.is_cuda and ("Passes" in y.grad_fn.name()) == is_compiled
        results.append({k: x.cpu() for k, x in module.state_dict().items()})
    torch.testing.assert_close(*results, rtol=1e-3, atol=1e-5)


@pytest.mark.requires("emulation")
@on_gpu
def test_a_compiled_module_under_a_scaler():
    """The first step overflows in fp16, and the scaler skips it."""
    results = []
    for decorate in lambda x: x, partita_torch.compile(strict=True):
        torch.manual_seed(0)
        module = decorate(Net().cuda())
        optimizer = torch.optim.SGD(module.parameters(), 0.1)
        scaler = torch.GradScaler("cuda", 2.0**30, backoff_factor=2.0**-22)
        for x in torch.randn(3, 8, 4).cuda():
            optimizer.zero_grad()
            with torch.autocast("cuda", torch.float16):
                loss = (y := module(x)).square().mean()
            assert y.dtype == torch.float16
            scaler.scale(loss).backward()
            scaler.step(optimizer)
            scaler.update()
        assert scaler.get_scale() == 2.0**8
        results.append({k: x.cpu() for k, x in module.state_dict().items()})
    assert "f16" in Path("train.cu").read_text()
    torch.testing.assert_close(*results, rtol=1e-2, atol=1e-3)


@pytest.mark.full
@pytest.mark.requires("emulation")
@on_gpu
def test_a_compiled_module_under_accelerate_in_fp16():
    from accelerate import Accelerator

    results = []
    for decorate in lambda x: x, partita_torch.compile(strict=True):
        torch.manual_seed(0)
        accelerator = Accelerator(mixed_precision="fp16")
        module = Net()
        module, optimizer = accelerator.prepare(
            module, torch.optim.SGD(module.parameters(), 0.1)
        )
        module = decorate(module)
        for x in torch.randn(4, 8, 4).cuda():
            optimizer.zero_grad()
            accelerator.backward(module(x).square().mean())
            optimizer.step()
        results.append({k: x.cpu() for k, x in module.state_dict().items()})
    Accelerator().state._reset_state(reset_partial_state=True)
    assert "f16" in Path("train.cu").read_text()
    torch.testing.assert_close(*results, rtol=1e-2, atol=1e-3)


@pytest.mark.full
@pytest.mark.requires("emulation")
@pytest.mark.skipif(not torch.version.cuda, reason="needs PyTorch's CUDA build")
def test_processes_with_one_gpu_each_share_a_plan():
    variables = os.environ | stand_in_gpu.environment(".")
    variables |= {"GLOO_SOCKET_IFNAME": "lo", "WORLD_SIZE": "2"}
    variables["STORE"] = Path("store").absolute().as_uri()
    processes = [
        subprocess.Popen(
            [sys.executable, "-m", "stand_in_gpu", "-m", "ddp_steps", "on_gpus"],
            env=variables
            | dict.fromkeys(
                ["RANK", "CUDA_VISIBLE_DEVICES", "PARTITA_EMULATION_FIRST"], rank
            ),
        )
        for rank in "01"
    ]
    assert [x.wait() for x in processes] == [0, 0]
