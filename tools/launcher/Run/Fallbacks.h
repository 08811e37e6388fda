//===- Fallbacks.h - What a run on GPUs does without ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A fallback turns off one feature that may have made a start on GPUs fail.
// runtime/base/Fallbacks.h has their table, and each restart applies one more.
// A start that has timed out may only have been slow, so it is first repeated
// with more time. If NCCL does not connect, for example, the starts are: as
// planned; with more time; without peer access; without InfiniBand too; with
// --channel mpi.
//
// The fallbacks of the first start that trains are stored in a file for these
// GPUs and their driver, with the number of starts in a row that have failed
// without them. Later runs begin with those that have two, since one failure
// may be an accident. A shortage of memory is measured, so one is enough.
//
// Of the fallbacks for link failures, a run stores only the last that it has
// applied. Otherwise a broken InfiniBand would cost its hosts their NVLink for
// good. If an earlier one was needed too, the next run finds that, and the file
// then has both.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_RUN_FALLBACKS_H
#define PARTITA_TOOLS_LAUNCHER_RUN_FALLBACKS_H

#include "tools/launcher/Jobs/JobFault.h"
#include "tools/launcher/Jobs/Launcher.h"

namespace partita::launch {

class Fallbacks {
public:
  /// Loads the fallbacks that earlier runs have stored in `folder` for the GPUs
  /// of `hosts`.
  Fallbacks(const Training &training, llvm::ArrayRef<DetectedHost> hosts,
            const std::string &folder);

  /// Gives the next start more time, or the next fallback for the fault's
  /// cause, and warns the user. Returns false if nothing is left that the
  /// user's settings allow.
  bool recoverFrom(const JobFault &fault);
  /// False if the GPUs of a host exchange data through its memory, because of a
  /// fallback or of the user's NCCL_P2P_DISABLE.
  bool allowsPeerAccess() const;
  /// Records that plans must leave `bytes` more free outside the arena, on each
  /// GPU of this kind.
  void holdBack(const std::string &kind, double bytes);
  /// Returns the sum of the bytes of `holdBack` for each kind of GPU.
  std::map<std::string, double> heldBack() const;

  /// Sets the flags of all fallbacks in `flags`, and their variables in this
  /// process's environment, which the ranks inherit on every host.
  void applyTo(Flags &flags) const;
  /// Stores the new fallbacks for later runs. Call it once a job has trained
  /// with them.
  void confirm();

  /// True once the ranks have trained. Their links then are known to work, so a
  /// later link failure adds no fallback.
  bool hasTrained = false;

private:
  /// A fallback that is in effect.
  struct Taken {
    const Fallback *row;
    /// The name of the route (an implementation of a kernel) to avoid, or the
    /// kind of GPU on which `bytes` are held back. It is "" for other rows.
    std::string subject;
    double bytes = 0;
    /// False if the fallback is not to be stored, such as one for a link
    /// failure that another has followed.
    bool isWorthKeeping = true;
    /// So many starts of this run have failed without the fallback.
    int64_t failures = 0;

    std::string switches() const;
    /// Returns "CUDA graphs (--graphs off), so that each kernel is ...".
    std::string describe() const;
  };

  void load();
  bool giveUpAfter(const JobFault &fault, int64_t failedStarts);
  /// True if the fallback is available: it applies to this run, contradicts
  /// none of the user's flags and variables, and changes at least one of them.
  bool isOpen(const Taken &fallback) const;

  const Training &training;
  std::string file;
  bool mayUseNvls = false;
  /// These are the variables of the table that the user has set.
  std::map<std::string, std::string> given;
  std::vector<Taken> taken;
  /// The number of leading elements of `taken` that were loaded from `file`, or
  /// that `confirm` has already handled.
  size_t remembered = 0;
  /// This counts the failed starts by their cause and route.
  std::map<std::pair<Cause, std::string>, int64_t> failures;
  bool isPatient = false;
};

} // namespace partita::launch

#endif // PARTITA_TOOLS_LAUNCHER_RUN_FALLBACKS_H
