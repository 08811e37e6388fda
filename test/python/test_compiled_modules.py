# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""A compiled module returns, changes and differentiates what PyTorch's does."""

import copy
import dataclasses
import functools
import io
import pickle
import warnings

import numpy as np
import pytest
import torch
import torch.nn.functional as F
from own_loops import Net, compiled, flat, gradients, network
from partita_torch import InputError
from torch import nn
from torch.utils.checkpoint import checkpoint

full = pytest.mark.full
SCALE = np.ones(20_000, "f")


def follows(make, script, tolerance=1e-4, **options):
    """Runs `script` on a module and on a compiled one. Returns the compilations."""
    results = []
    for decorate in lambda x: x, functools.partial(compiled, **options):
        torch.manual_seed(0)
        module = decorate(make())
        results.append(flat([script(module), module, gradients(module)]))
    torch.testing.assert_close(
        results[1], results[0], rtol=10 * tolerance, atol=tolerance / 5
    )
    return module._compiled_call_impl.compiler.compilations


def plain(m, x):
    return m.b(m.a(x).tanh())


def descend(module, *args):
    y = module(torch.randn(8, 4), *args)
    y.square().mean().backward()
    return y


def thrice(module):
    return [descend(module) for _ in range(3)]


@pytest.mark.full
@pytest.mark.parametrize("ranks", [1, pytest.param(3, marks=full)])
def test_calls_may_wait_for_their_backward_passes(ranks):
    def script(module):
        xs = [torch.randn(8, 4, requires_grad=True) for _ in range(3)]
        ys = [module(x) for x in xs]
        ys[1].relu_().sum().backward(retain_graph=True)
        (ys[0] * ys[1] * module(ys[2])).sum().backward()
        return ys, [x.grad for x in xs]

    assert follows(lambda: network(norm=True), script, ranks=ranks) == 1


def test_a_module_stays_what_it_is():
    module, x = network(), torch.randn(8, 4)
    keys, weights = list(module.state_dict()), list(module.parameters())
    assert compiled(module) is module and type(module) is nn.Sequential
    y = module(x)
    assert "Passes" in y.grad_fn.name() and list(module.state_dict()) == keys
    assert all(
        a is b for a, b in zip(module.parameters(), weights, strict=True)
    )
    assert b"partita" not in pickle.dumps(module)
    for twin in copy.deepcopy(module), torch.compile(module, backend="eager"):
        torch.testing.assert_close(twin(x), y)
    torch.testing.assert_close(torch.func.vmap(module)(x), y)
    module[2].weight.data.mul_(2)
    with pytest.raises(RuntimeError, match="modified by an inplace operation"):
        with torch.no_grad():
            module[2].weight.add_(1)
        y.sum().backward()


@pytest.mark.full
def test_an_unused_output_passes_no_gradient():
    """The root has an infinite derivative, and `c` must keep a gradient of None."""

    def forward(m, x):
        hidden = m.a(x).relu()
        return m.b(hidden), hidden.sqrt(), m.c(hidden), hidden.argmax(1)

    def script(module):
        for _ in range(2):
            outputs = module(torch.randn(8, 4))
            outputs[0].sum().backward()
        return outputs

    assert follows(lambda: Net(forward, c=nn.Linear(8, 2)), script) == 2


@dataclasses.dataclass
class Batch:
    x: torch.Tensor
    notes: dict


def test_arguments_are_written_and_objects_returned():
    def forward(m, batch, state, *, flag=None):
        state.mul_(0.5).add_(plain(m, batch.x).detach())
        batch.notes["hidden"] = m.a(batch.x + state)
        normal = torch.distributions.Normal(
            m.b(batch.notes["hidden"]), 2.0, False
        )
        return {
            "normal": normal,
            "batch": batch,
            "bias": m.a.bias,
            "flag": flag,
        }

    def script(module):
        state, seen = torch.zeros(8, 4), []
        for _ in range(3):
            batch = Batch(torch.randn(4, 8).T, {})
            result = module(batch, state, flag=3)
            assert result["batch"] is batch and result["bias"] is module.a.bias
            result["normal"].log_prob(batch.x).mean().backward()
            seen.append([batch.notes, result["normal"].mean, result["flag"]])
        return seen, state

    assert follows(lambda: Net(forward), script) == 1


@pytest.mark.full
def test_assignments_are_repeated():
    def forward(m, x):
        h, c = m.hidden
        y = plain(m, x + h * c)
        m.hidden, m.penalty = (y.detach(), c / 2), y.abs().mean()
        m.records.append(y[0])
        m.mean = 0.9 * m.mean + y.detach().mean(0)
        m.total += y.detach().sum()
        return y - m.mean

    def make():
        zeros = torch.zeros(8, 4)
        module = Net(
            forward,
            hidden=(zeros, zeros + 1),
            records=[],
            total=torch.zeros(()),
        )
        module.register_buffer("mean", torch.zeros(4))
        return module

    def script(module):
        seen = []
        for _ in range(6):
            y = module(torch.randn(8, 4))
            (y.square().mean() + module.penalty).backward()
            seen.append([y, module.records.pop(), module.hidden])
        return seen, module.total, len(module.records)

    follows(make, script)


