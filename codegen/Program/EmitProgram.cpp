//===- EmitProgram.cpp - Writes the folder of an emitted program ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Collects the texts and puts the folder in place.
//
//===----------------------------------------------------------------------===//

#include "codegen/Program/EmitProgram.h"
#include "codegen/Cpu/CpuPrinter.h"
#include "codegen/Cuda/CudaPrinter.h"
#include "codegen/Program/CMakeFile.h"
#include "codegen/Program/FileDigests.h"
#include "codegen/Program/FolderTexts.h"
#include "codegen/Program/SourcePrinter.h"
#include "codegen/Program/StageTables.h"
#include "dialects/NN/IR/Function.h"
#include "dialects/SPMD/IR/Entries.h"
#include "runtime/io/OutputFile.h"
#include "llvm/ADT/SmallString.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/Path.h"
#include "llvm/Support/Regex.h"
#include "llvm/Support/raw_ostream.h"
#include <filesystem>

using namespace mlir;

namespace partita::codegen {

std::unique_ptr<TargetPrinter> makePrinter(Target target) {
  if (target == Target::cuda)
    return std::make_unique<CudaPrinter>();
  return std::make_unique<CpuPrinter>();
}

namespace {

std::string programName(ModuleOp module, const EmitOptions &options) {
  if (!options.name.empty())
    return options.name;
  if (auto model = module->getAttrOfType<StringAttr>(nn::kModelAttr))
    return model.getValue().str();
  return "model";
}

/// Returns true for the name of a file that emitProgram may write. main.cpp is
/// the same for all models and invites editing, so an existing one stays.
bool isEmitted(const std::string &name) {
  static const llvm::Regex names(
      "^((train|entry-[0-9]+)\\.(cpp|cu)|CMakeLists\\.txt|"
      "train\\.h|library\\.map|"
      "(weights(-[0-9]+)?|entry-[0-9]+)\\.safetensors|"
      "(entry-[0-9]+\\.)?certificate\\.json|(plan|links|readers)\\.json|"
      "schedule\\.mlir|prediction\\.txt)$");
  return names.match(name);
}

/// The folder while it is written; removed unless it is put in place.
class NewFolder {
public:
  NewFolder(ModuleOp module, StringRef folder)
      : module(module), folder(followLinks(folder.str())) {}
  ~NewFolder() {
    if (!path.empty())
      (void)llvm::sys::fs::remove_directories(path);
  }

  LogicalResult create() {
    StringRef parent = llvm::sys::path::parent_path(folder);
    if (!parent.empty())
      if (std::error_code error = llvm::sys::fs::create_directories(parent))
        return refuse(parent, error);
    SmallString<128> unique;
    llvm::sys::fs::createUniquePath(folder + ".writing-%%%%%%%%", unique,
                                    /*MakeAbsolute=*/false);
    if (std::error_code error = llvm::sys::fs::create_directory(
            unique, /*IgnoreExisting=*/false, llvm::sys::fs::all_all))
      return refuse(unique, error);
    path = unique.str();
    return success();
  }

  LogicalResult write(StringRef name,
                      llvm::function_ref<LogicalResult(raw_ostream &)> print) {
    SmallString<128> file = path;
    llvm::sys::path::append(file, name);
    std::error_code error;
    llvm::raw_fd_ostream os(file, error);
    if (error)
      return refuse(file, error);
    os.SetBufferSize(size_t(1) << 16);
    LogicalResult result = print(os);
    os.close();
    if (os.has_error()) {
      error = os.error();
      os.clear_error();
      return refuse(file, error);
    }
    return result;
  }

  LogicalResult link(StringRef name, StringRef target) {
    std::error_code error =
        llvm::sys::fs::create_link(target, path + "/" + name);
    return error ? refuse(name, error) : success();
  }

  LogicalResult putInPlace() {
    SmallString<128> old;
    if (llvm::sys::fs::exists(folder)) {
      if (!holdsEmittedProgram(folder))
        return module.emitError()
               << "'" << folder
               << "' exists and holds no emitted program; choose another "
                  "name or remove it";
      llvm::sys::fs::createUniquePath(folder + ".old-%%%%%%%%", old,
                                      /*MakeAbsolute=*/false);
      if (std::error_code error = llvm::sys::fs::rename(folder, old))
        return refuse(folder, error);
    }
    if (std::error_code error = llvm::sys::fs::rename(path, folder)) {
      if (!old.empty())
        (void)llvm::sys::fs::rename(old, folder);
      return refuse(folder, error);
    }
    path.clear();
    return old.empty() ? success() : dissolve(old.c_str());
  }

private:
  LogicalResult refuse(StringRef what, std::error_code error) {
    return module.emitError()
           << "cannot write '" << what << "': " << error.message();
  }

