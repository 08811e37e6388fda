//===- RankBlocks.cpp - Equal blocks as a function and a table ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The statements of a repeat (Emit/Repeats.h) are printed once. An operand in
// which its instances differ becomes a field of their table, and so does the
// condition of a statement that some of them lack:
//
//     for (int i = 0; i < 32; ++i)
//       forwardBlock(kForwardBlocks[i]);
//     ...
//     void forwardBlock(const ForwardBlock &block) {
//       // layers.*.mlp.up
//       layer(block.mlpUpName);
//       if (block.hasWait) {
//         compute.wait(events[block.mlpUpWeightDone]);
//       }
//       float *mlpUpWeight = at<float>(block.mlpUpWeight); // [64, 256]
//
//===----------------------------------------------------------------------===//

#include "codegen/Emit/NamePatterns.h"
#include "codegen/Program/RankPrinter.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/raw_ostream.h"

using namespace mlir;

namespace partita::codegen {

/// The statement that each instance has at one place of a body, or null.
using StatementColumn = std::vector<const BodyStatement *>;
/// One operand of those statements.
using OperandColumn = std::vector<const Operand *>;

template <typename T>
static const T &firstOf(const std::vector<const T *> &column) {
  return **llvm::find_if(column, [](const T *each) { return each; });
}

static OperandColumn operandsAt(const StatementColumn &statements, size_t i) {
  OperandColumn operands;
  for (const BodyStatement *statement : statements)
    operands.push_back(statement ? &statement->operands[i] : nullptr);
  return operands;
}

/// Applies `get` to the entries that instances have.
template <typename T, typename Get>
static auto mapPresent(const std::vector<const T *> &column, Get get) {
  SmallVector<decltype(get(*column.front()))> values;
  for (const T *each : column)
    if (each)
      values.push_back(get(*each));
  return values;
}

template <typename Get>
static Cells cellsOf(const OperandColumn &operands, Get get) {
  Cells cells;
  for (const Operand *operand : operands)
    cells.push_back(operand ? get(*operand) : ClassTexts());
  return cells;
}

//===----------------------------------------------------------------------===//
// Finding and naming blocks
//===----------------------------------------------------------------------===//

static StringRef mostFrequent(const std::map<std::string, size_t> &counts) {
  auto most = llvm::max_element(counts, llvm::less_second());
  return most == counts.end() ? StringRef() : most->first;
}

/// Finds the modules that most of a block's tensors belong to.
static void findModules(const RankFunction &function, Block &block) {
  std::vector<OperandColumn> columns;
  std::map<std::string, size_t> patterns;
  for (size_t place = 0; place < block.repeat.bodySize(); ++place) {
    StatementColumn statements = function.statementsAt(block, place);
    const BodyStatement &first = firstOf(statements);
    block.hasLayers |= first.isAnchor;
    // Communication may be for another block.
    for (size_t i = 0; first.isAnchor && i < first.operands.size(); ++i) {
      columns.push_back(operandsAt(statements, i));
      std::string pattern =
          sharedPattern(mapPresent(columns.back(), [](const Operand &each) {
            return StringRef(each.subject);
          }));
      if (StringRef modules = modulePattern(pattern); !modules.empty())
        ++patterns[modules.str()];
    }
  }
  std::string modules = mostFrequent(patterns).str();
  block.modules = commentText(modules);
  for (size_t row = 0; row < block.repeat.instances.size(); ++row) {
    std::map<std::string, size_t> counts;
    for (const OperandColumn &operands : columns)
      if (StringRef module = matchPrefix(modules, operands[row]->subject);
          !module.empty())
        ++counts[module.str()];
    block.moduleOf.push_back(commentText(mostFrequent(counts)));
  }
}

static std::vector<RepeatItem> itemsOf(const RankFunction &function) {
  llvm::StringMap<unsigned> numbers;
  auto numberOf = [&](StringRef text) {
    return numbers.try_emplace(text, numbers.size()).first->second;
  };
  std::vector<RepeatItem> items;
  for (const BodyStatement &statement : function.statements) {
    RepeatItem &item = items.emplace_back();
    item.key = numberOf((statement.isAnchor ? "+" : "-") + statement.form() +
                        statement.identity);
    item.isAnchor = statement.isAnchor;
    item.isLead = statement.isLead;
    if (spmd::LaunchOp launch = statement.launch)
      item.module =
          numberOf(numberedModule(spmd::locationName(launch.getLoc())));
  }
  return items;
}

bool RankPrinter::hasBlocks() const {
  return llvm::any_of(functions, [](const RankFunction &function) {
    return !function.blocks.empty();
  });
}

void RankPrinter::findBlocks(RankFunction &function) {
  for (Repeat &repeat : findRepeats(itemsOf(function))) {
    Block &block = function.blocks.emplace_back();
    block.repeat = std::move(repeat);
    findModules(function, block);
  }
  if (!function.blocks.empty() && rowName.empty()) {
    rowName = names.make("block");
    eventArray = names.make("events");
  }
  bool hasSeveralStacks =
      llvm::count_if(function.blocks,
                     [](const Block &each) { return each.hasLayers; }) > 1;
  for (Block &block : function.blocks) {
    // The end of a long path tells the most.
    StringRef stack = hasSeveralStacks ? StringRef(block.modules) : "";
    if (!stack.consume_back("block.*"))
      stack.consume_back("blocks.*");
    while (stack.size() > 20 && stack.drop_back(2).contains('.'))
      stack = stack.split('.').second;
    std::string hint = function.name + " " + stack.take_front(20).str() +
                       (block.hasLayers ? " block" : " tensor");
    block.function = names.make(hint);
    block.type = llvm::toUpper(block.function[0]) + block.function.substr(1);
    block.table = names.make("k " + hint + "s");

    for (const Repeat::Instance &instance : block.repeat.instances)
      for (size_t i = instance.begin; i < instance.end; ++i)
        for (const Operand &operand : function.statements[i].operands) {
          if (operand.kind == Operand::Kind::member)
            if (MemberList &list = memberLists[operand.type]; list.name.empty())
              list.name = names.make(operand.role + " choices");
          if (operand.kind != Operand::Kind::event)
            continue;
          EventName &event = eventNames[{function.phase, operand.number[0]}];
          if (event.element >= 0)
            continue;
          event.element = numBlockEvents++;
          event.name = eventArray + "[" + std::to_string(event.element) + "]";
        }
  }
}

//===----------------------------------------------------------------------===//
// Printing a block
//===----------------------------------------------------------------------===//

/// Prints the body of a block's function, and fills its table.
class RankPrinter::BlockPrinter {
public:
  BlockPrinter(RankPrinter &rank, const RankFunction &function,
               const Block &block, raw_ostream &os)
      : table(block.type, block.table, block.moduleOf.size()), rank(rank),
        function(function), block(block), os(os), names(rank.names) {
    table.comments = block.moduleOf;
  }