def test_nothing_that_forward_reads_goes_stale():
    table, weight = torch.ones(30_000, 4), torch.ones(4, requires_grad=True)

    def forward(m, x, share):
        x = x * table[:8] * weight * float(SCALE[-1]) * m.rates[-1] * m.offset
        return plain(m, x * share) / m.temperature

    def make():
        module = Net(forward, temperature=1.0, rates=[1] * 20_000)
        module.register_buffer("offset", torch.ones(4, dtype=torch.int64))
        return module

    def script(module):
        SCALE[:], table.numpy()[:], weight.grad, seen = 1, 1, None, []
        for i in range(12):
            seen.append(descend(module, 1 + i / 10))
            module.temperature *= 1.1
            table.numpy()[:] += 0.1
            module.offset.data[0] += 1
            SCALE[-1] += i == 5
            module.rates[-1] += i == 8
        return seen, weight.grad.clone()

    # The floats become inputs, and then each of the two constants changes.
    assert follows(make, script) == 4


def test_noise_is_that_of_pytorch():
    def forward(m, x):
        kept = x.new_empty(len(x), 1).bernoulli_(0.7)
        return m.b(
            m.a(x * kept) + torch.randn(8, generator=m.own)
        ) * torch.rand_like(x)

    def make():
        return Net(forward, own=torch.Generator().manual_seed(1))

    assert follows(make, lambda module: (thrice(module), torch.rand(3))) == 1


@pytest.mark.parametrize(
    "way",
    [
        "twice",
        *(
            pytest.param(x, marks=full)
            for x in ("checkpoint", "reentrant", "offloaded")
        ),
    ],
)
def test_backward_has_the_masks_of_its_forward_pass(way):
    """The module is linear in its input, so `x.grad` tells what it has dropped."""
    layers = (
        nn.Linear(4, 64, bias=False),
        nn.Dropout(),
        nn.Linear(64, 4, bias=False),
    )
    module = nn.Sequential(*layers)
    step = compiled(
        lambda x: (
            module(x)
            if way in ("twice", "offloaded")
            else checkpoint(module, x, use_reentrant=way == "reentrant")
        )
    )
    x, seen = torch.randn(8, 4, requires_grad=True), []
    for seed in 0, 1, 0:
        torch.manual_seed(seed)
        with (
            torch.autograd.graph.saved_tensors_hooks(torch.clone, torch.clone)
            if way == "offloaded"
            else torch.enable_grad()
        ):
            y = step(x)
        for _ in range(1 + (way == "twice")):
            x.grad = None
            y.sum().backward(retain_graph=True)
            torch.testing.assert_close((x * x.grad).sum(1), y.sum(1))
        seen.append(y)
    assert torch.equal(seen[0], seen[2]) and not torch.equal(*seen[:2])
    assert step.compilations
    if way == "twice":
        with pytest.raises(
            InputError, match="create_graph=True .* has dropout"
        ):
            torch.autograd.grad(step(x).sum(), x, create_graph=True)


def test_a_penalty_on_the_gradient():
    def script(module):
        for _ in range(2):
            x = torch.randn(8, 4, requires_grad=True)
            y = module(module(x))
            (slope,) = torch.autograd.grad(y.sum(), x, create_graph=True)
            (y.mean() + slope.square().sum()).backward()
        return slope

    assert follows(lambda: network(norm=True), script) == 1


@full
def test_a_branch_on_values():
    def forward(m, x):
        y = m.norm(m.a(x))
        return m.b(y if (x > -50).all() else y.tanh())

    def script(module):
        for shift in 0, 100, 0, 100:
            module(torch.randn(8, 4) - shift).square().mean().backward()

    assert (
        follows(lambda: Net(forward, norm=nn.BatchNorm1d(8)), script, 1e-3) == 2
    )


@full
def test_hooks_that_come_late():
    def script(module):
        seen = [descend(module)]
        module[0].weight.register_hook(lambda x: x * 3)
        module.register_forward_hook(lambda _, args, y: y + args[0])
        module[1].register_forward_hook(
            lambda *each: vars(module).update(tanh=each[2])
        )
        seen += [descend(module), module.tanh]
        module[2].register_full_backward_hook(lambda _, into, __: (-into[0],))
        return seen, thrice(module)

    follows(network, script)


