//===- Expected.h - The collectives a certificate lists ------- -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Reads certificate.json, of which --debug-collectives needs one part: the
// calls of each phase and what they send. docs/internals/certificate.md
// describes the format.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TRACE_EXPECTED_H
#define PARTITA_TRACE_EXPECTED_H

#include "io/Json.h"
#include "partita/program.h"

#include <map>

namespace partita {

/// The content of one mailbox in a transfer.
struct ExpectedMessage {
  bool isSend = false;
  int channel = 0;
  std::int64_t batch = 0;
  /// By its number in the job.
  int peer = 0;
  std::string type;
  std::int64_t count = 0;
};

/// A call that a certificate lists, for one rank.
struct ExpectedCall {
  int index = 0;
  std::string kind; ///< As in IssuedCall.
  std::string label;
  std::string type;      ///< "f32"
  std::string reduction; ///< "sum"; empty where nothing is reduced.
  /// "ring"; empty where the channel chooses.
  std::string algorithm;
  /// Elements of the buffer; of an exchange, those that the rank sends.
  std::int64_t count = 0;
  /// Elements of each member of the group; empty for kinds without parts.
  std::vector<std::int64_t> parts;
  /// Of an exchange: elements sent and awaited, by rank of the job.
  std::map<int, std::int64_t> sends, awaits;
  /// Of a mix: the ranks of its group in this step.
  std::vector<int> peers;
  /// Not called at all: its group has one rank, or its buffer is empty.
  bool isSkipped = false;
  /// The last call of a loop says how many calls the loop has, and how often
  /// they run.
  std::size_t loopCalls = 1;
  std::int64_t trips = 1;
  /// Of a transfer, whose `index` is -1.
  std::vector<ExpectedMessage> messages;
};

/// A certificate that has been read.
class Expected {
public:
  /// Throws `Error` when the file cannot be read, is no certificate of a known
  /// version, or belongs to another program.
  Expected(const std::string &path, const Program &program);

  /// The calls of a rank in a phase ("step", "eval" or "predict"), in the order
  /// of the schedule, with loops listed once unless they are a pipeline's.
  /// `step`, from 1, decides who mixes with whom. Throws `Error` when the
  /// certificate is faulty there.
  std::vector<ExpectedCall> calls(int rank, const std::string &phase,
                                  std::int64_t step = 1) const;
  /// The number of steps after which the calls repeat.
  std::int64_t period() const;

private:
  ExpectedCall read(const Json &action, int rank, std::int64_t step) const;
  std::vector<int> peersOf(int rank, int mixPhase, std::int64_t step) const;
  [[noreturn]] void refuse(const std::string &what) const;

  const Program &program;
  std::string path;
  int ranks;
  std::shared_ptr<Json> root;
};

/// Where the certificate of the running program is looked for: in the folder of
/// its source beside it, then beside it. Empty when it is in neither place.
std::string findCertificate();

} // namespace partita

#endif // PARTITA_TRACE_EXPECTED_H
