//===- CommandLine.cpp - Options, their help and their errors -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "text/CommandLine.h"

#include "text/ErrorReport.h"

#include <algorithm>
#include <iostream>
#include <map>
#include <numeric>
#include <ranges>
#include <sstream>
#include <utility>

using namespace partita;

namespace {

constexpr std::size_t kHelpColumn = 26;
constexpr std::size_t kWidth = 79;

/// `left`, then `text` wrapped between `indent` and the margin.
std::string helpRow(std::string left, const std::string &text,
                    std::size_t indent) {
  std::string rows, row = std::move(left);
  if (!row.empty() && row.size() + 2 > indent)
    rows = std::exchange(row, "") + '\n';
  row.resize(indent, ' ');
  std::istringstream words(text);
  for (std::string word; words >> word;) {
    if (row.size() > indent && row.size() + 1 + word.size() > kWidth)
      rows += std::exchange(row, std::string(indent, ' ')) + '\n';
    row += (row.size() > indent ? " " : "") + word;
  }
  return rows + row + '\n';
}

std::size_t editDistance(const std::string &a, const std::string &b) {
  std::vector<std::size_t> row(b.size() + 1);
  std::iota(row.begin(), row.end(), 0);
  for (char letter : a) {
    std::size_t diagonal = row[0]++;
    for (std::size_t j = 1; j <= b.size(); ++j)
      diagonal =
          std::exchange(row[j], std::min({diagonal + (letter != b[j - 1]),
                                          row[j] + 1, row[j - 1] + 1}));
  }
  return row.back();
}

/// Returns the words of a text in lower case, each between single spaces.
std::string asPhrase(const std::string &text) {
  std::string phrase = " ";
  for (unsigned char letter : text + ' ')
    if (std::isalnum(letter))
      phrase += static_cast<char>(std::tolower(letter));
    else if (phrase.back() != ' ')
      phrase += ' ';
  return phrase;
}

bool needsValue(const CommandLine::Option &option) {
  return !option.value.empty() && !option.value.starts_with("[=");
}

std::string optionRow(const CommandLine::Option &option,
                      const std::string &text) {
  return helpRow("  " + option.name + (needsValue(option) ? " " : "") +
                     option.value,
                 text, kHelpColumn);
}

std::string join(std::ranges::range auto &&words, std::string_view separator) {
  return words | std::views::join_with(separator) |
         std::ranges::to<std::string>();
}

} // namespace

CommandLine::CommandLine(std::string command, std::string usage,
                         std::string summary)
    : command(std::move(command)), usage(std::move(usage)),
      summary(std::move(summary)) {}

bool CommandLine::isUrl(const std::string &path) {
  std::size_t colon = path.find(":/");
  if (colon == std::string::npos || path.find('/') < colon)
    return false;
  // Python's pathlib leaves only one of the two slashes.
  const Words stores = {"s3", "gs", "gcs", "az", "abfs", "hdfs", "hf", "https"};
  return path.compare(colon, 3, "://") == 0 ||
         std::count(stores.begin(), stores.end(), path.substr(0, colon)) > 0;
}

std::string CommandLine::Option::apply(const std::string &given) const {
  if (pathOf(given) != Path::none && isUrl(given))
    return "found the URL '" + given +
           "', expected a path; mount the bucket, or copy the files";
  std::string fault = set(given);
  return fault.empty() || hasOwnMessages
             ? fault
             : "found '" + given + "', expected " + fault;
}

CommandLine::Option &CommandLine::custom(Option option) {
  if (!option.group)
    option.group = sectionGroup;
  return options.emplace_back(std::move(option));
}

CommandLine::Option &
CommandLine::option(std::string name, std::string value, std::string help,
                    std::function<std::string(const std::string &)> set) {
  return custom(
      {std::move(name), std::move(value), std::move(help), std::move(set)});
}

CommandLine::Option *CommandLine::find(const std::string &name) {
  for (Option &option : options)
    if (option.set && option.name == name)
      return &option;
  return nullptr;
}

void CommandLine::heading(std::string text, Group group) {
  sectionGroup = std::move(group);
  custom({"", "", std::move(text), nullptr});
}

void CommandLine::subcommand(std::string name, std::string help,
                             std::function<int(const Words &)> run) {
  subcommands.push_back({std::move(name), std::move(help), std::move(run)});
}

CommandLine::Option &CommandLine::text(std::string name, std::string value,
                                       std::string help, std::string &target,
                                       Path path) {
  return custom({std::move(name), std::move(value), std::move(help),
                 [&target](const std::string &given) {
                   target = given;
                   return given.empty() ? "a value that is not empty" : "";
                 },
                 path});
}

