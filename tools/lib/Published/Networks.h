//===- Networks.h - Layers of published networks ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The networks of the reproduced papers, layer by layer. Weights and operations
// are computed from the shapes of their layers; the totals are checked against
// published ones in the tests.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LIB_PUBLISHED_NETWORKS_H
#define PARTITA_TOOLS_LIB_PUBLISHED_NETWORKS_H

#include <cstdint>
#include <string>
#include <vector>

namespace partita::published {

/// A layer with a weight, and what is trained beside it.
struct NetworkLayer {
  std::string name;
  /// Elements of the weight.
  double weight = 0;
  /// Elements of a bias, or of the scale and the shift of the normalisation
  /// behind the layer.
  double rest = 0;
  /// Multiplications and additions for one sample going forward.
  double operations = 0;
  /// A connected layer's outputs and inputs: the weight is rows x columns.
  /// Zero for a convolution.
  double rows = 0, columns = 0;

  bool isConnected() const { return rows > 0; }
  double parameters() const { return weight + rest; }
};

/// Layers in the order of the forward pass. Branches stand one after the other,
/// as devices run them.
struct Network {
  std::string name;
  std::vector<NetworkLayer> layers;

  double parameters() const;
  /// Going forward, for one sample.
  double operations() const;
  double largestTensor() const;
};

/// `depth` is 16 or 19 (Simonyan and Zisserman, ICLR 2015), on images of 224 x
/// 224. Poseidon's VGG19-22K is VGG-19 with 21841 classes.
Network vgg(int64_t depth, int64_t classes);
/// `depth` is 50, 101 or 152 (He et al., CVPR 2016), on images of 224 x 224, a
/// block's stride in its convolution of 3 x 3 as frameworks have it.
Network resNet(int64_t depth);
/// Inception-V3 with its auxiliary classifier (Szegedy et al., CVPR 2016), on
/// images of 299 x 299.
Network inceptionV3();

} // namespace partita::published

#endif // PARTITA_TOOLS_LIB_PUBLISHED_NETWORKS_H