  void print();

  RowTable table;
  /// The parameters of the calling function that the body needs.
  std::set<StringRef> parameters;

private:
  /// A pointer or a reference that the body declares.
  struct Local {
    std::string type;
    /// These say what it refers to in each row.
    Cells cells;
    std::string declaration, comment, name;
    bool isInScope = false;
  };

  /// Returns a new identifier, from what the instances call an operand.
  std::string makeName(ArrayRef<StringRef> subjects, ArrayRef<StringRef> roles,
                       StringRef suffix = "");
  std::string makeName(const OperandColumn &operands, StringRef suffix = "");
  std::string field(StringRef type, StringRef purpose, Cells cells,
                    llvm::function_ref<std::string()> name) {
    return rank.rowName + "." +
           table.field(type, purpose, std::move(cells), name);
  }
  /// Returns the code for offsets or strides.
  std::string offset(const OperandColumn &operands, const std::string &name,
                     llvm::function_ref<Number(const Operand &)> get);
  /// Returns the name of a local, which `define` completes if it is new.
  std::string local(const std::string &type, Cells cells,
                    llvm::function_ref<void(Local &)> define);
  std::string pointer(const OperandColumn &operands, bool isBackward);
  std::string reference(const OperandColumn &operands);
  std::string callSite(const OperandColumn &operands);
  std::string event(const OperandColumn &operands);
  std::string codeOf(const BodyStatement &statement,
                     const OperandColumn &operands);
  void printComments(const StatementColumn &statements);
  void printStatement(const StatementColumn &statements);