CommandLine::Option &CommandLine::number(std::string name, std::string value,
                                         std::string help, double &target,
                                         double low, double high) {
  return custom({std::move(name), std::move(value), std::move(help),
                 [&target, low, high](const std::string &given) -> std::string {
                   char *end = nullptr;
                   target = std::strtod(given.c_str(), &end);
                   if (!given.empty() && !*end && target >= low &&
                       target <= high)
                     return "";
                   std::ostringstream expected;
                   if (high == std::numeric_limits<double>::max())
                     expected << "a number not below " << low;
                   else
                     expected << "a number between " << low << " and " << high;
                   return expected.str();
                 }});
}

std::string CommandLine::readInteger(const std::string &text, std::int64_t low,
                                     std::int64_t high, std::int64_t &value) {
  char *end = nullptr;
  errno = 0;
  value = std::strtoll(text.c_str(), &end, 10);
  if (!text.empty() && !*end && errno == 0 && value >= low && value <= high)
    return "";
  if (high < INT64_MAX)
    return "an integer between " + std::to_string(low) + " and " +
           std::to_string(high);
  return low == INT64_MIN ? "an integer"
                          : "an integer not below " + std::to_string(low);
}

CommandLine::Option &CommandLine::choice(std::string name, const Words &choices,
                                         std::string help,
                                         std::string &target) {
  std::string value = join(choices, "|");
  return custom({std::move(name), value, std::move(help),
                 [&target, choices, value](const std::string &given) {
                   target = given;
                   return std::count(choices.begin(), choices.end(), given)
                              ? ""
                              : value;
                 }});
}

CommandLine::Option &CommandLine::toggle(std::string name, std::string help,
                                         bool &target, bool to) {
  return custom({std::move(name), "", std::move(help),
                 [&target, to](const std::string &) {
                   target = to;
                   return "";
                 }});
}

std::string CommandLine::unknown(const std::string &word) const {
  if (!subcommands.empty())
    return "unknown command '" + word + "'; the commands are " +
           join(subcommands | std::views::transform(&Subcommand::name), ", ");
  if (word[0] != '-')
    return "found '" + word + "', expected an option that begins with --";
  std::string meant = suggest(word);
  return "unknown option '" + word + "'" +
         (meant.empty() ? "" : "; did you mean " + meant + "?");
}

/// Returns the option that does what an argument of transformers' Trainer, of
/// TRL, of PEFT or of Megatron does, or "".
static std::string counterpartOf(std::string word) {
  static const std::map<std::string, std::string> counterparts = {
      {"--adam-beta1", "--beta1"},
      {"--adam-beta2", "--beta2"},
      {"--adam-epsilon", "--eps"},
      {"--beta", "--dpo-beta"},
      {"--bf16", "--precision"},
      {"--context-parallel-size", "--layout"},
      {"--cp", "--layout"},
      {"--dataloader-num-workers", "--workers"},
      {"--dp", "--layout"},
      {"--early-stopping-patience", "--early-stopping"},
      {"--eval-steps", "--eval-every"},
      {"--eval-strategy", "--eval-every"},
      {"--evaluation-strategy", "--eval-every"},
      {"--fp16", "--precision"},
      {"--fsdp", "--layout"},
      {"--gradient-accumulation-steps", "--micro-batch"},
      {"--gradient-checkpointing", "--recompute"},
      {"--greater-is-better", "--best-metric"},
      {"--label-smoothing-factor", "--label-smoothing"},
      {"--learning-rate", "--lr"},
      {"--load-best-model-at-end", "--keep-best"},
      {"--load-in-4bit", "--frozen-type"},
      {"--logging-dir", "--tensorboard"},
      {"--lora-r", "--lora"},
      {"--lr-scheduler-type", "--lr-schedule"},
      {"--max-grad-norm", "--clip-norm"},
      {"--max-steps", "--steps"},
      {"--metric-for-best-model", "--best-metric"},
      {"--num-train-epochs", "--epochs"},
      {"--optim", "--optimizer"},
      {"--output-dir", "--run-dir"},
      {"--overwrite-output-dir", "--restart"},
      {"--per-device-train-batch-size", "--micro-batch"},
      {"--pipeline-model-parallel-size", "--layout"},
      {"--pp", "--layout"},
      {"--report-to", "--tensorboard"},
      {"--resume-from-checkpoint", "--resume"},
      {"--save-steps", "--checkpoint-every"},
      {"--save-strategy", "--checkpoint-every"},
      {"--save-total-limit", "--keep"},
      {"--target-modules", "--lora"},
      {"--tensor-model-parallel-size", "--layout"},
      {"--tp", "--layout"},
      {"--warmup-ratio", "--warmup"},
      {"--warmup-steps", "--warmup"}};
  std::replace(word.begin(), word.end(), '_', '-');
  auto found = counterparts.find(word);
  return found == counterparts.end() ? "" : found->second;
}

