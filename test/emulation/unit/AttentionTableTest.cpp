//===- AttentionTableTest.cpp - Which attention runs where ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Generates the table of docs/reference/kernels.md, and prints it if the page
// has another.
//
//===----------------------------------------------------------------------===//

#include "kernels/cuda/AttentionSupport.h"

#include <fstream>
#include <functional>
#include <gtest/gtest.h>
#include <sstream>

using namespace partita::kernels;

namespace {

using Mask = AttentionProblem::Mask;

struct Row {
  const char *name;
  std::function<void(AttentionProblem &)> change;
};

const Row kRows[] = {
    {"causal, or no mask", [](auto &) {}},
    {"padding", [](auto &p) { p.mask = Mask::padding; }},
    {"packed samples", [](auto &p) { p.mask = Mask::packing; }},
    {"any other mask", [](auto &p) { p.mask = Mask::dense; }},
    {"a sliding window", [](auto &p) { p.windowStart = -1023; }},
    {"soft-capping", [](auto &p) { p.isCapped = true; }},
    {"a trained bias",
     [](auto &p) { p.biased = p.trainsBias = p.variesByHead = true; }},
    {"dropout", [](auto &p) { p.drops = true; }},
    {"16,384 tokens", [](auto &p) { p.queries = p.keys = 16384; }},
    {"2,048 packed tokens",
     [](auto &p) {
       p.queries = p.keys = 2048;
       p.mask = Mask::packing;
     }},
    {"192 tokens and padding",
     [](auto &p) {
       p.queries = p.keys = 192;
       p.mask = Mask::padding;
     }},
    {"heads of 256 features", [](auto &p) { p.depth = p.valueDepth = 256; }},
    {"heads of 512 features", [](auto &p) { p.depth = p.valueDepth = 512; }},
    {"keys of 192, values of 128", [](auto &p) { p.depth = 192; }},
    {"heads of 100 features", [](auto &p) { p.depth = p.valueDepth = 100; }},
    {"fp32 or tf32", [](auto &p) { p.isHalf = false; }},
};

std::string routeOf(const AttentionProblem &problem, int architecture) {
  const CudnnPlatform platform = {architecture, kAssumedCudnnVersion};
  const CudnnChoice forward =
      chooseCudnn(problem, AttentionPass::forward, platform);
  const CudnnChoice backward =
      chooseCudnn(problem, AttentionPass::backward, platform);
  if (!problem.isHalf)
    return "own";
  if (!forward.obstacle.empty())
    return backward.obstacle.empty() ? "matmuls forward" : "matmuls";
  if (!backward.obstacle.empty())
    return "matmuls backward";
  if (backward.tileSide > 0)
    return forward.tileSide > 0               ? "tiles"
           : forward.form == MaskForm::ragged ? "ragged forward, tiles backward"
                                              : "tiles backward";
  const char *forms[] = {"cuDNN", "lengths", "bias", "ragged"};
  return forms[int(backward.form)];
}

std::string attentionTable() {
  std::string table =
      "| attention | 7.5: T4 | 8.x: A100, RTX 30 and 40 | 9.0: H100 | "
      "10.0: B200 | 12.0: RTX 50 |\n|---|---|---|---|---|---|\n";
  for (const Row &row : kRows) {
    table += std::string("| ") + row.name + " |";
    for (int architecture : {75, 80, 90, 100, 120}) {
      AttentionProblem problem = {1, 32, 8, 4096, 4096, 128, 128};
      problem.diagonal = 0;
      row.change(problem);
      const std::string usual = routeOf(problem, architecture);
      problem.fast = true;
      const std::string fast = routeOf(problem, architecture);
      table += " " + usual + (fast == usual ? "" : "; fast: " + fast) + " |";
    }
    table += "\n";
  }
  return table;
}

TEST(AttentionTable, is_that_of_the_manual) {
  std::ostringstream page;
  page << std::ifstream(PARTITA_ATTENTION_PAGE).rdbuf();
  const std::string table = attentionTable();
  EXPECT_NE(page.str().find("\n\n" + table + "\n"), std::string::npos)
      << "Put this table into " PARTITA_ATTENTION_PAGE ":\n\n"
      << table;
}

} // namespace
