//===- Pictures.cpp - What pictures have in common, and bars --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Writers/Pictures.h"
#include "tools/reports/Writers/Printer.h"
#include <algorithm>

namespace partita::report {

std::string colourOf(size_t index) {
  return "k" + std::to_string(index % kColours);
}

std::string fitted(const std::string &text, double width) {
  constexpr double kLeast = 4, kMost = 1e6;
  // Numbers that are undefined make widths that are.
  double room = width / kCharacterWidth;
  return truncated(text,
                   size_t(room > kLeast ? std::min(room, kMost) : kLeast));
}

void writeOrigin(Markup &out, Origin origin) {
  if (origin != Origin::none)
    out.element("span",
                {{"class", std::string("origin ") + originName(origin)}},
                originName(origin));
}

void openFigure(Markup &out, const char *kind, const std::string &title,
                Origin origin, const std::string &note) {
  out.open("figure", {{"class", kind}});
  out.open("figcaption");
  out.element("strong", {}, title);
  out.text(" ");
  writeOrigin(out, origin);
  if (!note.empty())
    out.element("p", {}, note);
  out.close();
}

void writeLegend(Markup &out, const std::vector<std::string> &names) {
  if (names.size() < 2)
    return;
  out.open("ul", {{"class", "legend"}});
  for (size_t i = 0; i < names.size(); ++i) {
    if (names[i].empty())
      continue;
    out.open("li");
    out.element("i", {{"class", colourOf(i)}}, "");
    out.text(names[i]);
    out.close();
  }
  out.close();
}

void openSvg(Markup &out, double height, const std::string &description) {
  out.open("div", {{"class", "scroll"}});
  out.open("svg",
           {{"viewBox", "0 0 " + coordinate(kWidth) + " " + coordinate(height)},
            {"role", "img"},
            {"aria-label", description}});
}

void writeText(Markup &out, double x, double y, const char *anchor,
               const std::string &text, const char *style) {
  out.element("text",
              {{"class", style},
               {"x", coordinate(x)},
               {"y", coordinate(y)},
               {"text-anchor", anchor}},
              text);
}

void writeLine(Markup &out, const char *style, double x1, double y1, double x2,
               double y2) {
  out.empty("line", {{"class", style},
                     {"x1", coordinate(x1)},
                     {"y1", coordinate(y1)},
                     {"x2", coordinate(x2)},
                     {"y2", coordinate(y2)}});
}

void writeRect(Markup &out, const std::string &style, double x, double y,
               double width, double height, const std::string &tip) {
  // Timelines zoom in horizontally, which takes more decimals.
  auto precise = [](double value) { return coordinate(value, /*decimals=*/4); };
  out.open("rect", {{"class", style},
                    {"x", precise(x)},
                    {"y", coordinate(y)},
                    {"width", precise(width)},
                    {"height", coordinate(height)}});
  if (!tip.empty())
    out.element("title", {}, tip);
  out.close();
}

void writeTicks(Markup &out, const Scale &scale, const std::vector<Tick> &ticks,
                double top, double bottom) {
  for (const Tick &tick : ticks) {
    double at = scale.place(tick.value);
    writeLine(out, "grid", at, top, at, bottom);
    writeText(out, at, bottom + 17, "middle", tick.text);
  }
}

void writeAxes(Markup &out, const Frame &frame, const Scale &x, const Scale &y,
               const std::vector<Tick> &xTicks) {
  for (const Tick &tick : y.ticks(6)) {
    double at = y.place(tick.value);
    writeLine(out, "grid", frame.left, at, frame.right, at);
    writeText(out, frame.left - 8, at + 4, "end", tick.text);
  }
  writeTicks(out, x, xTicks, frame.top, frame.bottom);
  writeLine(out, "axis", frame.left, frame.bottom, frame.right, frame.bottom);
  writeLine(out, "axis", frame.left, frame.top, frame.left, frame.bottom);
  // Above the axis, where it can be read without turning the head.
  writeText(out, 4, frame.top - 12, "start", y.title(), "title");
  writeText(out, frame.right, frame.bottom + 36, "end", x.title(), "title");
}

namespace {

double lengthOf(const Bar &bar) {
  double sum = 0;
  for (double part : bar.parts)
    sum += part;
  return sum;
}

} // namespace

void writePart(Markup &out, const Bars &bars) {
  constexpr double kRow = 26, kThick = 16;
  size_t widest = 0;
  double longest = 0;
  std::string description = bars.title + ":";
  for (const Bar &bar : bars.bars) {
    widest = std::max(widest, bar.label.size());
    longest = std::max(longest, lengthOf(bar));
    description +=
        " " + bar.label + " " +
        (bar.parts.empty() ? bar.note
                           : formatValue(lengthOf(bar), bars.axis.unit)) +
        ";";
  }
  openFigure(out, "bars", bars.title, bars.origin, bars.note);
  double labels = std::min(double(widest) * kCharacterWidth + 16, 320.0);
  // Room for the value and the note behind the longest bar.
  Frame frame{labels, kWidth - 190, 8, 8 + kRow * double(bars.bars.size())};
  Axis axis = bars.axis;
  axis.isLog = false;
  Scale scale(axis, 0, longest, frame.left, frame.right);
  openSvg(out, frame.bottom + 44, description);
  writeTicks(out, scale, scale.ticks(6), frame.top, frame.bottom);
  for (size_t i = 0; i < bars.bars.size(); ++i) {
    const Bar &bar = bars.bars[i];
    double top = frame.top + kRow * double(i) + (kRow - kThick) / 2;
    const char *style = bar.isMarked ? "marked" : "";
    out.open("g");
    out.element("title", {},
                bar.label + (bar.note.empty() ? "" : "\n" + bar.note));
    writeText(out, frame.left - 8, top + 12, "end",
              fitted(bar.label, labels - 8), style);
    out.close();
    double at = 0;
    for (size_t part = 0; part < bar.parts.size(); ++part) {
      double from = scale.place(at), to = scale.place(at + bar.parts[part]);
      at += bar.parts[part];
      if (to <= from)
        continue;
      std::string tip = bar.label + "\n";
      if (part < bars.parts.size())
        tip += bars.parts[part] + " ";
      tip += formatValue(bar.parts[part], bars.axis.unit);
      writeRect(out, colourOf(part), from, top, to - from, kThick, tip);
    }
    std::string behind = bar.parts.empty()
                             ? bar.note
                             : formatValue(at, bars.axis.unit) +
                                   (bar.note.empty() ? "" : ", " + bar.note);
    double end = scale.place(at) + 8;
    writeText(out, end, top + 12, "start", fitted(behind, kWidth - end),
              bar.parts.empty() ? "muted" : style);
  }
  writeLine(out, "axis", frame.left, frame.top, frame.left, frame.bottom);
  writeText(out, frame.right, frame.bottom + 36, "end", scale.title(), "title");
  out.close(2);
  writeLegend(out, bars.parts);
  out.close();
}

} // namespace partita::report
