# shellcheck shell=bash
# Each function part_NAME is one benchmark. It runs in a subshell, and its servers are stopped afterwards.
# infra/bench/goals finds the results by the names of their reports and targets.
source integration/bench/helpers.sh
source integration/bench/floor.sh
source integration/bench/forks.sh
source integration/bench/soak.sh
source integration/bench/tokens.sh
source integration/bench/tonbo.sh
source integration/bench/year.sh

realistic=(--producer --content-type application/json)

# appends REPORT TARGET... compares 500 and 50 writers.
appends() { for writers in 500 50; do compare "$1-$writers" "${@:2}" append --streams "$writers"; done; }

part_electric() {
    standalone 1
    peers=("$(target ursula 1)")
    electric 2
    appends electric "${peers[@]}"
    compare electric-1 "${peers[@]}" append --streams 1
    compare electric-catchup "${peers[@]}" catchup
    # Shorter turns either meet a burst of background work or miss it.
    warmup=1s duration=5s compare electric-16KiB "${peers[@]}" append --streams 50 --payload 16KiB
}

# against_jetstream REPORT STREAMS FLAGS...
against_jetstream() {
    jetstream synced always "$2" 4 5 6
    jetstream unsynced 2m "$2" 7 8 9 # its default
    cluster '1 2 3' "${@:3}"
    appends "$1" "$(target ursula 1 2 3)" "${peers[@]}"
}
part_jetstream() { against_jetstream jetstream 3; }
part_one_group() { against_jetstream one-group 1 --groups 1; }

part_groups() {
    standalone 1
    standalone 2 --groups 256
    appends groups "$(target default 1)" "$(target ursula 2)"
}

# A cluster that takes a million streams a day has split into 48 groups after a year.
part_split_groups() {
    warmup=500ms duration=2s
    cluster '1 2 3' --groups 3
    cluster '4 5 6' --groups 48
    local load=("$(target 3-groups 1 2 3)" "$(target 48-groups 4 5 6)" append "${realistic[@]}")
    show steady-3000 "${load[@]}" --streams 500 --rate 3000
    show append-50 "${load[@]}" --streams 50
    show append-500 "${load[@]}" --streams 500
}

# The two nodes get different loads, so the turns are taken here.
part_production() {
    token=$("$binary" token new --file "$work/tokens.toml" --subject bench 2>/dev/null)
    standalone 1
    standalone 2 --auth tokens --auth-tokens "$work/tokens.toml"
    for writers in 500 50; do
        for round in $(each_round); do
            for id in $((1 + round % 2)) $((2 - round % 2)); do
                load=("$(target plain 1)" append)
                if ((id == 2)); then load=("$(target ursula 2)" append --token "$token" "${realistic[@]}"); fi
                once "production-$writers.$id-$round" "${load[@]}" --streams "$writers"
            done
        done
    done
}

part_idle_groups() {
    cluster '1 2 3' --groups 1024
    cp "$work/ready.json" "$results/ready-1024.json"
    warmup=15s duration=10s once idle-1024 "$(target ursula 1 2 3)" idle --subscribers 0
}

# failover REPORT KILLS FLAGS...
failover() {
    cluster '1 2 3' "${@:3}"
    measure "$1" failover --name ursula --url "$(joined url 1 2 3)" --admin "$(joined admin 1 2 3)" \
        --kills "${BENCH_ROUNDS:-$2}" --warmup "${BENCH_WARMUP:-$warmup}" --settle 6s \
        --kill "f() { kill -9 \$(cat '$work'/\$1.pid); }; f" --restart "f() { bash '$work'/\$1.sh; }; f"
}
part_failover() {
    warmup=2s failover failover 20
    reset
    warmup=15s failover failover-1024 7 --groups 1024 # groups without a writer become idle meanwhile
}

part_profile() {
    cluster '1 2 3' --pprof
    for writers in 500 50; do
        capture profile "$writers" 1 2 3
        pprof "$writers"
        pprof "$writers" -show 'ursula/|hashicorp/' # charges the runtime and system calls to their callers
    done
}

