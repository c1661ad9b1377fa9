#!/usr/bin/env bash
# Measures what it costs to keep older bytes in S3, on a real S3 server on this machine. Next to
# each figure stands the goal. BENCH_DIR (/var/tmp) is where the data lies; it must be a disk.
#
# With arguments it measures only some parts: requests hourly cpu catchup streams large
set -euo pipefail
source "$(dirname "$(realpath "${BASH_SOURCE[0]}")")/nodes.sh"

usage='usage: coldbench.sh URSULA S3SERVER [requests|hourly|cpu|catchup|streams|large ...]'
binary=$(realpath "${1:?$usage}") gateway=$(realpath "${2:?$usage}")
shift 2
if (($# == 0)); then set -- requests hourly cpu catchup streams large; fi
settle
serve_s3 "$gateway"

# node starts node $2 in the new directory $1, with $3 groups and the settings after them.
node() {
    local name=$1 id=$2 groups=$3
    shift 3
    prepare "$work/$name" "$binary" "$groups"
    if (($# > 0)); then printf '%s\n' "$@" >"$work/$name/flags"; fi
    start "$work/$name" "$id"
    "$binary" bench ready --admin "$(admin "$id")" --limit 60s >/dev/null
}

row() { printf '%-58s %14s   goal: %s\n' "$@"; }

# load runs a load on node $2 in directory $1.
load() {
    local dir=$1 id=$2
    shift 2
    "$binary" bench "$@" --url "$(url "$id")" --pid "$(pid "$work/$dir" "$id")" --json "$work/report.json" >"$work/report.txt"
}

# heartbeats is how many of them a node writes in $1 seconds. They have a row of their own.
heartbeats() { echo $(($1 / 10)); }

requests() {
    mapfile -t flags < <(in_s3 requests)
    node requests 1 16 "${flags[@]}"
    sleep 5
    local before appends puts idle began=$SECONDS
    before=$(metric 1 ursula_store_puts_total)
    load requests 1 append --streams 10000 --connections 500 --payload 256 --duration 60s --warmup 0s
    appends=$(awk '/throughput/ { print int($2 * 60) }' "$work/report.txt")
    sleep 310
    puts=$(($(metric 1 ursula_store_puts_total) - before - $(heartbeats $((SECONDS - began)))))
    row "PUTs for a million appends of 256 B to 10,000 streams" "$((puts * 1000000 / appends))" "80"
    sleep 310
    before=$(metric 1 ursula_store_puts_total)
    sleep 300
    idle=$((2 * ($(metric 1 ursula_store_puts_total) - before)))
    row "PUTs in ten idle minutes" "$idle" "65"
    stop "$work/requests"
}

# An hour passes in five minutes: checkpoints come twelve times as often as by default.
hourly() {
    mapfile -t flags < <(in_s3 hourly --cold-interval 25s)
    node hourly 1 16 "${flags[@]}"
    load hourly 1 append --streams 1000000 --connections 100 --payload 100 --duration 300s --warmup 0s 2>/dev/null &
    local before
    while (($(metric 1 ursula_streams) < 1000000)); do sleep 1; done
    before=$(metric 1 ursula_store_puts_total)
    sleep 300
    row "PUTs an hour for a million streams in 16 groups" "$(($(metric 1 ursula_store_puts_total) - before - $(heartbeats 300)))" "600"
    stop "$work/hourly"
    wait || true # for the load, which would delete its streams now
}

cpu() {
    mapfile -t flags < <(in_s3 cpu --cold-interval 10s)
    node local 1 0
    node cpu 2 0 "${flags[@]}"
    "$binary" bench compare --rounds 9 --warmup 300ms --duration 3s --fsync yes --target "$(target "$work/local" disk 1)" \
        --target "$(target "$work/cpu" s3 2)" append --streams 500 --producer | sed '/stated, not measured/,$d'
    echo 'goal: the server CPU of an append is at most 1.15 times that without S3'
    stop "$work/local"
    stop "$work/cpu"
}

# catchup reads 64 MiB through a node that has no copies, and with the SDK alone.
catchup() {
    mapfile -t flags < <(in_s3 catchup --cold-interval 1s --hot-bytes 32MiB --cold-cache 0)
    node catchup 1 0 "${flags[@]}"
    local stream times=()
    for stream in old new; do # the second has the first leave the node's memory
        "$binary" stream create "$(url 1)/$stream" </dev/null >/dev/null
        for _ in {1..16}; do head -c 4M /dev/urandom | "$binary" stream append "$(url 1)/$stream" >/dev/null; done
        while (($(metric 1 ursula_unflushed_bytes) > 0)); do sleep 0.1; done
    done
    for _ in {1..9}; do
        end "$work/catchup" 1
        start "$work/catchup" 1
        "$binary" bench ready --admin "$(admin 1)" --limit 60s >/dev/null
        times+=("$(curl --silent --fail --output /dev/null --write-out '%{time_total}' "$(url 1)/old")")
    done
    row "seconds to read 64 MiB through a node for the first time" "$(printf '%s\n' "${times[@]}" | sort -n | sed -n 5p)" "1.25 times Ranges"
    stop "$work/catchup"
    go test ursula/infra/aws/s3 -run '^$' -bench CatchUp/Ranges -benchtime 20x | grep Ranges
}

streams() {
    mapfile -t flags < <(in_s3 streams --cold-interval 30s)
    node streams 1 0 "${flags[@]}"
    load streams 1 many --streams 1000000 --payload 100 --duration 1s
    while (($(metric 1 ursula_unflushed_bytes) > 0)); do sleep 1; done
    end "$work/streams" 1
    local began=$EPOCHREALTIME
    start "$work/streams" 1
    "$binary" bench ready --admin "$(admin 1)" --limit 300s >/dev/null
    row "seconds until a node with a million cold streams is ready" "$(python3 -c "print(round($EPOCHREALTIME - $began, 1))")" "20"
    row "its memory in MB" "$(awk '/VmRSS/ { print int($2 / 1000) }' "/proc/$(pid "$work/streams" 1)/status")" "700"
    stop "$work/streams"
}

large() {
    mapfile -t flags < <(in_s3 large --hot-bytes 128MiB)
    export GOMEMLIMIT=900MiB
    node large 1 0 "${flags[@]}"
    load large 1 catchup --size "$((${BENCH_GIB:-10} << 30))" --duration 1s
    row "MB of memory at most, for a stream of ${BENCH_GIB:-10} GiB" "$(awk '/VmHWM/ { print int($2 / 1000) }' "/proc/$(pid "$work/large" 1)/status")" "1000"
    unset GOMEMLIMIT
    stop "$work/large"
}

for part; do "$part"; done
