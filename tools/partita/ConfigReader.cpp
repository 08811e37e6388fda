//===- ConfigReader.cpp - The syntax of config files ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "ConfigReader.h"
#include "runtime/text/Spelling.h"
#include "runtime/text/TextFile.h"
#include "llvm/ADT/SmallString.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/ConvertUTF.h"
#include "llvm/Support/SourceMgr.h"
#include "llvm/Support/YAMLParser.h"

using llvm::StringRef;
using llvm::Twine;
namespace yaml = llvm::yaml;

namespace partita::driver {

namespace {

constexpr size_t kLargestConfig = 1 << 20;

/// JSON escapes a character beyond U+FFFF as two surrogates, which LLVM's
/// parser encodes one by one.
std::string joinSurrogates(StringRef text) {
  auto surrogateAt = [&](size_t at, unsigned kind) -> std::optional<unsigned> {
    if (text.size() < at + 3 || text[at] != '\xed' ||
        (text[at + 1] & 0xf0u) != kind)
      return std::nullopt;
    return (text[at + 1] & 0xfu) << 6 | (text[at + 2] & 0x3fu);
  };
  std::string joined;
  while (!text.empty()) {
    std::optional<unsigned> high = surrogateAt(0, 0xa0),
                            low = surrogateAt(3, 0xb0);
    char bytes[UNI_MAX_UTF8_BYTES_PER_CODE_POINT] = {text.front()};
    char *end = bytes;
    if (high && low)
      llvm::ConvertCodePointToUTF8(0x10000 + (*high << 10 | *low), end);
    else
      ++end;
    joined.append(bytes, end);
    text = text.drop_front(high && low ? 6 : 1);
  }
  return joined;
}

/// Stops at the first fault, because the parser would skip what is unread by a
/// recursion without limit.
class Reader {
public:
  Reader(StringRef document, StringRef name)
      : text(document.str() + "\n"), name(name), stream(text, sources) {
    sources.setDiagHandler(
        [](const llvm::SMDiagnostic &diagnostic, void *reader) {
          static_cast<Reader *>(reader)->failToParse(diagnostic);
        },
        this);
  }

  llvm::Expected<std::vector<ConfigEntry>> read() {
    for (yaml::Document &document : stream) {
      yaml::Node *root = document.getRoot();
      if (root && !llvm::isa<yaml::NullNode>(root))
        readDocument(root);
      if (!error.empty())
        break;
    }
    if (error.empty() && stream.failed())
      error = name.str() + ": cannot be read as YAML";
    if (!error.empty())
      return llvm::createStringError(error);
    return std::move(entries);
  }

private:
  std::string placeOf(llvm::SMLoc loc) {
    if (!loc.isValid() || !sources.FindBufferContainingLoc(loc))
      return name.str();
    auto [line, column] = sources.getLineAndColumn(loc);
    return (name + ":" + Twine(line) + ":" + Twine(column)).str();
  }
  std::string placeOf(yaml::Node *node) {
    return placeOf(node ? node->getSourceRange().Start : llvm::SMLoc());
  }
  void fail(const std::string &place, const Twine &what) {
    if (error.empty())
      error = (place + ": " + what).str();
  }

  void failToParse(const llvm::SMDiagnostic &diagnostic) {
    StringRef line = diagnostic.getLineContents();
    fail(placeOf(diagnostic.getLoc()),
         "this is no YAML: " + diagnostic.getMessage() +
             (line.starts_with("\t") ? "; indent with spaces, not with tabs"
              : line.contains('*')
                  ? "; put a pattern that begins with * in quotes"
              : line.contains('\\')
                  ? "; put text with backslashes in single quotes"
                  : ""));
  }

  void readDocument(yaml::Node *root) {
    auto *mapping = llvm::dyn_cast<yaml::MappingNode>(root);
    if (!mapping)
      return fail(placeOf(root),
                  "found no mapping, expected lines such as 'batch: 64'; a key "
                  "ends with a colon and a space");
    if (!entries.empty())
      return fail(placeOf(root), "found a second document, expected one; give "
                                 "each file a --config of its own");
    for (yaml::KeyValueNode &member : *mapping) {
      ConfigEntry &entry = entries.emplace_back();
      entry.place = placeOf(member.getKey());
      entry.key = readScalar(member.getKey(), entry.place).text;
      if (error.empty())
        readValues(member.getValue(), entry);
      if (!error.empty())
        return;
    }
  }

