//===- Winograd.cpp - 3x3 convolutions with fewer products ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Tiles of 4x4 outputs take 36 products per pair of channels instead of 144,
// see WinogradTransforms.h. Between the transforms lie 36 independent matrix
// products, one per point. They are small and stay in the caches, where packing
// them for a library would cost as much as a third of their time, so the
// transforms write them in the order that a register tile of ours reads.
//
// Each sum has one order, whatever the number of threads.
//
//===----------------------------------------------------------------------===//

#include "Product.h"
#include "WinogradTransforms.h"

using namespace partita;
using namespace partita::kernels;
using namespace partita::kernels::winograd;

namespace {

constexpr std::int64_t kPoints = 36;
/// Channels of a panel: all matrices are cut into panels of so many columns.
constexpr std::int64_t kPanel = 32;
/// Rows of a register tile, which is two vectors wide.
constexpr int kRows = kLanes == 16 ? 8 : 6;

/// Returns the columns that register tiles compute for so many channels.
constexpr std::int64_t tiledColumns(std::int64_t channels) {
  return piecesOf(channels, 2 * kLanes) * 2 * kLanes;
}

/// A matrix for each point: [points, panels, rows, kPanel].
struct Matrices {
  /// The extra cache line keeps the points of a tile in different cache sets.
  static std::int64_t strideOf(std::int64_t rows, std::int64_t columns) {
    return rows * piecesOf(columns, kPanel) * kPanel + 16;
  }
  static std::int64_t floats(std::int64_t rows, std::int64_t columns) {
    return kPoints * strideOf(rows, columns);
  }

  Matrices(float *data, std::int64_t rows, std::int64_t columns)
      : data(data), panelStride(rows * kPanel),
        pointStride(strideOf(rows, columns)) {}

  float *at(std::int64_t point, std::int64_t row, std::int64_t column) const {
    return data + point * pointStride + column / kPanel * panelStride +
           row * kPanel + column % kPanel;
  }

  float *data;
  std::int64_t panelStride, pointStride;
};

/// Panels c (+)= a b in their first `columns`, over so many `terms`. The panels
/// of a are `panelStride` apart; with kTransposed its rows are the columns of
/// one panel.
struct PanelProduct {
  const float *a, *b;
  float *c;
  std::int64_t terms, columns, panelStride;
  bool accumulates;

  template <bool kTransposed, int kCount>
  void tile(std::int64_t row, std::int64_t column) const {
    constexpr std::int64_t kRowStep = kTransposed ? 1 : kPanel,
                           kTermStep = kTransposed ? kPanel : 1;
    Vector sums[kCount][2] = {};
    const float *right = b + column;
    const std::int64_t most = kTransposed ? terms : kPanel;
    for (std::int64_t run = 0; run * most < terms; ++run) {
      const float *left = a + run * panelStride + row * kRowStep;
      const std::int64_t length = std::min(most, terms - run * most);
      for (std::int64_t k = 0; k < length;
           ++k, left += kTermStep, right += kPanel) {
        Vector low = load(right), high = load(right + kLanes);
#pragma GCC unroll 8
        for (int i = 0; i < kCount; ++i) {
          sums[i][0] += left[i * kRowStep] * low;
          sums[i][1] += left[i * kRowStep] * high;
        }
      }
    }
    float *to = c + row * kPanel + column;
    const bool adds = accumulates;
#pragma GCC unroll 16
    for (int i = 0; i < 2 * kCount; ++i) {
      float *at = to + i / 2 * kPanel + i % 2 * kLanes;
      store(at, adds ? load(at) + sums[i / 2][i % 2] : sums[i / 2][i % 2]);
    }
  }

  template <bool kTransposed, int kCount = kRows>
  void run(std::int64_t rows, std::int64_t row = 0) const {
    // Two tiles of four rows are faster than one of six and one of two.
    for (; row + kCount <= rows && !(kCount == 6 && rows - row == 8);
         row += kCount)
      for (std::int64_t column = 0; column < columns; column += 2 * kLanes)
        tile<kTransposed, kCount>(row, column);
    if constexpr (kCount > 1)
      run<kTransposed, (kCount > 4 ? 4 : kCount / 2)>(rows, row);
  }
};

/// One group's `channels` of images [n, height, width, pitch]. Tile (i, j)
/// begins at cell (4 i - top, 4 j - left).
struct Images {
  std::int64_t height, width, channels, pitch, top, left;

