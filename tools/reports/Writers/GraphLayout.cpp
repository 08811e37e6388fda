//===- GraphLayout.cpp - places the boxes and arrows of a graph -----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Graphviz's dot does the layout. It gets sizes only, and never the text of a
// model. Its headers define common names, so only this file includes them.
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Writers/GraphLayout.h"
#include <graphviz/gvc.h>
#include <memory>
#include <string>

extern "C" {
// NOLINTNEXTLINE(readability-identifier-naming)
extern gvplugin_library_t gvplugin_dot_layout_LTX_library;
}

namespace partita::report {

// Older versions of Graphviz take no const strings, so these take copies.

static void setAttribute(void *object, std::string name, std::string value) {
  std::string none;
  agsafeset(object, name.data(), value.data(), none.data());
}

static std::string inches(double points) {
  constexpr double kPointsPerInch = 72;
  return std::to_string(points / kPointsPerInch);
}

static Agraph_t *addCluster(Agraph_t *parent, size_t number,
                            double titleWidth) {
  constexpr double kCourierWidth = 0.6 * 12;
  Agraph_t *cluster =
      agsubg(parent, ("cluster" + std::to_string(number)).data(), /*cflag=*/1);
  setAttribute(cluster, "label",
               std::string(size_t(titleWidth / kCourierWidth) + 1, 'x'));
  setAttribute(cluster, "fontname", "Courier");
  setAttribute(cluster, "fontsize", "12");
  setAttribute(cluster, "margin", "12");
  return cluster;
}

bool GraphLayout::arrange() {
  // With its one plugin linked in, Graphviz reads no file of its installation.
  static const lt_symlist_t kPlugins[] = {
      {"gvplugin_dot_layout_LTX_library", &gvplugin_dot_layout_LTX_library},
      {nullptr, nullptr}};
  static GVC_t *const context =
      gvContextPlugins(kPlugins, /*demand_loading=*/0);
  agseterr(AGMAX);
  std::unique_ptr<Agraph_t, decltype(&agclose)> graph(
      agopen(std::string("graph").data(), Agdirected, nullptr), agclose);
  setAttribute(graph.get(), "ranksep", inches(20));
  setAttribute(graph.get(), "nodesep", inches(18));
  // This bounds the time that placing the nodes of a large graph takes.
  setAttribute(graph.get(), "nslimit", "20");

  std::vector<Agraph_t *> clusters(groups.size());
  auto graphOf = [&](this auto &self, int group) -> Agraph_t * {
    if (group < 0)
      return graph.get();
    if (!clusters[group])
      clusters[group] = addCluster(self(groups[group].group), size_t(group),
                                   groups[group].width);
    return clusters[group];
  };
  std::vector<Agnode_t *> boxes;
  for (const LayoutBox &node : nodes) {
    Agnode_t *made = agnode(graphOf(node.group),
                            std::to_string(boxes.size()).data(), /*cflag=*/1);
    setAttribute(made, "shape", "box");
    setAttribute(made, "label", " ");
    setAttribute(made, "fixedsize", "true");
    setAttribute(made, "width", inches(node.width));
    setAttribute(made, "height", inches(node.height));
    boxes.push_back(made);
  }
  std::vector<Agedge_t *> arrows;
  for (const LayoutEdge &edge : edges) {
    arrows.push_back(agedge(graph.get(), boxes[edge.from], boxes[edge.to],
                            nullptr, /*cflag=*/1));
    setAttribute(arrows.back(), "dir", "none");
  }
  if (gvLayout(context, graph.get(), "dot") != 0)
    return false;

  const boxf all = GD_bb(graph.get());
  width = all.UR.x - all.LL.x;
  height = all.UR.y - all.LL.y;
  auto place = [&](pointf at) {
    return LayoutPoint{at.x - all.LL.x, all.UR.y - at.y};
  };
  for (size_t i = 0; i < nodes.size(); ++i) {
    LayoutPoint centre = place(ND_coord(boxes[i]));
    nodes[i].corner = {centre.x - nodes[i].width / 2,
                       centre.y - nodes[i].height / 2};
  }
  for (size_t i = 0; i < groups.size(); ++i)
    if (clusters[i]) {
      const boxf frame = GD_bb(clusters[i]);
      groups[i].corner = place({frame.LL.x, frame.UR.y});
      groups[i].width = frame.UR.x - frame.LL.x;
      groups[i].height = frame.UR.y - frame.LL.y;
    }
  for (size_t i = 0; i < edges.size(); ++i)
    if (const splines *curves = ED_spl(arrows[i]); curves && curves->size > 0)
      for (size_t k = 0; k < size_t(curves->list[0].size); ++k)
        edges[i].points.push_back(place(curves->list[0].list[k]));
  gvFreeLayout(context, graph.get());
  return true;
}

} // namespace partita::report
