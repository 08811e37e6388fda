//===- ConvJudge.cpp - The real cuDNN judges convolutions -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Makes the runtime's tiles for a GPU that is only described. convolutions.py
// writes the calls, one in a line. Each answer has the number of tiles, of
// those without an engine and of those without tensor cores, and the most bytes
// that a tile stages and that its engine needs, and then the engines.
//
//===----------------------------------------------------------------------===//

#include "kernels/cuda/ConvTiles.h"
#include "kernels/cuda/CudnnErrata.h"

#include <iostream>

using namespace partita;
using namespace partita::kernels;

static bool readCall(ConvCall &call) {
  ConvSizes &s = call.sizes;
  int pass = 0, axes = 0, precision = 0;
  bool isWide = false;
  std::cin >> pass >> precision >> isWide >> s.channelsLast >> s.batch >>
      s.inChannels >> s.outChannels >> s.groups >> axes;
  for (Dims *list :
       {&s.in, &s.kernel, &s.strides, &s.dilations, &s.padLow, &s.padHigh}) {
    list->resize(axes);
    for (std::int64_t &number : *list)
      std::cin >> number;
  }
  // The precisions are fp32, tf32, bf16 and fp16.
  s.tf32 = precision == 1;
  call.pass = ConvPass(pass);
  call.factors = precision < 2    ? DType::f32
                 : precision == 2 ? DType::bf16
                                  : DType::f16;
  call.result =
      isWide || call.pass == ConvPass::filterGrad ? DType::f32 : call.factors;
  return bool(std::cin);
}

int main(int argc, char **argv) try {
  if (argc == 2 && argv[1] == std::string("errata")) {
    for (const CudnnErratum &each : kCudnnErrata)
      std::cout << int(each.pass) << ' ' << each.engine << ' ' << each.first
                << ' ' << each.end << '\n';
    return 0;
  }
  if (argc != 3)
    throw Error("expected errata, or ARCHITECTURE PROPERTIES");
  const CudnnGpu gpu = {
      {std::stoi(argv[1]), cudnnGetVersion()}, nullptr, argv[2]};
  for (ConvCall call{}; readCall(call);) {
    const std::vector<ConvTile> tiles = planTiles(gpu, call);
    std::size_t loops = 0, plain = 0, staged = 0, workspace = 0;
    for (const ConvTile &tile : tiles) {
      loops += !tile.cudnn;
      plain += tile.cudnn && !tile.cudnn->plan.usesTensorCores();
      staged = std::max(staged, tile.stagedBytes());
      if (tile.cudnn)
        workspace = std::max(workspace, tile.cudnn->plan.workspaceBytes());
    }
    std::cout << tiles.size() << ' ' << loops << ' ' << plain << ' ' << staged
              << ' ' << workspace;
    for (std::int64_t engine : enginesOf(tiles))
      std::cout << ' ' << engine;
    std::cout << '\n';
  }
  return 0;
} catch (const std::exception &error) {
  std::cerr << "error: " << error.what() << '\n';
  return 1;
}
