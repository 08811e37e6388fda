//===- ConvTiles.cpp - How a GPU computes a convolution -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "ConvTiles.h"

#include "KernelState.h"
#include "base/Routes.h"

#include <set>

using namespace partita;
using namespace partita::kernels;

ConvLimits &kernels::convLimits() {
  constexpr std::int64_t kSmallTile = 4096;
  thread_local ConvLimits limits =
      usesSmallTiles() ? ConvLimits{kSmallTile} : ConvLimits{};
  return limits;
}

std::size_t ConvTile::bytesOf(int i) const {
  return aligned(std::size_t(operands[i].change.toCount()) * sizeOf(type));
}

namespace {

/// Some samples, and some rows of y or, for its gradient, of x.
struct ConvBlock {
  std::int64_t firstSample, samples, firstRow, rows;
};

class ConvTiler {
public:
  ConvTiler(const CudnnGpu &gpu, const ConvCall &call, const Dims &skipped)
      : gpu(gpu), call(call), skipped(skipped), whole(call.sizes),
        out(whole.out()),
        allRows(call.pass == ConvPass::inputGrad ? whole.in[0] : out[0]) {}

  std::vector<ConvTile> run() {
    add({0, whole.batch, 0, allRows});
    return std::move(tiles);
  }

private:
  /// A convolution of its own, and its first rows in the whole x and y.
  struct Part {
    ConvSizes sizes;
    std::int64_t firstIn = 0, firstOut = 0;
  };

  Part partOf(const ConvBlock &block) const {
    Part part{whole};
    part.sizes.batch = block.samples;
    if (block.rows == allRows)
      return part;
    const std::int64_t stride = whole.strides[0], pad = whole.padLow[0];
    const std::int64_t extent = whole.dilations[0] * (whole.kernel[0] - 1) + 1;
    // A negative pad hides the last rows of x.
    const std::int64_t seen =
        whole.in[0] + std::min<std::int64_t>(whole.padHigh[0], 0);
    std::int64_t begin = block.firstRow, end = begin + block.rows;
    std::int64_t first = begin, last = end - 1;
    if (call.pass == ConvPass::inputGrad) {
      // These are the windows that touch the rows, or else one beside them.
      first = std::clamp<std::int64_t>((begin + pad - extent + stride) / stride,
                                       0, out[0] - 1);
      last = std::clamp((end - 1 + pad) / stride, first, out[0] - 1);
    } else {
      begin = std::clamp<std::int64_t>(first * stride - pad, 0, seen);
      end = std::clamp(last * stride - pad + extent, begin, seen);
    }
    part.sizes.in[0] = end - begin;
    part.sizes.padLow[0] = begin - (first * stride - pad);
    part.sizes.padHigh[0] = last * stride - pad + extent - end;
    // Rows behind the last window need no crop if no further window fits.
    if (part.sizes.padHigh[0] < 0 && -part.sizes.padHigh[0] < stride)
      part.sizes.padHigh[0] = 0;
    part.firstIn = begin;
    part.firstOut = first;
    return part;
  }

  /// Returns how the rows from `firstRow` on of a tensor with `cells` reach the
  /// tile.
  TileOperand operandOf(const ConvTile &tile, Relayout change, DType type,
                        std::int64_t firstImage, std::int64_t firstRow,
                        const Dims &cells) const {
    change.fromPitch = elementsOf(cells);
    const std::int64_t firstCell =
        firstRow * elementsOf(Dims(cells.begin() + 1, cells.end()));
    const std::int64_t first =
        firstImage * change.channels * change.fromPitch +
        firstCell * (change.fromLast ? change.channels : 1);
    return {change, type, first,
            !change.isNothing() || type != tile.type ||
                first * std::int64_t(sizeOf(type)) % kCudnnAlignment != 0};
  }

  ConvTile tileOf(const ConvBlock &block, const Part &part) const {
    const ConvSizes &s = part.sizes;
    const Dims cells = s.out(), none(cells.size(), 0);
    ConvTile tile{s, DType::f32, nullptr, {}};
    // Plain loops compute with floats, and with channels first.
    tile.sizes.channelsLast = false;
    if (!isEmptyConv(s) && !isAvoided(Route::convCudnn))
      tile.cudnn = planConv(gpu, s, call.pass, call.factors, skipped);
    if (tile.cudnn) {
      tile.sizes = tile.cudnn->sizes;
      tile.type = call.factors;
    }
    Dims low = s.padLow;
    for (std::size_t i = 0; i < low.size(); ++i)
      low[i] -= tile.sizes.padLow[i];
    const bool last = tile.sizes.channelsLast;
    auto typeOf = [&](ConvPass writer) {
      return call.pass == writer ? call.result : call.factors;
    };
    tile.operands[0] = operandOf(
        tile,
        {s.batch, s.inChannels, s.in, tile.sizes.in, low, s.channelsLast, last},
        typeOf(ConvPass::inputGrad), block.firstSample, part.firstIn, whole.in);
    tile.operands[1] = operandOf(tile,
                                 {s.outChannels, s.inChannels / s.groups,
                                  s.kernel, s.kernel, none, false, last},
                                 typeOf(ConvPass::filterGrad), 0, 0, s.kernel);
    tile.operands[2] = operandOf(
        tile,
        {s.batch, s.outChannels, cells, cells, none, s.channelsLast, last},
        typeOf(ConvPass::forward), block.firstSample, part.firstOut, out);
    return tile;
  }

