//===- CalibrationTest.cpp - Calibration files ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Calibration/Calibration.h"
#include "Outcome.h"
#include "gtest/gtest.h"

using namespace partita::cost;

namespace {

constexpr char kSmall[] = R"({"calibration": 1,
"fingerprint": {"processor": "abacus", "cores": 4, "memory_bytes": 16e9,
                "libraries": "oneDNN 2.6.2", "runtime": "0.1.0"},
"date": "2024-02-28T23:00:00Z",
"costs": {"event": {"seconds": 1e-5, "spread": 0.5, "times": 100}},
"launches": [
 {"kernel": "nn.matmul", "inputs": ["64x400", "120x400"], "outputs": ["64x120"],
  "params": {"transpose_b": [1]}, "threads": 2, "busy": 1, "seconds": 1e-4,
  "spread": 0.02, "times": 7},
 {"kernel": "nn.cross_entropy", "inputs": ["64x10", "64:8"], "outputs": ["64"],
  "threads": 1, "busy": 4, "seconds": 2e-6, "spread": 0, "times": 1}],
"calls": [
 {"level": "processes", "call": "all_reduce", "algorithm": "ring", "ranks": 4,
  "per_node": 4, "bytes": 65536, "seconds": 2e-4, "cpu_seconds": 9e-5,
  "spread": 0.05, "times": 200}]}
)";

/// The small file with one text in place of another, which it has once.
std::string with(const std::string &from, const std::string &to) {
  std::string text = kSmall;
  size_t at = text.find(from);
  EXPECT_NE(at, std::string::npos) << from;
  EXPECT_EQ(text.find(from, at + 1), std::string::npos) << from;
  return text.replace(at, from.size(), to);
}

std::string errorOf(const std::string &text) {
  std::string error;
  EXPECT_FALSE(take(readCalibration(text, "c.json"), error));
  return error;
}

bool has(const std::string &text, const std::string &part) {
  return text.find(part) != std::string::npos;
}

TEST(Calibration, DatesInAnyTimeZone) {
  for (const char *date :
       {"2026-12-01 00:00:00.250Z", "2026-12-01T05:30:00+0530",
        "2026-11-30T19:00:00-05:00"}) {
    std::string error;
    auto read = take(
        readCalibration(with("2024-02-28T23:00:00Z", date), "c.json"), error);
    ASSERT_TRUE(read) << error;
    EXPECT_EQ(read->date, "2026-12-01T00:00:00Z");
  }
}

TEST(Calibration, ReadsWhatTheHeadOfTheHeaderSays) {
  std::string error;
  std::optional<Calibration> read =
      take(readCalibration(kSmall, "c.json"), error);
  ASSERT_TRUE(read) << error;
  EXPECT_EQ(read->fingerprint.processor, "abacus");
  EXPECT_EQ(read->fingerprint.cores, 4);
  // Files from before GPUs were measured do not say so.
  EXPECT_EQ(read->fingerprint.device, DeviceType::cpu);
  EXPECT_DOUBLE_EQ(read->costs.at("event").seconds, 1e-5);
  ASSERT_EQ(read->launches.size(), 2u);
  const LaunchPoint &matmul = read->launches[0];
  EXPECT_EQ(signatureOf(matmul.shape),
            "nn.matmul 64x400 120x400 -> 64x120 transpose_b=[1]");
  EXPECT_DOUBLE_EQ(matmul.shape.operations, 2.0 * 64 * 400 * 120);
  EXPECT_EQ(matmul.load.threads, 2);
  EXPECT_EQ(matmul.time.times, 7);
  // Labels have 8 bytes.
  EXPECT_DOUBLE_EQ(read->launches[1].shape.bytes, 4 * 640 + 8 * 64 + 4 * 64);
  EXPECT_EQ(read->launches[1].load.busyRanks, 4);
  ASSERT_EQ(read->calls.size(), 1u);
  EXPECT_TRUE(read->hasLevel(LinkLevel::processes));
  EXPECT_FALSE(read->hasLevel(LinkLevel::hosts));
  EXPECT_DOUBLE_EQ(read->calls[0].cpuSeconds, 9e-5);
}

TEST(Calibration, ShapesAsText) {
  for (const char *text : {"", ":8", "7", "64x1x28x28", "0x3:8"}) {
    std::optional<TensorShape> shape = parseTensorShape(text);
    ASSERT_TRUE(shape) << text;
    EXPECT_EQ(textOf(*shape), text);
  }
  for (const char *text :
       {"x", "3x", "-1", "3x-1", "4:0", "4:", "4:17", "a",
        "99999999999999999999", "1x1x1x1x1x1x1x1x1x1x1x1x1x1x1x1x1"})
    EXPECT_FALSE(parseTensorShape(text)) << text;
}

