//===- Copies.cpp - the kernels that only rearrange elements --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "../Plans.h"
#include "BoxCopy.h"
#include "KernelState.h"
#include "partita/half.h"

using namespace partita;
using namespace partita::kernels;

namespace {

struct BoxCopyState final : Kernel::State {
  BoxCopyState(const char *name, std::size_t elementBytes,
               const BoxesToWrite &boxes, float filler = 0)
      : name(name), copy(name, elementBytes, boxes, filler) {}

  void run(Stream &stream, const void *x, void *y) const {
    stream.run(name, [this, &stream, x, y] { copy(stream, x, y); });
  }

  const char *name;
  BoxCopy copy;
};

struct ConcatCopies final : Kernel::State, ConcatPlan {
  ConcatCopies(std::int64_t outer, const Dims &parts)
      : ConcatPlan(outer, parts) {
    std::int64_t first = 0;
    for (std::int64_t part : parts) {
      const BoxToCopy box{{outer, part}, 0, {part, 1}, first, {total, 1}};
      copies.emplace_back("concat", sizeof(float), BoxesToWrite{{box}});
      first += part;
    }
  }

  std::vector<BoxCopy> copies;
};

std::unique_ptr<Kernel::State> prepareTranspose(const Dims &shape,
                                                const Dims &perm) {
  checkShape("transpose", shape);
  checkPermutation("transpose", perm, shape.size());
  const Dims strides = rowMajorStrides(shape);
  BoxToCopy box;
  for (std::int64_t axis : perm) {
    box.size.push_back(shape[axis]);
    box.fromStrides.push_back(strides[axis]);
  }
  box.toStrides = rowMajorStrides(box.size);
  return std::make_unique<BoxCopyState>("transpose", sizeof(float),
                                        BoxesToWrite{{box}});
}

std::unique_ptr<Kernel::State>
prepareSlice(std::size_t elementBytes, const Dims &shape, const Dims &starts,
             const Dims &sizes, const Dims &steps) {
  checkSlice("slice", shape, starts, sizes, steps);
  BoxToCopy box{sizes, 0, rowMajorStrides(shape), 0, rowMajorStrides(sizes)};
  for (std::size_t i = 0; i < shape.size(); ++i) {
    box.from += box.fromStrides[i] * starts[i];
    box.fromStrides[i] *= steps[i];
  }
  return std::make_unique<BoxCopyState>("slice", elementBytes,
                                        BoxesToWrite{{box}});
}

std::unique_ptr<Kernel::State> preparePad(const Dims &shape, const Dims &low,
                                          const Dims &interior,
                                          const Dims &high, float value) {
  const Dims out = padShape("pad", shape, low, interior, high);
  Dims steps = interior;
  for (std::int64_t &step : steps)
    ++step;
  const BoxToCopy y{out, 0, rowMajorStrides(shape), 0, rowMajorStrides(out)};
  return std::make_unique<BoxCopyState>(
      "pad", sizeof(float), paddedBoxes(y, shape, low, steps), value);
}

} // namespace

// The released header takes these lists by value.
// NOLINTBEGIN(performance-unnecessary-value-param)
Transpose::Transpose(Device &, Dims shape, Dims perm)
    : Kernel(prepareTranspose(shape, perm)) {}

Slice::Slice(Device &, Dims shape, Dims starts, Dims sizes, Dims steps)
    : Kernel(prepareSlice(4, shape, starts, sizes, steps)) {}

HalfSlice::HalfSlice(Device &, Dims shape, Dims starts, Dims sizes, Dims steps)
    : Kernel(prepareSlice(2, shape, starts, sizes, steps)) {}

Pad::Pad(Device &, Dims shape, Dims low, Dims interior, Dims high, float value)
    : Kernel(preparePad(shape, low, interior, high, value)) {}

Concat::Concat(Device &, std::int64_t outer, Dims parts)
    : Kernel(std::make_unique<ConcatCopies>(outer, parts)) {}
// NOLINTEND(performance-unnecessary-value-param)

CopyBoxes::CopyBoxes(Device &, const char *name, std::size_t elementBytes,
                     const std::vector<BoxToCopy> &boxes)
    : Kernel(std::make_unique<BoxCopyState>(name, elementBytes,
                                            BoxesToWrite{boxes})) {}

void Transpose::operator()(Stream &stream, const void *x, void *y) const {
  as<BoxCopyState>(state).run(stream, x, y);
}

void Slice::operator()(Stream &stream, const void *x, void *y) const {
  as<BoxCopyState>(state).run(stream, x, y);
}

void HalfSlice::operator()(Stream &stream, const void *x, void *y) const {
  as<BoxCopyState>(state).run(stream, x, y);
}

void Pad::operator()(Stream &stream, const float *x, float *y) const {
  as<BoxCopyState>(state).run(stream, x, y);
}

void CopyBoxes::operator()(Stream &stream, const void *x, void *y) const {
  if (const auto &boxes = as<BoxCopyState>(state); !boxes.copy.isEmpty())
    boxes.run(stream, x, y);
}

void Concat::operator()(Stream &stream,
                        std::initializer_list<const void *> inputs,
                        void *y) const {
  const auto &concat = as<ConcatCopies>(state);
  concat.checkInputs(inputs.size());
  stream.run("concat", [&] {
    for (std::size_t i = 0; i < inputs.size(); ++i)
      concat.copies[i](stream, inputs.begin()[i], y);
  });
}
