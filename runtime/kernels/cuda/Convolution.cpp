//===- Convolution.cpp - Convolutions by cuDNN ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Runs the tiles of ConvTiles.h. Empty tensors and what cuDNN has no
// deterministic engine for are computed by plain loops.
//
//===----------------------------------------------------------------------===//

#include "ConvDirect.h"
#include "ConvTiles.h"
#include "Fill.h"
#include "KernelState.h"
#include "base/Notes.h"
#include "partita/half.h"

#include <array>
#include <utility>

using namespace partita;
using namespace partita::kernels;
using Direction = ConvPass;

namespace {

/// The types of a call's tensors.
struct Types {
  DType factors = DType::f32, result = DType::f32;
};

struct ConvState final : Kernel::State {
  ConvState(const char *kernel, Device &device, const ConvCall &call);

  /// Queues the convolution of the two factors in the order of the call.
  void run(Stream &stream, const void *first, const void *second,
           const float *bias, void *to) const;

private:
  /// x, w and y, or their gradients.
  using Tensors = std::array<const void *, 3>;

  /// Returns which of the three is the result.
  int resultIndex() const {
    return call.pass == Direction::forward     ? 2
           : call.pass == Direction::inputGrad ? 0
                                               : 1;
  }
  /// Returns what a tile needs at the begin of the workspace, beside copies.
  std::size_t scratchBytes(const ConvTile &tile) const {
    if (tile.cudnn)
      return aligned(tile.cudnn->plan.workspaceBytes());
    return call.pass == Direction::filterGrad
               ? aligned(convFilterGradWorkspace({kernel, tile.sizes}))
               : 0;
  }
  void plan(Device &device);
  void noteSlowTiles() const;
  /// The tiles of a filter's gradient add up.
  Store storeOf(std::size_t tile) const {
    return call.pass == Direction::filterGrad && tile > 0 ? Store::add
                                                          : Store::overwrite;
  }
  void runTile(Stream &stream, std::size_t index, Tensors given) const;
  void compute(Stream &stream, const ConvTile &tile, const Tensors &tensors,
               void *space) const;

  const char *kernel;
  ConvCall call;
  int choice = 0;
  std::vector<ConvTile> tiles;
  /// For each tile, these stage its two factors and bring its result back.
  std::vector<std::array<BoxCopy, 3>> copies;
  std::shared_ptr<void> watch;
};

} // namespace

ConvState::ConvState(const char *kernel, Device &device, const ConvCall &call)
    : kernel(kernel), call(call) {
  plan(device);
  libraryCalls().emplace_back(this->call);
  // Only trials begin with another choice, which the program may never take.
  if (choice == 0)
    noteSlowTiles();
  watch = watchChoices([this, &device] {
    if (choice == engineChoiceOf(this->call))
      return;
    plan(device);
    noteSlowTiles();
  });
}

void ConvState::plan(Device &device) {
  choice = engineChoiceOf(call);
  tiles = planTiles(presentGpu(device), call, choice);
  copies.clear();
  for (const ConvTile &tile : tiles) {
    // A filter may lie anywhere in a bucket, so it always has room for a copy.
    workspace = std::max(workspace, scratchBytes(tile) + tile.bytesOf(1) +
                                        tile.stagedBytes());
    // This refuses a tile with more elements than kernels can count.
    (void)ConvShape(kernel, tile.sizes);
    auto copyOf = [&](int i) {
      const TileOperand &operand = tile.operands[i];
      return i == resultIndex()
                 ? BoxCopy(kernel, tile.type, operand.type,
                           storeOf(copies.size()),
                           operand.change.inverse().boxes())
                 : BoxCopy(kernel, operand.type, tile.type, Store::overwrite,
                           operand.change.boxes());
    };
    copies.push_back({copyOf(0), copyOf(1), copyOf(2)});
  }
  reserveWorkspace(device, workspace);
  call.engine.clear();
  for (std::int64_t engine : enginesOf(tiles))
    call.engine += (call.engine.empty() ? "cuDNN's engine " : " and ") +
                   std::to_string(engine);
}

void ConvState::noteSlowTiles() const {
  const bool isFloat = call.factors == DType::f32 && !call.sizes.tf32;
  for (const ConvTile &tile : tiles)
    if (tile.lacksEngine() && !isAvoided(Route::convCudnn))
      noteFallback(
          Route::convCudnn,
          describe(call) +
              " runs as plain loops: cuDNN has no deterministic engine "
              "for it within 512 MiB; try another --precision");
    else if (tile.cudnn && tile.cudnn->isSlow())
      noteOnce(describe(call) +
               " runs on cuDNN's engine 0, which may be far slower than "
               "planned: no other is deterministic for it on this GPU; try " +
               (isFloat ? "--precision tf32 or 16 bits"
                        : "another --precision or a newer cuDNN"));
}

void ConvState::run(Stream &stream, const void *first, const void *second,
                    const float *bias, void *to) const {
  const Tensors given =
      call.pass == Direction::forward     ? Tensors{first, second, to}
      : call.pass == Direction::inputGrad ? Tensors{to, second, first}
                                          : Tensors{first, to, second};
  if (tiles.size() > 1)
    takeRoute(Route::convTiles);
  stream.run(kernel, [&] {
    for (std::size_t index = 0; index < tiles.size(); ++index)
      runTile(stream, index, given);
    if (!call.hasBias)
      return;
    const ConvSizes &sizes = call.sizes;
    const std::int64_t cells = elementsOf(sizes.out());
    addBias(stream, bias, /*relu=*/false, call.result, to,
            sizes.batch * sizes.outChannels * cells, sizes.outChannels,
            sizes.channelsLast ? 1 : cells);
  });
}