TEST(Calibration, RefusesWhatIsWrongWithItsPlace) {
  EXPECT_EQ(errorOf(with("\"calibration\": 1", "\"calibration\": 2")),
            "c.json: calibration: found 2, expected 1; measure again with "
            "partita profile of this version");
  EXPECT_TRUE(has(errorOf(with("\"cores\": 4", "\"cores\": 0")),
                  "fingerprint.cores: found 0, expected an integer from 1"));
  EXPECT_TRUE(has(errorOf(with("\"cores\"", "\"device\": \"tpu\", \"cores\"")),
                  "fingerprint.device: found 'tpu', expected cpu or cuda"));
  EXPECT_TRUE(has(errorOf(with("2024-02-28T23:00:00Z", "yesterday")),
                  "date: found 'yesterday', expected a time as 2026-"));
  EXPECT_TRUE(has(errorOf(with("\"seconds\": 1e-4", "\"seconds\": 0")),
                  "launches[0].seconds: found 0, expected a number"));
  EXPECT_TRUE(has(errorOf(with("\"seconds\": 2e-6", "\"seconds\": \"a\"")),
                  "launches[1].seconds: found \"a\", expected a number"));
  EXPECT_TRUE(has(errorOf(with("\"64x120\"", "\"64xx\"")),
                  "launches[0].outputs[0]: found \"64xx\", expected sizes"));
  EXPECT_TRUE(has(errorOf(with("{\"transpose_b\": [1]}", "{\"t\": [1.5]}")),
                  "launches[0].params.t: found [1.5], expected a list"));
  EXPECT_TRUE(has(errorOf(with("\"processes\"", "\"pigeons\"")),
                  "calls[0].level: found 'pigeons', expected threads, "));
  EXPECT_TRUE(has(errorOf(with("\"all_reduce\"", "\"all_forget\"")),
                  "calls[0].call: found 'all_forget', expected all_reduce"));
  EXPECT_TRUE(has(errorOf(with("\"per_node\": 4", "\"per_node\": 5")),
                  "calls[0].per_node: found 5, expected an integer from 1 to "
                  "4"));
  EXPECT_TRUE(has(errorOf(with("\"calls\"", "\"cries\"")),
                  "calls: found nothing, expected a list"));
  EXPECT_TRUE(has(errorOf("[]"), "found no object"));
  EXPECT_TRUE(has(errorOf("{\"calibration\": 1"), "this is no JSON: [1:"));
  EXPECT_TRUE(has(errorOf(std::string(100000, '[')), "deeper than 16"));
  EXPECT_TRUE(has(errorOf(std::string(33 << 20, ' ')), "at most 32 MiB"));
  // Brackets in a text are no nesting.
  std::string error;
  EXPECT_TRUE(
      take(readCalibration(with("abacus", std::string(40, '[')), "c"), error))
      << error;
}

TEST(Calibration, AgeAndHost) {
  std::string error;
  std::optional<Calibration> read =
      take(readCalibration(kSmall, "c.json"), error);
  ASSERT_TRUE(read) << error;
  // date -d '2024-02-28T23:00:00Z' +%s
  constexpr int64_t kThen = 1709161200, kDay = 86400;
  EXPECT_EQ(ageInDays(*read, kThen - 5), 0);
  EXPECT_EQ(ageInDays(*read, kThen + kDay - 1), 0);
  EXPECT_EQ(ageInDays(*read, kThen + kDay), 1);
  EXPECT_EQ(ageInDays(*read, kThen + 91 * kDay), 91);
  Fingerprint host{"abacus", 4, 16.5e9, "", "0.1.0"};
  EXPECT_EQ(foreignTo(*read, host), "");
  host.runtime = "";
  EXPECT_EQ(foreignTo(*read, host), "");
  host.runtime = "0.2.0";
  EXPECT_TRUE(has(foreignTo(*read, host), "version 0.1.0, here it is 0.2.0"));
  host = {"abacus", 4, 32e9, "", ""};
  EXPECT_TRUE(has(foreignTo(*read, host), "memory: 16.0, here it is 32.0"));
  host.cores = 2;
  EXPECT_TRUE(has(foreignTo(*read, host), "cores: 4, here it is 2"));
  host.processor = "slide rule";
  EXPECT_TRUE(has(foreignTo(*read, host), "'abacus', here it is 'slide rule'"));
}

} // namespace
