# shellcheck shell=bash
# The parts that keep a fixed rate of appends while the servers do their background work. Each round has new servers.
source integration/bench/helpers.sh

# Flushes begin after about 10 s, checkpoints and compaction after 20 s, and Raft snapshots and the deletion of segments after 40 s.
early_flushes=(--flush-at 0.125 --evict-at 0.1875)
hastened=("${early_flushes[@]}" --cold-interval 20s --segment-bytes 8MiB)

# soak REPORT DURATION TARGET FLAGS... runs the load, and then removes the servers. Without flags, that is 3,000 appends/s of 1 KiB.
soak() {
    printf '\n-- %s\n' "$1"
    bin/soak run -dir "$work" -json "$results/$1.json" -duration "${BENCH_DURATION:-$2}" ${BENCH_WARMUP:+-warmup "$BENCH_WARMUP"} \
        ${BENCH_RATE:+-rate "$BENCH_RATE"} "${@:3}" 2>"$results/$1.log" || echo "$1 failed: $(tail -n 1 "$results/$1.log")" | tee "$work/.failed"
    local log
    for log in "$work"/[1-9].log; do cp "$log" "$results/$1.$(basename "$log")"; done
    reset
}

# soak_nodes REPORT DURATION N FLAGS... loads the nodes 1 to N.
soak_nodes() {
    local ids
    mapfile -t ids < <(seq "$3")
    soak "$1" "$2" "$(target ursula "${ids[@]}")" -admin "$(joined admin "${ids[@]}")" "${@:4}"
}

# start_nodes N FLAGS... starts one node or three, with a store that stands for a remote one.
start_nodes() {
    if (($1 == 1)); then remote_s3=1 with_s3 soak standalone 1 "${@:2}"; else remote_s3=1 with_s3 soak cluster '1 2 3' "${@:2}"; fi
}

# plot REPORT... draws the reports into one picture, named after the first.
plot() {
    local reports=("${@/#/$results/}")
    bin/soak plot "${reports[@]/%/.json}" >"$results/$1.svg" || touch "$work/.failed"
}

# With default flags, the first compaction and the first Raft snapshots come after about 300 s.
part_soak() {
    for round in $(rounds=1 each_round); do
        start_nodes 3
        soak_nodes "soak.$round" 320s 3 -extend "${BENCH_EXTEND:-160s}"
        plot "soak.$round"
    done
}

# short_soak RUN N [PEER FLAGS...] alternates N nodes and the peer, which the function PEER starts.
short_soak() {
    for round in $(rounds=1 each_round); do
        start_nodes "$2" "${hastened[@]}"
        soak_nodes "$1.$round" 60s "$2"
        peers=() reports=("$1.$round")
        "${3:-true}"
        if ((${#peers[@]} > 0)); then
            soak "$1.peer-$round" 60s "${peers[@]}" "${@:4}"
            reports+=("$1.peer-$round")
        fi
        plot "${reports[@]}"
    done
}
synced_jetstream() { jetstream synced always 3 4 5 6; }
one_electric() { electric 4; }
part_soak_three() { short_soak soak-three 3; }
part_soak_one() { short_soak soak-one 1; }
part_soak_jetstream() { short_soak soak-jetstream 3 synced_jetstream -producer=false; }
part_soak_electric() { short_soak soak-electric 1 one_electric; }

# The first window has no readers. Its appends evict the history, which is 256 MiB and so does not fit the cache.
part_soak_replay() {
    for round in $(rounds=1 each_round); do
        start_nodes "${BENCH_NODES:-3}" "${early_flushes[@]}" --cold-cache 64MiB
        soak_nodes "soak-replay.$round" 40s "${BENCH_NODES:-3}" -first "${BENCH_DURATION:-40s}" -replayers 64
    done
}

# trial FLAGS... runs a short load whose figures choose a rate. Refusals do not matter here.
trial() { "$generator" bench append --streams 500 --producer --warmup 500ms "$@" >"$results/trial.txt" 2>"$results/trial.log" || true; }

# seconds_that_fit BYTES prints how long the store can take that many bytes a second: ten minutes, or until it has half of the free memory.
seconds_that_fit() { awk -v rate="$1" '$1 == "MemAvailable:" { fit = int($2 * 1024 / 2 / rate); print (fit < 600 ? fit : 600) }' /proc/meminfo; }

# sustain SIZE BYTES loads one node at 60% of its peak rate. The store's files must not be on the node's disk:
# the S3 server never syncs, so the kernel would write them in bursts that block the journal's syncs.
sustain() {
    local peak rate=${BENCH_RATE:-}
    if [[ ! $rate ]]; then
        start_nodes 1
        trial --url "$(url 1)" --payload "$2" --duration 5s
        peak=$(figure trial throughput)
        rate=$((${peak%%[. ]*} * 60 / 100))
        row "peak rate with $1, with $(figure trial 'stolen CPU') of the CPU stolen" "$peak"
        reset
    fi
    start_nodes 1
    soak_nodes "soak-$1" "$(seconds_that_fit $((rate * $2)))s" 1 -rate "$rate" -payload "$2" -content-type application/octet-stream
}
part_soak_256B() { sustain 256B 256; }
part_soak_16KiB() { sustain 16KiB 16384; }

# What the Terraform modules deploy, without the load balancer. A round trip between any two servers takes 1 ms more.
part_soak_deployed() {
    URSULA_TOKEN=$("$binary" token new --file "$work/tokens.toml" --subject bench 2>/dev/null)
    tokens=(--auth tokens --auth-tokens "$work/tokens.toml") cluster_port=3 streams=${STREAMS:-10000}
    for id in 1 2 3; do launch "relay-$id" bin/soak relay "$(cluster_address "$id")" "$(address "$id" 2)" 1ms; done
    mapfile -t tls < <(certificate node /CN=node)
    start_nodes 3 "${tokens[@]}" "${tls[@]}"
    mapfile -t tls < <(certificate edge /OU=ursula-edge/CN=edge)
    with_s3 soak edge 4 "${tokens[@]}" "${tls[@]}"
    export URSULA_TOKEN
    # The trials have no readers and no background work, so they must leave more than a third idle.
    for rate in ${BENCH_RATE:-2000 1400 1000 700 500 350 250}; do
        trial --url "$(url 4)" --payload 1KiB --content-type application/json --rate "$rate" --duration 2s
        idle=$(figure trial 'idle CPU')
        row "idle CPU at $rate appends/s" "$idle"
        if ((${idle%%[. ]*} >= 38)); then break; fi
    done
    # At this rate, p99.9 of deliveries needs a longer first window.
    soak soak-deployed 10m "$(target ursula 4),$(joined process 1 2 3)" -admin "$(joined admin 1 2 3)" \
        -first "${BENCH_DURATION:-20s}" -rate "$rate" -streams "$streams" -connections 500 -followers $((streams / 10))
    plot soak-deployed
}
