#!/usr/bin/env bash
# Measures edges of a cluster of three nodes on this machine, in the same run as what they are compared
# with, and prints what it found against the goals: live readers beside Electric's Rust server, long-polls
# and appends beside those that come to the leader, reads from S3 beside plain requests of the AWS SDK.
#
# Reports go to the directory BENCH_RESULTS (./bench-results/edge), data to a directory of its own below
# BENCH_DIR (/var/tmp), which must lie on a disk. With arguments it measures only some parts: fanout polls
# append catchup lambda
set -euo pipefail
source "$(dirname "$(realpath "${BASH_SOURCE[0]}")")/nodes.sh"

usage='usage: edgebench.sh URSULA S3SERVER RUST_SERVER [fanout|polls|append|catchup|lambda ...]'
binary=$(realpath "${1:?$usage}") gateway=$(realpath "${2:?$usage}") rust=${3:?$usage}
shift 3
if (($# == 0)); then set -- fanout polls append catchup lambda; fi
ulimit -n "$(ulimit -Hn)"
results=${BENCH_RESULTS:-bench-results/edge}
mkdir -p "$results"
settle

# measure runs a load and names its report $1.
measure() {
    printf '%4d s  %s\n' "$SECONDS" "$1"
    "$binary" bench "${@:2}" --fsync yes --json "$results/$1.json" >"$results/$1.txt" 2>"$results/$1.log" ||
        { tail -n 5 "$results/$1.log" && echo "        failed, see $results/$1.txt"; }
}

# begin starts a cluster in the new directory $1, with $2 groups and the settings after them.
begin() {
    dir=$work/$1
    prepare "$dir" "$binary" "$2"
    shift 2
    if (($# > 0)); then printf '%s\n' "$@" >"$dir/flags"; fi
    for id in 1 2 3; do start "$dir" "$id" 1 2 3; done
    "$binary" bench ready --admin "$(joined admin 1 2 3)" --limit 60s >/dev/null
}

# Each round has new processes, to whose memory nothing but the readers adds.
fanout() {
    rm -f "$results"/fanout*
    begin fanout 0
    local round targets
    for round in 1 2 3; do
        edge "$dir" 4 --sse-rotate 5m # longer than a round
        edge "$dir" 5 --sse-rotate 5m
        targets=(--target "$(target "$dir" edges 4 5)")
        if [[ -x $rust ]]; then
            "$rust" --port "$(port 6)" --data-dir "$work/rust.$round" </dev/null >"$dir/6.log" 2>&1 &
            echo $! >"$dir/6.pid"
            disown
            until curl -s -o /dev/null "http://127.0.0.1:$(port 6)/"; do sleep 0.05; done
            targets+=(--target "$(target "$dir" electric 6)")
        else
            echo "        Electric's server is left out: it needs cargo"
        fi
        measure "fanout-10000.$round" compare --rounds 1 --warmup 3s --duration 15s "${targets[@]}" \
            fanout --subscribers 10000 --rate 2
        for id in 4 5 6; do if [[ -e $dir/$id.pid ]]; then end "$dir" "$id"; fi; done
    done
    stop "$dir"
}

# led prints the node that leads the only group of the cluster.
led() { curl -s "$(admin 1)/v1/cluster" | sed -n 's/.*"leader": *"\([0-9]*\)".*/\1/p' | head -n 1; }

# beside compares edge 4 with the leader of the only group. All processes of the cluster count.
beside() {
    local leader used
    leader=$(led)
    used=$(for id in 1 2 3; do printf ',pid=%s' "$(pid "$dir" "$id")"; done)
    measure "$1" compare --target "leader=$(url "$leader")$used" --target "edge=$(url 4)$used,pid=$(pid "$dir" 4)" "${@:2}"
}

polls() {
    begin polls 1
    edge "$dir" 4
    local calls=ursula_edge_query_calls_total requests=ursula_http_request_duration_seconds_count before
    before=($(metric 4 $calls) $(metric 4 $requests))
    beside polls-500 --rounds 5 --warmup 1s --duration 4s polls --clients 500
    printf 'calls to nodes for each 500 equal long-polls: %s; goal: 1\n' "$(awk \
        "BEGIN { printf \"%.2f\", ($(metric 4 $calls) - ${before[0]}) / ($(metric 4 $requests) - ${before[1]}) * 501 }")"
    stop "$dir"
}

append() {
    begin append 1
    edge "$dir" 4
    beside append-500 --rounds 9 --warmup 300ms --duration 2s append --streams 500 --producer
    beside append-paced --rounds 5 --warmup 500ms --duration 3s append --streams 500 --producer --pause 250ms
    stop "$dir"
}

# catchup reads 64 MiB through an edge that has just started, and again and again through one that has a copy.
catchup() {
    serve_s3 "$gateway"
    local store times=()
    mapfile -t store < <(in_s3 edge)
    begin catchup 1 "${store[@]}" --cold-interval 1s --flush-at 0.00000001 --evict-at 0.00000002
    edge "$dir" 4 "${store[@]}"
    measure catchup-warm catchup --name edge --url "$(url 4)" --pid "$(pid "$dir" 4)" --warmup 5s --duration 10s
    "$binary" stream create "$(url 1)/cold" </dev/null >/dev/null
    for _ in {1..16}; do head -c 4M /dev/urandom | "$binary" stream append "$(url 1)/cold" >/dev/null; done
    while (($(metric "$(led)" ursula_unflushed_bytes) > 0)); do sleep 0.1; done
    for _ in {1..9}; do
        end "$dir" 4
        edge "$dir" 4 "${store[@]}"
        times+=("$(curl --silent --fail --output /dev/null --write-out '%{time_total}' "$(url 4)/cold")")
    done
    stop "$dir"
    printf '\nseconds to read 64 MiB through an edge for the first time: %s; goal: 1.25 times Ranges\n' \
        "$(printf '%s\n' "${times[@]}" | sort -n | sed -n 5p)"
    go test ursula/infra/aws/s3 -run '^$' -bench CatchUp/Ranges -benchtime 20x | grep Ranges
}

# lambda has the function's test tell its size, the time to start, and the memory after a read of 64 MiB.
lambda() {
    printf '\n'
    URSULA_TEST_BINARY=$binary go test -count=1 -v ursula/integration/lambda | sed -n "s/^ *[a-z_]*\.go:[0-9]*: \(the function.*\)/\1/p"
}

for part; do "$part"; done
printf '\nThree nodes and their edges on %s cores, data on %s, %d s in all.\n\n' "$(nproc)" "$system" "$SECONDS"
"$binary" bench goals --edge "$results"
