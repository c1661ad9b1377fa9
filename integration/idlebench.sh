#!/usr/bin/env bash
# Measures what idle streams cost a standalone node: first with a tenth of STREAMS (10 million), then with all.
# BENCH_DIR (/var/tmp) is where the data lies; it must be a disk with 400 bytes for each stream, and 2 GB more.
set -euo pipefail
# shellcheck source=/dev/null
source "$(dirname "$(realpath "${BASH_SOURCE[0]}")")/nodes.sh"

binary=$(realpath "${1:?usage: idlebench.sh URSULA [STREAMS]}") streams=${2:-10000000}
work=
settle
dir=$work/node
prepare "$dir" "$binary" 0
printf '%s\n' --hot-bytes 64MiB --max-streams $((2 * streams)) >"$dir/flags"

row() { printf '  %-44s %s\n' "$@"; }
megabytes() { awk -v field="$1:" '$1 == field { print int($2 / 1000) }' "/proc/$(pid "$dir" 1)/status"; }

# begin starts the node, and prints the seconds until it is ready.
begin() {
    local began=$EPOCHREALTIME
    start "$dir" 1
    until curl -sf -o /dev/null "$(admin 1)/readyz"; do sleep 0.01; done
    awk -v from="$began" -v to="$EPOCHREALTIME" 'BEGIN { printf "%.2f\n", to - from }'
}

crash() {
    local process
    process=$(pid "$dir" 1)
    kill -9 "$process"
    while kill -0 "$process" 2>/dev/null; do sleep 0.01; done
}

# grow adds $1 streams, and measures the node with all $2.
grow() {
    printf '\n%d streams of 200 B\n' "$2"
    "$binary" bench many --url "$(url 1)" --streams "$1" --payload 200 --connections 200 --revisit 5000 2>/dev/null |
        grep -E 'throughput|(idle|active) p(50|99) '
    row "RSS after the load, MB" "$(megabytes VmRSS)"
    row "peak RSS since the start, MB" "$(megabytes VmHWM)"
    row "index, MB" "$(($(metric 1 ursula_index_bytes) / 1000000))"
    row "start after kill -9, median of 5, s" "$(for _ in {1..5}; do crash && begin; done | sort -n | sed -n 3p)"
    row "RSS after that start, MB" "$(megabytes VmRSS)"
}

begin >/dev/null
grow $((streams / 10)) $((streams / 10))
grow $((streams - streams / 10)) "$streams"
