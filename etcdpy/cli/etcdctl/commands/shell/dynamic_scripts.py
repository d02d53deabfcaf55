"""Completion scripts that call etcdctl for candidates, so that they can also complete keys.

PowerShell drops empty arguments, so it gets a static script from `completion` instead.
"""

from typing import Final

#: Readline also splits words at `=` and `:`, and replaces only the part after the last separator.
_BASH: Final = r"""# bash completion for etcdctl
_etcdctl() {
    local line=${COMP_LINE:0:COMP_POINT} word typed kept
    local -a words
    read -ra words <<< "$line"
    [[ $line == *[[:space:]] ]] && words+=("")
    typed=${words[${#words[@]}-1]}
    kept=${typed%"${typed##*[=:]}"}
    COMPREPLY=()
    while IFS= read -r word; do
        printf -v word %q "${word#"$kept"}"
        COMPREPLY+=("$word")
    done < <("${words[0]}" completion words --no-descriptions -- "${words[@]:1}" \
        2>/dev/null </dev/null)
    [[ ${#COMPREPLY[@]} == 1 && ${COMPREPLY[0]} == */ ]] && compopt -o nospace
}
complete -o default -F _etcdctl etcdctl"""

_ZSH: Final = r"""#compdef etcdctl
_etcdctl() {
    local -a found
    found=("${(@f)$("${words[1]}" completion words --no-descriptions -- \
        "${(@Q)words[2,CURRENT]}" 2>/dev/null </dev/null)}")
    found=(${found:#})
    (( $#found )) || { _files; return }
    compadd -S '' -- ${(M)found:#*/}
    compadd -- ${found:#*/}
}
compdef _etcdctl etcdctl"""

_FISH: Final = r"""# fish completion for etcdctl
function __etcdctl_words
    set -l words (commandline -opc) (commandline -ct)
    $words[1] completion words -- $words[2..-1] 2>/dev/null </dev/null
end
complete -c etcdctl -f -a '(__etcdctl_words)'
complete -c etcdctl -n '__fish_seen_subcommand_from import snapshot' -F"""


def script_for(shell: str, has_descriptions: bool) -> str:
    """Return the script for bash, fish or zsh. Only fish shows descriptions."""
    script = {"bash": _BASH, "fish": _FISH, "zsh": _ZSH}[shell]
    return script if has_descriptions else script.replace("words --", "words --no-descriptions --")
