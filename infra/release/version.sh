#!/usr/bin/env bash
# version.sh [--time] prints the version of this source, NEXT-tTIME.gCOMMIT, or only its TIME.
#
# TIME is the commit's time in seconds since 1970, raised to a second after that of its parents, because a rebase gives
# many commits one time, and clocks can be wrong. Unlike a count of commits, it is about right without the history.
# The "t" sorts after "dev", and after the "gCOMMIT" of earlier builds. Tags play no part.
set -euo pipefail
CDPATH='' cd "$(dirname "${BASH_SOURCE[0]}")/../.."

# shellcheck disable=SC2016 # git archive fills this in: see .gitattributes
archived='$Format:%ct %H$'

time='' commit='' dirty=''
# Without a .git here, git would describe a repository that the source was unpacked in.
if [[ -e .git ]] && git rev-parse --quiet --verify HEAD >/dev/null; then
    commit=$(git rev-parse HEAD)
    time=$(git rev-list --topo-order --reverse --timestamp --parents HEAD -- | awk '
        { time = $1; for (i = 3; i <= NF; i++) if (time <= times[$i]) time = times[$i] + 1; times[$2] = time }
        END { printf "%.0f", time }')
    # Different changes get different names, so that no cache takes one package for another.
    changes=$(git diff-index --patch --full-index HEAD --)
    [[ -z $changes ]] || dirty=.dirty$(git hash-object --stdin <<<"$changes" | cut -c1-7)
elif [[ $archived == [0-9]* ]]; then
    read -r time commit <<<"$archived"
fi

next=$(sed -n 's/^const next = "\(.*\)"$/\1/p' cmd/ursula/release/release.go)
if [[ $* == --time ]]; then
    echo "$time"
elif (($# > 0)); then
    echo "usage: version.sh [--time]" >&2
    exit 2
elif [[ -n $commit ]]; then
    echo "$next-t$time.g${commit:0:12}$dirty"
else
    echo "$next-dev"
fi