  void readValues(yaml::Node *node, ConfigEntry &entry) {
    if (auto *list = llvm::dyn_cast_or_null<yaml::SequenceNode>(node)) {
      entry.shape = ConfigEntry::Shape::list;
      for (yaml::Node &item : *list) {
        entry.values.push_back(readScalar(&item, entry.place));
        if (!error.empty())
          return;
      }
    } else if (auto *map = llvm::dyn_cast_or_null<yaml::MappingNode>(node)) {
      entry.shape = ConfigEntry::Shape::mapping;
      for (yaml::KeyValueNode &member : *map) {
        std::string key = readScalar(member.getKey(), entry.place).text;
        if (!error.empty())
          return;
        entry.values.push_back(readScalar(member.getValue(), entry.place));
        entry.values.back().key = key;
        if (!error.empty())
          return;
      }
    } else {
      entry.values.push_back(readScalar(node, entry.place));
    }
  }

  /// `owner` is the place of the key that the value belongs to.
  ConfigValue readScalar(yaml::Node *node, const std::string &owner) {
    ConfigValue value;
    value.place = owner;
    llvm::SmallString<32> storage;
    if (auto *scalar = llvm::dyn_cast_or_null<yaml::ScalarNode>(node)) {
      StringRef raw = scalar->getRawValue();
      value.place = placeOf(node);
      value.text = joinSurrogates(scalar->getValue(storage));
      value.isPlain = !raw.starts_with("\"") && !raw.starts_with("'");
      if (StringRef(value.text).contains('\0'))
        fail(value.place, "found the character NUL, expected text");
    } else if (auto *block =
                   llvm::dyn_cast_or_null<yaml::BlockScalarNode>(node)) {
      value.text = block->getValue().trim().str();
      value.isPlain = false;
    } else if (llvm::isa_and_nonnull<yaml::AliasNode>(node)) {
      fail(owner, "found a YAML alias; write out its value, or put a pattern "
                  "that begins with * in quotes");
    } else if (!node || llvm::isa<yaml::NullNode>(node)) {
      fail(owner, "a value is missing; give one or leave the key out. Between "
                  "braces or brackets, put text with commas in quotes");
    } else {
      fail(placeOf(node), "found a nested list or mapping, expected one value; "
                          "put text that has ': ' in quotes");
    }
    return value;
  }

  /// This is a copy, as the parser relies on a final zero byte.
  std::string text;
  StringRef name;
  std::string error;
  std::vector<ConfigEntry> entries;
  llvm::SourceMgr sources;
  yaml::Stream stream;
};

/// Replaces the typographic spaces and colons on which the structure of a line
/// depends: those up to the beginning of its value. Values stay as they are,
/// since names and paths may have any character.
std::string withPlainKeys(StringRef text) {
  std::string result;
  for (StringRef line : llvm::split(text, "\n")) {
    std::string head;
    auto isInValue = [&](StringRef next) {
      StringRef content = StringRef(head).trim();
      bool isAfterKey = content.ends_with(":") || content == "-";
      return (isAfterKey && !next.trim().empty()) || next == "'" ||
             next == "\"";
    };
    // Keys are short, and the limit keeps a long line from taking long.
    constexpr size_t kLongestHead = 256;
    while (!line.empty() && head.size() < kLongestHead) {
      StringRef character =
          line.take_front(llvm::getNumBytesForUTF8(line.front()));
      std::string plain = withoutTypography(character);
      if (isInValue(plain))
        break;
      head += plain;
      line = line.drop_front(character.size());
    }
    (result += head).append(line.begin(), line.end()) += '\n';
  }
  return result;
}

} // namespace

llvm::Expected<std::vector<ConfigEntry>> readConfig(const std::string &path) {
  std::string bytes, fault;
  if (std::error_code failure = readUpTo(path, kLargestConfig, bytes))
    return llvm::createStringError("cannot read the config file '" + path +
                                   "': " + failure.message());
  std::optional<std::string> text = decodeText(bytes, kLargestConfig, fault);
  if (!text)
    return llvm::createStringError(path + ": " + fault);
  // JSON is YAML, except for the comments that people add to it.
  std::string json = standardJson(*text);
  StringRef start = StringRef(json).ltrim();
  bool isJson = start.consume_front("{") && start.ltrim().starts_with("\"");
  return Reader(isJson ? json : withPlainKeys(*text), path).read();
}

} // namespace partita::driver
