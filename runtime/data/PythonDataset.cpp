//===- PythonDataset.cpp - A data set whose samples workers make ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/PythonDataset.h"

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
        field(dataset->server->fields[input]), count(data.samples),
        slot{
            {request.path(), {field.type, reader.input.tensor.dims}, nullptr}} {
    slot.view.dims[0] = 1;
    slot.view.bytes = elementsOf(reader.dims) * sizeOf(field.type);
    reader.fit(slot);
  }

  std::int64_t samples() const override { return count; }

  void read(const std::vector<std::int64_t> &ids, const Tile &tile,
            std::byte *out) const override {
    Tile part = sampleTile(tile);
    StoredSamples stored = slot;
    SampleQueue::visit(
        *dataset, ids, [&](std::int64_t id, const std::byte *begin) {
          stored.view.data = begin + field.offset;
          stored.firstSample = id % count;
          reader.readSample(stored, /*index=*/0, id, part, out);
          out += part.elements() * sizeOf(reader.input.tensor.type);
        });
  }

private:
  const std::shared_ptr<PythonDataset> dataset;
  const InputReader reader;
  const SampleServer::Field field;
  const std::int64_t count;
  StoredSamples slot;
};

} // namespace

void PythonDataset::open(const DataRequest &request,
                         std::shared_ptr<const SampleServer> server,
                         DataSet &data) {
  const Program &program = request.program;
  PythonDataset &self = *(data.dataset = std::make_shared<PythonDataset>());
  self.server = std::move(server);
  self.name = data.name;
  self.number = request.options.datasets().front() == request.path() ? 0 : 1;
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
  int workers = self.server->workers;
  if (data.batchRows == 0)
    data.notes.push_back(data.name + " has " + std::to_string(data.samples) +
                         " samples, which " + std::to_string(workers) +
                         (workers == 1 ? " worker makes" : " workers make"));
  for (const Json &note : found["notes"])
    data.notes.push_back(data.name + " " + stringOrEmpty(note));
  const Json &given = found["inputs"];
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
  found["host_name"] = hostName();
  self.description = dumpJson(found) + '\n';
  if (request.withLabels)
    prepareLabels(program, data);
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
    if (theirs["repeats"] == false)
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
  if (hostsShareSamples(program, ofRank))
    throw Error(name + fault +
                ". Hosts share samples in this plan, so they "
                "would train on parts that do not belong together");
  data.warnings.push_back(name + fault +
                          ". Until then, a resumed run or "
                          "another plan trains on other samples");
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
  if (answer.is_null())
    throw Error("the Python process of " + dataset.name + " has died");
  if (answer.contains("error")) {
    std::int64_t id = answer["sample"];
    id %= dataset.samples;
    throw Error((dataset.batchRows > 0
                     ? "batch " + std::to_string(id / dataset.batchRows)
                     : "sample " + std::to_string(id)) +
                " of " + dataset.name + " " + stringOrEmpty(answer["error"]));
  }
  const Dims &ids = received.emplace_back(std::move(ordered.front()));
  ordered.pop_front();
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
    visit(id, queue->mapping.get() +
                  queue->held.at(id).slot * dataset.server->slotBytes);
}