void ConvState::runTile(Stream &stream, std::size_t index,
                        Tensors given) const {
  const ConvTile &tile = tiles[index];
  const int result = resultIndex();
  std::optional<std::size_t> places[3];
  std::size_t bytes = scratchBytes(tile);
  for (int i = 0; i < 3; ++i) {
    const TileOperand &operand = tile.operands[i];
    given[i] = static_cast<const std::byte *>(given[i]) +
               operand.first * std::int64_t(sizeOf(operand.type));
    bool isAligned =
        reinterpret_cast<std::uintptr_t>(given[i]) % kCudnnAlignment == 0;
    if (operand.isStaged || (tile.cudnn && !isAligned) ||
        (i == result && storeOf(index) == Store::add))
      places[i] = std::exchange(bytes, bytes + tile.bytesOf(i));
  }
  auto *space = static_cast<std::byte *>(
      kernels::workspace(stream, std::max(workspace, bytes)));
  Tensors used = given;
  for (int i = 0; i < 3; ++i) {
    if (!places[i])
      continue;
    used[i] = space + *places[i];
    if (i != result)
      copies[index][i](stream, given[i], space + *places[i]);
  }
  compute(stream, tile, used, space);
  if (places[result])
    copies[index][result](stream, used[result],
                          const_cast<void *>(given[result]));
}

void ConvState::compute(Stream &stream, const ConvTile &tile,
                        const Tensors &tensors, void *space) const {
  takeRoute(tile.cudnn ? Route::convCudnn : Route::convLoops);
  if (tile.cudnn)
    return tile.cudnn->plan.run(stream, {tensors[0], tensors[1], tensors[2]},
                                space);
  const ConvShape shape(kernel, tile.sizes);
  auto floats = [&](int i) {
    return static_cast<float *>(const_cast<void *>(tensors[i]));
  };
  if (call.pass == Direction::forward)
    convForward(stream, shape, floats(0), floats(1), floats(2));
  else if (call.pass == Direction::inputGrad)
    convInputGrad(stream, shape, floats(2), floats(1), floats(0));
  else
    convFilterGrad(stream, shape, floats(0), floats(2), floats(1));
}

static std::unique_ptr<Kernel::State>
prepare(const char *kernel, Device &device, const ConvSizes &sizes,
        Direction direction, Types types = {}, bool bias = false) {
  checkConv(kernel, sizes);
  const ConvCall call{sizes, direction, bias, types.factors, types.result};
  return std::make_unique<ConvState>(kernel, device, call);
}

//===----------------------------------------------------------------------===//
// The classes
//===----------------------------------------------------------------------===//

static Types halfTypes(const char *kernel, DType factors, DType result) {
  checkFactors(kernel, factors);
  checkResult(kernel, factors, result);
  return {factors, result};
}

ConvForward::ConvForward(Device &device, const ConvSizes &sizes, bool bias)
    : Kernel(prepare("conv", device, sizes, Direction::forward, {}, bias)) {}

void ConvForward::operator()(Stream &stream, const float *x, const float *w,
                             const float *bias, float *y) const {
  as<ConvState>(state).run(stream, x, w, bias, y);
}

ConvInputGrad::ConvInputGrad(Device &device, const ConvSizes &sizes)
    : Kernel(prepare("conv_input_grad", device, sizes, Direction::inputGrad)) {}

void ConvInputGrad::operator()(Stream &stream, const float *dy, const float *w,
                               float *dx) const {
  as<ConvState>(state).run(stream, dy, w, /*bias=*/nullptr, dx);
}

ConvFilterGrad::ConvFilterGrad(Device &device, const ConvSizes &sizes)
    : Kernel(
          prepare("conv_filter_grad", device, sizes, Direction::filterGrad)) {}

void ConvFilterGrad::operator()(Stream &stream, const float *x, const float *dy,
                                float *dw) const {
  as<ConvState>(state).run(stream, x, dy, /*bias=*/nullptr, dw);
}

HalfConvForward::HalfConvForward(Device &device, const ConvSizes &sizes,
                                 bool bias, DType factors, DType result)
    : Kernel(prepare("conv", device, sizes, Direction::forward,
                     halfTypes("conv", factors, result), bias)) {}

void HalfConvForward::operator()(Stream &stream, const void *x, const void *w,
                                 const float *bias, void *y) const {
  as<ConvState>(state).run(stream, x, w, bias, y);
}

HalfConvInputGrad::HalfConvInputGrad(Device &device, const ConvSizes &sizes,
                                     DType factors, DType result)
    : Kernel(prepare("conv_input_grad", device, sizes, Direction::inputGrad,
                     halfTypes("conv_input_grad", factors, result))) {}

void HalfConvInputGrad::operator()(Stream &stream, const void *dy,
                                   const void *w, void *dx) const {
  as<ConvState>(state).run(stream, dy, w, /*bias=*/nullptr, dx);
}

HalfConvFilterGrad::HalfConvFilterGrad(Device &device, const ConvSizes &sizes,
                                       DType factors)
    : Kernel(prepare("conv_filter_grad", device, sizes, Direction::filterGrad,
                     halfTypes("conv_filter_grad", factors, DType::f32))) {}

void HalfConvFilterGrad::operator()(Stream &stream, const void *x,
                                    const void *dy, float *dw) const {
  as<ConvState>(state).run(stream, x, dy, /*bias=*/nullptr, dw);
}
