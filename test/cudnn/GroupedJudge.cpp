//===- GroupedJudge.cpp - cuDNN's verdict on routed matmuls ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Makes the runtime's grouped matmuls for a GPU that is only described.
// grouped.py writes their sizes, one in a line. Each answer says whether
// Partita's rules give it to cuDNN, the bytes of its workspace, and cuDNN's
// objection.
//
//===----------------------------------------------------------------------===//

#include "kernels/cuda/RoutedState.h"

#include <algorithm>
#include <cudnn.h>
#include <iostream>

using namespace partita;
using namespace partita::kernels;

int main(int argc, char **argv) try {
  if (argc != 4)
    throw Error("expected support|compile ARCHITECTURE PROPERTIES");
  const CudnnGpu gpu = {{std::stoi(argv[2]), cudnnGetVersion()},
                        nullptr,
                        argv[3],
                        argv[1] == std::string("compile")};
  RoutedSizes s;
  bool isGrad = false, isF16 = false;
  while (std::cin >> s.tokens >> s.choices >> s.experts >> s.limit >> s.k >>
         s.n >> s.yPerChoice >> s.transW >> isGrad >> isF16) {
    s.factors = s.result = isF16 ? DType::f16 : DType::bf16;
    const RoutedProblem problem = routedProblemOf(s, isGrad);
    const RoutedTiles tiles(problem, /*usesCudnn=*/true);
    std::string objection;
    auto made = cudnnGrouped(gpu, groupedSizesOf(s, isGrad, tiles), objection);
    std::replace(objection.begin(), objection.end(), '\n', ' ');
    std::cout << problem.suitsCudnn(gpu.platform.architecture) << ' '
              << (made ? made->workspaceBytes() : 0) << ' ' << objection
              << '\n';
  }
  return 0;
} catch (const std::exception &error) {
  std::cerr << "error: " << error.what() << '\n';
  return 1;
}
