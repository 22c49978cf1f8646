#compdef weave
# Completion for zsh. The program itself knows its commands, options and peers.
_weave() {
  local line
  local -a found
  for line in "${(@f)$(${~words[1]} complete -- "${(@)words[2,CURRENT]}" 2>/dev/null)}"; do
    case $line in
      '') ;;
      :files) _files; return ;;
      *) found+=("${${line%%$'\t'*}//:/\\:}:${line#*$'\t'}") ;;
    esac
  done
  _describe weave found
}
if [ "$funcstack[1]" = _weave ]; then # loaded from fpath by a first completion
  _weave "$@"
else
  compdef _weave weave
fi