@full
@pytest.mark.parametrize(
    "kind", ["spectral", "weight", "lstm", "clamped", "lazy", "built"]
)
def test_layers_that_do_more_than_compute(kind):
    def clamped(m, x):
        m.a.weight.data.clamp_(-0.2, 0.2)
        return plain(m, x)

    def built(m, x):
        if not hasattr(m, "c"):
            m.c = nn.Linear(4, 4)
        return m.c(plain(m, x))

    def make():
        if kind == "built":
            return Net(built)
        if kind == "lstm":
            return Net(lambda m, x: m.lstm(plain(m, x))[0], lstm=nn.LSTM(4, 4))
        module = Net(clamped if kind == "clamped" else plain)
        if kind == "lazy":
            module.b = nn.LazyLinear(4)
        elif kind != "clamped":
            with warnings.catch_warnings(action="ignore"):
                getattr(nn.utils, f"{kind}_norm")(module.a)
        return module

    assert follows(make, thrice) == 1


@full
@pytest.mark.parametrize("is_reentrant", [False, True])
def test_checkpoints_inside_still_save_memory(is_reentrant):
    def forward(m, x):
        for block in m.blocks:
            x = (
                checkpoint(block, x, use_reentrant=is_reentrant)
                if m.saves
                else block(x)
            )
        return x

    def make(saves=True):
        return Net(
            forward,
            saves=saves,
            blocks=nn.ModuleList(network() for _ in range(9)),
        )

    x = torch.randn(512, 4, requires_grad=True)
    follows(make, lambda module: module(x).square().mean().backward())
    outputs = [compiled(make(saves))(x) for saves in (True, False)]
    small, large = (len(y.grad_fn.saved_tensors[0]) for y in outputs)
    assert small < large / 2


@full
def test_a_volume_across_ranks():
    def make():
        layers = nn.Conv3d(1, 4, 3, padding=1), nn.InstanceNorm3d(4), nn.PReLU()
        module = nn.Sequential(*layers, nn.Conv3d(4, 2, 3, padding=1))
        return module.to(memory_format=torch.channels_last_3d)

    def script(module):
        scores = module(torch.randn(1, 1, 11, 6, 6)).softmax(1)
        (scores[:, 0].sum() / scores.square().sum()).backward()
        return scores

    follows(make, script, grid="3:domain")


@full
@pytest.mark.parametrize("has_autocast", [True, False])
def test_sixteen_bits(has_autocast):
    def script(module):
        x = torch.randn(8, 4).to(module[0].weight.dtype)
        with torch.autocast("cpu", torch.bfloat16, enabled=has_autocast):
            y = module(x)
        y.float().square().mean().backward()
        return y, module(x)

    follows(
        network if has_autocast else lambda: network().bfloat16(), script, 5e-2
    )


class SelfAttention(nn.Module):
    def __init__(self):
        super().__init__()
        self.q, self.k, self.v = (nn.Linear(16, 16) for _ in range(3))

    def forward(self, x):
        q, k, v = (each(x)[:, None] for each in (self.q, self.k, self.v))
        return F.scaled_dot_product_attention(q, k, v)


def test_the_rehearsal_allows_the_rounding_of_autocast():
    """The gradient of the keys' bias is 0 in fp32, and rounding in bf16."""

    def script(module):
        with torch.autocast("cpu", torch.bfloat16):
            y = module(torch.randn(2, 24, 16))
        y.float().square().mean().backward()
        return y.float()

    assert follows(SelfAttention, script, 5e-2, rehearse=True) == 1


@full
def test_trainer_and_lightning_resume():
    import pytorch_lightning as lightning
    import transformers

    data = [dict(x=x, labels=x.flip(0)) for x in torch.randn(16, 4)]

    class Regression(lightning.LightningModule):
        def __init__(self):
            super().__init__()
            self.layers = network()

        def forward(self, x, labels):
            return {"loss": F.mse_loss(self.layers(x), labels)}

        def training_step(self, batch, _):
            self.log("loss", loss := self(**batch)["loss"])
            return loss

        def configure_optimizers(self):
            return torch.optim.Adam(self.parameters(), 0.01)

    def script(module):
        for steps, last in (2, None), (4, "run/checkpoint-2"):
            settings = transformers.TrainingArguments(
                "run",
                4,
                max_steps=steps,
                save_steps=2,
                use_cpu=True,
                report_to=[],
                gradient_accumulation_steps=2,
            )
            transformers.Trainer(module, settings, train_dataset=data).train(
                last
            )
        for epochs, last in (1, None), (2, "last.ckpt"):
            trainer = lightning.Trainer(
                max_epochs=epochs,
                logger=False,
                enable_checkpointing=False,
                accelerator="cpu",
            )
            trainer.fit(
                module, torch.utils.data.DataLoader(data, 4), ckpt_path=last
            )
            trainer.save_checkpoint("last.ckpt")
        torch.save(module.state_dict(), io.BytesIO())

    assert follows(Regression, script) == 1


@full
def test_gradients_have_the_strides_of_their_weights():
    module = nn.Sequential(nn.Conv2d(3, 4, 3), nn.Conv2d(4, 2, 1))
    module = compiled(module.to(memory_format=torch.channels_last))
    weights = [*module.parameters()]
    found = torch.autograd.grad(module(torch.randn(2, 3, 5, 5)).sum(), weights)
    assert [x.stride() for x in found] == [x.stride() for x in weights]