  std::int64_t panels() const { return piecesOf(channels, kPanel); }
  /// Returns the channels of the panel that begins at `first`.
  std::int64_t panelWidth(std::int64_t first) const {
    return std::min(kPanel, channels - first);
  }
};

/// The nine weights of kLanes filters that lie `apart`, a vector per tap.
template <typename Element>
void loadFilters(const Element *w, std::int64_t apart, Vector (&taps)[9]) {
  for (std::int64_t first = 0; first < 8; first += kLanes) {
    std::int64_t count = std::min<std::int64_t>(kLanes, 9);
    Vector lanes[kLanes];
    for (std::int64_t i = 0; i < kLanes; ++i)
      lanes[i] =
          kLanes > 9 ? load(w + i * apart, count) : load(w + i * apart + first);
    transposeLanes(lanes);
    std::copy_n(lanes, count, taps + first);
  }
  for (std::int64_t i = 0; kLanes < 9 && i < kLanes; ++i)
    taps[8][i] = float(w[i * apart + 8]);
}

/// Does the same for fewer filters, and leaves the other lanes as they are.
template <typename Element>
void loadFilters(const Element *w, std::int64_t apart, Vector (&taps)[9],
                 std::int64_t count) {
  if (count >= kLanes)
    return loadFilters(w, apart, taps);
  for (std::int64_t i = 0; i < count; ++i)
    for (int tap = 0; tap < 9; ++tap)
      taps[tap][i] = float(w[i * apart + tap]);
}

/// The way back, for so many neighbouring `filters`.
void storeFilters(float *w, const Vector (&taps)[9], std::int64_t filters) {
  for (std::int64_t first = 0; first < 8; first += kLanes) {
    std::int64_t count = std::min<std::int64_t>(kLanes, 9);
    Vector lanes[kLanes] = {};
    std::copy_n(taps + first, count, lanes);
    transposeLanes(lanes);
    for (std::int64_t i = 0; i < filters; ++i)
      store(w + i * 9 + first, lanes[i], count);
  }
  for (std::int64_t i = 0; kLanes < 9 && i < filters; ++i)
    w[i * 9 + 8] = taps[8][i];
}

/// What the passes share: the tiles of `to`, which is y or, for the input
/// gradient, dx.
class Tiled : public Product {
protected:
  Tiled(const ConvSizes &sizes, bool isMirrored, ProductTypes types)
      : from{sizes.in[0],      sizes.in[1],     sizes.inChannels / sizes.groups,
             sizes.inChannels, sizes.padLow[0], sizes.padLow[1]},
        to{sizes.out()[0],
           sizes.out()[1],
           sizes.outChannels / sizes.groups,
           sizes.outChannels,
           0,
           0},
        groups(sizes.groups), zeros(std::max(from.channels, to.channels)),
        types(types) {
    if (isMirrored) {
      std::swap(from, to);
      from.top = 2 - std::exchange(to.top, 0);
      from.left = 2 - std::exchange(to.left, 0);
    }
    down = piecesOf(to.height, 4);
    across = piecesOf(to.width, 4);
    tiles = sizes.batch * down * across;
  }

  /// Pointers to the cells of a tile, `outside` for those beyond the image.
  template <int kSize, typename T>
  void findCells(const Images &images, T *data, std::int64_t tile, T *outside,
                 T *(&cells)[kSize][kSize]) const {
    std::int64_t top = tile / across % down * 4 - images.top,
                 left = tile % across * 4 - images.left;
    T *sample = data + tile / (across * down) * images.height * images.width *
                           images.pitch;
    for (std::int64_t h = top; h < top + kSize; ++h)
      for (std::int64_t w = left; w < left + kSize; ++w)
        cells[h - top][w - left] =
            h >= 0 && h < images.height && w >= 0 && w < images.width
                ? sample + (h * images.width + w) * images.pitch
                : outside;
  }

  /// Transforms a tile into a row of the matrices.
  template <int kSize, void (&kLine)(const Vector (&)[kSize], Vector (&)[6])>
  void transform(const Images &images, const void *data, std::int64_t tile,
                 Matrices matrices, std::int64_t row) const {
    withElements(
        types.factors, data, [&]<typename Element>(const Element *first) {
          const Element *cells[kSize][kSize];
          findCells(images, first, tile,
                    reinterpret_cast<const Element *>(zeros.data()), cells);
          forEachVector(images.channels, [&](std::int64_t c, auto lanes) {
            float *points = matrices.at(0, row, c);
            transformTile<kSize, 6, kLine>(
                [&](int i, int j) {
                  // For the next tile.
                  if (j >= kSize - 4)
                    __builtin_prefetch(cells[i][j] + c + 4 * images.pitch);
                  return load(cells[i][j] + c, lanes);
                },
                [&](int i, int j, Vector v) {
                  store(points + (i * 6 + j) * matrices.pointStride, v);
                });
          });
        });
    // What the workspace holds there might be denormal, which is slow.
    if (const std::int64_t last = tiledColumns(images.channels) - kLanes;
        last >= images.channels)
      for (std::int64_t point = 0; point < kPoints; ++point)
        store(matrices.at(point, row, last), Vector{});
  }

