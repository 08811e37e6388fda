//===- GradientGuard.cpp - Which gradient was not finite ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "step/GradientGuard.h"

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
  return decode(word);
}

std::optional<BadGradient>
GradientGuard::decode(unsigned long long word) const {
  if (word == UpdateGuard::kNoNote)
    return std::nullopt;
  auto line = std::int64_t(word % (1ULL << UpdateGuard::kLineBits));
  std::int64_t offset = line * UpdateGuard::kLineBytes;
  if (offset >= UpdateGuard::kHostStart)
    offset += kHostArena - UpdateGuard::kHostStart;
  return BadGradient{static_cast<std::int64_t>(word >> UpdateGuard::kLineBits),
                     parameterAt(offset)};
}

std::string GradientGuard::parameterAt(std::int64_t offset) const {
  for (const Variable &variable : program.variables) {
    const Tensor &tensor = variable.tensor;
    for (LocalShard shard : shardsOf(program, tensor, rank.index)) {
      std::int64_t bytes =
          shard.range.size() * static_cast<std::int64_t>(sizeOf(tensor.type));
      if (offset >= shard.offset && offset < shard.offset + bytes)
        return tensor.name;
    }
  }
  return "";
}