  /// Removes the emitted files of the former folder. What the user has put
  /// there, such as a build directory, moves into the new one.
  LogicalResult dissolve(const std::filesystem::path &old) {
    namespace fs = std::filesystem;
    std::error_code error;
    for (const fs::path &file :
         std::vector<fs::path>(fs::directory_iterator(old, error), {})) {
      if (isEmitted(file.filename()))
        fs::remove(file, error);
      else
        fs::rename(file, folder / file.filename(), error);
    }
    fs::remove(old, error);
    return error ? refuse(old.c_str(), error) : success();
  }

  ModuleOp module;
  std::string folder;
  SmallString<128> path;
};

/// Writes the source of a further entry, and the values that it has for itself.
LogicalResult writeFurtherEntry(ModuleOp module, EntryPlace place,
                                StringRef name, const TargetPrinter &target,
                                ArrayRef<ProgramVariable> ofLeader,
                                NewFolder &files, WeightLinks &links) {
  FailureOr<Schedule> schedule = Schedule::read(module);
  if (failed(schedule))
    return failure();
  FailureOr<std::vector<ProgramVariable>> variables =
      programVariables(*schedule);
  if (failed(variables))
    return failure();
  llvm::StringMap<Type> shared;
  for (ProgramVariable each : ofLeader)
    if (each.isInArena && !spmd::dependsOnShape(each.op))
      shared[each.op.getSymName()] = each.op.getType();
  llvm::erase_if(*variables, [&](ProgramVariable each) {
    return !each.isInArena ||
           (!spmd::dependsOnShape(each.op) &&
            shared.lookup(each.op.getSymName()) == each.op.getType());
  });
  return success(
      succeeded(files.write(sourceOfEntry(place.number, target),
                            [&](raw_ostream &os) {
                              return printSource(*schedule, name, target, os,
                                                 place);
                            })) &&
      succeeded(files.write(stemOfEntry(place.number) + ".safetensors",
                            [&](raw_ostream &os) {
                              return writeWeights(*variables, os, links);
                            })));
}

} // namespace

bool holdsEmittedProgram(StringRef folder) {
  auto has = [&](StringRef name) {
    return llvm::sys::fs::exists(folder + "/" + name);
  };
  return (has("train.cpp") || has("train.cu")) && has("weights.safetensors");
}

LogicalResult printProgram(ModuleOp module, const EmitOptions &options,
                           raw_ostream &os) {
  FailureOr<Schedule> schedule = Schedule::read(module);
  if (failed(schedule))
    return failure();
  std::unique_ptr<TargetPrinter> printer = makePrinter(options.target);
  return printSource(*schedule, programName(module, options), *printer, os);
}

LogicalResult emitProgram(ModuleOp module, const EmitOptions &options,
                          StringRef folder) {
  FailureOr<Schedule> schedule = Schedule::read(module);
  if (failed(schedule) || failed(verifyFileDigests(module)))
    return failure();
  std::unique_ptr<TargetPrinter> printer = makePrinter(options.target);
  std::string name = programName(module, options);

  // The text first: most errors show before anything is written.
  std::string source;
  llvm::raw_string_ostream sourceStream(source);
  EntryPlace place{0, 1 + options.furtherEntries.size()};
  if (failed(printSource(*schedule, name, *printer, sourceStream, place)))
    return failure();
  FailureOr<std::vector<ProgramVariable>> variables =
      programVariables(*schedule);
  if (failed(variables))
    return failure();

  while (folder.size() > 1 && llvm::sys::path::is_separator(folder.back()))
    folder = folder.drop_back();
  NewFolder files(module, folder);
  auto content = [](StringRef text) {
    return [text](raw_ostream &os) {
      os << text;
      return success();
    };
  };
  std::string build = cmakeFile(name, options, nn::compilesToFunction(module));
  WeightLinks links;
  if (failed(files.create()) ||
      failed(files.write(printer->fileName(), content(source))) ||
      failed(files.write("CMakeLists.txt", content(build))) ||
      failed(files.write("weights.safetensors", [&](raw_ostream &os) {
        return writeWeights(*variables, os, links);
      })))
    return failure();
  for (const auto &[file, text] : folderTexts(*schedule, name))
    if (failed(files.write(file, content(text))))
      return failure();
  for (ModuleOp entry : options.furtherEntries) {
    ++place.number;
    if (failed(writeFurtherEntry(entry, place, name, *printer, *variables,
                                 files, links)))
      return failure();
  }
  for (const auto &[link, target] : links)
    if (failed(files.link(link, target.path)))
      return failure();
  if (std::string readers = describeReaders(*schedule, links);
      !readers.empty() && failed(files.write("readers.json", content(readers))))
    return failure();
  for (const auto &[file, text] : options.extraFiles)
    if (failed(files.write(file, content(text))))
      return failure();
  return files.putInPlace();
}

} // namespace partita::codegen