  static std::int64_t largerImageOf(const ConvSizes &s) {
    return s.batch * std::max(s.inChannels * elementsOf(s.in),
                              s.outChannels * elementsOf(s.out()));
  }

  /// True if halving the block, perhaps several times, lessens its handicap.
  bool gainsByHalving(ConvBlock block, int handicap) const {
    // Smaller tiles leave much of a GPU idle, which only the slowest ways make
    // up for.
    const std::int64_t fewest = handicap > 1 ? 1 << 19 : 1 << 23;
    while (handicap > 0 && block.samples * block.rows > 1) {
      std::int64_t &size = block.samples > 1 ? block.samples : block.rows;
      size = (size + 1) / 2;
      const Part part = partOf(block);
      if (largerImageOf(part.sizes) < fewest)
        break;
      if (tileOf(block, part).handicap() < handicap)
        return true;
    }
    return false;
  }

  /// Adds a tile for the block, or else divides it.
  void add(const ConvBlock &block) {
    const ConvLimits &limits = convLimits();
    const Part part = partOf(block);
    const std::int64_t elements = largerImageOf(part.sizes);
    const std::int64_t most = block.samples > 1 ? block.samples : block.rows;
    std::int64_t pieces = (elements + limits.elements - 1) / limits.elements;
    if (pieces <= 1 || most <= 1) {
      ConvTile tile = tileOf(block, part);
      const std::size_t staged =
          tile.cudnn ? tile.stagedBytes() : tile.bytesOf(0) + tile.bytesOf(2);
      pieces =
          std::int64_t((staged + limits.stagedBytes - 1) / limits.stagedBytes);
      // An engine that cuDNN lacks for this size may exist for a smaller one.
      if (!tile.cudnn)
        pieces = std::min<std::int64_t>(pieces, 2);
      if (pieces <= 1 && gainsByHalving(block, tile.handicap()))
        pieces = 2;
      if (pieces <= 1 || most <= 1 || elements == 0)
        return tiles.push_back(std::move(tile));
    }
    const std::int64_t size = (most + pieces - 1) / pieces;
    for (std::int64_t at = 0; at < most; at += size) {
      const std::int64_t count = std::min(size, most - at);
      add(block.samples > 1
              ? ConvBlock{block.firstSample + at, count, 0, allRows}
              : ConvBlock{block.firstSample, 1, block.firstRow + at, count});
    }
  }

  const CudnnGpu &gpu;
  const ConvCall &call;
  const Dims &skipped;
  const ConvSizes &whole;
  const Dims out;
  const std::int64_t allRows;
  std::vector<ConvTile> tiles;
};

} // namespace

bool kernels::isEmptyConv(const ConvSizes &sizes) {
  return sizes.batch * sizes.inChannels * sizes.outChannels == 0 ||
         elementsOf(sizes.in) == 0 || elementsOf(sizes.out()) == 0;
}

std::vector<ConvTile> kernels::planTiles(const CudnnGpu &gpu,
                                         const ConvCall &call, int choice) {
  Dims skipped;
  std::vector<ConvTile> tiles = ConvTiler(gpu, call, skipped).run();
  for (; choice > 0; --choice) {
    const Dims taken = enginesOf(tiles);
    skipped.insert(skipped.end(), taken.begin(), taken.end());
    std::vector<ConvTile> next = ConvTiler(gpu, call, skipped).run();
    if (std::any_of(next.begin(), next.end(),
                    std::mem_fn(&ConvTile::lacksEngine)))
      break;
    tiles = std::move(next);
  }
  return tiles;
}

Dims kernels::enginesOf(const std::vector<ConvTile> &tiles) {
  std::set<std::int64_t> engines;
  for (const ConvTile &tile : tiles)
    if (tile.cudnn)
      engines.insert(tile.cudnn->plan.engine());
  return {engines.begin(), engines.end()};
}