  std::int64_t weightsOfGroup() const {
    return 9 * from.channels * to.channels;
  }

  const void *factorAt(const void *first, std::int64_t index) const {
    return static_cast<const std::byte *>(first) +
           index * sizeOf(types.factors);
  }

  Images from, to;
  std::int64_t groups, down, across, tiles;
  std::vector<float> zeros;
  /// The transforms convert bf16 as they read and write it.
  ProductTypes types;
};

/// The forward pass, and the input gradient with mirrored filters. The smaller
/// of the two factors is transformed beforehand, the larger by each thread in
/// pieces that stay in its cache.
class TiledConv final : public Tiled {
public:
  TiledConv(const ConvSizes &sizes, bool isMirrored, ProductTypes types)
      : Tiled(sizes, isMirrored, types), isMirrored(isMirrored),
        sharesFilters(tiles >= to.channels),
        chunk(!sharesFilters         ? tiles
              : from.channels >= 256 ? 48
                                     : 24) {}

  void run(const void *x, const void *w, const float *bias,
           void *y) const override {
    for (std::int64_t group = 0; group < groups; ++group)
      runGroup(factorAt(x, group * from.channels),
               factorAt(w, group * weightsOfGroup()),
               bias ? bias + group * to.channels : nullptr,
               static_cast<std::byte *>(y) +
                   group * to.channels * sizeOf(types.result));
  }
  std::size_t bytes() const override {
    return (sharedFloats() + maxThreads() * ownFloats()) * sizeof(float);
  }

private:
  /// Input channels of the filters that a thread transforms at a time.
  static constexpr std::int64_t kFilterRows = 64;

  std::int64_t filterFloats() const {
    return Matrices::floats(from.channels, kPanel);
  }
  std::int64_t sharedFloats() const {
    return sharesFilters ? to.panels() * filterFloats()
                         : Matrices::floats(tiles, from.channels);
  }
  std::int64_t ownFloats() const {
    return Matrices::floats(chunk, kPanel) +
           (sharesFilters ? Matrices::floats(chunk, from.channels)
                          : Matrices::floats(kFilterRows, kPanel));
  }

  void runGroup(const void *x, const void *w, const float *bias, void *y) const;
  /// The filters from `count` inputs to a panel of outputs; `in` and `out` are
  /// the first of these channels.
  void transformFilters(const void *w, std::int64_t in, std::int64_t count,
                        std::int64_t out, Matrices filters) const;
  /// Adds the terms of those inputs to `rows` rows of sums.
  void multiply(Matrices inputs, std::int64_t in, std::int64_t count,
                std::int64_t out, Matrices filters, Matrices sums,
                std::int64_t rows) const;
  /// A panel of outputs of `count` tiles from `tile` on.
  void finish(Matrices sums, std::int64_t tile, std::int64_t count,
              std::int64_t channel, const float *bias, void *y) const;

  bool isMirrored, sharesFilters;
  /// Tiles at a time.
  std::int64_t chunk;
};

/// The filter gradient: the tiles are the terms of the sums.
class TiledFilterGrad final : public Tiled {
public:
  TiledFilterGrad(const ConvSizes &sizes, ProductTypes types)
      : Tiled(sizes, /*isMirrored=*/false, types), chunks(piecesOf(tiles, 128)),
        chunk(piecesOf(tiles, chunks)), blocks(from.panels() * to.panels()) {}

  void run(const void *x, const void *dy, const float * /*bias*/,
           void *dw) const override {
    for (std::int64_t group = 0; group < groups; ++group)
      runGroup(factorAt(x, group * from.channels),
               factorAt(dy, group * to.channels),
               static_cast<float *>(dw) + group * weightsOfGroup());
  }
  std::size_t bytes() const override {
    // Sums outlast their task only if there are several chunks.
    return (Matrices::floats(chunk, from.channels) +
            Matrices::floats(chunk, to.channels) +
            (chunks > 1 ? blocks : maxThreads()) *
                Matrices::floats(kPanel, kPanel)) *
           sizeof(float);
  }

private:
  void runGroup(const void *x, const void *dy, float *dw) const;
  /// The block of dw that begins at these channels.
  void finish(Matrices sums, std::int64_t out, std::int64_t in,
              float *dw) const;

  std::int64_t chunks, chunk, blocks;
};

} // namespace

