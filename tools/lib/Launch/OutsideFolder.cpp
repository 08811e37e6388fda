//===- OutsideFolder.cpp - An output folder beside the run ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Launch/OutsideFolder.h"
#include "partita/types.h"
#include <fstream>

namespace partita::launch {

OutsideFolder::OutsideFolder(const RunDirectory &run, std::string path)
    : run(run), path(std::move(path)) {
  std::ifstream lines(markFile());
  for (std::string *line : {&id, &place, &markedAt})
    std::getline(lines, *line);
}

bool OutsideFolder::isOwn() const {
  const DirectoryIdentity &identity = run.identity();
  return !id.empty() && (id == identity.self.id || id == identity.original.id);
}

void OutsideFolder::refuseIfOriginals(const std::string &flag) const {
  const DirectoryIdentity &identity = run.identity();
  // A folder that was copied together with the run has another path.
  if (id == identity.original.id && markedAt == path &&
      identity.findOriginal() == DirectoryIdentity::Original::present)
    throw Error(flag + ": '" + path + "' belongs to the run '" +
                identity.original.path +
                "', of which this one is a copy; copy that folder too, and "
                "give its new path to " +
                flag);
}

std::string OutsideFolder::ownMark() const {
  return run.identity().self.mark() + path + '\n';
}

} // namespace partita::launch
