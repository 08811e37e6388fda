//===- LayerGraph.cpp - the picture of a plan -----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Steps/LayerGraph.h"
#include "tools/reports/Steps/LayerBlocks.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include <map>

using namespace partita::report;
using llvm::formatv;
using llvm::StringRef;

namespace partita::sweep {

namespace {

class GraphBuilder {
public:
  explicit GraphBuilder(const StepByLayers &step)
      : step(step), layers(step.layers), end(layers.size()), nodeOf(end + 1),
        next(end, end) {
    graph.title = "Splits and collectives";
    graph.note =
        "A frame holds one repetition of a block, and a dashed edge leads to "
        "the next. Labels on edges are the collectives of the forward (↓) and "
        "the "
        "backward pass (↑), with the bytes that a rank sends in a step, summed "
        "over the repetitions. Norms and activations are left out.";
    graph.origin = Origin::planned;
    // These two have the same colours on every page.
    constexpr size_t kGrey = 6;
    graph.categories.resize(kGrey + 1);
    colours = {{"samples", 0}, {kReplicated.str(), kGrey}};
  }

  Graph build() {
    findReaders();
    addNodes();
    for (auto [index, layer] : llvm::enumerate(layers))
      if (layer.kind != Kind::minor)
        addEdgesOf(index, layer);
    for (const LayerReshard &reshard : step.reshards)
      addReshard(reshard);
    for (const auto &[ends, traffic] : edges)
      addEdge(ends, traffic);
    keepWhatCanBeDrawn();
    return std::move(graph);
  }

private:
  using Kind = PlannedLayer::Kind;

  struct Traffic {
    /// The bytes by pass and collective, the forward pass first.
    std::map<std::pair<bool, StringRef>, double> bytes;
    int64_t stageBorders = 0;
  };
  /// The nodes of an edge, and whether it leads to the next repetition.
  using Ends = std::tuple<size_t, size_t, bool>;

  void findReaders() {
    for (size_t index : llvm::reverse(llvm::seq(end)))
      if (layers[index].kind != Kind::minor)
        for (size_t source : layers[index].sources)
          next[source] = index;
  }

  std::optional<size_t> categoryOf(const std::string &split) {
    if (split.empty())
      return std::nullopt;
    auto [known, isNew] = colours.try_emplace(split);
    if (isNew) {
      auto isTaken = [&](size_t colour) {
        return llvm::is_contained(llvm::make_second_range(colours), colour);
      };
      size_t free = 1;
      while (isTaken(free))
        ++free;
      known->second = free;
    }
    graph.categories.resize(
        std::max(graph.categories.size(), known->second + 1));
    graph.categories[known->second] = split;
    return known->second;
  }

  size_t addNode(const PlannedLayer &layer, std::vector<std::string> lines,
                 int group) {
    std::string detail = layer.name + "\n" + layer.op + " " + layer.shape;
    if (!layer.split.empty())
      detail += "\n" + layer.split + " (" + layer.pin + ")";
    graph.nodes.push_back(
        {std::move(lines), categoryOf(layer.split), group, detail});
    return graph.nodes.size() - 1;
  }

  void addNodes() {
    for (auto [index, layer] : llvm::enumerate(layers))
      if (layer.kind == Kind::input && next[index] != end)
        nodeOf[index] = addNode(layer, {layer.name, layer.shape}, -1);
    std::vector<int> open = {-1};
    for (const LayerRow &row : foldLayers(layers)) {
      open.resize(size_t(row.depth) + 1);
      if (!row.isHeading()) {
        addRow(row, open.back());
        continue;
      }
      graph.groups.push_back({row.label, open.back()});
      open.push_back(int(graph.groups.size()) - 1);
    }
    nodeOf[end] = graph.nodes.size();
    graph.nodes.push_back({{step.isFunction ? "outputs" : "loss"}});
  }

  /// The joins behind a main layer fold as it does.
  void addRow(const LayerRow &row, int group) {
    const PlannedLayer &first = layers[row.layers.front()];
    std::vector<std::string> lines = {row.label, first.op + " " + first.shape};
    if (!first.split.empty())
      lines.push_back(first.split +
                      (first.sync.empty() ? "" : "; " + first.sync));
    std::vector<size_t> nodes = {addNode(first, lines, group)};
    for (size_t main : row.layers) {
      size_t place = 0;
      for (size_t index : llvm::seq(main, endOfRow(layers, main))) {
        const PlannedLayer &layer = layers[index];
        if (layer.kind == Kind::minor)
          continue;
        // What only follows the last repetition is no part of the block.
        bool isBehind = row.layers.size() > 1 && main == row.layers.back();
        if (place == nodes.size())
          nodes.push_back(addNode(layer, {layer.op}, isBehind ? -1 : group));
        nodeOf[index] = nodes[place++];
      }
    }
  }