std::string CommandLine::suggest(const std::string &word) const {
  if (std::string known = counterpartOf(word);
      std::any_of(options.begin(), options.end(), [&](const Option &option) {
        return option.set && option.name == known;
      }))
    return known;
  // A lower rank is better. Other tools' names, such as --learning-rate,
  // --warmup-steps and --num-epochs, rank between two and three typing errors.
  constexpr std::size_t kPerEdit = 4, kDescribed = 9, kLeading = 10,
                        kContained = 11;
  std::string phrase = asPhrase(word), meant;
  bool isCompound = std::count(phrase.begin(), phrase.end(), ' ') > 2;
  std::size_t least = kPerEdit * std::max<std::size_t>(4, word.size() / 2);
  for (const Option &option : options) {
    if (!option.set || option.help.empty())
      continue;
    std::size_t rank = kPerEdit * editDistance(word, option.name);
    std::size_t at = phrase.find(asPhrase(option.name));
    if (isCompound && asPhrase(option.brief).find(phrase) != phrase.npos)
      rank = std::min(rank, kDescribed);
    if (isCompound && at != phrase.npos)
      rank = std::min(rank, at == 0 ? kLeading : kContained);
    if (rank < least) {
      least = rank;
      meant = option.name;
    }
  }
  return meant;
}

CommandLine::Outcome CommandLine::split(const Words &words,
                                        Words &others) const {
  Outcome outcome;
  for (auto word = words.begin(); word != words.end(); ++word) {
    std::string name = word->substr(0, word->find('='));
    if (name.size() < 2 || name[0] != '-') {
      if (!subcommands.empty())
        return {"", unknown(*word)};
      others.push_back(*word);
      continue;
    }
    bool attached = name != *word, isLast = word + 1 == words.end();
    std::string value = word->substr(name.size() + attached);
    if (name == "-h")
      return {shortHelp(), ""};
    if (name == "--help")
      return {helpOn(attached || isLast ? value : word[1]), ""};
    auto option = std::ranges::find(options, name, &Option::name);
    if (option == options.end())
      return {"", unknown(name)};
    if (attached && option->value.empty())
      return {"", "option " + name + " takes no value"};
    bool follows = !attached && needsValue(*option);
    if (follows ? isLast : attached && value.empty() && !needsValue(*option))
      return {"", "option " + name + " needs a value: " + option->value};
    outcome.given.emplace_back(name, follows ? *++word : value);
  }
  return outcome;
}

CommandLine::Outcome CommandLine::parseSilently(const Words &words) const {
  if (words == Words{"--list-options"})
    return {listOptions(), ""};
  Words others;
  Outcome outcome = split(words, others);
  if (!outcome.output.empty() || !outcome.error.empty())
    return outcome;
  for (const auto &[name, value] : outcome.given)
    if (std::string fault =
            std::ranges::find(options, name, &Option::name)->apply(value);
        !fault.empty())
      return {"", "option " + name + ": " + fault};
  if (operands)
    *operands = std::move(others);
  else if (!others.empty())
    return {"", unknown(others.front())};
  return outcome;
}

std::optional<int> CommandLine::parse(const Words &words) const {
  for (const Subcommand &each : subcommands)
    if (!words.empty() && words.front() == each.name)
      return each.run({words.begin() + 1, words.end()});
  for (const Subcommand &each : subcommands)
    if (words.size() > 1 && words[0] == "--help" && words[1] == each.name) {
      Words rest = words;
      rest.erase(rest.begin() + 1);
      return each.run(rest);
    }
  return report(parseSilently(words));
}

std::optional<int> CommandLine::report(const Outcome &outcome) const {
  if (!outcome.error.empty())
    return usageError(outcome.error);
  if (outcome.output.empty())
    return std::nullopt;
  std::cout << outcome.output << std::flush;
  return kSuccess;
}

int CommandLine::usageError(const std::string &message) const {
  std::cerr << command.substr(0, command.find(' ')) << ": " << message
            << "\nusage: " << command << ' ' << usage << "\n(" << command
            << " --help explains every option)\n";
  reportToCaller(message);
  return kUsage;
}