void TiledConv::transformFilters(const void *w, std::int64_t in,
                                 std::int64_t count, std::int64_t out,
                                 Matrices filters) const {
  std::int64_t apart = isMirrored ? 9 : from.channels * 9;
  std::int64_t next = isMirrored ? to.channels * 9 : 9;
  for (std::int64_t k = 0; k < count; ++k)
    for (std::int64_t c = 0; c < tiledColumns(to.panelWidth(out));
         c += kLanes) {
      Vector taps[9] = {};
      withElements(types.factors, w, [&](const auto *all) {
        const auto *filter = all + (out + c) * apart + (in + k) * next;
        for (std::int64_t i = 0; i < kLanes; ++i)
          __builtin_prefetch(filter + i * apart + 4 * next);
        loadFilters(filter, apart, taps, to.channels - out - c);
      });
      float *first = filters.at(0, k, c);
      transformTile<3, 6, ofFilter>(
          [&](int i, int j) {
            return taps[isMirrored ? 8 - 3 * i - j : 3 * i + j];
          },
          [&](int i, int j, Vector v) {
            store(first + (i * 6 + j) * filters.pointStride, v);
          });
    }
}

void TiledConv::multiply(Matrices inputs, std::int64_t in, std::int64_t count,
                         std::int64_t out, Matrices filters, Matrices sums,
                         std::int64_t rows) const {
  for (std::int64_t point = 0; point < kPoints; ++point)
    PanelProduct{inputs.at(point, 0, in),
                 filters.at(point, 0, 0),
                 sums.at(point, 0, 0),
                 count,
                 to.panelWidth(out),
                 inputs.panelStride,
                 in > 0}
        .run<false>(rows);
}

void TiledConv::finish(Matrices sums, std::int64_t tile, std::int64_t count,
                       std::int64_t channel, const float *bias, void *y) const {
  withResult(types.result, y, [&]<typename Element>(Element *result) {
    Element nowhere[kPanel];
    for (std::int64_t t = 0; t < count; ++t) {
      Element *cells[4][4];
      findCells(to, result + channel, tile + t, nowhere, cells);
      forEachVector(to.panelWidth(channel), [&](std::int64_t c, auto lanes) {
        const float *first = sums.at(0, t, c);
        Vector shift = bias ? load(bias + channel + c, lanes) : Vector{};
        transformTile<6, 4, toOutputs>(
            [&](int i, int j) {
              return load(first + (i * 6 + j) * sums.pointStride);
            },
            [&](int i, int j, Vector v) {
              __builtin_prefetch(cells[i][j] + c + 4 * to.pitch, 1);
              store(cells[i][j] + c, v + shift, lanes);
            });
      });
    }
  });
}

void TiledConv::runGroup(const void *x, const void *w, const float *bias,
                         void *y) const {
  auto *shared = static_cast<float *>(kernels::workspace(bytes()));
  auto sumsOf = [&](int thread) {
    return Matrices(shared + sharedFloats() + thread * ownFloats(), chunk,
                    kPanel);
  };
  auto restOf = [&](int thread) {
    return sumsOf(thread).data + Matrices::floats(chunk, kPanel);
  };
  std::int64_t panels = to.panels(), tileFloats = kPoints * from.channels;
  if (sharesFilters) {
    auto filtersOf = [&](std::int64_t panel) {
      return Matrices(shared + panel * filterFloats(), from.channels, kPanel);
    };
    parallelFor(panels, filterFloats(),
                [&](std::int64_t begin, std::int64_t end, int) {
                  for (std::int64_t panel = begin; panel < end; ++panel)
                    transformFilters(w, 0, from.channels, panel * kPanel,
                                     filtersOf(panel));
                });
    parallelFor(tiles, tileFloats,
                [&](std::int64_t begin, std::int64_t end, int thread) {
                  Matrices inputs(restOf(thread), chunk, from.channels);
                  for (std::int64_t tile = begin; tile < end; tile += chunk) {
                    std::int64_t count = std::min(chunk, end - tile);
                    for (std::int64_t i = 0; i < count; ++i)
                      transform<6, ofInputs>(from, x, tile + i, inputs, i);
                    for (std::int64_t panel = 0; panel < panels; ++panel) {
                      multiply(inputs, 0, from.channels, panel * kPanel,
                               filtersOf(panel), sumsOf(thread), count);
                      finish(sumsOf(thread), tile, count, panel * kPanel, bias,
                             y);
                    }
                  }
                });
    return;
  }
  Matrices inputs(shared, tiles, from.channels);
  parallelFor(tiles, tileFloats,
              [&](std::int64_t begin, std::int64_t end, int) {
                for (std::int64_t tile = begin; tile < end; ++tile)
                  transform<6, ofInputs>(from, x, tile, inputs, tile);
              });
  parallelFor(
      panels, filterFloats(),
      [&](std::int64_t begin, std::int64_t end, int thread) {
        Matrices filters(restOf(thread), kFilterRows, kPanel);
        for (std::int64_t panel = begin; panel < end; ++panel) {
          for (std::int64_t in = 0; in < from.channels; in += kFilterRows) {
            std::int64_t count = std::min(kFilterRows, from.channels - in);
            transformFilters(w, in, count, panel * kPanel, filters);
            multiply(inputs, in, count, panel * kPanel, filters, sumsOf(thread),
                     tiles);
          }
          finish(sumsOf(thread), 0, tiles, panel * kPanel, bias, y);
        }
      });
}

