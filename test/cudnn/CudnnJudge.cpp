//===- CudnnJudge.cpp - cuDNN's verdict on passes of attention ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// usage: cudnn-judge support|compile ARCHITECTURE PROPERTIES < PASSES
//
// Makes the runtime's graphs for a GPU that is only described. judge.py writes
// the passes, one in a line. Each answer has four fields: the obstacle by
// Partita's rules, cuDNN's objection, the bytes of the scores that the rules
// expect a call to store, and those of the workspace.
//
//===----------------------------------------------------------------------===//

#include "kernels/cuda/CudnnPass.h"

#include <algorithm>
#include <cudnn.h>
#include <iostream>
#include <sstream>

using namespace partita;
using namespace partita::kernels;

static Dims readShape(std::istream &in) {
  std::size_t rank = 0;
  in >> rank;
  Dims shape(rank);
  for (std::int64_t &size : shape)
    in >> size;
  return shape;
}

static AttentionStrides readStrides(std::istream &in) {
  AttentionStrides all;
  for (HeadStrides *each : {&all.q, &all.k, &all.v, &all.y})
    in >> each->offset >> each->batch >> each->head >> each->row;
  return all;
}

static AttentionPlan readPlan(std::istream &in, AttentionPass pass) {
  AttentionSizes s;
  std::string type;
  float ratio = 0.0f;
  in >> s.batch >> s.heads >> s.keyHeads >> s.queries >> s.keys >> s.depth >>
      s.valueDepth >> s.scale >> type;
  s.type = type == "f16" ? DType::f16 : DType::bf16;
  s.mask = readShape(in);
  in >> s.causal >> s.diagonal >> s.windowed >> s.windowStart >> s.outside >>
      s.softcap;
  if (s.outside == 0.0f)
    s.outside = AttentionSizes().outside;
  s.bias = readShape(in);
  in >> s.trainsBias >> s.maskReplacesBias >> s.maskRepeats >> s.maskStart >>
      s.fast >> ratio;
  const AttentionStrides strides = readStrides(in), gradients = readStrides(in);
  if (!in)
    throw Error("found a line that is no pass of attention");
  const AttentionDropout dropout = {
      ratio, 0, {s.batch, s.heads, s.queries, s.keys}, {0, 0, 0, 0}};
  return pass == AttentionPass::forward
             ? planAttention(s, strides, dropout)
             : planAttentionGrad(s, strides, gradients, dropout);
}

static void judge(const CudnnGpu &gpu, const AttentionPlan &plan,
                  AttentionPass pass) {
  CudnnChoice choice = chooseCudnn(problemOf(plan), pass, gpu.platform);
  const std::string obstacle = choice.obstacle;
  std::string objection;
  std::unique_ptr<CudnnPass> made;
  if (obstacle.empty()) {
    made = CudnnPass::make(gpu, plan, pass, objection);
  } else {
    choice = support::chooseForm(problemOf(plan), pass, gpu.platform);
    choice.batch = choice.keyHeads = 1;
    made = CudnnPass::built(gpu, plan, pass, choice, objection);
  }
  std::replace_if(
      objection.begin(), objection.end(), [](char c) { return c < ' '; }, ' ');
  const std::int64_t scores =
      choice.batch * choice.keyHeads * plan.group *
      (choice.tileSide > 0 ? choice.tileSide * choice.tileSide
                           : plan.queries * plan.keys);
  std::cout << obstacle << '\t' << objection << '\t'
            << (choice.storesScores ? 2 * scores : 0) << '\t'
            << (made ? made->workspaceBytes() : 0) << '\n';
}

int main(int argc, char **argv) try {
  if (argc != 4)
    throw Error("expected support|compile ARCHITECTURE PROPERTIES");
  const CudnnGpu gpu = {{std::stoi(argv[2]), cudnnGetVersion()},
                        nullptr,
                        argv[3],
                        argv[1] == std::string("compile")};
  std::cout << gpu.platform.version << '\n';
  for (std::string line; std::getline(std::cin, line);) {
    std::istringstream in(line);
    bool isBackward = false;
    in >> isBackward;
    const auto pass =
        isBackward ? AttentionPass::backward : AttentionPass::forward;
    judge(gpu, readPlan(in, pass), pass);
  }
  return 0;
} catch (const std::exception &error) {
  std::cerr << "error: " << error.what() << '\n';
  return 1;
}
