//===- OutsideFolder.h - An output folder beside the run ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LIB_LAUNCH_OUTSIDEFOLDER_H
#define PARTITA_TOOLS_LIB_LAUNCH_OUTSIDEFOLDER_H

#include "tools/lib/Launch/RunDirectory.h"

namespace partita::launch {

/// Reads the file .run, in which a folder of --checkpoint or --keep-best names
/// its owner if it lies outside the run directory.
class OutsideFolder {
public:
  /// `path` is absolute.
  OutsideFolder(const RunDirectory &run, std::string path);

  /// Releases up to 0.4.0 left no mark beside checkpoints.
  bool isUnmarked() const { return id.empty(); }
  bool isOwn() const;
  /// Throws `Error` if the run is a copy, and the folder still serves its
  /// original. `flag` has named the folder.
  void refuseIfOriginals(const std::string &flag) const;

  /// Returns "HOST:PATH" of the run that the mark names.
  const std::string &owner() const { return place; }
  std::string markFile() const { return path + "/.run"; }
  /// Returns the mark that would make the folder this run's.
  std::string ownMark() const;

private:
  const RunDirectory &run;
  const std::string path;
  /// The last of these is the path that the folder had when it was marked.
  std::string id, place, markedAt;
};

} // namespace partita::launch

#endif // PARTITA_TOOLS_LIB_LAUNCH_OUTSIDEFOLDER_H
