//===- PythonDataset.cpp - A data set whose samples workers make ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/PythonDataset.h"
#include "data/ValidationSplit.h"

#include "base/HostShare.h"
#include "data/InputReader.h"

#include <nlohmann/json.hpp>

#include <algorithm>
#include <cmath>
#include <cstring>
#include <sstream>
#include <sys/mman.h>

using namespace partita;

namespace {

class DatasetSource final : public SampleSource {
public:
  DatasetSource(const DataRequest &request, std::size_t input,
                const DataSet &data)
      : dataset(data.dataset),
        reader(request, request.program.inputs[input], data),
        offset(dataset->server->offsets.at(
            arrayNameOf(request.program, request.program.inputs[input]))),
        count(data.samples),
        slot{
            {request.path(),
             {SampleServer::storedType(reader.input), reader.input.tensor.dims},
             nullptr}} {
    slot.view.dims[0] = 1;
    slot.view.bytes = elementsOf(reader.dims) * sizeOf(slot.view.type);
    reader.fit(slot);
  }

  std::int64_t samples() const override { return count; }

  void read(const std::vector<std::int64_t> &ids, const Tile &tile,
            std::byte *out) const override {
    Tile part = sampleTile(tile);
    StoredSamples stored = slot;
    SampleQueue::visit(
        *dataset, ids, [&](std::int64_t id, const std::byte *begin) {
          stored.view.data = begin + offset;
          stored.firstSample = dataset->placeOf(id);
          reader.readSample(stored, /*index=*/0, id, part, out);
          out += part.elements() * sizeOf(reader.input.tensor.type);
        });
  }

private:
  const std::shared_ptr<PythonDataset> dataset;
  const InputReader reader;
  const std::int64_t offset, count;
  StoredSamples slot;
};

} // namespace

/// Refuses the options that only files can follow.
static void checkOptions(const DataRequest &request, const std::string &name) {
  if (referenceInputOf(request.program))
    throw Error("--loss dpo measures each pair once, and a Dataset may change "
                "its samples; make the data with partita-torch tokenize");
  request.checkPadding();
  ImageOptions images = request.images();
  const char *option = images.flip                   ? "--flip"
                       : images.crop                 ? "--crop"
                       : images.pixels.isBgr         ? "--bgr"
                       : !images.pixels.mean.empty() ? "--normalize"
                                                     : request.pictureOption();
  // The options may be meant for the other data, which are files.
  const DataOptions &options = request.options;
  bool hasFiles = !options.evalPath.empty() && !options.path.empty() &&
                  !DatasetName::parse(request.isHeldOut() ? options.path
                                                          : options.evalPath);
  if (option && (!hasFiles || (request.trains && images.flip)))
    throw Error(option + (" applies to files, and " + name) +
                " is a Dataset; put that among its transforms");
}

/// Gives `data` a source for each input that its samples have.
static void addSources(const DataRequest &request, const Json &found,
                       DataSet &data) {
  const Program &program = request.program;
  const Json &given = found["inputs"];
  data.sources.resize(program.inputs.size());
  for (std::size_t i = 0; i < program.inputs.size(); ++i) {
    const Input &input = program.inputs[i];
    std::string array = arrayNameOf(program, input);
    bool isThere = std::find(given.begin(), given.end(), array) != given.end();
    if (isThere && request.wants(input))
      data.sources[i] = std::make_unique<DatasetSource>(request, i, data);
    else if (request.needs(input))
      throw Error("sample 0 of " + data.name + " lacks '" + array + "', " +
                  toString(sampleDims(input.tensor.dims)) + " of " +
                  nameOf(input.tensor.type) + "; it has " +
                  stringOrEmpty(found["holds"]) +
                  ". Give a tuple in the order of the model's inputs, or a "
                  "dict, whose key --array " +
                  array + "=KEY names");
  }
  if (request.withLabels)
    prepareLabels(program, data);
}

void PythonDataset::open(const DataRequest &request,
                         std::shared_ptr<const SampleServer> server,
                         DataSet &data) {
  addSources(request, ask(request, std::move(server), data), data);
}

DataSet PythonDataset::openForEntries(
    const Entries &entries, const DataRequest &request,
    const std::shared_ptr<const SampleServer> &server) {
  DataSet data;
  data.isOnDisk = true;
  data.name = "'" + request.path() + "'";
  const Json found = ask(request, server, data);
  if (data.batchRows == 0)
    return data;
  for (const Json &number : found["entries"]) {
    DataSet &part = data.sources.empty() ? data : data.others.emplace_back();
    part.entry = number;
    part.samples = data.samples;
    part.dataset = data.dataset;
    part.name = data.name;
    addSources({entries[part.entry], request.options, request.seed,
                request.trains, request.withLabels, request.predicts},
               found, part);
  }
  if (!found.contains("step_rows")) {
    splitOff(request, data);
    return data;
  }
  if (request.options.validationSplit > 0)
    throw Error("--validation-split is for samples of one shape, and " +
                data.name + " has several; give a DataLoader as --eval-data");
  data.dataset->stepRows = found["step_rows"];
  data.dataset->allRows = found["all_rows"];
  return data;
}

