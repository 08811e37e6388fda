//===- Html.cpp - A report as one HTML file -------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The page around the pictures, and what is no picture: facts and tables.
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Writers/Assets.h"
#include "tools/reports/Writers/Pictures.h"

namespace partita::report {

const char *originName(Origin origin) {
  constexpr const char *kNames[] = {"", "given", "planned", "simulated",
                                    "measured"};
  return kNames[size_t(origin)];
}

namespace {

/// More rows get a window of their own, on the screen.
constexpr size_t kTallTable = 24;

void writeRow(Markup &out, const Table &table, const Row &row) {
  static const Cell kNone;
  out.open("tr", {{"class", row.isMarked ? "marked" : ""}});
  for (size_t i = 0; i < table.columns.size(); ++i) {
    const Cell &cell = i < row.cells.size() ? row.cells[i] : kNone;
    if (table.columns[i].isNumber)
      out.element(
          "td",
          {{"class", "n"},
           {"data-key", cell.text.empty() ? "" : formatExact(cell.key)}},
          cell.text);
    else
      out.element("td", {}, cell.text);
  }
  out.close();
}

void writePart(Markup &out, const Facts &facts) {
  out.open("figure", {{"class", "table"}});
  if (!facts.title.empty()) {
    out.open("figcaption");
    out.element("strong", {}, facts.title);
    out.close();
  }
  out.open("div", {{"class", "scroll"}});
  out.open("table", {{"class", "facts"}});
  out.open("tbody");
  for (const Fact &fact : facts.facts) {
    out.open("tr");
    out.element("th", {{"scope", "row"}}, fact.name);
    out.open("td");
    out.text(fact.value);
    out.text(" ");
    writeOrigin(out, fact.origin);
    out.close(2);
  }
  out.close(4);
}

void writePart(Markup &out, const Table &table) {
  openFigure(out, "table", table.title, Origin::none, table.note);
  if (table.rows.empty()) {
    out.element("p", {{"class", "muted"}}, "nothing to list");
    out.close();
    return;
  }
  out.open("div", {{"class", table.rows.size() > kTallTable ? "scroll tall"
                                                            : "scroll"}});
  std::string style = table.rows.size() > 1 ? "sortable" : "";
  out.open("table", {{"class", style + (table.keepsLines ? " lines" : "")}});
  out.open("thead");
  out.open("tr");
  for (const Column &column : table.columns) {
    out.open("th", {{"scope", "col"},
                    {"class", column.isNumber ? "n" : ""},
                    {"title", column.help}});
    out.text(column.title);
    if (column.origin != Origin::none)
      out.text(" ");
    writeOrigin(out, column.origin);
    out.close();
  }
  out.close(2);
  out.open("tbody");
  for (const Row &row : table.rows)
    writeRow(out, table, row);
  out.close();
  if (!table.total.cells.empty()) {
    out.open("tfoot");
    writeRow(out, table, table.total);
    out.close();
  }
  out.close(3);
}

std::string anchorOf(size_t section) {
  return "section-" + std::to_string(section + 1);
}

void writeHead(Markup &out, const std::string &title) {
  out.open("head");
  out.empty("meta", {{"charset", "utf-8"}});
  out.empty("meta", {{"name", "viewport"},
                     {"content", "width=device-width, initial-scale=1"}});
  // A page that is one file asks for nothing else.
  out.empty("meta", {{"http-equiv", "Content-Security-Policy"},
                     {"content", "default-src 'none'; style-src "
                                 "'unsafe-inline'; script-src "
                                 "'unsafe-inline'; img-src data:"}});
  out.element("title", {}, title);
  out.open("style");
  out.verbatim(kStyle);
  out.close(2);
}

} // namespace

std::string writeHtml(const Report &report) {
  Markup out;
  out.verbatim("<!DOCTYPE html>\n");
  out.open("html", {{"lang", "en"}});
  writeHead(out, report.title);
  out.open("body");
  out.open("header");
  out.element("h1", {}, report.title);
  if (!report.subtitle.empty())
    out.element("p", {}, report.subtitle);
  out.close();
  if (report.sections.size() > 2) {
    out.open("nav");
    out.open("ul");
    for (size_t i = 0; i < report.sections.size(); ++i) {
      out.open("li");
      out.element("a", {{"href", "#" + anchorOf(i)}}, report.sections[i].title);
      out.close();
    }
    out.close(2);
  }
  for (size_t i = 0; i < report.sections.size(); ++i) {
    const Section &section = report.sections[i];
    out.open("section", {{"id", anchorOf(i)}});
    out.element("h2", {}, section.title);
    if (!section.text.empty())
      out.element("p", {}, section.text);
    for (const Part &part : section.parts)
      std::visit([&](const auto &any) { writePart(out, any); }, part);
    out.close();
  }
  out.open("script");
  out.verbatim(kScript);
  out.close();
  return out.take();
}

} // namespace partita::report
