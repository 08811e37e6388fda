//===- BuildProgram.cpp - Compiles an emitted program ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "codegen/Program/BuildProgram.h"
#include "codegen/Program/CMakeFile.h"
#include "codegen/Program/FolderTexts.h"
#include "codegen/Program/LinkFile.h"
#include "codegen/Program/LinkedLibraries.h"
#include "codegen/Program/NvccFailure.h"
#include "codegen/Program/SourcePrinter.h"
#include "codegen/Program/TemporaryFolder.h"
#include "runtime/io/OutputFile.h"
#include "llvm/ADT/ScopeExit.h"
#include "llvm/ADT/SmallString.h"
#include "llvm/ADT/SmallVectorExtras.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/MemoryBuffer.h"
#include "llvm/Support/Path.h"
#include "llvm/Support/Program.h"
#include "llvm/Support/ThreadPool.h"
#include "llvm/Support/raw_ostream.h"
#include "llvm/Support/xxhash.h"

using namespace llvm;

namespace partita::codegen {

namespace {

namespace fs = sys::fs;
namespace path = sys::path;

/// As for CMake, this variable names the C++ compiler that nvcc runs.
constexpr char kHostCompiler[] = "CUDAHOSTCXX";

Error fail(const Twine &message) {
  return createStringError(inconvertibleErrorCode(), message);
}

std::string absolute(StringRef name) {
  SmallString<128> full = name;
  (void)fs::make_absolute(full);
  return full.str().str();
}

/// The first of these programs that exists.
Expected<std::string> findCompiler(StringRef chosen, const char *variable,
                                   StringRef builtWith,
                                   ArrayRef<StringRef> names,
                                   StringRef advice) {
  std::vector<StringRef> candidates;
  if (!chosen.empty())
    candidates = {chosen};
  else {
    if (const char *value = std::getenv(variable); value && *value)
      candidates.push_back(value);
    // An installation may have been built on another host.
    if (fs::can_execute(builtWith))
      candidates.push_back(builtWith);
    candidates.insert(candidates.end(), names.begin(), names.end());
  }
  for (StringRef candidate : candidates)
    if (!candidate.empty())
      if (auto program = sys::findProgramByName(candidate))
        return absolute(*program);
  return fail(advice + " or set " + variable);
}

Expected<std::string> findCxx(StringRef chosen, const LinkFile &runtime) {
  return findCompiler(
      chosen, "CXX", runtime.tools.lookup("cxx"), {"c++", "g++", "clang++"},
      "no C++ compiler found; install one (the package g++ or gcc-c++)");
}

Expected<std::string> findNvcc(StringRef chosen, const LinkFile &runtime) {
  return findCompiler(chosen, "CUDACXX", runtime.tools.lookup("nvcc"),
                      {"nvcc", "/usr/local/cuda/bin/nvcc"},
                      "no CUDA compiler found; install one (the wheel's extra "
                      "'cuda' has nvcc)");
}

/// Runs a command, in `folder` if that is given. The result or the error holds
/// what it wrote.
Expected<std::string> run(ArrayRef<std::string> command, bool verbose = false,
                          StringRef folder = "") {
  SmallVector<StringRef> words;
  if (!folder.empty())
    words = {"/bin/sh", "-c", R"(CDPATH= cd -P -- "$0" && exec "$@")", folder};
  append_range(words, command);
  if (verbose) {
    for (StringRef word : words) {
      sys::printArg(errs(), word, /*Quote=*/false);
      errs() << ' ';
    }
    errs() << '\n';
  }
  SmallString<128> model, log;
  path::system_temp_directory(/*erasedOnReboot=*/true, model);
  if (std::error_code error =
          fs::createUniqueFile(model + "/partita-build-%%%%%%.log", log,
                               fs::owner_read | fs::owner_write))
    return fail("cannot create a temporary file: " + error.message());
  std::string message;
  int code =
      sys::ExecuteAndWait(words.front(), words, std::nullopt,
                          {std::nullopt, StringRef(log), StringRef(log)},
                          /*SecondsToWait=*/0, /*MemoryLimit=*/0, &message);
  std::string said;
  if (auto buffer = MemoryBuffer::getFile(log, /*IsText=*/true))
    said = (*buffer)->getBuffer().str();
  (void)fs::remove(log);
  if (code == 0) {
    if (verbose)
      errs() << said;
    return said;
  }
  std::string text = "'" + command.front() + "' failed on the emitted program";
  text += message.empty() ? " with exit code " + std::to_string(code)
                          : ": " + message;
  return fail(said.empty() ? text : text + "\n" + said);
}

/// Returns the macros that say which processor the flags of `compile` mean.
Expected<std::string> processorMacros(std::vector<std::string> compile) {
  compile.insert(compile.end(), {"-E", "-dM", "-include", "partita/cpu_check.h",
                                 "-xc++", "/dev/null"});
  return run(compile);
}

/// Returns what one of these `macros` stands for, or nothing.
StringRef valueOf(StringRef macros, StringRef name) {
  const std::string definition = "#define " + name.str() + " ";
  return macros.split(definition).second.split('\n').first;
}

/// Whether the compiler can end a vector loop with one masked round. Clang
/// cannot, and calls itself GCC 4.
bool canMaskTails(StringRef macros) {
  int gcc = 0;
  return !valueOf(macros, "__AVX512F__").empty() &&
         to_integer(valueOf(macros, "__GNUC__"), gcc) &&
         gcc >= kFirstGccWithMaskedTails;
}

/// Links the variant of the CPU kernels that goes with those macros.
void chooseKernels(StringRef macros, LinkFile &runtime) {
  StringRef level = valueOf(macros, "PARTITA_CPU_LEVEL").trim('"');
  constexpr StringLiteral stem = "libPartitaKernelsCpu-";
  for (std::string &file : runtime.link)
    if (path::filename(file).starts_with(stem))
      file = (path::parent_path(file) + "/" + stem + level + ".a").str();
}

/// The commands of a build, without its source and its results.
struct Toolchain {
  std::string linkFile, linker;
  std::vector<std::string> compile, link;
};

Expected<Toolchain> findToolchain(const BuildOptions &options) {
  Expected<LinkFile> runtime = LinkFile::read(options);
  if (!runtime)
    return runtime.takeError();
  Expected<std::string> compiler = findCxx(options.compiler, *runtime);
  if (!compiler)
    return compiler.takeError();

  std::vector<std::string> compile;
  if (options.target == Target::cuda) {
    Expected<std::string> nvcc = findNvcc(options.cudaCompiler, *runtime);
    if (!nvcc)
      return nvcc.takeError();
    Expected<std::string> host = findCompiler(
        options.compiler, kHostCompiler, runtime->tools.lookup("nvcc-host"),
        {*compiler}, "no C++ compiler found for nvcc; install g++");
    if (!host)
      return host.takeError();
    // The level of the host code, which only launches kernels and is long;
    // device code is always optimised.
    compile = {*nvcc, "-std=c++17", "-O0", "-ccbin", *host};
    for (StringRef arch : options.archs) {
      StringRef number = arch;
      number.consume_front("sm_");
      compile.push_back(
          ("-gencode=arch=compute_" + number + ",code=sm_" + number).str());
    }
    // Any newer GPU can translate the PTX of the oldest.
    std::string oldest = std::to_string(
        *min_element(map_to_vector(options.archs, numberOfArch)));
    compile.push_back("-gencode=arch=compute_" + oldest + ",code=compute_" +
                      oldest);
    for (const std::string &flag : runtime->compile) {
      if (!StringRef(flag).starts_with("-I"))
        compile.push_back("-Xcompiler");
      compile.push_back(flag);
    }
  } else {
    compile = {*compiler, "-std=c++17", "-march=" + options.cpuArch};
    append_range(compile, cpuFlags());
#ifdef __x86_64__
    compile.emplace_back(kWideVectorsFlag);
#endif
    append_range(compile, runtime->compile);
    Expected<std::string> macros = processorMacros(compile);
    if (!macros)
      return macros.takeError();
    chooseKernels(*macros, *runtime);
    if (canMaskTails(*macros))
      compile.emplace_back(kMaskedTailsFlag);
    // Hosts may share a ccache, which takes -march=native for one processor.
    compile.push_back("-frandom-seed=" + utohexstr(xxh3_64bits(*macros)));
  }
  if (options.isLibrary && options.target == Target::cuda)
    compile.emplace_back("-Xcompiler");
  if (options.isLibrary)
    compile.emplace_back("-fPIC");
  for (StringRef file : runtime->link)
    if (path::filename(file).starts_with("libPartita") && !fs::exists(file))
      return fail("this program needs '" + file +
                  "', which was not built; 'tools/quickstart --all' builds it");
  return Toolchain{runtime->path, *compiler, compile, runtime->link};
}

/// Runs nvcc. It refuses a C++ compiler that is newer than itself at once, so
/// trying the others costs little.
Error runNvcc(std::vector<std::string> command, bool verbose,
              StringRef folder) {
  std::string said = toString(run(command, verbose, folder).takeError());
  if (refusesHostCompiler(said) &&
      StringRef(std::getenv(kHostCompiler)).empty())
    for (const std::string &compiler : findHostCompilers()) {
      *std::next(find(command, "-ccbin")) = absolute(compiler);
      said = toString(run(command, verbose, folder).takeError());
      if (!refusesHostCompiler(said))
        break;
    }
  if (said.empty())
    return Error::success();
  std::string cure = diagnoseNvcc(said);
  return fail(cure.empty() ? said : cure + "\n" + said);
}

} // namespace

Error checkCpuArch(StringRef arch) {
  if (arch == "native")
    return Error::success();
  bool isValid = !arch.empty() && all_of(arch, [](char c) {
    return isAlnum(c) || StringRef("-+._").contains(c);
  });
  // Without a compiler, source can still be emitted for another host to build.
  LinkFile runtime =
      expectedToOptional(LinkFile::read({})).value_or(LinkFile());
  std::optional<std::string> compiler =
      expectedToOptional(findCxx("", runtime));
  if (isValid && compiler)
    isValid = !errorToBool(run({*compiler, "-march=" + arch.str(),
                                "-fsyntax-only", "-xc++", "/dev/null"})
                               .takeError());
  if (isValid)
    return Error::success();
  return fail(
      "--cpu-arch: found '" + arch +
      "', expected a processor that the C++ compiler takes as -march, such as "
      "native, x86-64, x86-64-v3 (AVX2) or x86-64-v4 (AVX-512)");
}

int numberOfArch(StringRef arch) {
  arch.consume_front("sm_");
  int number = 0;
  return arch.consumeInteger(10, number) || arch.size() > 1 ? 0 : number;
}

std::string adviseOnOldArch(int number, const BuildOptions &options) {
  int lowest = std::max(
      expectedToOptional(LinkFile::read(options))
          .value_or(LinkFile())
          .lowestArch,
      LinkedLibraries(options).cudaVersion() >= 13 ? kOldestArchOfCuda13 : 0);
  if (number >= lowest)
    return "";
  if (number < kOldestArch)
    return formatv("no build of Partita serves GPUs before sm_{0}; take newer "
                   "ones, or --target cpu",
                   kOldestArch);
  std::string advice =
      formatv("this build of Partita begins at sm_{0}; ", lowest);
  if (number >= kOldestArchOfCuda13)
    return advice + "build it with " + std::to_string(number) +
           " in CMAKE_CUDA_ARCHITECTURES";
  return advice +
         "build it from source with CUDA 12 and cuDNN 9.10, the last for that "
         "GPU: `micromamba create -p ~/cuda12 -c conda-forge cuda-version=12.9 "
         "cuda-nvcc cuda-libraries-dev cudnn=9.10 nccl && cmake --preset "
         "release --fresh -DCMAKE_PREFIX_PATH=$HOME/cuda12 "
         "-DCMAKE_CUDA_COMPILER=$HOME/cuda12/bin/nvcc "
         "-DCMAKE_CUDA_ARCHITECTURES=" +
         std::to_string(number) +
         " && cmake --build --preset release --target partita-gpu` "
         "(docs/reference/installing.md has the other tools for that)";
}

Error checkGpuArchs(const BuildOptions &options) {
  Expected<LinkFile> runtime = LinkFile::read(options);
  if (!runtime)
    return runtime.takeError();
  // Another nvcc would not help an old GPU, so this comes first.
  for (const std::string &arch : options.archs)
    if (std::string advice = adviseOnOldArch(numberOfArch(arch), options);
        !advice.empty())
      return fail("the program is for " + arch + ", but " + advice);
  Expected<std::string> nvcc = findNvcc(options.cudaCompiler, *runtime);
  if (!nvcc)
    return nvcc.takeError();
  // A wrapper of nvcc may not know the option.
  std::string listed =
      expectedToOptional(run({*nvcc, "--list-gpu-code"})).value_or("");
  SmallVector<StringRef> known;
  SplitString(listed, known);
  for (const std::string &arch : options.archs)
    if (!known.empty() &&
        !is_contained(map_range(known, numberOfArch), numberOfArch(arch)))
      return fail("'" + *nvcc + "' cannot compile for '" + arch +
                  "', only for " + join(known, ", ") +
                  "; set CUDACXX to the nvcc of another toolkit, or give "
                  "--arch");
  return Error::success();
}

Expected<std::vector<std::string>> buildInputs(const BuildOptions &options) {
  Expected<Toolchain> tools = findToolchain(options);
  if (!tools)
    return tools.takeError();
  std::vector<std::string> files = {tools->linkFile, tools->linker,
                                    tools->compile.front()};
  for (StringRef word : tools->link)
    if (path::filename(word).starts_with("libPartita"))
      files.push_back(word.str());
  for (StringRef word : tools->compile) {
    std::error_code error;
    if (word.consume_front("-I"))
      for (fs::directory_iterator header(word + "/partita", error), end;
           !error && header != end; header.increment(error))
        if (path::extension(header->path()) == ".h")
          files.push_back(header->path());
  }
  sort(files);
  return files;
}

static Error installExecutable(const std::string &linked,
                               const std::string &path) {
  OutputFile file;
  std::error_code code =
      file.open(path, FileKind::output, /*isExecutable=*/true);
  if (!code)
    code = file.append(linked);
  if (!code)
    code = file.commit(/*syncs=*/false);
  return code ? fail("cannot write '" + path + "': " + code.message())
              : Error::success();
}

Error buildProgram(StringRef folder, StringRef executable,
                   const BuildOptions &options) {
  bool isCuda = options.target == Target::cuda;
  Expected<Toolchain> tools = findToolchain(options);
  if (!tools)
    return tools.takeError();

  // Objects hold the model's structure and constants, and compilers would leave
  // them readable by all.
  SmallString<128> temporary;
  if (std::error_code code = makeTemporaryFolder("partita-building", temporary))
    return fail("cannot create a temporary directory: " + code.message());
  const std::string scratch(temporary);
  auto removal =
      make_scope_exit([&] { (void)fs::remove_directories(scratch); });
  const std::string linked = scratch + "/program";
  const std::string suffix = isCuda ? ".cu" : ".cpp";
  std::vector<std::string> stems = {options.program}, objects;
  while (stems.size() < options.entries)
    stems.push_back(stemOfEntry(stems.size()));
  for (const std::string &stem : stems)
    objects.push_back(scratch + "/" + stem + ".o");

  // A compiler takes a gigabyte or more for a large model.
  constexpr unsigned kMostCompilers = 8;
  StdThreadPool compilers(hardware_concurrency(
      std::min(hardware_concurrency().compute_thread_count(), kMostCompilers)));
  std::vector<std::string> failures(stems.size());
  for (size_t i = 0; i < stems.size(); ++i)
    compilers.async([&, i] {
      // The compiler runs in the source's folder, whose name is often random
      // and would keep ccache from knowing the program again.
      std::vector<std::string> compile = tools->compile;
      append_values(compile, "-c", stems[i] + suffix, "-o", objects[i]);
      failures[i] =
          toString(isCuda ? runNvcc(compile, options.verbose, folder)
                          : run(compile, options.verbose, folder).takeError());
    });
  compilers.wait();
  std::vector<std::string> link = {tools->linker};
  append_range(link, objects);
  append_values(link, "-o", linked);
  if (options.isLibrary)
    append_values(link, "-shared", "-Xlinker",
                  "--version-script=" +
                      absolute((folder + "/" + kExportsFile).str()),
                  "-Xlinker", "-soname=" + path::filename(executable).str());
  append_range(link, tools->link);

  erase(failures, "");
  Error error = failures.empty() ? run(link, options.verbose).takeError()
                                 : fail(failures.front());
  return error ? std::move(error) : installExecutable(linked, executable.str());
}

} // namespace partita::codegen
