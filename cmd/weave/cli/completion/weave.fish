# Completion for fish. The program itself knows its commands, options and peers.
function __weave_complete
    set -l before (commandline -opc)
    set -l current (commandline -ct)
    set -l found (eval $before[1] complete -- (string escape -- $before[2..-1] "$current") 2>/dev/null)
    if test "$found[1]" = :files
        __fish_complete_path "$current"
    else
        printf '%s\n' $found
    end
end
complete -c weave -f -a '(__weave_complete)'
