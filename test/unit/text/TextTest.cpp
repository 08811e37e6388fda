//===- TextTest.cpp - Units, spellings and encodings ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "text/Quantity.h"
#include "text/Spelling.h"
#include "text/TextFile.h"
#include "gtest/gtest.h"

using namespace partita;
using namespace std::string_view_literals;
using Texts = std::initializer_list<const char *>;

static void expectAll(Unit unit, double value, Texts texts) {
  std::string hint;
  for (const char *text : texts)
    EXPECT_DOUBLE_EQ(parseQuantity(text, unit, hint).value_or(0), value)
        << text;
}

static void expectRefused(Unit unit, const char *cause, Texts texts) {
  for (const char *text : texts) {
    std::string hint;
    EXPECT_FALSE(parseQuantity(text, unit, hint)) << text;
    EXPECT_NE(hint.find(cause), hint.npos) << text;
  }
}

TEST(Quantity, Spellings) {
  expectAll(Unit::bytesPerSecond, 1.25e9,
            {"10 Gbit/s", "10 Gbps", "10gbps", "10 Gb/s", "10gbit", "10 GBit/s",
             "10GbE", "10 Gbits/sec", "10 gigabits per second", "1.25 GB/s",
             "1.25GBps", "1 250 MB / s", "1.25e9 B/s", "+1.25 GByte/s",
             "10\u00a0Gbps", "1e7 kb/s"});
  expectAll(Unit::bitsPerSecond, 0x1p33, {"1 GiB/s", "8 Gibit/s"});
  expectAll(Unit::bytes, 80e9,
            {"80 GB", "80gb", "80G", "0.08 TB", "8e7 kB", "640 Gbit",
             "80 gigabytes", "\uff18\uff10\uff27\uff22"});
  expectAll(Unit::bytes, 80 * 0x1p30, {"80 GiB", "81920MiB", "80Gi", "80 gib"});
  expectAll(Unit::flopsPerSecond, 19.5e12,
            {"19.5 T", "19.5 TFLOPS", "19.5 Tflop/s", "19.5 teraFLOPS",
             "19.5TF", "19500 gflops", "0.0195 P", "1.95e13 FLOP/s"});
  expectAll(Unit::seconds, 2e-5,
            {"20 us", "20 \u00b5s", "20\u03bcs", "20 usec", "20 microseconds",
             "20000ns", ".02 MS", "2e-5 s"});
}

TEST(Quantity, Refusals) {
  expectRefused(Unit::bytesPerSecond, "bits or bytes",
                {"10G", "10 gb/s", "10 GBPS", "10 G/s", "10 GB"});
  expectRefused(Unit::bytes, "bits or bytes", {"80 Gb"});
  expectRefused(Unit::bytes, "decimal comma", {"1,5 GB", "2,039 GB"});
  expectRefused(Unit::bytes, "",
                {"", "80", "GB", "0 GB", "-1 GB", "nan GB", "inf B", "1e-320 B",
                 "1e30 B", "8 GB/s", "8 0 GB", "2x40 GB"});
  expectRefused(Unit::seconds, "", {"20 m", "20 GB"});
}

TEST(Quantity, BufferSizes) {
  std::string hint;
  for (const char *text :
       {"4M", "4m", "4 MiB", "4096K", "4194304", "4_194_304 B", "4.194304MB"})
    EXPECT_EQ(parseBufferSize(text, hint), 4 << 20) << text;
  for (const char *text : {"0", "1.5", "4.096", "4x", "-4M", "1e30G"})
    EXPECT_FALSE(parseBufferSize(text, hint)) << text;
}

TEST(Spelling, Keywords) {
  for (const char *text : {"AllReduce", " all reduce.", "\uff41ll\u2011reduce"})
    EXPECT_TRUE(isKeyword(text, "all_reduce")) << text;
  EXPECT_FALSE(isKeyword("ethernet-2.5", "ethernet-25"));
}

TEST(Spelling, JsonKeepsItsStrings) {
  const char *standard = "[\"\\\"// \u201d\u00a0,]\", \"\\\\\", \"#,\"]";
  EXPECT_EQ(standardJson(standard), standard);
  EXPECT_EQ(standardJson("{\u201ca\u201d:\u00a0[1,/*\n*/],}#"),
            "{\"a\": [1   \n  ] } ");
}

TEST(TextFile, Refusals) {
  for (auto [bytes, cause] : {std::pair(""sv, "empty"),
                              {"\xff\xfe"sv, "empty"},
                              {"\xff\xfe-\0-"sv, "encoding"},
                              {"PK\3\4\0"sv, "encoding"},
                              {"a\0b\0"sv, "line 1;"},
                              {"M\xc3\xbcller\r\n\r# Zo\xeb\n"sv, "line 3;"},
                              {"\xff\xfe\n\0\0\xd8"sv, "line 2;"}}) {
    std::string error;
    EXPECT_FALSE(decodeText(bytes, 1 << 20, error));
    EXPECT_NE(error.find(cause), error.npos) << error;
  }
}
