# shellcheck shell=bash
# The parts that load a group with many finished streams. The functions work on the cluster that `use` has chosen.
source integration/bench/helpers.sh

# use NAME chooses the cluster "fewer" or "more". Each has a fourth number for a node that joins.
use() { name=$1 && if [[ $name == fewer ]]; then ids=(1 2 3); else ids=(5 6 7); fi; }

operate() { "$binary" ctl "$@" --admin "$(admin "${ids[0]}")" --secret-file "$work/${ids[0]}/admin-secret" 2>>"$results/ctl.log"; }
change() { operate "$@" >/dev/null || die "$*: $(tail -n 1 "$results/ctl.log")"; }
status() { curl -sSf "$(admin "${ids[0]}")/v1/cluster"; }
leading() { status | grep -o '"leader": *"[0-9]*"' | head -n 1 | tr -dc 0-9; }
healthy() { operate cluster status | grep -x healthy && ! status | grep '"joining"'; }
year() { bin/year "$1" "$(target "$name" "${ids[@]}")" "${@:2}"; }
since() { calculate "$EPOCHREALTIME - $1"; }
cpu_seconds() { for id in "${ids[@]}"; do cat "/proc/$(pid "$id")/stat"; done | awk '{ sum += $14 + $15 } END { print sum / 100 }'; }

# eventually COMMAND... is await with longer pauses, so that asking takes little CPU time from the nodes.
eventually() { await "${ids[0]}" or_pause "$@"; }
or_pause() { "$@" || ! sleep 0.2; }

# record RUN VALUE UNIT [ROUND] prints a figure, and saves it as a report.
record() {
    row "$name: $1, $3" "$2"
    printf '{"results": [{"target": "%s", "figures": [{"name": "value", "value": %s, "unit": "%s"}]}]}\n' "$name" "$2" "$3" >"$results/$1.$name${4:-}.json"
}

# start_member N [PEER] starts a node of the cluster. Its journal segments are small, because all nodes share one disk.
start_member() {
    ln -sf "$(realpath "$results")/$1.log" "$work/$1.log" # to outlast the run
    with_s3 "$name" member "$1" --peers "$(joined peer "${@:2}" "$1")" --segment-bytes 16MiB --pprof
}

# from_store COMMAND... turns the --cold that with_s3 adds into --from.
from_store() { "${@/#--cold/--from}"; }

subscribe() {
    curl -sf -X PUT "$(url "${ids[0]}")/__ds/subscriptions/workers" -H 'Content-Type: application/json' \
        -d '{"type": "pull-wake", "pattern": "runs/*", "wake_stream": "wakes"}'
}

# age STREAMS starts three nodes with that many finished streams, a subscription to them, and a backup.
age() {
    local first=${ids[0]} began=$EPOCHREALTIME id
    with_s3 "$name" true
    bin/age "http://$(address 0)" bench "$name" "$1" >"$work/$name.aged"
    row "$name: writing $1 streams to the store, s" "$(since "$began")"
    began=$EPOCHREALTIME
    with_s3 "$name" from_store "$binary" ctl restore --data "$work/$first" --node-id "$first" --yes >/dev/null
    start_member "$first"
    ready "$first"
    record restore "$(since "$began")" s
    bin/year verify "$(target "$name" "$first")" <"$work/$name.aged"
    for id in "${ids[@]:1}"; do
        start_member "$id" "$first"
        change cluster add "$(peer "$id")" --timeout "${patience}s"
    done
    began=$EPOCHREALTIME
    curl -sSf -X PUT "$(url "$first")/wakes" -H 'Content-Type: application/json'
    eventually subscribe
    row "$name: creating the subscription, s" "$(since "$began")"
    change backup create aged --timeout "${patience}s"
    eventually healthy
    row "$name: bytes of the index for each stream" $(($(metric index_bytes "$first") / $(metric streams "$first")))
    verify aged
}

# verify KIND... reads the sample of the aged streams, or all live ones.
verify() { for kind; do year verify <"$work/$name.$kind"; done; }

# turn RUN ROUND FLAGS... is a short load.
turn() { year load -duration "${BENCH_DURATION:-$duration}" -json "$results/$1.$name$2.json" "${@:3}" >>"$work/$name.live"; }

# in_turns RUN FLAGS... gives each cluster a turn in each round.
in_turns() {
    local round cluster
    for round in $(each_round); do
        for cluster in $(in_turn "$round" fewer more); do
            use "$cluster"
            turn "$1" "$round" "${@:2}"
        done
    done
}

# settle waits until the nodes take under a tenth of a core, or for five minutes. A new cluster merges its index and reads its backup.
settle() {
    local began=$SECONDS cpu
    while ((SECONDS - began < 300)); do
        cpu=$(cpu_seconds)
        sleep 5
        if [[ $(calculate "($(cpu_seconds) - $cpu) * 2") == 0.* ]]; then break; fi
    done
    row "$name: waiting for background work, s" $((SECONDS - began))
}