part_profile_16KiB() {
    with_s3 profile cluster '1 2 3' --pprof
    payload=16KiB capture profile 50 1 2 3
    pprof 50
}

# Each wait is charged to the function that held the lock. The second table leaves out the runtime's own locks,
# which dominate with more threads than cores.
part_mutex() {
    GOMAXPROCS=16 standalone 1 --pprof
    capture mutex 500 1
    pprof 500 -hide '^(internal/)?sync\.|^runtime\.unlock'
    pprof 500 -hide '^(internal/)?sync\.' -focus 'sync\.\(\*(RW)?Mutex\)'
}

# The readers come first, because a process that has run a load reuses its memory.
part_sizing() {
    rounds=3 warmup=1s duration=3s
    cluster '1 2 3'
    nodes=$(target ursula 1 2 3)
    once readers "$nodes" fanout --subscribers 10000 --rate 2
    compare append "$nodes" append --streams 500 "${realistic[@]}"
    row "CPU per append, three nodes together" "$(figure append 'server CPU')"
    row "CPU per SSE delivery" "$(figure readers 'server CPU')"
    row "memory per SSE reader" "$(figure readers 'server RSS per subscriber')"
    traffic() { echo $(($(metric peer_sent_bytes_total 1 2 3) + $(metric peer_received_bytes_total 1 2 3))); }
    bytes=$(traffic) requests=$(metric http_request_duration_seconds_count 1 2 3)
    duration=10s once steady "$nodes" append --streams 500 --rate 3000 "${realistic[@]}"
    row "CPU per append at 3,000 appends/s" "$(figure steady 'server CPU')"
    row "bytes between nodes per append at that rate" $((($(traffic) - bytes) / ($(metric http_request_duration_seconds_count 1 2 3) - requests)))
}

start_old() { binary=${OLD:?the path of the other build} BENCH_FLAGS='' "$start" "${old[*]}"; }
start_new() { "$start" "${new[*]}"; }

# readers_in_turns LOAD gives each turn new servers, because a process that has had readers reuses their memory.
readers_in_turns() {
    local round build ids
    if [[ $1 == gzip-* ]]; then local -x URSULA_COMPRESS_SSE=true; fi # earlier builds would refuse a flag
    for round in $(rounds=5 each_round); do
        for build in $(in_turn "$round" old new); do
            reset
            "start_$build"
            if [[ $build == old ]]; then ids=("${old[@]}"); else ids=("${new[@]}"); fi
            warmup=1s duration=4s run_tokens "$1" measure "$(target "$build" "${ids[@]}")" -round "$round" "$1"
        done
    done
    reset
    bin/tokens compare "$results" "$1" old
}

part_turns() {
    rounds=12 start=cluster old=(1 2 3) new=(4 5 6)
    if [[ ${BENCH_NODES:-3} == 1 ]]; then start=standalone old=(1) new=(4); fi
    for name in ${BENCH_LOADS:-append-1 append-100 append-500 head-100 head-500 fanout-1000}; do
        case $name in
        readers-* | gzip-readers-*)
            readers_in_turns "$name"
            continue
            ;;
        append-*) load=(append --producer --streams) ;;
        steady-*) load=(append --producer --streams 500 --rate) ;;
        head-*) load=(head --streams) ;;
        fanout-*) load=(fanout --subscribers) ;;
        *) die "$name is not append-N, steady-N, head-N, fanout-N, readers-N or gzip-readers-N" ;;
        esac
        if [[ ! -e $work/1.pid ]]; then
            start_old
            start_new
        fi
        show "$name" "$(target old "${old[@]}")" "$(target new "${new[@]}")" "${load[@]}" "${name##*-}"
    done
}

