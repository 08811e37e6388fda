//===- Interface.cpp - The functions of partita/library.h -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// They are in one object, so that naming one to the linker brings all.
//
//===----------------------------------------------------------------------===//

#include "library/CallerTensor.h"
#include "library/Driver.h"
#include "library/Errors.h"
#include "library/FunctionRank.h"
#include "library/ProgramRank.h"
#include "library/Target.h"

#include <unistd.h>

using namespace partita;
using namespace partita::library;

struct PartitaHandle {
  PartitaHandle(const Model &model, const PartitaOptions &options)
      : model(model), driver(model, options) {}

  const Model &model;
  Driver driver;
  /// Calls of several threads take turns.
  std::mutex mutex;
  /// A function opens its weights when they are first asked for.
  std::optional<StartValues> initial;
};

static thread_local std::string lastError;
/// This is the process that has opened the first handle, or 0.
static std::atomic<pid_t> owner = 0;

/// No exception may reach the caller.
template <typename Work> static PartitaStatus reported(const Work &work) {
  try {
    work();
    return PARTITA_OK;
  } catch (const std::exception &error) {
    lastError = error.what();
    if (dynamic_cast<const BadCall *>(&error))
      return PARTITA_BAD_CALL;
    return dynamic_cast<const BadValues *>(&error) ? PARTITA_BAD_VALUES
                                                   : PARTITA_FAILED;
  }
}

template <typename T> static T *required(T *argument, const char *name) {
  if (!argument)
    throw BadCall(std::string("the argument '") + name + "' is null");
  return argument;
}

/// A child has none of its parent's threads, and would wait for them for ever.
static void refuseForkedChild() {
  if (pid_t first = 0;
      !owner.compare_exchange_strong(first, getpid()) && first != getpid())
    throw BadCall("this process was forked after its parent had opened the "
                  "library, whose threads it lacks; fork earlier, or start a "
                  "new process (in Python: the start method 'spawn')");
}

enum class For { programs, functions };

/// Does a call on a handle of the right kind, which has not failed.
template <typename Work>
static PartitaStatus onHandle(Partita *handle, For kind, const Work &work) {
  return reported([&] {
    required(handle, "handle");
    refuseForkedChild();
    if (handle->model.isFunction != (kind == For::functions))
      throw BadCall(
          "'" + handle->model.program.name +
          (kind == For::functions
               ? "' is a training program, and this call is for functions; "
                 "compile with --function, or call partita_step"
               : "' is a function, and this call is for training programs; "
                 "call partita_forward"));
    const std::scoped_lock lock(handle->mutex);
    handle->driver.requireIntact();
    work(handle->model, handle->driver);
  });
}

const char *partita_error() { return lastError.c_str(); }

const PartitaDescription *partita_describe(int rank) {
  const PartitaDescription *description = nullptr;
  reported([&] { description = &Model::linked().describe(rank); });
  return description;
}

PartitaStatus partita_make_nccl_id(PartitaNcclId *id) {
  return reported([&] { *required(id, "id") = checkingCall(target::makeId); });
}

PartitaStatus partita_open(const PartitaOptions *options, Partita **handle) {
  return reported([&] {
    *required(handle, "handle") = nullptr;
    refuseForkedChild();
    *handle =
        new Partita(Model::linked(), options ? *options : PartitaOptions{});
  });
}

PartitaStatus partita_close(Partita *handle) {
  return reported([&] {
    if (handle)
      refuseForkedChild();
    delete handle;
  });
}

//===----------------------------------------------------------------------===//
// Programs
//===----------------------------------------------------------------------===//

static void writeSamples(const Program &program, Driver &driver,
                         const ListedTensor &listed, CallerTensor &tensor,
                         void *stream) {
  const Input &input =
      *std::ranges::find(program.inputs, &listed.tensor,
                         [](const Input &each) { return &each.tensor; });
  auto batchOf = [&](std::size_t place) -> WrittenBatch & {
    return driver.rank<ProgramRank>(place).batch();
  };
  Dims own = listed.shape;
  own[0] = std::int64_t(batchOf(0).samples.size());
  const bool isOwn = driver.size() == 1 && !tensor.hasShape(listed.shape) &&
                     tensor.hasShape(own);
  const ArrayView array = tensor.read(isOwn ? own : listed.shape, stream);
  // No rank keeps its rows before all have checked theirs.
  std::vector<std::vector<std::byte>> rows(driver.size());
  driver.together([&](std::size_t place) {
    rows[place] =
        checkingCall([&] { return batchOf(place).select(input, array); });
  });
  for (std::size_t place = 0; place < driver.size(); ++place)
    batchOf(place).store(input, std::move(rows[place]));
}

PartitaStatus partita_write(Partita *handle, const char *name,
                            const DLTensor *from, void *stream) {
  return onHandle(
      handle, For::programs, [&](const Model &model, Driver &driver) {
        const ListedTensor &listed =
            model.find(required(name, "name"),
                       {PARTITA_INPUT, PARTITA_LABELS, PARTITA_WEIGHT,
                        PARTITA_BUFFER, PARTITA_STATE, PARTITA_OPTIMIZER_STATE},
                       "write");
        CallerTensor tensor(from, listed.inWords());
        if (!listed.variable)
          return writeSamples(model.program, driver, listed, tensor, stream);
        const ArrayView array = tensor.read(listed.shape, stream);
        if (isFloating(array.type) != isFloating(listed.type))
          throw BadCall(tensor.name + " has the type " + nameOf(array.type) +
                        ", expected " + nameOf(listed.type));
        // A value that would be lost must show before any rank has changed.
        if (array.type != listed.type)
          checkingCall([&] {
            array.stream(listed.type, [](const std::byte *, std::size_t) {});
          });
        driver.together([&](std::size_t place) {
          driver.rank<ProgramRank>(place).write(listed, array);
        });
      });
}