  RankPrinter &rank;
  const RankFunction &function;
  const Block &block;
  raw_ostream &os;
  /// Locals and fields share their names.
  Names names;
  std::vector<Local> locals;
  /// The fields for call sites, and their columns.
  std::vector<std::pair<std::string, OperandColumn>> sites;
  unsigned indent = 4;
  bool isFirstLine = true;
};

std::string RankPrinter::BlockPrinter::makeName(ArrayRef<StringRef> subjects,
                                                ArrayRef<StringRef> roles,
                                                StringRef suffix) {
  constexpr size_t kLongest = 40;
  std::string pattern = sharedPattern(subjects);
  // Within a block, its own path says nothing.
  StringRef subject =
      StringRef(pattern).drop_front(modulePattern(pattern).size());
  if (llvm::none_of(subject, llvm::isAlnum))
    subject = pattern;
  std::string role =
      camelCase(sharedPattern(roles), "", kLongest / 2) + suffix.str();
  return names.make(camelCase(subject, "", kLongest - role.size()) + " " + role,
                    "value");
}

std::string RankPrinter::BlockPrinter::makeName(const OperandColumn &operands,
                                                StringRef suffix) {
  return makeName(
      mapPresent(operands,
                 [](const Operand &each) { return StringRef(each.subject); }),
      mapPresent(operands,
                 [](const Operand &each) { return StringRef(each.role); }),
      suffix);
}

std::string RankPrinter::BlockPrinter::offset(
    const OperandColumn &operands, const std::string &name,
    llvm::function_ref<Number(const Operand &)> get) {
  Cells cells = cellsOf(
      operands, [&](const Operand &each) { return textsOf(get(each)); });
  if (isUniform(cells))
    return rank.numbers.offset(get(firstOf(operands)), "t");
  table.addField("std::int64_t", "Where tensors lie in the arena.", cells,
                 name);
  return rank.rowName + "." + name;
}

std::string
RankPrinter::BlockPrinter::local(const std::string &type, Cells cells,
                                 llvm::function_ref<void(Local &)> define) {
  auto found = llvm::find_if(locals, [&](const Local &each) {
    return each.type == type && covers(each.cells, cells);
  });
  if (found == locals.end()) {
    found = locals.insert(found, {type, std::move(cells), "", "", ""});
    define(*found);
  }
  if (std::exchange(found->isInScope, true))
    return found->name;
  if (found->comment.empty())
    printList(os, std::string(indent, ' '), {found->declaration}, "", indent);
  else
    printWithComment(os, found->declaration, found->comment, indent);
  return found->name;
}

std::string RankPrinter::BlockPrinter::pointer(const OperandColumn &operands,
                                               bool isBackward) {
  const Operand &first = firstOf(operands);
  auto begin = [](const Operand &each) {
    return each.staged ? Number{*each.staged} : each.buffer->offset;
  };
  int64_t depth = ringDepth(*first.buffer, function.hasBatch);
  auto stride = [&](const Operand &each) {
    return !each.staged && (depth || isInSlot(*each.buffer))
               ? each.buffer->stride
               : Number{0};
  };
  // A place gets a new name when it gets a new value.
  Cells cells = cellsOf(operands, [&](const Operand &each) {
    return ClassTexts{braces(begin(each)), braces(stride(each)), each.subject,
                      each.role};
  });
  return local(first.type + std::to_string(depth), cells, [&](Local &made) {
    // What a block gets from its neighbour, it also computes for the next one.
    bool isInput = block.hasLayers && isLocal(*first.buffer) &&
                   !first.isWritten && (!isBackward || first.role == "grad");
    made.name = makeName(operands, isInput ? "In" : "");
    std::string at = offset(operands, made.name, begin);
    if (llvm::any_of(mapPresent(operands, stride), [](const Number &bytes) {
          return bytes != Number(bytes.size(), 0);
        })) {
      parameters.insert(depth ? "batch" : "slot");
      at += (depth ? " + batch % " + std::to_string(depth) : " + slot") +
            " * " + offset(operands, made.name + "_stride", stride);
    }
    made.declaration = first.type + " *" + made.name + " = at<" + first.type +
                       ">(" + at + ");";
    SmallVector<std::string> shapes =
        mapPresent(operands, [&](const Operand &each) {
          return rank.describe(*each.buffer);
        });
    made.comment = sharedPattern(llvm::to_vector_of<StringRef>(shapes));
    if (made.comment == "[*]")
      made.comment.clear();
  });
}

std::string
RankPrinter::BlockPrinter::reference(const OperandColumn &operands) {
  const std::string &type = firstOf(operands).type;
  MemberList &list = rank.memberLists[type];
  Cells cells = cellsOf(operands, [&](const Operand &each) {
    size_t index =
        llvm::find(list.members, each.texts[0]) - list.members.begin();
    if (index == list.members.size())
      list.members.push_back(each.texts[0]);
    return ClassTexts{std::to_string(index)};
  });
  return local(type, cells, [&](Local &made) {
    made.name = makeName(operands);
    table.addField("int", "Which of several members it uses.", cells,
                   made.name);
    made.declaration = type + " &" + made.name + " = *" + list.name + "[" +
                       rank.rowName + "." + made.name + "];";
  });
}

std::string RankPrinter::BlockPrinter::callSite(const OperandColumn &operands) {
  // The sites of a block follow each other, unless some instances lack one.
  for (const auto &[name, earlier] : sites) {
    SmallVector<int64_t> distances;
    for (auto [from, to] : llvm::zip_equal(earlier, operands))
      if (to)
        distances.push_back(from ? to->number[0] - from->number[0] : -1);
    if (llvm::all_equal(distances) && distances.front() > 0)
      return name + " + " + std::to_string(distances.front());
  }
  std::string name =
      field("int", "Rows of the table of call sites.",
            cellsOf(operands,
                    [](const Operand &each) { return textsOf(each.number); }),
            [&] { return makeName(operands); });
  sites.emplace_back(name, operands);
  return name;
}

std::string RankPrinter::BlockPrinter::event(const OperandColumn &operands) {
  auto nameOf = [&](const Operand &each) -> const EventName & {
    return rank.eventNames[{function.phase, each.number[0]}];
  };
  Cells cells = cellsOf(operands, [&](const Operand &each) {
    return textsOf({nameOf(each).element});
  });
  std::string index = field("int", "Its events.", cells, [&] {
    return makeName(mapPresent(operands,
                               [&](const Operand &each) {
                                 return StringRef(nameOf(each).subject);
                               }),
                    mapPresent(operands, [&](const Operand &each) {
                      return StringRef(nameOf(each).role);
                    }));
  });
  return rank.eventArray + "[" + index + "]";
}

std::string RankPrinter::BlockPrinter::codeOf(const BodyStatement &statement,
                                              const OperandColumn &operands) {
  const Operand &first = firstOf(operands);
  bool isShared = llvm::all_of(operands, [&](const Operand *each) {
    return !each ||
           (each->number == first.number && each->texts == first.texts &&
            each->buffer == first.buffer && each->staged == first.staged);
  });
  if (isShared && !(first.buffer && isLocal(*first.buffer)))
    return rank.codeOf(os, function, statement, first);
  auto name = [&] { return makeName(operands); };
  switch (first.kind) {
  case Operand::Kind::buffer:
    return pointer(operands, statement.section == spmd::Section::backward);
  case Operand::Kind::member:
    return reference(operands);
  case Operand::Kind::site:
    return callSite(operands);
  case Operand::Kind::event:
    return event(operands);
  case Operand::Kind::size:
  case Operand::Kind::count:
    return field(
        "std::int64_t", "Sizes and other numbers.",
        cellsOf(operands,
                [](const Operand &each) { return textsOf(each.number); }),
        name);
  case Operand::Kind::literal:
    break;
  }
  Cells cells =
      cellsOf(operands, [](const Operand &each) { return each.texts; });
  // The type of a generated kernel has no name.
  if (first.type.empty())
    return field("decltype(&" + first.texts[0] + ")", "", cells, name);
  return field(
      first.type,
      statement.title == "layer" ? "The names of its layers, for traces." : "",
      cells, name);
}

void RankPrinter::BlockPrinter::printComments(
    const StatementColumn &statements) {
  SmallVector<StringRef> comments =
      mapPresent(statements, [](const BodyStatement &each) {
        return StringRef(each.comment);
      });
  size_t instances = comments.size();
  llvm::erase(comments, StringRef());
  bool isFirst = std::exchange(isFirstLine, false);
  if (2 * comments.size() < instances)
    return;
  if (!isFirst)
    os << '\n';
  if (std::string text = sharedComment(comments); !text.empty())
    printComment(os, text, indent);
}

void RankPrinter::BlockPrinter::printStatement(
    const StatementColumn &statements) {
  const BodyStatement &first = firstOf(statements);
  if (!first.parameter.empty())
    parameters.insert(first.parameter);
  std::vector<std::string> code;
  for (size_t i = 0; i < first.operands.size(); ++i)
    code.push_back(codeOf(first, operandsAt(statements, i)));
  first.print(os, code, indent);
}

void RankPrinter::BlockPrinter::print() {
  std::vector<StatementColumn> body;
  std::set<std::vector<std::string>> prepared;
  for (size_t place = 0; place < block.repeat.bodySize(); ++place) {
    body.push_back(function.statementsAt(block, place));
    const BodyStatement &first = firstOf(body.back());
    if (prepared.insert(first.preparation).second)
      for (const std::string &line : first.preparation) {
        os << "    " << line << '\n';
        isFirstLine = false;
      }
  }
  auto presenceOf = [](const StatementColumn &statements) {
    Cells cells;
    for (const BodyStatement *each : statements)
      cells.push_back({each ? "true" : "false"});
    return cells;
  };
  for (size_t place = 0, end = 0; place < body.size(); place = end) {
    printComments(body[place]);
    Cells presence = presenceOf(body[place]);
    end = place + 1;
    if (isUniform(presence)) {
      printStatement(body[place]);
      continue;
    }
    // One condition serves the neighbours that the same instances have. It is
    // named after the last of them that does more than to order streams.
    StringRef title = firstOf(body[place]).title;
    for (; end < body.size() && presenceOf(body[end]) == presence; ++end)
      if (StringRef next = firstOf(body[end]).title;
          title == "record" ||
          !llvm::is_contained({"wait", "record", "layer"}, next))
        title = next;
    os << "    if ("
       << field("bool", "Whether it has what some blocks lack.", presence,
                [&] { return names.make("has " + title.str()); })
       << ") {\n";
    std::vector<bool> wasInScope;
    for (const Local &each : locals)
      wasInScope.push_back(each.isInScope);
    indent += 2;
    for (size_t inside = place; inside < end; ++inside) {
      if (inside > place)
        printComments(body[inside]);
      printStatement(body[inside]);
    }
    indent -= 2;
    os << "    }\n";
    for (auto [i, each] : llvm::enumerate(locals))
      each.isInScope = i < wasInScope.size() && wasInScope[i];
  }
}

std::pair<std::string, std::string>
RankPrinter::printBlock(raw_ostream &os, const RankFunction &function,
                        const Block &block) {
  std::string body;
  llvm::raw_string_ostream bodyStream(body);
  BlockPrinter printer(*this, function, block, bodyStream);
  printer.print();

  std::string count = std::to_string(block.repeat.instances.size());
  os << '\n';
  printComment(os,
               "What differs between the " + count +
                   (block.hasLayers ? " blocks" : " tensors or buckets") +
                   (block.modules.empty() ? "" : " " + block.modules) +
                   ". The rows follow the class.",
               2, "/// ");
  printer.table.printAsMember(os);
  llvm::raw_string_ostream rows(tableRows);
  printer.table.printRows(rows, className);

  std::vector<std::string> parameters = {
      (printer.table.empty() ? "const " + block.type + " &"
                             : "const " + block.type + " &" + rowName)};
  std::string arguments;
  for (StringRef name : printer.parameters) {
    parameters.push_back(
        (name == "owned" ? "std::vector<OwnedShard> &" : "std::int64_t ") +
        name.str());
    arguments += ", " + name.str();
  }
  os << '\n';
  printList(os, "  void " + block.function + "(", parameters, ") {", 6);
  os << body << "  }\n";
  return {printer.table.rowsOf(placeInGroup()), arguments};
}

} // namespace partita::codegen