std::string CommandLine::listOptions() const {
  std::string list;
  for (const Subcommand &each : subcommands)
    list += each.name + "\t\n";
  for (const Option &option : options)
    if (option.set && !option.help.empty())
      list += option.name + '\t' + option.value + '\n';
  return list + "--help\t\n";
}

std::vector<CommandLine::Section> CommandLine::sections() const {
  std::vector<Section> all(1);
  auto current = all.begin();
  for (const Option &option : options) {
    if (!option.set) {
      current = std::find_if(all.begin(), all.end(), [&](const Section &each) {
        return each.heading == option.help;
      });
      if (current == all.end())
        current = all.insert(current, {option.help, "", {}});
    } else if (!option.help.empty()) {
      current->rows += optionRow(option, option.help);
      current->names.push_back(option.name);
    }
  }
  return all;
}

/// Returns "" for a help that is short enough without topics.
std::string CommandLine::describeTopics() const {
  constexpr std::size_t kFewestTopics = 4;
  Words topics;
  for (const Section &each : sections())
    if (!each.heading.empty())
      topics.push_back(each.heading.substr(0, each.heading.find(' ')) |
                       std::views::transform([](unsigned char letter) {
                         return char(std::tolower(letter));
                       }) |
                       std::ranges::to<std::string>());
  return topics.size() < kFewestTopics
             ? ""
             : helpRow(
                   "",
                   "--help TOPIC prints the section of a flag, or one of: " +
                       join(topics, ", "),
                   0);
}

std::string CommandLine::helpOn(const std::string &topic) const {
  // Scripts may have --help before the other words of a command.
  std::string wanted = asPhrase(topic);
  if (wanted == " " || topic.find_first_of("./") != std::string::npos ||
      topic[0] == '-')
    return help();
  const std::string start = wanted.substr(0, wanted.size() - 1);
  const std::function<bool(const Section &)> tests[] = {
      [&](const Section &each) {
        return asPhrase(each.heading).starts_with(wanted);
      },
      [&](const Section &each) {
        return std::any_of(
            each.names.begin(), each.names.end(),
            [&](const std::string &name) { return asPhrase(name) == wanted; });
      },
      [&](const Section &each) {
        return asPhrase(each.heading).find(start) != std::string::npos;
      }};
  const std::vector<Section> all = sections();
  for (const auto &matches : tests)
    if (auto found = std::find_if(all.begin(), all.end(), matches);
        found != all.end())
      return (found->heading.empty() ? "" : found->heading + ":\n") +
             found->rows;
  return help() + "\n'" + topic + "' is no topic, so this is the whole help.\n";
}

std::string CommandLine::help() const {
  std::string text =
      "usage: " + command + ' ' + usage + "\n\n" + helpRow("", summary, 0);
  if (!subcommands.empty())
    text += "\ncommands:\n";
  for (const Subcommand &each : subcommands)
    text += helpRow("  " + each.name, each.help, kHelpColumn / 2);
  for (const Section &each : sections())
    text +=
        (each.heading.empty() ? "" : '\n' + each.heading + ":\n") + each.rows;
  if (!options.empty())
    text += helpRow("  --help", "print this text", kHelpColumn);
  for (const std::string &block : {closing, describeTopics()})
    if (!block.empty())
      text += '\n' + block;
  return text;
}

/// The short help lists only as many choices as fit on a line.
static CommandLine::Option withFewerChoices(CommandLine::Option option) {
  constexpr std::size_t kMostLetters = 56;
  std::string &value = option.value;
  if (value.size() > kMostLetters)
    value = value.substr(0, value.rfind('|', kMostLetters)) + "|...";
  return option;
}

std::string CommandLine::shortHelp() const {
  std::string first, rows;
  for (const std::string &name : leading)
    for (const Option &option : options)
      if (option.name == name)
        first += optionRow(withFewerChoices(option),
                           option.brief.empty()
                               ? option.help.substr(0, option.help.find(';'))
                               : option.brief);
  for (const Option &option : options)
    if (!option.brief.empty() &&
        std::count(leading.begin(), leading.end(), option.name) == 0)
      rows += optionRow(withFewerChoices(option), option.brief);
  if (first.empty() && rows.empty())
    return help();
  std::size_t end = summary.find(". ");
  return "usage: " + command + ' ' + usage + "\n\n" +
         helpRow("", summary.substr(0, end == summary.npos ? end : end + 1),
                 0) +
         "\ncommon options:\n" + first + (first.empty() ? "" : "\n") + rows +
         helpRow("  --help [TOPIC]",
                 "explain every option, or those of a topic or flag",
                 kHelpColumn);
}