PartitaStatus partita_read(Partita *handle, const char *name,
                           const DLTensor *to, void *stream) {
  return onHandle(
      handle, For::programs, [&](const Model &model, Driver &driver) {
        const ListedTensor &listed =
            model.find(required(name, "name"),
                       {PARTITA_OUTPUT, PARTITA_WEIGHT, PARTITA_BUFFER,
                        PARTITA_STATE, PARTITA_OPTIMIZER_STATE, PARTITA_METRIC},
                       "read");
        const CallerTensor tensor(to, listed.inWords());
        tensor.requireRoomFor(listed.type, listed.shape);
        driver.rank<ProgramRank>(0).requireReadable(listed);
        auto read = [&](std::span<std::byte> whole) {
          driver.together([&](std::size_t place) {
            driver.rank<ProgramRank>(place).read(listed, whole);
          });
        };
        tensor.fill(listed.type, read, stream);
      });
}

static void prepareBatches(Driver &driver, bool trains) {
  driver.inTurn([&](std::size_t place) {
    checkingCall(
        [&] { driver.rank<ProgramRank>(place).batch().prepare(trains); });
  });
}

PartitaStatus partita_step(Partita *handle, float *loss) {
  return onHandle(handle, For::programs, [&](const Model &, Driver &driver) {
    prepareBatches(driver, /*trains=*/true);
    driver.together([&](std::size_t place) {
      driver.rank<ProgramRank>(place).step(place == 0 ? loss : nullptr);
    });
  });
}

PartitaStatus partita_predict(Partita *handle) {
  return onHandle(handle, For::programs,
                  [](const Model &model, Driver &driver) {
                    if (model.program.predictions.empty())
                      throw BadCall("'" + model.program.name +
                                    "' has no outputs to predict");
                    prepareBatches(driver, /*trains=*/false);
                    driver.together([&](std::size_t place) {
                      driver.rank<ProgramRank>(place).predict();
                    });
                  });
}

PartitaStatus partita_set(Partita *handle, const char *name, double value) {
  return onHandle(handle, For::programs, [&](const Model &, Driver &driver) {
    driver.inTurn([&](std::size_t place) {
      driver.rank<ProgramRank>(place).set(required(name, "name"), value);
    });
  });
}

PartitaStatus partita_get(Partita *handle, const char *name, double *value) {
  return onHandle(handle, For::programs, [&](const Model &, Driver &driver) {
    *required(value, "value") =
        driver.rank<ProgramRank>(0).get(required(name, "name"));
  });
}

//===----------------------------------------------------------------------===//
// Functions
//===----------------------------------------------------------------------===//

static PartitaStatus runPass(Partita *handle, PartitaCall *calls, Pass pass) {
  return onHandle(handle, For::functions, [&](const Model &, Driver &driver) {
    required(calls, "calls");
    driver.inTurn([&](std::size_t place) {
      const PartitaCall &call = calls[place], &first = calls[0];
      if (pass == Pass::forward
              ? call.seed != first.seed || call.step != first.step
              : call.forward.seed != first.forward.seed ||
                    call.forward.step != first.forward.step)
        throw BadCall("the call of rank " + std::to_string(place) +
                      " has another seed or step than that of rank 0");
      driver.rank<FunctionRank>(place).bind(pass, call);
    });
    driver.together([&](std::size_t place) {
      driver.rank<FunctionRank>(place).run(pass, calls[place]);
    });
  });
}

PartitaStatus partita_forward(Partita *handle, PartitaCall *calls) {
  return runPass(handle, calls, Pass::forward);
}

PartitaStatus partita_backward(Partita *handle, PartitaCall *calls) {
  return runPass(handle, calls, Pass::backward);
}

PartitaStatus partita_synchronize(Partita *handle) {
  return onHandle(handle, For::functions, [](const Model &, Driver &driver) {
    driver.together([&](std::size_t place) {
      driver.rank<FunctionRank>(place).synchronize();
    });
  });
}

PartitaStatus partita_read_initial(Partita *handle, const char *name, int rank,
                                   const DLTensor *to, void *stream) {
  return onHandle(
      handle, For::functions, [&](const Model &model, Driver &driver) {
        const ListedTensor &listed =
            model.find(required(name, "name"),
                       {PARTITA_WEIGHT, PARTITA_BUFFER, PARTITA_STATE}, "read");
        Tile tile{Dims(listed.shape.size(), 0), listed.shape};
        if (rank != -1) {
          if (!model.describe(rank)
                   .tensors[&listed - model.tensors.data()]
                   .tile_shape)
            throw BadCall(model.program.nameOf(rank) + " has no tile of " +
                          listed.inWords());
          tile = tileOf(model.program, listed.tensor, rank);
        }
        const CallerTensor tensor(to, listed.inWords());
        tensor.requireRoomFor(listed.type, tile.size);
        auto read = [&](std::span<std::byte> bytes) {
          checkingCall([&] {
            if (!handle->initial)
              handle->initial.emplace(driver.source.open(model.program));
            handle->initial->read(*listed.variable, tile, {0, tile.elements()},
                                  bytes.data());
            handle->initial->evict();
          });
        };
        tensor.fill(listed.type, read, stream);
      });
}