part_reference() {
    rounds=3 warmup=1s duration=5s
    standalone 1
    peers=("$(target ursula 1)")
    electric 2
    launch memory node integration/bench/servers/server.js
    launch file node integration/bench/servers/server.js "$work/file"
    for kind in memory file; do
        await "$kind" grep -s '^listening' "$work/$kind.log"
        peers+=("--target=reference-$kind=$(sed -n 's/^listening //p' "$work/$kind.log")/v1/stream,$(process "$kind")")
    done
    for writers in 500 50 1; do show "append-$writers" "${peers[@]}" --bare append --streams "$writers"; done
    for name in fanout idle catchup wake; do show "$name" "${peers[@]}" "$name"; done
    rm -f "$work/.failed" # errors are a result here: the reference server on files fails under load
}

go_benchmark() { URSULA_TEST_BINARY=$binary go test "./$1" -run '^$' -bench "$2" -benchtime "${3:-1x}" -timeout 0; }
part_hostile() { go_benchmark integration/hostile GoodClients; }
part_awareness() { go_benchmark integration/cluster CursorMoves; }
part_catch_up() { go_benchmark integration/cluster 'CatchUp$' 3x; }
part_sick() { go_benchmark integration/cluster SickNode; }
part_follow() { go_benchmark integration/lifecycle Follow; }

part_replay() {
    local name all='chat large trips bootstrap sdk'
    REPLAY_REPORTS=$(realpath "$results")
    export REPLAY_REPORTS TMPDIR=$work BENCH_FUNCTION=${BENCH_FUNCTION:-$PWD/bin/ursula-lambda} BENCH_SDK=${BENCH_SDK:-$PWD/edge/sdk}
    for name in ${BENCH_FIGURES:-$all}; do
        [[ " $all " == *" $name "* ]] || die "$name is not one of: $all"
        go_benchmark integration/replay "(?i)^Benchmark$name\$" | grep -vE '^(goos|goarch|pkg|cpu|PASS|Benchmark)' || touch "$work/.failed"
    done
}

part_documents() {
    standalone 1
    node --expose-gc edge/sdk/bench/documents.js "http://$(address 1)"
}

part_cluster() {
    duration=1500ms
    cluster '1 2 3'
    standalone 7
    peers=("$(target single 7)" "$(target cluster 1 2 3)")
    for writers in 500 100; do compare "append-$writers" "${peers[@]}" append --streams "$writers" --producer; done
    for round in $(rounds=3 each_round); do
        measure "datasync.$round" datasync --dir "$work" --warmup 0s --duration "${BENCH_DURATION:-2s}"
        warmup=1s duration=3s once "append-1.$round" "${peers[1]}" append --streams 1 --producer
    done
    compare fanout-1000 "${peers[@]}" fanout
    # Three standalone nodes share the cores as a cluster does, but need no quorum for a read.
    for id in 4 5 6; do standalone "$id"; done
    for clients in 100 500; do compare "head-$clients" "${peers[@]}" "$(target apart 4 5 6)" head --streams "$clients"; done
}

ctl() { "$binary" ctl cluster "$@" --admin "$(admin 4)" --secret-file "$work/4/admin-secret"; }

# replicas prints the group and the node of each replica.
replicas() { ctl status --groups | awk '/^GROUP/ { groups = 1; next } !NF { groups = 0 } groups { n = split($3, on, ","); for (i = 1; i <= n; i++) print $1, on[i] }' | sort; }

# add_node N FLAGS... returns when no replica has moved for two seconds. The node has small journal segments,
# because the other nodes share its disk and would wait while it zeroes 64 MiB.
add_node() {
    local began=$SECONDS before now last=''
    before=$(replicas)
    ctl add "$(peer "$1")" --no-wait
    member "$@" --peers "$(joined peer 4 "$1")" --segment-bytes 2MiB
    until now=$(replicas) && [[ $now == "$last" ]] && grep -q " $1\$" <<<"$now" && ctl status | grep -qx healthy; do
        last=$now
        sleep 2
    done
    row "replicas on the new node after $((SECONDS - began)) s" "$(grep -c " $1\$" <<<"$now") of $(wc -l <<<"$now")"
    row "replicas moved" "$(comm -13 <(echo "$before") <(echo "$now") | wc -l)"
}

