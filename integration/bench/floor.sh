# shellcheck shell=bash
# The part that compares latencies with their physical floor, in round trips (R) and syncs (S).
source integration/bench/helpers.sh

floor_simulated() {
    echo "in virtual time:"
    local status=0
    go test -vet=off -tags invariants -count=1 -v -run '^TestFloor' ./integration/sim >"$results/simulated.log" 2>&1 || status=$?
    sed -n 's/^.*: figure: /  /p' "$results/simulated.log" | grep . || status=1
    if ((status != 0)); then echo "the tests failed, see $results/simulated.log" | tee "$work/.failed"; fi
}

floor_writer() {
    echo "one writer, 80 ms from a node, with 40 tokens a second; delays in round trips, of which 0.5 is the floor:"
    standalone 1
    relay 1 0 80ms
    node edge/sdk/bench/distant.js "http://$(address 1)" "http://$(address 1 3)" 80 40
}

# relay N PORT ROUND_TRIP makes one of a server's ports reachable at its port 3, with a delay.
relay() {
    launch "relay-$1" bin/soak relay "$(address "$1" 3)" "$(address "$1" "$2")" "$3"
    await "relay-$1" bash -c "exec 2>/dev/null; : </dev/tcp/127.0.0.1/$(port "$1" 3)"
}

# etcd N... starts a cluster of etcd, and adds it to $peers. Its timers are longer than by default, as the delays are.
# Otherwise the periodic syncs of its database would take a large share of the time.
etcd() {
    local id members='' urls=''
    for id; do members+="$id=http://$(cluster_address "$id")," urls+="http://$(address "$id"),"; done
    for id; do
        launch "$id" bin/kubernetes/bin/etcd --name "$id" --data-dir "$work/$id" --initial-cluster "${members%,}" \
            --listen-client-urls "http://$(address "$id")" --advertise-client-urls "http://$(address "$id")" \
            --listen-peer-urls "http://$(address "$id" 2)" --initial-advertise-peer-urls "http://$(cluster_address "$id")" \
            --heartbeat-interval 500 --election-timeout 5000 --backend-batch-interval 10s
    done
    for id; do await "$id" curl -sf "http://$(address "$id")/health"; done
    peers+=("--target=etcd=$urls$(joined process "$@")")
}

# The delays are 100 times those of R = S = 1 ms, and the rate is a hundredth of 2,000 a second, so CPU time hardly counts.
# That also lets the clusters run at the same time. Their files are in memory, so that the real disk adds nothing.
floor_peers() {
    local trip=${BENCH_TRIP:-100ms} sync=${BENCH_SYNC:-100ms} rate=${BENCH_RATE:-20} cluster_port=3 id spec name flags
    echo "appends at the leader with R = $trip and S = $sync, idle and at $rate a second, in multiples of R + S:"
    for id in {1..12}; do
        mkdir "$tmpfs/$id"
        ln -s "$tmpfs/$id" "$work/$id"
        relay "$id" 2 "$trip"
    done
    slow_syncs=$sync cluster '1 2 3' --groups 1 --segment-bytes 8MiB
    peers=("$(target ursula 1 2 3)")
    slow_syncs=$sync jetstream jetstream-synced always 1 4 5 6
    slow_syncs=$sync jetstream jetstream-unsynced 2m 1 7 8 9
    slow_syncs=$sync etcd 10 11 12
    local reports=()
    for spec in "${peers[@]}"; do
        name=$(cut -d = -f 2 <<<"$spec") flags=(-trip "$trip" -sync "$sync" -rate "$rate")
        case $name in etcd) flags+=(-etcd) ;; *-unsynced) flags+=(-unsynced) ;; esac
        reports+=("$results/$name.txt")
        {
            bin/floor "$spec" "${flags[@]}" -warmup "${BENCH_WARMUP:-2s}" -duration "${BENCH_DURATION:-60s}" -json "$results/$name.json" ||
                echo "$name failed" | tee "$work/.failed"
        } >"$results/$name.txt" 2>&1 &
    done
    wait
    printf '  %-20s %11s %11s %11s %11s %11s\n' '' 'idle p50' 'idle p99' 'loaded p50' 'loaded p99' 'appends/s'
    cat "${reports[@]}"
    # bin/floor checks the times of whole appends, in which a quorum could hide one server's fast disk.
    for id in {1..6} {10..12}; do grep -q DELAYED "$tmpfs/$id.syncs" || die "the syncs of server $id were not delayed"; done
}

part_floor() {
    local name all='simulated writer peers'
    for name in ${BENCH_FIGURES:-$all}; do
        [[ " $all " == *" $name "* ]] || die "$name is not one of: $all"
        "floor_$name"
        reset
    done
}