  Traffic &edgeBetween(size_t source, size_t reader) {
    size_t from = *nodeOf[source], to = *nodeOf[reader];
    return edges[{from, to, from >= to && source < reader}];
  }

  void addEdgesOf(size_t index, const PlannedLayer &layer) {
    if (!nodeOf[index])
      return;
    for (size_t source : layer.sources)
      if (nodeOf[source])
        edgeBetween(source, index).stageBorders +=
            layers[source].kind != Kind::input &&
            layers[source].stage != layer.stage;
    if (next[index] == end)
      edgeBetween(index, end);
  }

  /// Returns the layer with a node that `index` is or follows.
  std::optional<size_t> drawnLayerOf(std::optional<size_t> index) const {
    if (!index || layers[*index].kind != Kind::minor)
      return index;
    const auto &sources = layers[*index].sources;
    return sources.empty() ? std::nullopt : std::optional(sources.front());
  }

  void addReshard(const LayerReshard &reshard) {
    std::optional<size_t> layer = drawnLayerOf(reshard.layer),
                          other = drawnLayerOf(reshard.source);
    if (!layer)
      return;
    size_t from = *layer, to = next[*layer];
    const auto &sources = layers[*layer].sources;
    if (*layer == reshard.layer && reshard.isOfInput && !sources.empty()) {
      from = other && llvm::is_contained(sources, *other) ? *other
                                                          : sources.front();
      to = *layer;
    } else if (other && llvm::is_contained(layers[*other].sources, *layer)) {
      to = *other;
    }
    if (nodeOf[from] && nodeOf[to])
      edgeBetween(from, to).bytes[{!reshard.isForward, reshard.collective}] +=
          reshard.bytes;
  }

  void addEdge(Ends ends, const Traffic &traffic) {
    auto [from, to, isBack] = ends;
    GraphEdge edge{from, to, {}, isBack};
    for (const auto &[kind, bytes] : traffic.bytes)
      edge.lines.push_back(formatv(
          "{0} {1} {2}", kind.first ? "↑" : "↓",
          llvm::join(llvm::split(kind.second, '_'), "-"), formatBytes(bytes)));
    if (traffic.stageBorders > 0)
      edge.lines.push_back(
          traffic.stageBorders == 1
              ? "to another stage"
              : formatv("{0} x to another stage", traffic.stageBorders).str());
    // The frame says that a block is repeated.
    if (!isBack || !edge.lines.empty())
      graph.edges.push_back(std::move(edge));
  }

  /// The time of a layout grows quickly with the nodes, and with the rows that
  /// edges cross.
  void keepWhatCanBeDrawn() {
    constexpr size_t kMostNodes = 500, kMostCrossedRows = 10000;
    std::vector<size_t> crossed(graph.nodes.size());
    for (const GraphEdge &edge : graph.edges) {
      auto [upper, lower] = std::minmax(edge.from, edge.to);
      crossed[lower] += lower - upper;
    }
    size_t kept = 0;
    for (size_t sum = 0; kept < std::min(crossed.size(), kMostNodes); ++kept)
      if (sum += crossed[kept]; sum > kMostCrossedRows)
        break;
    if (kept == graph.nodes.size())
      return;
    graph.note += formatv(" These are the first {0} of {1} nodes.", kept,
                          graph.nodes.size());
    graph.nodes.resize(kept);
    llvm::erase_if(graph.edges, [&](const GraphEdge &edge) {
      return std::max(edge.from, edge.to) >= kept;
    });
  }

  const StepByLayers &step;
  llvm::ArrayRef<PlannedLayer> layers;
  /// This index stands for the loss.
  const size_t end;
  /// The node of each layer, if that is drawn.
  std::vector<std::optional<size_t>> nodeOf;
  /// For each layer, the first drawn layer that reads it, or else `end`.
  std::vector<size_t> next;
  std::map<std::string, size_t> colours;
  std::map<Ends, Traffic> edges;
  Graph graph;
};

} // namespace

Graph layerGraph(const StepByLayers &step) {
  if (llvm::all_of(step.layers, [](const PlannedLayer &layer) {
        return layer.sources.empty();
      }))
    return {};
  return GraphBuilder(step).build();
}

} // namespace partita::sweep
