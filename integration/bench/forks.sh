# shellcheck shell=bash
# The parts that create, read, restore and delete many forks of few sources. Every read is compared with what was written.
source integration/bench/year.sh

# family STEP runs a step of `year forks` for $forks forks of $sources sources.
forks=0 sources=1
family() { year forks -step "$1" -forks "$forks" -sources "$sources"; }
released() { family released 2>"$results/released.log"; }

# consumed PID prints the CPU microseconds and the written bytes of a process and its ended children.
# The bytes include those sent to clients and to the object store.
consumed() { awk 'NR == 1 { cpu = ($14 + $15 + $16 + $17) * 10000 } $1 == "wchar:" { print cpu, $2 }' "/proc/$1/stat" "/proc/$1/io"; }

# cost STEP PID COMMAND... saves what the process consumes for each fork while the command runs.
cost() {
    local before
    before=$(consumed "$2")
    "${@:3}"
    save_cost "$1" "$before" "$(consumed "$2")"
}
save_cost() { awk -v forks="$forks" '{ print ($3 - $1) / forks, ($4 - $2) / forks }' <<<"$2 $3" >"$results/$1.$forks.$sources.txt"; }

# checkpointed COMMAND... runs the command, and waits until the object store has its result. A backup needs a checkpoint of each group.
checkpointed() {
    "$@"
    change backup create "after-$EPOCHSECONDS-$RANDOM" --timeout "${patience}s"
}

# terminate N stops a node cleanly, and adds its peak memory to $work/peaks.
terminate() {
    megabytes "$1" VmHWM >>"$work/peaks"
    kill "$(pid "$1")"
    while alive "$1"; do sleep 0.05; done
    rm "$work/$1.pid"
}

restore_forks() { with_s3 "$name" from_store "$binary" ctl restore --data "$work/$1" --node-id "$1" --yes &>"$results/restore.log"; }

delete_family() {
    family delete
    eventually released
}

# The reads follow a restore, so they begin with an empty cache. The sources are deleted first, so the last release removes them.
life_of_forks() {
    name=forks ids=(1)
    with_s3 "$name" standalone 1 --groups 3
    cost create "$(pid 1)" checkpointed family create
    family delete-sources
    terminate 1
    ids=(2)
    cost restore "$BASHPID" restore_forks 2
    with_s3 "$name" standalone 2 --node-id 2
    save_cost start '0 0' "$(consumed "$(pid 2)")"
    cost read "$(pid 2)" family read
    cost delete "$(pid 2)" checkpointed delete_family
    terminate 2
    row "$forks forks of $sources: peak memory of the node, MB" "$(sort -n "$work/peaks" | tail -n 1)" 'at most 268'
    reset
}

part_forks() {
    local step
    export GOMEMLIMIT=192MiB # selects the defaults of a node with 256 MiB
    for forks in ${FORKS:-10000 100000}; do
        for sources in 1000 1; do life_of_forks; done
        printf '  %-24s %32s %32s   goal: ratios of at most 2\n' "each of $forks forks" 'CPU us: 1 source, 1000, ratio' 'bytes: 1 source, 1000, ratio'
        for step in create read delete restore start; do
            paste "$results/$step.$forks".{1,1000}.txt |
                awk -v step="$step" '{ printf "  %-24s %14.0f %8.0f %8.2f %14.0f %8.0f %8.2f\n", step, $1, $3, $1 / $3, $2, $4, $2 / $4 }'
        done
    done
}

# timed WHAT COMMAND... prints how long the command takes, and the CPU time of the nodes for each fork.
timed() {
    local began=$EPOCHREALTIME cpu
    cpu=$(cpu_seconds)
    "${@:2}"
    row "$1, s" "$(since "$began")"
    row "$1, CPU us for each fork" "$(calculate "($(cpu_seconds) - $cpu) * 1000000 / $forks")"
}

has_streams() { (($(metric streams "${ids[0]}") >= $1)); }

part_forks_cluster() {
    local patience=3600 creator began id
    name=forks ids=(1 2 3) forks=${FORKS:-1000000}
    for id in "${ids[@]}"; do
        ln -sf "$(realpath "$results")/$id.log" "$work/$id.log" # to outlast the run
    done
    with_s3 "$name" cluster "${ids[*]}" --groups 1 --segment-bytes 16MiB
    began=$EPOCHREALTIME
    family create &
    creator=$!
    eventually has_streams $((forks / 2))
    kill_leader
    split
    wait "$creator"
    row "creating $forks forks, through a kill and the splits, s" "$(since "$began")"
    checkpointed family delete-sources
    family sample
    for id in "${ids[@]}" 4; do row "peak memory of node $id, MB" "$(megabytes "$id" VmHWM)" && stop "$id"; done
    ids=(5) began=$EPOCHREALTIME
    restore_forks 5
    start_member 5
    ready 5
    row 'restoring, s' "$(since "$began")"
    timed 'reading every restored fork' family read
    timed 'deleting every fork, until the source is removed' delete_family
}
