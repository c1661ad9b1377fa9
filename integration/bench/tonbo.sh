# shellcheck shell=bash
# The part that compares three nodes with three of tonbo-io/ursula, the Rust server of the same
# name. Only one cluster runs at a time, with new data and a new S3 server in each turn.
source integration/bench/helpers.sh

bucket_url() { echo "http://$(address "$1")/bench"; }
tonbo_peer() { echo "{node_id = $1, url = \"http://$(address "$1")\"}"; }

# tonbo_config N VARIANT prints a node's settings. $tonbo_cores is CORE_COUNT:CPU_AFFINITY.
tonbo_config() {
    if [[ $2 == tonbo-synced ]]; then echo 'raft.wal.fsync = "always"'; fi
    cat <<END
server.listen = "$(address "$1")"
server.admin_listen = "$(address "$1" 1)"
server.cluster_id = "bench"
runtime.core_count = ${tonbo_cores%:*}
runtime.cpu_affinity = ${tonbo_cores#*:}
raft.node_id = $1
raft.group_count = $groups
raft.peers = [$(joined tonbo_peer 1 2 3)]
raft.wal.path = "$work/$1"
# Busy cores must not look like a broken link, for which a node would give up its leaderships.
governance.cluster_probe.timeout = "5s"
[storage.cold]
backend = "s3"
root = "$2"
s3.bucket = "bench"
s3.region = "$AWS_REGION"
s3.endpoint = "http://$(address 0)"
s3.server_side_encryption = "none"
s3.access_key_id = "$AWS_ACCESS_KEY_ID"
s3.secret_access_key = "$AWS_SECRET_ACCESS_KEY"
END
}

# tonbo_balanced reports whether all groups have leaders, and each node has its share of them.
# The metadata group, which has no raft_group_id, does not count.
tonbo_balanced() {
    curl -sf "http://$(address 1)/__ursula/metrics" | grep -o '"raft_group_id"[^{}]*"current_leader":[1-3]' |
        awk -F : -v groups="$groups" '++led[$NF] <= int((groups + 2) / 3) { n++ } END { exit n != groups }'
}

# tonbo_cluster VARIANT starts nodes that inherit no proxy, telemetry endpoint or AWS profile.
tonbo_cluster() {
    local id programs=(integration/bench/servers/ursula-*/bin/ursula)
    ((${#programs[@]} == 1)) || die "integration/bench/servers needs exactly one ursula-VERSION: make bench PARTS=tonbo builds it"
    for id in 1 2 3; do
        require_free "$id"
        tonbo_config "$id" "$1" >"$work/$id.toml"
        launch "$id" env -i HOME="$work" AWS_EC2_METADATA_DISABLED=true RUST_LOG=warn "${programs[0]}" server --config "$work/$id.toml"
    done
    for id in 1 2 3; do await "$id" curl -sf "http://$(address "$id")/__ursula/ready"; done
    await 1 tonbo_balanced
}

# tonbo_turn VARIANT ROUND FIGURE... starts a cluster, measures it, and removes it.
tonbo_turn() {
    local figure warmup duration flags=(-round "$2")
    # The S3 server's files are in memory. It keeps its priority, or a full load would stop flushes.
    local -x VGW_KEEP_ALIVE=true # as S3 does
    mkdir "$tmpfs/0"
    ln -s "$tmpfs/0" "$work/0"
    if [[ $1 == ursula ]]; then
        with_s3 "$1" cluster '1 2 3' --groups "$groups"
    else
        with_s3 "$1" true
        tonbo_cluster "$1"
        flags+=(-leaders)
    fi
    await 1 curl -sf -X PUT "$(bucket_url 1)"
    flags+=("--target=$1=$(joined bucket_url 1 2 3),$(joined process 1 2 3)")
    for figure in "${@:3}"; do
        case $figure in
        idle | rate-*) warmup=500ms duration=2s ;;
        append-1 | replay | bootstrap) warmup=200ms duration=1s ;;
        16KiB) warmup=300ms duration=5s ;; # several flushes
        *) warmup=300ms duration=1500ms ;;
        esac
        run_tokens "$1" measure "${flags[@]}" "$figure"
    done
    tail -n 100 "$work"/[1-3].log >>"$results/$1-nodes.log"
    reset
    sync -f "$work" # the next turn must not wait for this one's writes and deletions
}

trial_rate() { awk '/"throughput"/ { getline; rate = $2 } END { print int(rate) }' "$results/$1.tonbo-synced-1.json"; }

# choose_tonbo_cores sets $tonbo_cores to the setting with the highest product of two rates.
choose_tonbo_cores() {
    local results=$results/trial best most=0 writes reads
    rm -rf "$results"
    mkdir "$results"
    for tonbo_cores in {1,"$(nproc)"}:{false,true}; do
        tonbo_turn tonbo-synced 1 replay append-50
        writes=$(trial_rate append-50) reads=$(trial_rate replay)
        row "trial of core_count:cpu_affinity = $tonbo_cores" "$writes appends/s, $reads replays/s"
        if ((writes * reads > most)); then best=$tonbo_cores most=$((writes * reads)); fi
    done
    tonbo_cores=${best:?every trial failed}
}

# The light loads come first, so that no flush of earlier data disturbs them.
part_tonbo() {
    rounds=5 groups=${BENCH_GROUPS:-$((($(nproc) + 2) / 3 * 3))} tonbo_cores=${BENCH_TONBO_CORES:-}
    local round turn variant selected variants=(ursula tonbo-synced tonbo-unsynced)
    read -ra selected <<<"${BENCH_FIGURES:-idle append-1 rate-400 fanout-500 replay bootstrap append-50 append-500 16KiB}"
    [[ $tonbo_cores ]] || choose_tonbo_cores
    [[ $tonbo_cores =~ ^[0-9]+:(true|false)$ ]] || die "BENCH_TONBO_CORES is CORE_COUNT:CPU_AFFINITY, such as 1:false"
    echo "$groups groups; the Rust server has core_count:cpu_affinity = $tonbo_cores"
    for round in $(each_round); do
        for turn in 0 1 2; do
            variant=${variants[(round + turn) % 3]}
            echo "round $round, at $SECONDS s: $variant"
            tonbo_turn "$variant" "$round" "${selected[@]}"
        done
    done
    bin/tokens ratios "$results" "$(joined echo "${variants[@]}")" "${selected[@]}"
}
