#!/usr/bin/env bash
# Fails if a program is a debug build of Moonraft, which nobody should measure or ship. Any other program passes.
#
#   refuse-debug-build.sh PROGRAM...
unset ${!MOONCTL_@} ${!MOONRAFT_@} ${!ETCD@}
for program; do
    case "$(basename "$program")" in
        moonctl) said="$("$program" version 2>&1)" ;;
        *) said="$("$program" --version 2>&1)" ;;
    esac
    if [[ "$said" == *unoptimised* ]]; then
        echo "$program is an unoptimised debug build, which is several times slower. Run \`make build\` first." >&2
        exit 1
    fi
done
