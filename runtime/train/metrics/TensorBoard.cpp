//===- TensorBoard.cpp - Event files for TensorBoard ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// An event file is a sequence of TFRecords, each with one Event of
// TensorBoard's event.proto. The few fields are encoded here, so that training
// hosts need no protobuf library.
//
//===----------------------------------------------------------------------===//

#include "train/metrics/TensorBoard.h"

#include "base/HostShare.h"
#include "io/File.h"

#include <algorithm>
#include <chrono>
#include <fcntl.h>
#include <filesystem>

using namespace partita;

namespace {
namespace tfevents {

enum WireType { kVarint = 0, kFixed64 = 1, kDelimited = 2, kFixed32 = 5 };
// Field numbers of Event, Summary, Summary.Value and SessionLog.
constexpr int kWallTime = 1, kStep = 2, kFileVersion = 3, kSummary = 5,
              kSessionLog = 7;
constexpr int kValue = 1;
constexpr int kTag = 1, kSimpleValue = 2;
constexpr int kStatus = 1;
constexpr int kStatusStart = 1;

template <typename T> std::string fixed(T value) {
  return {reinterpret_cast<const char *>(&value), sizeof(value)};
}

std::string varint(std::uint64_t value) {
  std::string bytes;
  for (; value >= 0x80; value >>= 7)
    bytes += char(value | 0x80);
  return bytes + char(value);
}

std::string key(int field, WireType type) { return varint(field << 3 | type); }

std::string delimited(int field, std::string_view content) {
  return (key(field, kDelimited) + varint(content.size())).append(content);
}

/// `bytes` followed by their masked CRC-32C.
std::string withChecksum(const std::string &bytes) {
  std::uint32_t crc = ~0u;
  for (unsigned char byte : bytes) {
    crc ^= byte;
    for (int bit = 0; bit < 8; ++bit)
      crc = crc >> 1 ^ (crc & 1 ? 0x82f63b78 : 0);
  }
  crc = ~crc;
  return bytes + fixed<std::uint32_t>((crc >> 15 | crc << 17) + 0xa282ead8);
}

double wallTime() {
  auto now = std::chrono::system_clock::now().time_since_epoch();
  return std::chrono::duration<double>(now).count();
}

/// TensorBoard reads files in the order of their names, so the time in a new
/// name exceeds all others, even within a second or with a clock that is late.
std::string nextName(const std::string &folder) {
  const std::string prefix = "events.out.tfevents.";
  auto time = static_cast<unsigned long long>(wallTime());
  std::error_code ignored;
  for (const auto &entry : std::filesystem::directory_iterator(folder, ignored))
    if (std::string name = entry.path().filename(); name.starts_with(prefix))
      time =
          std::max(time, std::strtoull(&name[prefix.size()], nullptr, 10) + 1);
  // Weights & Biases follows only the files that name its host.
  return prefix + std::to_string(time) + "." + fileNameOf(hostName()) +
         ".partita";
}

std::string newFileIn(const std::string &folder) {
  makeFolder(folder);
  return joinPath(folder, nextName(folder));
}

} // namespace tfevents
} // namespace

TensorBoardWriter::TensorBoardWriter(const std::string &folder,
                                     std::int64_t firstStep)
    : file(tfevents::newFileIn(folder), O_EXCL) {
  using namespace tfevents;
  writeEvent(0, kFileVersion, "brain.Event:2");
  // Also in a fresh run: TensorBoard takes only the second start for a restart.
  writeEvent(firstStep, kSessionLog,
             key(kStatus, kVarint) + varint(kStatusStart));
  flush();
}

void TensorBoardWriter::scalar(std::string_view tag, std::int64_t step,
                               double value) {
  using namespace tfevents;
  writeEvent(step, kSummary,
             delimited(kValue, delimited(kTag, tag) +
                                   key(kSimpleValue, kFixed32) +
                                   fixed(float(value))));
}

void TensorBoardWriter::writeEvent(std::int64_t step, int field,
                                   std::string_view content) {
  using namespace tfevents;
  std::string event = key(kWallTime, kFixed64) + fixed(wallTime()) +
                      key(kStep, kVarint) + varint(step) +
                      delimited(field, content);
  events +=
      withChecksum(fixed<std::uint64_t>(event.size())) + withChecksum(event);
}

void TensorBoardWriter::flush() {
  if (!events.empty())
    file.append(std::exchange(events, {}));
}
