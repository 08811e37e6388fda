//===- Members.h - Typed members of JSON objects ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Every member is asked for by name; one that nobody asked for is refused, so
// that nothing in a certificate goes unchecked by a spelling mistake.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_CHECK_MEMBERS_H
#define PARTITA_TOOLS_CHECK_MEMBERS_H

#include "Json.h"

namespace partita::check {

constexpr std::int64_t kMaxNumber = std::int64_t(1) << 50;

[[noreturn]] inline void refuse(const Json &at, const std::string &message) {
  throw Refusal{at.offset, message};
}

inline const char *nameOf(Json::Kind kind) {
  const char *const names[] = {"null",     "a boolean", "a number",
                               "a string", "an array",  "an object"};
  return names[static_cast<int>(kind)];
}

inline const Json &require(const Json &value, Json::Kind kind,
                           const std::string &what) {
  if (value.kind != kind)
    refuse(value,
           what + " must be " + nameOf(kind) + ", found " + nameOf(value.kind));
  return value;
}

inline std::int64_t readNumber(const Json &value, const std::string &what,
                               std::int64_t least = 0,
                               std::int64_t most = kMaxNumber) {
  require(value, Json::Kind::number, what);
  if (!value.isInteger || value.integer < least || value.integer > most)
    refuse(value, what + " must be an integer from " + std::to_string(least) +
                      " to " +
                      (most == kMaxNumber ? "2^50" : std::to_string(most)));
  return value.integer;
}

inline const std::string &readText(const Json &value, std::string_view what) {
  return require(value, Json::Kind::string, std::string(what)).string;
}

/// Pairs and more of integers: [[first, last], ...].
inline std::vector<std::int64_t> readTuple(const Json &value, std::size_t least,
                                           std::size_t most,
                                           const std::string &what,
                                           std::int64_t smallest = 0) {
  require(value, Json::Kind::array, what);
  if (value.elements.size() < least || value.elements.size() > most)
    refuse(value, what + " must have " + std::to_string(least) +
                      (most > least ? " to " + std::to_string(most) : "") +
                      " numbers");
  std::vector<std::int64_t> numbers;
  for (const Json &entry : value.elements)
    numbers.push_back(readNumber(entry, what, smallest));
  return numbers;
}

inline int readIndex(const Json &value, const std::string &what,
                     std::size_t size) {
  std::int64_t index = readNumber(value, "the number of a " + what);
  if (static_cast<std::size_t>(index) >= size)
    refuse(value, "there is no " + what + " " + std::to_string(index) +
                      ", there are " + std::to_string(size));
  return static_cast<int>(index);
}

/// An object whose members are taken one by one.
class Members {
public:
  Members(const Json &value, std::string what) : value(value), what(what) {
    require(value, Json::Kind::object, what);
    taken.resize(value.members.size(), false);
  }

  /// Null where there is none.
  const Json *optional(const char *name) {
    for (std::size_t i = 0; i < value.members.size(); ++i)
      if (value.members[i].name == name) {
        taken[i] = true;
        return &value.members[i].value;
      }
    return nullptr;
  }
  const Json &take(const char *name) {
    if (const Json *member = optional(name))
      return *member;
    refuse(value, what + " has no \"" + name + "\"");
  }
  std::int64_t number(const char *name, std::int64_t least = 0,
                      std::int64_t most = kMaxNumber) {
    return readNumber(take(name), text(name), least, most);
  }
  std::int64_t numberOr(const char *name, std::int64_t otherwise,
                        std::int64_t least = 0) {
    const Json *member = optional(name);
    return member ? readNumber(*member, text(name), least) : otherwise;
  }
  std::string string(const char *name) {
    return readText(take(name), text(name));
  }
  std::string stringOr(const char *name, const char *otherwise) {
    const Json *member = optional(name);
    return member ? readText(*member, text(name)) : otherwise;
  }
  /// Returns the place of a member's text among `names`.
  template <std::size_t N>
  int choice(const char *name, const char *const (&names)[N]) {
    std::string found = string(name), expected;
    for (std::size_t i = 0; i < N; ++i) {
      if (found == names[i])
        return static_cast<int>(i);
      expected += (i == 0      ? ""
                   : i + 1 < N ? ", "
                               : " or ") +
                  std::string(names[i]);
    }
    refuse(take(name), std::string("unknown ") + name + " \"" + found +
                           "\"; expected " + expected);
  }
  bool flag(const char *name) {
    const Json *member = optional(name);
    return member && require(*member, Json::Kind::boolean, text(name)).boolean;
  }
  const std::vector<Json> &list(const char *name) {
    return require(take(name), Json::Kind::array, text(name)).elements;
  }
  /// Empty where there is none.
  const std::vector<Json> &listOr(const char *name) {
    static const std::vector<Json> none;
    const Json *member = optional(name);
    return member ? require(*member, Json::Kind::array, text(name)).elements
                  : none;
  }
  void finish() const {
    for (std::size_t i = 0; i < taken.size(); ++i)
      if (!taken[i])
        refuse(value.members[i].value, what + " has no member \"" +
                                           value.members[i].name +
                                           "\" in this version of the format");
  }
  std::string text(const char *name) const {
    return std::string("\"") + name + "\" of " + what;
  }

private:
  const Json &value;
  std::string what;
  std::vector<bool> taken;
};

} // namespace partita::check

#endif // PARTITA_TOOLS_CHECK_MEMBERS_H
