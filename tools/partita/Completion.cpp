//===- Completion.cpp - partita completion --------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The scripts ask `partita [COMMAND] --list-options` for the option
// definitions, so they never go out of date. A value named "a|b" completes to
// its choices, anything else to a file.
//
//===----------------------------------------------------------------------===//

#include "Command.h"
#include <map>

namespace partita::driver {

static constexpr char kBash[] = R"sh(_partita() {
  local word=$2 previous=$3 name value names='' choices='' command=()
  ((COMP_CWORD > 1)) && command=("${COMP_WORDS[1]}")
  [[ $previous == = ]] && previous=${COMP_WORDS[COMP_CWORD - 2]}
  while read -r name value; do
    names+=" $name"
    [[ $name == "$previous" && $value == *'|'* ]] && choices=${value//|/ }
  done < <("${1/#\~/$HOME}" "${command[@]}" --list-options 2>/dev/null)
  [[ $word == -* || $COMP_CWORD == 1 ]] && choices=$names
  mapfile -t COMPREPLY < <(compgen -W "$choices" -- "$word")
}
complete -o default -F _partita partita
)sh";

static constexpr char kZsh[] = R"sh(#compdef partita
_partita() {
  local name value specs=() program=${words[1]/#\~/$HOME}
  if ((CURRENT == 2)); then
    compadd -- $($program --list-options)
    return
  fi
  $program $words[2] --list-options 2>/dev/null | while read -r name value; do
    case $value in
      '') specs+=("$name") ;;
      *'|'*) specs+=("*$name=:value:(${value//|/ })") ;;
      *) specs+=("*$name=:value:_files") ;;
    esac
  done
  _arguments : $specs '*:file:_files'
}
if [[ $funcstack[1] == _partita ]]; then
  _partita "$@"
else
  compdef _partita partita
fi
)sh";

static constexpr char kFish[] = R"sh(function __partita_complete
    set -l words (commandline -opc)
    set -l word (commandline -ct)
    set -l options ($words[1] $words[2] --list-options 2>/dev/null)
    for option in (string match -e -- '|' $options)
        set -l fields (string split -- \t $option)
        if test $fields[1] = $words[-1]
            string split '|' $fields[2]
            return
        else if string match -q -- "$fields[1]=*" "$word"
            printf '%s\n' $fields[1]=(string split '|' $fields[2])
            return
        end
    end
    if not set -q words[2]; or string match -q -- '-*' "$word"
        printf '%s\n' $options
    else
        __fish_complete_path "$word"
    end
end
complete -c partita -f -a '(__partita_complete)'
)sh";

int runCompletion(const Words &words) {
  Command line("completion", "bash|zsh|fish",
               "Prints a shell completion script. To try it in bash: source "
               "<(partita completion bash)");
  if (std::optional<int> code = line.parse(words))
    return *code;
  std::map<std::string, const char *> scripts = {
      {"bash", kBash}, {"zsh", kZsh}, {"fish", kFish}};
  if (line.operands.size() != 1 || !scripts.count(line.operands[0]))
    return line.usageError("expected one shell: bash, zsh or fish");
  llvm::outs() << scripts[line.operands[0]];
  return kSuccess;
}

} // namespace partita::driver