journal_bytes() { echo $(($(metric journal_sync_size_bytes_sum "$@") / $# / $(metric http_request_duration_seconds_count "$@"))); }

# With 45 groups, each of nine nodes has 15, and none has to split for a tenth node.
part_growth() {
    rounds=5 warmup=500ms duration=2s count=${NODES:-9} groups=${BENCH_GROUPS:-45}
    mapfile -t ids < <(seq 4 $((3 + count)))
    with_s3 few cluster '1 2 3' --groups "$groups"
    with_s3 many cluster "${ids[*]}" --groups "$groups"
    few=$(target few 1 2 3) many=$(target many "${ids[@]}")
    compare append-500 "$few" "$many" append --streams 500 --producer
    for round in $(each_round); do
        once "alike.few-$round" "$few" append --streams 500 --producer
        once "alike.many-$round" "$many" append --streams $((500 * count / 3)) --producer
    done
    row "journal bytes per node and append, 3 nodes" "$(journal_bytes 1 2 3)"
    row "the same, $count nodes" "$(journal_bytes "${ids[@]}")" $(($(journal_bytes 1 2 3) * 3 * 11 / 10 / count))
    for id in 1 2 3; do stop "$id"; done
    warmup=1s duration=12s load=(append --streams 500 --producer --pause 500ms)
    once joining.before "$(target before "${ids[@]}")" "${load[@]}"
    with_s3 many add_node $((4 + count)) --groups "$groups" &
    once joining "$many" "${load[@]}"
    wait $!
}

part_idle_streams() {
    total=${STREAMS:-10000000} rounds=5
    standalone 1 --hot-bytes 64MiB --max-streams $((2 * total))
    for added in $((total / 10)) $((total - total / 10)); do
        measure "many-$added" many --url "$(url 1)" --streams "$added" --payload 200 --connections 200 --revisit 5000
        echo "$(metric streams 1) streams of 200 B"
        for name in throughput {idle,active}\ p{50,99}; do row "$name" "$(figure "many-$added" "$name")"; done
        row "RSS after the load, MB" "$(megabytes 1 VmRSS)"
        row "peak RSS since the start, MB" "$(megabytes 1 VmHWM)"
        row "index, MB" $(($(metric index_bytes 1) / 1000000))
        row "start after kill -9, median, s" "$(for _ in $(each_round); do restart 1; done | median)"
        row "RSS after that start, MB" "$(megabytes 1 VmRSS)"
    done
}

# puts counts PUTs without the heartbeat, which is one every 10 s. Only differences are meaningful.
puts() { echo $(($(metric store_puts_total 1) - SECONDS / 10)); }

part_cold_requests() {
    with_s3 cold standalone 1 --groups 16
    sleep 5
    before=$(puts)
    measure requests append --url "$(url 1)" --streams 10000 --connections 500 --warmup 0s --duration 60s
    rate=$(figure requests throughput)
    sleep 310
    row "PUTs for a million appends to 10,000 streams" $((($(puts) - before) * 1000000 / (${rate%%[. ]*} * 60))) 80
    sleep 310
    before=$(metric store_puts_total 1)
    sleep 300
    row "PUTs in ten idle minutes" $((2 * ($(metric store_puts_total 1) - before))) 65
}

# Five minutes stand for an hour, with checkpoints twelve times as often as by default.
part_cold_hourly() {
    with_s3 cold standalone 1 --groups 16 --cold-interval 25s
    launch load "$generator" bench append --url "$(url 1)" --streams 1000000 --connections 100 --payload 100 --warmup 0s --duration 300s
    while (($(metric streams 1) < 1000000)); do
        alive load || die "$(tail -n 1 "$work/load.log")"
        sleep 1
    done
    before=$(puts)
    sleep 300
    row "PUTs per hour for a million streams in 16 groups" $(($(puts) - before)) 600
}

part_cold_cpu() {
    standalone 1
    with_s3 cold standalone 2 --cold-interval 10s
    rounds=9 duration=3s show cpu "$(target disk 1)" "$(target s3 2)" append --streams 500 --producer
    echo 'goal: server CPU at most 1.15 times that without S3'
}

# fill LEADER STREAM writes 64 MiB, and waits until they are in the object store.
fill() {
    "$binary" stream create "$(url "$1")/$2" >/dev/null
    for _ in {1..16}; do head -c 4M /dev/urandom | "$binary" stream append "$(url "$1")/$2" >/dev/null; done
    flushed "$1"
}

# first_read N STREAM compares a read through a server that has just started with the AWS SDK alone.
first_read() {
    seconds=$(for _ in $(rounds=9 each_round); do
        restart "$1" >/dev/null
        curl -sSf -o /dev/null -w '%{time_total}\n' "$(url "$1")/$2"
    done | median)
    row "first read of 64 MiB, s" "$seconds" "1.25 times Ranges"
    reset
    go_benchmark infra/aws/s3 CatchUp/Ranges 20x | grep Ranges
}

part_cold_catchup() {
    with_s3 cold standalone 1 --cold-interval 1s --hot-bytes 32MiB --cold-cache 0
    fill 1 old
    fill 1 new # evicts the first from memory
    first_read 1 old
}

part_cold_streams() {
    with_s3 cold standalone 1 --cold-interval 30s
    measure many many --url "$(url 1)" --streams "${STREAMS:-1000000}" --payload 100
    flushed 1
    row "start with $(metric streams 1) cold streams, s" "$(restart 1)" 20
    row "RSS after that start, MB" "$(megabytes 1 VmRSS)" 700
}

part_cold_large() {
    GOMEMLIMIT=900MiB with_s3 cold standalone 1 --hot-bytes 128MiB
    once large "$(target ursula 1)" catchup --size "${BENCH_GIB:-10}GiB"
    row "peak RSS for a stream of ${BENCH_GIB:-10} GiB, MB" "$(megabytes 1 VmHWM)" 1000
}

# Each round has new processes, so that only the readers add to their memory.
part_edge_fanout() {
    for round in $(rounds=3 each_round); do
        cluster '1 2 3'
        for id in 4 5; do edge "$id" --sse-rotate 5m; done
        peers=("$(target edges 4 5)")
        electric 6
        warmup=3s duration=15s once "fanout-10000.$round" "${peers[@]}" fanout --subscribers 10000 --rate 2
        reset
    done
}

leader() { curl -sSf "$(admin 1)/v1/cluster" | sed -n 's/.*"leader": *"\([0-9]*\)".*/\1/p' | head -n 1; }

# edge_and_leader sets $peers to an edge and the leader of the only group. The CPU of all nodes counts for both.
edge_and_leader() {
    cluster '1 2 3' --groups 1
    edge 4
    peers=("--target=leader=$(url "$(leader)"),$(joined process 1 2 3)" "$(target edge 4),$(joined process 1 2 3)")
}

part_edge_polls() {
    edge_and_leader
    calls=$(metric edge_query_calls_total 4) requests=$(metric http_request_duration_seconds_count 4)
    rounds=5 warmup=1s duration=4s compare polls-500 "${peers[@]}" polls --clients 500
    row "calls to nodes per append and 500 identical long-polls" \
        "$(calculate "501 * ($(metric edge_query_calls_total 4) - $calls) / ($(metric http_request_duration_seconds_count 4) - $requests)")" 1
}

part_edge_append() {
    edge_and_leader
    rounds=9 duration=2s compare append-500 "${peers[@]}" append --streams 500 --producer
    rounds=5 warmup=500ms duration=3s compare append-paced "${peers[@]}" append --streams 500 --producer --pause 250ms
}

part_edge_catchup() {
    with_s3 edge cluster '1 2 3' --groups 1 --cold-interval 1s --flush-at 0.00000001 --evict-at 0.00000002
    with_s3 edge edge 4
    warmup=5s duration=10s once catchup-warm "$(target edge 4)" catchup
    fill "$(leader)" cold
    first_read 4 cold
}

part_edge_lambda() { URSULA_TEST_BINARY=$binary go test -count=1 -v ./integration/lambda | grep -o 'the function.*'; }
