//===- GraphPicture.cpp - a graph as SVG ----------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Writers/GraphLayout.h"
#include "tools/reports/Writers/Pictures.h"
#include "tools/reports/Writers/Wrapping.h"
#include "llvm/ADT/StringExtras.h"

namespace partita::report {

namespace {

constexpr double kBoxPadding = 4, kGraphMargin = 4, kBoldWidth = 1.1;
constexpr size_t kLongestName = 36;

LayoutBox boxAround(const std::vector<std::string> &lines, int group) {
  size_t longest = 0;
  for (const std::string &line : llvm::drop_begin(lines))
    longest = std::max(longest, line.size());
  double name = kBoldWidth * double(std::min(lines[0].size(), kLongestName));
  return {std::max(name, double(longest)) * kCharacterWidth + 4 * kBoxPadding,
          double(lines.size()) * kLineHeight + 2 * kBoxPadding, group};
}

/// The label of an edge is a further node, which divides the edge in two. A
/// back edge is laid out as if it led down.
GraphLayout layoutFor(const Graph &graph) {
  GraphLayout layout;
  for (const GraphGroup &group : graph.groups)
    layout.groups.push_back(
        {boxAround({group.name}, -1).width, 0, group.parent});
  for (const GraphNode &node : graph.nodes)
    layout.nodes.push_back(boxAround(node.lines, node.group));
  for (const GraphEdge &edge : graph.edges) {
    auto [upper, lower] = edge.isBack ? std::pair(edge.to, edge.from)
                                      : std::pair(edge.from, edge.to);
    if (!edge.lines.empty()) {
      int group = graph.nodes[upper].group;
      layout.edges.push_back({upper, layout.nodes.size()});
      upper = layout.nodes.size();
      layout.nodes.push_back(boxAround(
          edge.lines, group == graph.nodes[lower].group ? group : -1));
    }
    layout.edges.push_back({upper, lower});
  }
  return layout;
}

std::string pointText(LayoutPoint point) {
  return coordinate(point.x + kGraphMargin) + "," +
         coordinate(point.y + kGraphMargin);
}

void writeArrowHead(Markup &out, LayoutPoint from, LayoutPoint tip) {
  constexpr double kLength = 7, kHalfWidth = 3.5;
  double angle = std::atan2(tip.y - from.y, tip.x - from.x);
  auto corner = [&](double side) {
    return pointText(
        {tip.x - kLength * std::cos(angle) + side * std::sin(angle),
         tip.y - kLength * std::sin(angle) - side * std::cos(angle)});
  };
  out.empty("polygon", {{"points", pointText(tip) + " " + corner(kHalfWidth) +
                                       " " + corner(-kHalfWidth)}});
}

void writeEdge(Markup &out, std::vector<LayoutPoint> points, bool isBack,
               bool hasHead) {
  if (points.size() < 4)
    return;
  if (isBack)
    std::ranges::reverse(points);
  std::string path = "M" + pointText(points.front()) + " C";
  for (LayoutPoint point : llvm::drop_begin(points))
    path += " " + pointText(point);
  out.empty("path", {{"class", isBack ? "dash1" : ""}, {"d", path}});
  if (hasHead)
    writeArrowHead(out, points.end()[-2], points.back());
}

void writeFrame(Markup &out, const LayoutBox &box, const std::string &style) {
  out.empty("rect", {{"class", style},
                     {"x", coordinate(box.corner.x + kGraphMargin)},
                     {"y", coordinate(box.corner.y + kGraphMargin)},
                     {"width", coordinate(box.width)},
                     {"height", coordinate(box.height)},
                     {"rx", "6"}});
}

void writeBox(Markup &out, const LayoutBox &box, const std::string &style,
              const std::vector<std::string> &lines, bool hasName) {
  writeFrame(out, box, style);
  for (auto [i, line] : llvm::enumerate(lines))
    writeText(out, box.corner.x + kGraphMargin + box.width / 2,
              box.corner.y + kGraphMargin + double(i + 1) * kLineHeight,
              "middle", i == 0 ? shortened(line, kLongestName) : line,
              i == 0 && hasName ? "marked" : "");
}

} // namespace

void writePart(Markup &out, const Graph &graph) {
  openFigure(out, "graph", graph.title, graph.origin, graph.note);
  GraphLayout layout = layoutFor(graph);
  if (graph.nodes.empty() || !layout.arrange()) {
    out.element("p", {{"class", "muted"}}, "the graph cannot be drawn");
    out.close();
    return;
  }
  writeLegend(out, graph.categories);
  std::string width = coordinate(layout.width + 2 * kGraphMargin),
              height = coordinate(layout.height + 2 * kGraphMargin);
  // A wide graph shrinks to the page as long as its text can be read.
  constexpr double kLeastScale = 0.7;
  std::string least =
      "min-width: " + coordinate(kLeastScale * layout.width) + "px";
  out.open("div", {{"class", "scroll"}});
  out.open("svg",
           {{"viewBox", "0 0 " + width + " " + height},
            {"width", width},
            {"height", height},
            {"style", least},
            {"role", "img"},
            {"aria-label", graph.title + ", " +
                               std::to_string(graph.nodes.size()) + " nodes"}});
  for (auto [group, box] : llvm::zip(graph.groups, layout.groups))
    if (box.height > 0) {
      writeFrame(out, box, "group");
      writeText(out, box.corner.x + kGraphMargin + 2 * kBoxPadding,
                box.corner.y + kGraphMargin + kLineHeight, "start",
                shortened(group.name, kLongestName), "marked");
    }
  auto piece = layout.edges.begin();
  for (const GraphEdge &edge : graph.edges) {
    bool hasLabel = !edge.lines.empty();
    if (hasLabel)
      writeEdge(out, piece++->points, edge.isBack, /*hasHead=*/edge.isBack);
    writeEdge(out, piece++->points, edge.isBack,
              /*hasHead=*/!hasLabel || !edge.isBack);
  }
  auto box = layout.nodes.begin();
  for (const GraphNode &node : graph.nodes) {
    out.open("g");
    if (!node.detail.empty())
      out.element("title", {}, node.detail);
    writeBox(out, *box++, node.category ? colourOf(*node.category) : "plain",
             node.lines, /*hasName=*/node.lines.size() > 1);
    out.close();
  }
  for (const GraphEdge &edge : graph.edges)
    if (!edge.lines.empty())
      writeBox(out, *box++, "label", edge.lines, /*hasName=*/false);
  out.close(3);
}

} // namespace partita::report
