//===- NpzFile.cpp - Arrays in NumPy's zip archives -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "decode/NpzFile.h"

#include <cerrno>
#include <cstring>
#include <filesystem>
#include <unistd.h>
#include <zip.h>

using namespace partita;

namespace {

constexpr std::int64_t kMostMembers = 65535;

[[noreturn]] void refuseArchive(const std::string &name,
                                const std::string &why) {
  throw Error("'" + name + "' cannot be used: " + why);
}

/// A member of an archive, read from its start.
class MemberReader {
public:
  MemberReader(zip_t *archive, std::uint64_t index, const std::string &name)
      : name(name), member(zip_fopen_index(archive, index, 0), zip_fclose) {
    if (!member || zip_stat_index(archive, index, 0, &status) != 0)
      refuseArchive(name, zip_strerror(archive));
    if (!isStored() && status.comp_method != ZIP_CM_DEFLATE)
      refuseArchive(
          name, "it is neither stored nor deflated; write it with numpy.savez");
  }

  bool isStored() const { return status.comp_method == ZIP_CM_STORE; }
  std::uint64_t size() const { return status.size; }

  /// Empty at the end, where the checksum is compared.
  std::string_view nextBlock() {
    zip_int64_t count = zip_fread(member.get(), block, sizeof(block));
    if (count < 0)
      refuseArchive(name, std::string("it is damaged: ") +
                              zip_file_strerror(member.get()));
    done += count;
    if (done > size())
      refuseArchive(name, "it is damaged: longer than it claims");
    return {block, std::size_t(count)};
  }

private:
  std::string name;
  std::unique_ptr<zip_file_t, int (*)(zip_file_t *)> member;
  zip_stat_t status = {};
  std::uint64_t done = 0;
  char block[1 << 16];
};

/// A file without a name, which goes with the process however that ends.
class ScratchFile {
public:
  ScratchFile(std::string member, std::uint64_t size)
      : member(std::move(member)), size(size) {
    // Unlike /tmp, /var/tmp is rarely in memory.
    const char *chosen = std::getenv("TMPDIR");
    folder = chosen && *chosen               ? chosen
             : access("/var/tmp", W_OK) == 0 ? "/var/tmp"
                                             : "/tmp";
    std::error_code ignored;
    if (size > std::filesystem::space(folder, ignored).available)
      fail(ENOSPC);
    std::string name = joinPath(folder, "partita-XXXXXX");
    descriptor = mkstemp(name.data());
    if (descriptor < 0)
      fail(errno);
    unlink(name.c_str());
  }
  ScratchFile(const ScratchFile &) = delete;
  ScratchFile &operator=(const ScratchFile &) = delete;
  ~ScratchFile() { close(descriptor); }

  void append(std::string_view bytes) {
    while (!bytes.empty())
      if (ssize_t count = write(descriptor, bytes.data(), bytes.size());
          count >= 0)
        bytes.remove_prefix(count);
      else if (errno != EINTR)
        fail(errno);
  }

  std::string path() const {
    return "/proc/self/fd/" + std::to_string(descriptor);
  }

private:
  [[noreturn]] void fail(int error) const {
    throw Error("cannot inflate the " + std::to_string(size) + " bytes of '" +
                member + "' into '" + folder + "': " + std::strerror(error) +
                "; set TMPDIR, or write the file with numpy.savez");
  }

  std::string member, folder;
  std::uint64_t size;
  int descriptor = -1;
};

} // namespace

NpzFile::NpzFile(const std::string &path)
    : file(path),
      source(zip_source_buffer_create(file.data(), file.size(), 0, nullptr)),
      archive(zip_open_from_source(source, ZIP_RDONLY, nullptr), zip_discard) {
  if (!archive)
    zip_source_free(source);
  if (!archive || file.size() == 0)
    refuseArchive(path,
                  "it is not a complete .npz file; write it with numpy.savez");
  std::int64_t count = zip_get_num_entries(archive.get(), 0);
  if (count > kMostMembers)
    refuseArchive(path, "it has more than " + std::to_string(kMostMembers) +
                            " members");
  for (std::int64_t i = 0; i < count; ++i)
    if (const char *name = zip_get_name(archive.get(), i, 0))
      if (std::filesystem::path member = name; member.extension() == ".npy")
        members[member.replace_extension()] = i;
}

std::vector<std::string> NpzFile::names() const {
  std::vector<std::string> result;
  for (const auto &member : members)
    result.push_back(member.first);
  return result;
}

ArrayView NpzFile::array(const std::string &name, std::int64_t checkedBytes) {
  std::string member = file.path() + ":" + name;
  MemberReader reader(archive.get(), members.at(name), member);
  std::string_view block = reader.nextBlock();
  if (reader.isStored()) {
    // libzip has no function for a member's offset, but tells where it read.
    std::size_t start = zip_source_tell(source) - block.size();
    if (start <= file.size() &&
        file.text().substr(start, block.size()) == block) {
      while (std::int64_t(reader.size()) <= checkedBytes && !block.empty())
        block = reader.nextBlock();
      return parseNpy(file.text().substr(start, reader.size()), member);
    }
  }
  if (!inflated.count(name)) {
    ScratchFile scratch(member, reader.size());
    for (; !block.empty(); block = reader.nextBlock())
      scratch.append(block);
    inflated.try_emplace(name, scratch.path());
  }
  return parseNpy(inflated.at(name).text(), member);
}
