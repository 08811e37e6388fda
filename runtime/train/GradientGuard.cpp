//===- GradientGuard.cpp - Which gradient was not finite ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/GradientGuard.h"

#include "base/ServerGroups.h"
#include "base/Tile.h"
#include "partita/guard.h"

using namespace partita;

GradientGuard::GradientGuard(const Program &program, Rank &rank)
    : program(program), rank(rank),
      note(rank.device, sizeof(UpdateGuard::kNoNote)) {
  rank.badGradientNote = reinterpret_cast<unsigned long long *>(note.data());
  reset();
}

void GradientGuard::reset() {
  rank.device.copyIn(note.data(), &UpdateGuard::kNoNote, note.size());
}

std::optional<BadGradient> GradientGuard::first() const {
  // An update may write the word meanwhile, so it is read in one access.
  unsigned long long word = 0;
  if (rank.device.kind() == Device::Kind::cpu)
    word = __atomic_load_n(rank.badGradientNote, __ATOMIC_RELAXED);
  else
    rank.device.copyOut(&word, rank.badGradientNote, sizeof(word));
  if (word == UpdateGuard::kNoNote)
    return std::nullopt;
  std::int64_t line = static_cast<std::uint32_t>(word);
  return BadGradient{static_cast<std::int64_t>(word >> UpdateGuard::kLineBits),
                     parameterAt(line * UpdateGuard::kLineBytes)};
}

std::string GradientGuard::parameterAt(std::int64_t offset) const {
  for (const Variable &variable : program.variables) {
    const Tensor &tensor = variable.tensor;
    auto holds = [&](int worker, std::int64_t begin) {
      return offset >= begin &&
             offset <
                 begin + tileOf(program, tensor, worker).elements() *
                             static_cast<std::int64_t>(sizeOf(tensor.type));
    };
    if (hasTile(program, tensor, rank.index) &&
        holds(rank.index, tensor.offsets[rank.rankClass]))
      return tensor.name;
    for (const ServedVariable &served : program.served) {
      if (rank.index < program.workers() || served.name != tensor.name)
        continue;
      ServerGroups groups(program, served.axes);
      for (int place = 0; place < groups.served(rank.index); ++place)
        if (holds(groups.leaderOf(groups.servedGroup(rank.index, place)),
                  served.offsets[rank.rankClass][place]))
          return tensor.name;
    }
  }
  return "";
}