void TiledFilterGrad::finish(Matrices sums, std::int64_t out, std::int64_t in,
                             float *dw) const {
  for (std::int64_t row = 0; row < to.panelWidth(out); ++row)
    forEachVector(from.panelWidth(in), [&](std::int64_t c, auto lanes) {
      const float *first = sums.at(0, row, c);
      Vector taps[9];
      transformTile<6, 3, toFilter>(
          [&](int i, int j) {
            return load(first + (i * 6 + j) * sums.pointStride);
          },
          [&](int i, int j, Vector v) { taps[3 * i + j] = v; });
      storeFilters(dw + ((out + row) * from.channels + in + c) * 9, taps,
                   lanes);
    });
}

void TiledFilterGrad::runGroup(const void *x, const void *dy, float *dw) const {
  Matrices inputs(static_cast<float *>(kernels::workspace(bytes())), chunk,
                  from.channels);
  Matrices outputs(inputs.data + Matrices::floats(chunk, from.channels), chunk,
                   to.channels);
  float *space = outputs.data + Matrices::floats(chunk, to.channels);
  std::int64_t blockFloats = Matrices::floats(kPanel, kPanel);
  for (std::int64_t tile = 0; tile < tiles; tile += chunk) {
    std::int64_t count = std::min(chunk, tiles - tile);
    parallelFor(count, kPoints * from.channels,
                [&](std::int64_t begin, std::int64_t end, int) {
                  for (std::int64_t i = begin; i < end; ++i) {
                    transform<6, ofInputs>(from, x, tile + i, inputs, i);
                    transform<4, ofOutputs>(to, dy, tile + i, outputs, i);
                  }
                });
    parallelFor(blocks, blockFloats,
                [&](std::int64_t begin, std::int64_t end, int thread) {
                  for (std::int64_t block = begin; block < end; ++block) {
                    std::int64_t in = block % from.panels() * kPanel;
                    std::int64_t out = block / from.panels() * kPanel;
                    Matrices sums(space + (chunks > 1 ? block : thread) *
                                              blockFloats,
                                  kPanel, kPanel);
                    for (std::int64_t point = 0; point < kPoints; ++point)
                      PanelProduct{outputs.at(point, 0, out),
                                   inputs.at(point, 0, in),
                                   sums.at(point, 0, 0),
                                   count,
                                   from.panelWidth(in),
                                   0,
                                   tile > 0}
                          .run<true>(to.panelWidth(out));
                    if (tile + count == tiles)
                      finish(sums, out, in, dw);
                  }
                });
  }
}

ProductPtr kernels::prepareWinograd(const ConvSizes &sizes, ConvPass pass,
                                    ProductTypes types) {
  const Dims ones = {1, 1};
  const std::int64_t inputs = sizes.inChannels / sizes.groups,
                     outputs = sizes.outChannels / sizes.groups;
  // Without wide vectors oneDNN, which picks its own at run time, is faster.
  if (kLanes < 8 || sizes.kernel != Dims{3, 3} || sizes.strides != ones ||
      sizes.dilations != ones)
    return nullptr;
  // With few channels, the register tiles would be mostly padding.
  if (2 * std::min(inputs, outputs) < 3 * kLanes)
    return nullptr;
  // The transform of the filters needs enough outputs to repay it, and tiles
  // that are mostly outside save nothing.
  Dims out = sizes.out();
  std::int64_t tiles = piecesOf(out[0], 4) * piecesOf(out[1], 4);
  if (sizes.batch * tiles < 16 || elementsOf(out) < 8 * tiles)
    return nullptr;
  if (pass == ConvPass::filterGrad)
    return std::make_unique<TiledFilterGrad>(sizes, types);
  return std::make_unique<TiledConv>(sizes, pass == ConvPass::inputGrad, types);
}
