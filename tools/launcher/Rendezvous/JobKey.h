//===- JobKey.h - The secret of a scheduler's copies ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The secret is $PARTITA_JOB_KEY, or else the content of a private file, which
// the first copy that misses it makes. Copies on one host have that file in
// /dev/shm, since a container may have no home. Others have it in the home,
// which the nodes of a cluster usually share.
//
// Nothing tells beforehand whether they do. But in a shared home only one copy
// can make the file. So if two copies have both made one, the job stops at
// once, whereas any other copy with a wrong key is only turned away.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_RENDEZVOUS_JOBKEY_H
#define PARTITA_TOOLS_LAUNCHER_RENDEZVOUS_JOBKEY_H

#include "runtime/base/Launch.h"
#include "tools/launcher/Sockets/Tls.h"

namespace partita::copies {

class JobKey {
public:
  /// Throws an `Error` that says how to set a secret.
  explicit JobKey(const Launch &launch);

  /// Returns true if this copy has made the file.
  bool isNew() const { return isNewLabel(key.label); }
  /// Returns true if the copy that has sent this label has made its file.
  static bool isNewLabel(const std::string &label);
  /// Removes the new file, which the other nodes do not see, and throws an
  /// `Error` that says how to set a secret.
  [[noreturn]] void giveUp(const std::string &other) const;

  /// Returns a clause such as "has another PARTITA_JOB_KEY".
  std::string describeOther() const;

  net::Key key;

private:
  /// This is "" for the secret of the variable.
  std::string file;
};

} // namespace partita::copies

#endif // PARTITA_TOOLS_LAUNCHER_RENDEZVOUS_JOBKEY_H
