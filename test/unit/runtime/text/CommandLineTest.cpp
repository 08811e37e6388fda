//===- CommandLineTest.cpp - Spellings of options -------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "text/CommandLine.h"

#include <gtest/gtest.h>

using namespace partita;

namespace {

struct CommandLineTest : testing::Test {
  using Words = CommandLine::Words;

  CommandLineTest() {
    for (std::string name : {"-o", "--split"})
      line.custom({name, "X", "help", [this, name](const std::string &value) {
                     seen.push_back(name + ":" + value);
                     return "";
                   }});
    line.integer("--count", "N", "", count, -5);
    line.positional(files);
  }

  CommandLine line{"tool", "FILE", "Summary."};
  Words seen, files;
  std::int64_t count = 0;
};

TEST_F(CommandLineTest, SettersSeeEveryValueInOrder) {
  EXPECT_FALSE(line.parse({"--split", "a=b", "-o=x", "--split=", "file", "-o",
                           "-", "--split=[c,d]", "-", "-o", "--help", "--count",
                           "010", "k=v"}));
  EXPECT_EQ(seen, (Words{"--split:a=b", "-o:x", "--split:", "-o:-",
                         "--split:[c,d]", "-o:--help"}));
  EXPECT_EQ(files, (Words{"file", "-", "k=v"}));
  EXPECT_EQ(count, 10);
}

TEST_F(CommandLineTest, AMissingDashIsNoFileName) {
  EXPECT_EQ(line.parseSilently({"-optimizer", "adam"}).error,
            "unknown option '-optimizer'");
}

TEST_F(CommandLineTest, ListsWhatIsNotHidden) {
  EXPECT_EQ(line.parseSilently({"--list-options"}).output,
            "-o\tX\n--split\tX\n--help\t\n");
}

TEST_F(CommandLineTest, GroupsDoNotDependOnHeadings) {
  std::string text;
  line.heading("Checkpoints", {"training", /*identifiesRun=*/true});
  line.text("--seed", "X", "help", text);
  line.text("--steps", "X", "help", text).identifiesRun(false);
  line.text("--lr", "X", "help", text).inGroup("optimizer");
  line.heading("Checkpoints", {"reports", /*identifiesRun=*/false});
  line.text("--metrics", "X", "help", text);
  line.text("--loss", "X", "help", text).recorded([] { return ""; });

  // A command that borrows an option lists it under a heading of its own.
  CommandLine borrower("", "", "");
  borrower.heading("Loss", {"run", /*identifiesRun=*/false});
  for (auto [name, group, identifies] :
       {std::tuple("--seed", "training", true),
        std::tuple("--steps", "training", false),
        std::tuple("--lr", "optimizer", true),
        std::tuple("--metrics", "reports", false),
        std::tuple("--loss", "reports", true)}) {
    const CommandLine::Option &option = borrower.custom(*line.find(name));
    EXPECT_EQ(option.group->name, group) << name;
    EXPECT_EQ(option.group->identifiesRun, identifies) << name;
  }
}

TEST_F(CommandLineTest, PrintsTheSectionOfATopic) {
  std::string text;
  for (auto [heading, name] : {std::pair("Gossip and DiLoCo", "--mix-every"),
                               std::pair("Checkpoints", "--keep"),
                               std::pair("Gossip and DiLoCo", "--outer-lr")}) {
    line.heading(heading);
    line.text(name, "X", "help", text);
  }
  auto helpOf = [&](const Words &words) {
    return line.parseSilently(words).output;
  };
  const std::string section = "Gossip and DiLoCo:\n"
                              "  --mix-every X           help\n"
                              "  --outer-lr X            help\n";
  for (const char *topic : {"gossip", "DiLoCo", "goss", "outer_lr"})
    EXPECT_EQ(helpOf({"--help", topic}), section) << topic;
  EXPECT_EQ(helpOf({"--help=gossip"}), section);
  EXPECT_NE(line.help().find(section), std::string::npos);
  for (const char *other : {"model.onnx", "--keep", ""})
    EXPECT_EQ(helpOf({"--help", other}), line.help()) << other;
  EXPECT_EQ(helpOf({"--help", "weather"}),
            line.help() +
                "\n'weather' is no topic, so this is the whole help.\n");
}

TEST_F(CommandLineTest, ShortHelpLeadsWithTheUsualJob) {
  line.find("-o")->common("the output");
  line.leadWith({"--split"});
  EXPECT_NE(line.shortHelp().find("common options:\n"
                                  "  --split X               help\n\n"
                                  "  -o X                    the output\n"),
            std::string::npos);
}

TEST_F(CommandLineTest, ASubcommandGetsTheRest) {
  CommandLine top("tool", "COMMAND", "");
  top.subcommand("run", "", [&](const Words &rest) {
    return line.parse(rest).value_or(7);
  });
  EXPECT_EQ(top.parse({"run", "--count", "-3"}), 7);
  EXPECT_EQ(count, -3);
  EXPECT_EQ(top.parseSilently({"walk"}).error,
            "unknown command 'walk'; the commands are run");
}

} // namespace
