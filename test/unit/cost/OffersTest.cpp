//===- OffersTest.cpp - Files of several machines -------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "Outcome.h"
#include "passes/Analysis/Calibration/MachineFile.h"
#include "gtest/gtest.h"

using namespace partita::cost;

namespace {

constexpr char kOne[] = "name: one\n"
                        "groups: [{kind: a100-80, price: 2}]\n"
                        "links: {inside: nvlink-3}\n";
constexpr char kOther[] = "groups: [{nodes: 2, kind: cpu-core}]\n"
                          "links: {between: ethernet-10}\n";

TEST(Offers, OneMachineIsAFileOfOne) {
  std::string error;
  std::vector<Machine> machines =
      takeOrEmpty(readMachines(kOne, "a.yaml"), error);
  ASSERT_EQ(machines.size(), 1u) << error;
  EXPECT_EQ(machines[0].name, "one");
  EXPECT_EQ(machines[0].price(), 2);
}

TEST(Offers, MachinesStandBetweenLines) {
  std::string error;
  std::string text = std::string("# offers\n---\n") + kOne + "--- \n" + kOther;
  std::vector<Machine> machines =
      takeOrEmpty(readMachines(text, "dir/shop.yaml"), error);
  ASSERT_EQ(machines.size(), 2u) << error;
  EXPECT_EQ(machines[0].name, "one");
  // Without a name of its own.
  EXPECT_EQ(machines[1].name, "shop 2");
  EXPECT_EQ(machines[1].nodes(), 2);
}

TEST(Offers, MessagesNameLinesOfTheFile) {
  std::string error;
  std::string text = std::string(kOne) + "---\n" +
                     "groups: [{kind: abacus}]\n"
                     "links: {inside: nvlink-3}\n";
  EXPECT_TRUE(takeOrEmpty(readMachines(text, "shop.yaml"), error).empty());
  // Three lines, the line between, and the group of the second machine.
  EXPECT_EQ(error.find("shop.yaml:5:11: 'abacus' is no preset"), 0u) << error;
}

TEST(Offers, NothingIsNoMachine) {
  for (const char *text : {"", "---\n---\n", "# nothing\n"}) {
    std::string error;
    EXPECT_TRUE(takeOrEmpty(readMachines(text, "empty.yaml"), error).empty());
    EXPECT_NE(error, "") << text;
  }
}

} // namespace