steady=(-writers 50 -pause 50ms -appends 20)

# under_load RUN COMMAND... runs the command during 1,000 appends and 50 creates a second.
under_load() {
    bin/year load "$(target "$name" "${ids[@]}")" "${steady[@]}" -json "$results/$1.$name.json" >"$work/$name.$1" &
    local load=$!
    sleep 1
    "${@:2}"
    kill "$load"
    wait "$load"
    cat "$work/$name.$1" >>"$work/$name.live"
    row "$name: $1, longest append, ms" "$(grep -A 1 '"latency max"' "$results/$1.$name.json" | sed -n 's/.*"value": \([0-9]*\).*/\1/p')"
    verify aged
}

# heap N prints the bytes of a node's live heap, without recent bytes of streams, cached entries and cached objects.
heap() {
    curl -sSf -o "$results/heap.$1.pprof" "$(admin "$1")/debug/pprof/heap?gc=1"
    curl -sSf "$(admin "$1")/metrics" | awk '$1 == "go_memstats_heap_alloc_bytes" { sum += $2 }
        $1 ~ /^ursula_(hot|state_memory|lists_memory|cold_cache_memory)_bytes$/ { sum -= $2 } END { printf "%.0f\n", sum }'
}

# take_over ROUND moves the leader, and with it the subscription. The CPU time includes work that a job does not wait for.
take_over() {
    local next began cpu
    next=$(printf '%s\n' "${ids[@]}" | grep -vx "$(leading)" | head -n 1) cpu=$(cpu_seconds) began=$EPOCHREALTIME
    change cluster transfer 0 "$next"
    year job
    record takeover "$(since "$began")" s "$1"
    sleep 1
    record takeover-cpu "$(calculate "$(cpu_seconds) - $cpu")" s "$1"
}

# replace gives the last node an empty disk.
replace() {
    local id=${ids[2]} began
    if [[ $(leading) == "$id" ]]; then change cluster transfer 0 "${ids[0]}"; fi
    stop "$id"
    rm -r "${work:?}/$id"
    began=$EPOCHREALTIME
    change cluster replace "$(peer "$id")" --no-wait --yes
    bash "$work/$id.sh"
    ready "$id"
    eventually healthy
    record replacement "$(since "$began")" s
}

# has_groups N reports whether the split that makes so many groups has ended.
has_groups() {
    local now
    now=$(status) && (($(grep -o '"settled"' <<<"$now" | wc -l) >= $1)) && ! grep -E "\"into\": *$(($1 - 1))\b" <<<"$now"
}

# split adds a fourth node. Group 0 then gives all its streams to a new group, which is the first to be halved.
split() {
    local id=$((ids[2] + 1)) began=$EPOCHREALTIME
    start_member "$id" "${ids[0]}"
    change cluster add "$(peer "$id")" --timeout "${patience}s"
    eventually has_groups 3
    row "$name: a fourth node and two splits, s" "$(since "$began")"
}

# finish verifies every acknowledged write, and stops the cluster.
finish() {
    local id
    verify aged live
    row "$name: live streams verified" "$(wc -l <"$work/$name.live")"
    for id in "${ids[@]}" $((ids[2] + 1)); do
        if [[ -e $work/$id.pid ]]; then stop "$id"; fi
    done
}

part_year() {
    local streams=${STREAMS:-3000000} patience=1800 round cluster
    use fewer
    age $((streams / 10))
    use more
    age "$streams"
    settle
    # The lightest load comes first, because a heavy one leaves background work that both clusters would feel.
    duration=5s in_turns steady "${steady[@]}"
    duration=2s in_turns appends
    duration=500ms in_turns creates -appends 0 # shorter, because it adds to the stored streams
    for cluster in fewer more; do
        use "$cluster"
        record memory "$(for id in "${ids[@]}"; do heap "$id"; done | sort -n | tail -n 1)" B
        year job
    done
    for round in $(rounds=5 each_round); do
        for cluster in $(in_turn "$round" fewer more); do
            use "$cluster"
            take_over "$round"
        done
    done
    for cluster in fewer more; do
        use "$cluster"
        under_load replacing replace
        under_load splitting split
        finish
    done
    bin/year goals "$results"
}

# grow creates streams until the group has split for its size.
grow() {
    local began=$EPOCHREALTIME
    while (($(metric streams "${ids[0]}") <= $1)); do turn creates '' -appends 0 -writers 20; done
    eventually has_groups 2
    eventually healthy
    row "$name: passing the threshold and splitting, s" "$(since "$began")"
}

kill_leader() {
    local seconds
    seconds=$(restart "$(leading)")
    row "$name: start after kill -9, s" "$seconds"
    eventually healthy
}

# The group begins below the threshold, because it would otherwise split while it has only one node.
part_year_threshold() {
    local streams=${STREAMS:-10000000} patience=3600
    use more
    age $((streams - 2000))
    under_load splitting grow "$streams"
    under_load killing kill_leader
    under_load replacing replace
    year job
    operate cluster status --groups
    finish
}
