//===- MergedGroups.cpp - Convolutions with narrow groups -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Kernels fill their vectors with the channels of one group, and ResNeXt's four
// are too few for that. Neighbouring groups therefore become one, whose filters
// are block diagonal. Multiplying their zeros is cheaper than scalar code.
//
//===----------------------------------------------------------------------===//

#include "Product.h"
#include "Simd.h"

#include <numeric>

using namespace partita;
using namespace partita::kernels;

namespace {

class MergedGroups final : public Product {
public:
  MergedGroups(const ConvSizes &sizes, ConvPass pass, std::int64_t merged,
               ProductPtr wide)
      : wide(std::move(wide)), pass(pass), merged(merged),
        filters(sizes.outChannels), filtersOfGroup(filters / sizes.groups),
        length(sizes.inChannels / sizes.groups * elementsOf(sizes.kernel)) {}

  void run(const void *first, const void *second, const float *bias,
           void *result) const override {
    float *w = static_cast<float *>(kernels::workspace(bytes())) +
               cacheLines(wide->bytes()) / sizeof(float);
    if (pass == ConvPass::filterGrad) {
      wide->run(first, second, bias, w);
      for (std::int64_t i = 0; i < filters; ++i)
        std::copy_n(w + offsetOf(i), length,
                    static_cast<float *>(result) + i * length);
      return;
    }
    std::fill_n(w, filters * merged * length, 0.0f);
    for (std::int64_t i = 0; i < filters; ++i)
      std::copy_n(static_cast<const float *>(second) + i * length, length,
                  w + offsetOf(i));
    wide->run(first, w, bias, result);
  }

  std::size_t bytes() const override {
    return cacheLines(wide->bytes()) +
           filters * merged * length * sizeof(float);
  }

private:
  /// Returns where a filter's own weights lie among the block diagonal ones.
  std::int64_t offsetOf(std::int64_t filter) const {
    return (filter * merged + filter / filtersOfGroup % merged) * length;
  }

  ProductPtr wide;
  ConvPass pass;
  std::int64_t merged, filters, filtersOfGroup, length;
};

} // namespace

std::int64_t kernels::groupsToMerge(const ConvSizes &sizes) {
  const std::int64_t inputs = sizes.inChannels / sizes.groups,
                     outputs = sizes.outChannels / sizes.groups;
  // With AVX2, oneDNN is fast only for groups that are whole vectors.
  if (kLanes != 8 || inputs * outputs == 1 ||
      std::max(inputs, outputs) > kLanes)
    return 1;
  std::int64_t merged = kLanes / std::gcd(kLanes, std::gcd(inputs, outputs));
  // Twice as many fill a register tile of Winograd's algorithm.
  if (inputs > 1 && merged * inputs == kLanes && sizes.kernel == Dims{3, 3} &&
      sizes.strides == Dims{1, 1} && sizes.dilations == Dims{1, 1} &&
      merged > 1 && sizes.groups % (2 * merged) == 0)
    merged *= 2;
  return sizes.groups % merged == 0 ? merged : 1;
}

ProductPtr kernels::withMergedGroups(const ConvSizes &sizes, ConvPass pass,
                                     ProductPtr wide) {
  return std::make_unique<MergedGroups>(sizes, pass, groupsToMerge(sizes),
                                        std::move(wide));
}
