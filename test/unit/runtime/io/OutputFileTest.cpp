//===- OutputFileTest.cpp - Outputs that are no plain files ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "io/File.h"

#include "../TestFolder.h"

#include <fcntl.h>
#include <sys/stat.h>

using namespace partita;
namespace fs = std::filesystem;

namespace {

class OutputFileTest : public TestFolder {
protected:
  static void output(const std::string &file, const std::string &text) {
    writeFile(file, text, /*syncs=*/true, FileKind::output);
  }
  std::string textOf(const std::string &name) const {
    return std::string(MappedFile(path(name)).text());
  }
  long countFiles() const {
    return std::distance(fs::directory_iterator(folder), {});
  }
};

TEST_F(OutputFileTest, WritesThroughAChainOfLinks) {
  fs::create_directory(path("disk"));
  fs::create_symlink("../target", path("disk/second"));
  fs::create_symlink("disk/second", path("first"));
  for (const char *text : {"made", "replaced"}) {
    output(path("first"), text);
    EXPECT_EQ(textOf("target"), text);
  }
  EXPECT_TRUE(fs::is_symlink(path("first")));
  EXPECT_TRUE(fs::is_symlink(path("disk/second")));
}

TEST_F(OutputFileTest, ReplacesALinkUnderANameOfItsOwn) {
  fs::create_symlink(write("cached", "pristine"), path("record"));
  writeFile(path("record"), "new");
  EXPECT_EQ(textOf("record"), "new");
  EXPECT_EQ(textOf("cached"), "pristine");
}

TEST_F(OutputFileTest, RefusesALoopOfLinks) {
  fs::create_symlink("loop", path("loop"));
  EXPECT_TRUE(says(messageOf([&] { output(path("loop"), "x"); }), "symbolic"));
  EXPECT_TRUE(fs::is_symlink(path("loop")));
}

TEST_F(OutputFileTest, WritesIntoAPipe) {
  ASSERT_EQ(mkfifo(path("pipe").c_str(), S_IRWXU), 0);
  Descriptor reader(open(path("pipe").c_str(), O_RDONLY | O_NONBLOCK));
  output(path("pipe"), "piped");
  char bytes[16] = {};
  EXPECT_EQ(read(reader.get(), bytes, sizeof(bytes)), 5);
  EXPECT_STREQ(bytes, "piped");
  EXPECT_TRUE(fs::is_fifo(path("pipe")));
}

TEST_F(OutputFileTest, SharesThePositionOfAnOpenDescriptor) {
  Descriptor log(open(path("log").c_str(), O_WRONLY | O_CREAT, S_IRWXU));
  ASSERT_EQ(::write(log.get(), "1", 1), 1);
  output("/dev/fd/" + std::to_string(log.get()), "2");
  ASSERT_EQ(::write(log.get(), "3", 1), 1);
  EXPECT_EQ(textOf("log"), "123");
}

TEST_F(OutputFileTest, KeepsThePermissions) {
  fs::permissions(write("private", "old"),
                  fs::perms::owner_read | fs::perms::owner_write);
  output(path("private"), "new");
  EXPECT_EQ(fs::status(path("private")).permissions(),
            fs::perms::owner_read | fs::perms::owner_write);
}

TEST_F(OutputFileTest, LeavesTheOldFileWithoutACommit) {
  NewFile(write("result", "old"), FileKind::output).write("new", 3);
  EXPECT_EQ(textOf("result"), "old");
  EXPECT_EQ(countFiles(), 1);
}

} // namespace