std::int64_t PythonDataset::placeOf(std::int64_t id) const {
  if (choosesEntries())
    id = (id >> kRowBits) * batchRows +
         std::min(id % (1 << kRowBits), batchRows - 1);
  return id % samples;
}

Json PythonDataset::ask(const DataRequest &request,
                        std::shared_ptr<const SampleServer> server,
                        DataSet &data) {
  checkOptions(request, data.name);
  PythonDataset &self = *(data.dataset = std::make_shared<PythonDataset>());
  self.server = std::move(server);
  self.name = data.name;
  self.number = request.options.datasets().front() == request.path() &&
                        (request.trains || !self.server->servesTwice)
                    ? 0
                    : 1;
  ServerLink link = self.server->connect();
  link.send({{"describe", self.number}});
  Json found = link.receive(&self.memory);
  if (found.is_null())
    throw Error("Python has ended before it had loaded " + data.name + "; " +
                kPythonAdvice);
  if (found.contains("error"))
    throw Error(data.name + " " + stringOrEmpty(found["error"]));

  data.samples = self.samples = found["samples"];
  data.labelsVary = true;
  self.digest = found["digest"];
  data.batchRows = self.batchRows = found.value("batch_rows", 0);
  data.isEndless = found.value("is_endless", false);
  self.jointRows = found.value("joint_rows", 1);
  for (const Json &note : found["notes"])
    data.notes.push_back(data.name + " " + stringOrEmpty(note));
  found["host_name"] = hostName();
  self.description = dumpJson(found) + '\n';
  return found;
}

Json PythonDataset::digestBlocks() const {
  ServerLink link = server->connect();
  link.send({{"identify", number}});
  Json found = link.receive();
  if (found.is_null())
    throw Error("the Python process of " + name + " has died");
  return found;
}

void PythonDataset::skipTo(std::int64_t id) const {
  if (batchRows > 0)
    SampleQueue::visit(*this, {id}, [](std::int64_t, const std::byte *) {});
}

//===----------------------------------------------------------------------===//
// Hosts
//===----------------------------------------------------------------------===//

/// Returns true if ranks on different hosts read parts of one sample.
static bool hostsShareSamples(const Program &program,
                              const std::vector<Json> &ofRank) {
  // A variable may hold the whole batch on every rank.
  bool readsAll =
      std::any_of(program.variables.begin(), program.variables.end(),
                  [](const Variable &each) { return !each.batchOf.empty(); });
  std::map<std::int64_t, Json> hostOfRow;
  for (int rank = 0; rank < program.workers(); ++rank)
    for (const Input &input : program.inputs) {
      if (!hasTile(program, input.tensor, rank))
        continue;
      Tile tile = tileOf(program, input.tensor, rank);
      const Json &host = ofRank[rank]["host"];
      for (std::int64_t i = 0; i < tile.size[0]; ++i)
        if (hostOfRow.try_emplace(readsAll ? 0 : tile.start[0] + i, host)
                .first->second != host)
          return true;
    }
  return false;
}

/// Hosts with different processors may round a transform differently.
static bool haveSameValues(const Json &a, const Json &b) {
  constexpr double kTolerance = 1e-5;
  if (a.size() != b.size())
    return false;
  for (std::size_t input = 0; input < a.size(); ++input)
    for (std::size_t i = 0; i < a[input].size(); ++i)
      if (std::abs(a[input][i].get<double>() - b[input][i].get<double>()) >
          kTolerance * a[input][0].get<double>())
        return false;
  return true;
}

/// Returns the number of a sample that two hosts have made differently, or "".
static std::string differingSample(const Json &a, const Json &b) {
  for (const auto &[sample, moments] : a.items())
    if (b.contains(sample) && !haveSameValues(moments, b[sample]))
      return sample;
  return "";
}

