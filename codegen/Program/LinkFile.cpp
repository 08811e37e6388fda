//===- LinkFile.cpp - What programs are built with ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "codegen/Program/LinkFile.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/MemoryBuffer.h"
#include "llvm/Support/Path.h"
#include "llvm/Support/Program.h"

using namespace llvm;

namespace partita::codegen {

namespace {

namespace fs = sys::fs;
namespace path = sys::path;

/// Folders in this variable are searched first for the wheel's "find" lines.
constexpr char kLibraryPath[] = "PARTITA_LIBRARY_PATH";

Expected<std::string> locate(const BuildOptions &options) {
  std::string name = options.program == "measure" ? "PartitaMeasure"
                     : options.isLibrary          ? "PartitaLibrary"
                                                  : "PartitaRuntime";
  name += options.target == Target::cuda ? "Cuda.link" : "Cpu.link";
  std::vector<std::string> folders;
  if (!options.runtimeFolder.empty()) {
    folders = {options.runtimeFolder, options.runtimeFolder + "/lib"};
  } else {
    static int anchor;
    std::string self = fs::getMainExecutable(nullptr, &anchor);
    for (StringRef lib :
         {"lib", "lib64", "lib/x86_64-linux-gnu", "lib/aarch64-linux-gnu"})
      folders.push_back(
          (path::parent_path(path::parent_path(self)) + "/" + lib).str());
  }
  for (StringRef folder : folders)
    if (fs::exists(folder + "/" + name))
      return (folder + "/" + name).str();
  return createStringError(
      "the runtime for this target was not found: no '" + name + "' in " +
      join(folders, ", ") +
      (options.target == Target::cuda
           ? "; build Partita where CUDA is installed"
           : "; build or install the runtime with the compiler"));
}

SmallVector<StringRef> foldersOf(const char *variable) {
  SmallVector<StringRef> folders;
  SplitString(std::getenv(variable), folders, ":");
  return folders;
}

/// Returns the file of `folder` with the shortest name that begins with `name`.
std::string findByPrefix(StringRef folder, StringRef name) {
  std::string found;
  std::error_code error;
  for (fs::directory_iterator file(folder, error), end; !error && file != end;
       file.increment(error))
    if (path::filename(file->path()).starts_with(name) &&
        (found.empty() || file->path().size() < found.size()))
      found = file->path();
  return found;
}

class Reader {
public:
  explicit Reader(LinkFile &file) : file(file) {}

  Error readLine(StringRef line) {
    auto [kind, value] = line.split(' ');
    if (kind == "include")
      file.compile.push_back("-I" + resolve(value));
    else if (kind == "compile")
      file.compile.push_back(value.str());
    else if (kind == "lowest-arch")
      file.lowestArch = numberOfArch(value);
    else if (kind == "tool")
      file.tools[value.split(' ').first] = resolve(value.split(' ').second);
    else if (kind == "library")
      addLibrary(resolve(value));
    else if (kind == "link")
      file.link.push_back(value.str());
    else if (kind == "search")
      searched.push_back(resolve(value));
    else if (kind == "find")
      return findLibrary(value);
    else
      return createStringError("'" + file.path + "' has the line '" + line +
                               "', which no link file of this version has; "
                               "build the runtime and the compiler together");
    return Error::success();
  }

private:
  std::string resolve(StringRef name) const {
    SmallString<128> full = name;
    fs::make_absolute(path::parent_path(file.path), full);
    // The compiler runs in another folder.
    (void)fs::make_absolute(full);
    path::remove_dots(full, /*remove_dot_dot=*/true);
    return full.str().str();
  }

  /// A program remembers where its shared libraries are.
  void addLibrary(const std::string &library) {
    file.link.push_back(library);
    std::string folder = path::parent_path(library).str();
    if (path::extension(library) != ".a" && !is_contained(file.link, folder))
      append_values(file.link, "-Xlinker", "-rpath", "-Xlinker", folder);
  }

  Error findLibrary(StringRef name) {
    SmallVector<StringRef> folders = foldersOf(kLibraryPath);
    size_t chosenByUser = folders.size();
    append_range(folders, searched);
    for (auto [index, folder] : enumerate(folders)) {
      SmallString<128> found(findByPrefix(folder, name));
      if (found.empty() || fs::make_absolute(found))
        continue;
      // Another MPI library is started by its own mpirun.
      if (index < chosenByUser && name.starts_with("libmpi."))
        file.tools.erase("mpirun");
      addLibrary(found.str().str());
      return Error::success();
    }
    return createStringError(
        "programs for GPUs need " + name + ", which is not in " +
        join(folders, ", ") +
        "; install Partita's wheel with the extra 'cuda', or name the folder "
        "in " +
        kLibraryPath);
  }

  LinkFile &file;
  std::vector<std::string> searched;
};

} // namespace

Expected<LinkFile> LinkFile::read(const BuildOptions &options) {
  LinkFile file;
  if (Error error = locate(options).moveInto(file.path))
    return error;
  auto buffer = MemoryBuffer::getFile(file.path, /*IsText=*/true);
  if (!buffer)
    return createStringError("cannot read '" + file.path +
                             "': " + buffer.getError().message());
  SmallVector<StringRef> lines;
  SplitString((*buffer)->getBuffer(), lines, "\n");
  Reader reader(file);
  for (StringRef line : lines)
    if (Error error = reader.readLine(line))
      return error;
  return file;
}

std::string findClusterTool(StringRef name) {
  std::optional<LinkFile> file = expectedToOptional(LinkFile::read({}));
  std::string mpirun = file ? file->tools.lookup("mpirun") : "";
  SmallVector<StringRef> folders = foldersOf("PATH");
  // Where the folder is on the PATH, what the user has put before it wins.
  if (StringRef own = path::parent_path(mpirun);
      !own.empty() && !is_contained(folders, own))
    folders.insert(folders.begin(), own);
  ErrorOr<std::string> found = sys::findProgramByName(name, folders);
  SmallString<128> program(found ? *found : "");
  return !found || fs::make_absolute(program) ? "" : program.str().str();
}

} // namespace partita::codegen