void PythonDataset::compareHosts(const Program &program,
                                 const std::string &lines, DataSet &data,
                                 const std::vector<int> &peers) {
  std::vector<Json> ofRank;
  std::istringstream text(lines);
  for (std::string line; std::getline(text, line);)
    ofRank.push_back(Json::parse(line));
  Json own = Json::parse(description);
  // Ranks that are threads have one line between them.
  ofRank.resize(program.ranks(), own);
  auto rankAndHost = [&](int rank) {
    return "rank " + std::to_string(rank) + " (" +
           stringOrEmpty(ofRank[rank]["host_name"]) + ")";
  };
  std::string fault;
  bool repeats = true;
  int model = peers.empty() ? 0 : peers.front();
  for (int rank = 0; rank < program.workers(); ++rank) {
    const Json &theirs = ofRank[rank], &first = ofRank[model];
    if (theirs["host"] == own["host"])
      localRanks.push_back(rank);
    if (!peers.empty() && !std::binary_search(peers.begin(), peers.end(), rank))
      continue;
    if (theirs["samples"] != first["samples"])
      throw Error(name + " has " + dumpJson(theirs["samples"]) +
                  " samples on the host of " + rankAndHost(rank) + " and " +
                  dumpJson(first["samples"]) + " on that of " +
                  rankAndHost(model) + "; give all hosts the same files");
    repeats &= theirs["repeats"] != false;
    if (!repeats)
      fault =
          " is not repeatable: sample 0 differs when it is made again. Draw "
          "from the generators of torch, NumPy or random, or from one that "
          "the Dataset creates in __init__, and keep no count of calls";
    else if (std::string sample =
                 differingSample(theirs["moments"], first["moments"]);
             fault.empty() && !sample.empty())
      fault = " gives another sample " + sample + " on the host of " +
              rankAndHost(rank) + " than on that of " + rankAndHost(model) +
              ", and each host trains on only its share of the indices. Give "
              "all hosts the same files and "
              "packages, and sort lists of files";
  }
  if (fault.empty())
    return;
  // Each host finds the shape of a batch for itself.
  if (choosesEntries() &&
      std::any_of(ofRank.begin(), ofRank.end(), [&](const Json &theirs) {
        return theirs["host"] != own["host"];
      }))
    throw Error(name + fault +
                ". The hosts might not agree on the shape of a batch");
  if (hostsShareSamples(program, ofRank))
    throw Error(name + fault +
                ". Hosts share samples in this plan, so they "
                "would train on parts that do not belong together");
  if (repeats)
    throw Error(name + fault);
  data.notes.push_back(
      name + fault + ". Until then, a resumed run draws other random numbers");
}

//===----------------------------------------------------------------------===//
// Queues
//===----------------------------------------------------------------------===//

void SampleQueue::order(Dims ids, const std::vector<int> &readers) {
  link.send({{"want", ids}, {"of", dataset.number}, {"readers", readers}});
  ordered.push_back(std::move(ids));
}

void SampleQueue::receive() {
  link.send({{"take", 1}});
  Json answer = link.receive();
  // A batch that has failed holds nothing, and is released like any other.
  const Dims ids = std::move(ordered.front());
  ordered.pop_front();
  received.emplace_back();
  if (answer.is_null())
    throw Error("the Python process of " + dataset.name + " has died");
  if (answer.contains("error")) {
    const std::int64_t id = dataset.placeOf(answer["sample"]);
    throw CausedError(
        (dataset.batchRows > 0
             ? "batch " + std::to_string(id / dataset.batchRows)
             : "sample " + std::to_string(id)) +
            " of " + dataset.name + " " + stringOrEmpty(answer["error"]),
        memberOf(answer, "is_unseen_shape") == true ? Cause::unseenShape
                                                    : Cause::other);
  }
  received.back() = ids;
  const Json &slots = answer["slots"];
  std::int64_t needed = 0;
  for (std::size_t i = 0; i < ids.size(); ++i) {
    Held &sample = held[ids[i]];
    sample = {slots[i], sample.times + 1};
    needed = std::max(needed, sample.slot + 1);
  }
  if (needed <= mappedSlots)
    return;
  std::size_t bytes = needed * dataset.server->slotBytes;
  void *begin =
      mmap(nullptr, bytes, PROT_READ, MAP_SHARED, dataset.memory.get(), 0);
  if (begin == MAP_FAILED)
    throw Error("cannot map the samples of " + dataset.name + ": " +
                std::strerror(errno));
  mapping.reset(static_cast<const std::byte *>(begin),
                [begin, bytes](const std::byte *) { munmap(begin, bytes); });
  mappedSlots = needed;
}

void SampleQueue::release() {
  for (std::int64_t id : received.front())
    if (--held[id].times == 0)
      held.erase(id);
  received.pop_front();
  link.send({{"release", 1}});
}

static thread_local const SampleQueue *queueOfThread = nullptr;

void SampleQueue::serveThisThread() const { queueOfThread = this; }

void SampleQueue::visit(const PythonDataset &dataset, const Dims &ids,
                        const Visit &visit) {
  std::optional<SampleQueue> own;
  const SampleQueue *queue = queueOfThread;
  if (!queue) {
    queue = &own.emplace(dataset);
    own->order(ids);
    own->receive();
  }
  for (std::int64_t id : ids)
    visit(id, queue->slotOf(id));
}
