# shellcheck shell=bash
# Starts servers on this machine, and runs loads on them. Each server has a number N, which determines its ports.
# The directory $work has its data in N, and N.log, N.pid, and N.sh, which starts it. Reports go to $results.
shopt -s nullglob inherit_errexit
export AWS_ACCESS_KEY_ID=bench AWS_SECRET_ACCESS_KEY=bench-secret AWS_REGION=us-east-1 AWS_EC2_METADATA_DISABLED=true
work='' tmpfs='' results=''
generator=$PWD/bin/ursula
binary=${BENCH_BINARY:-$generator} # of the servers
rounds=7 warmup=300ms duration=1s # parts change these, and the environment overrides both

die() { echo "$*" >&2 && exit 1; }
row() { printf '  %-60s %10s%s\n' "$1" "$2" "${3:+   goal: $3}"; }
calculate() { awk "BEGIN { printf \"%.3f\n\", $1 }"; }
median() { sort -n | awk '{ all[NR] = $1 } END { print all[int((NR + 1) / 2)] }'; }
each_round() { seq "${BENCH_ROUNDS:-$rounds}"; }

# in_turn ROUND WORD... prints the words, backwards in every other round.
in_turn() { printf '%s\n' "${@:2}" | if (($1 % 2)); then cat; else tac; fi; }

port() { echo $((${BENCH_PORT:-26400} + 10 * $1 + ${2:-0})); }
address() { echo "127.0.0.1:$(port "$@")"; }
url() { echo "http://$(address "$1")/v1/stream"; }
admin() { echo "http://$(address "$1" 1)"; }
cluster_address() { address "$1" "${cluster_port:-2}"; } # a part may put a relay in front of port 2
peer() { echo "$1=$(cluster_address "$1")"; }
pid() { cat "$work/$1.pid"; }
process() { echo "pid=$(pid "$1")"; }
megabytes() { awk -v field="$2:" '$1 == field { print int($2 / 1000) }' "/proc/$(pid "$1")/status"; }

# joined FUNCTION N... prints the function's output for each server, separated by commas.
joined() { for id in "${@:2}"; do "$1" "$id"; done | paste -sd ,; }

# target NAME N... prints the generator's flag for these servers.
target() { echo "--target=$1=$(joined url "${@:2}"),$(joined process "${@:2}")"; }

# metric NAME N... prints the sum of a metric over its labels and the servers.
metric() {
    for id in "${@:2}"; do curl -sSf "$(admin "$id")/metrics"; done |
        awk -v name="ursula_$1" '$1 == name || index($1, name "{") == 1 { sum += $NF } END { printf "%.0f\n", sum }'
}

# launch N COMMAND... starts a server. If $slow_syncs is a time such as 40ms, each of its syncs takes that much longer,
# and gets a line in $tmpfs/N.syncs. The server remains the process that was started, and strace ends with it.
launch() {
    local tracer=()
    if [[ ${slow_syncs:-} ]]; then
        tracer=(strace -D -f -qq --seccomp-bpf -o "$tmpfs/$1.syncs" -e signal=none -e 'trace=fsync,fdatasync' -e "inject=fsync,fdatasync:delay_exit=$slow_syncs")
    fi
    printf '%s </dev/null >>%q 2>&1 &\necho $! >%q\n' "$(printf '%q ' "${tracer[@]}" "${@:2}")" "$work/$1.log" "$work/$1.pid" >"$work/$1.sh"
    bash "$work/$1.sh"
}

# await N COMMAND... repeats the command until it succeeds. It fails if the server exits, or after $patience seconds.
patience=300
await() {
    local deadline=$((SECONDS + patience))
    until "${@:2}" >/dev/null; do
        if ! alive "$1" || ((SECONDS > deadline)); then die "server $1, ${*:2}: $(tail -n 5 "$work/$1.log")"; fi
        sleep 0.02
    done
}
alive() { grep -qs '^State:\s*[^Z[:space:]]' "/proc/$(pid "$1")"/task/*/status /dev/null; }
ready() { await "$1" curl -sf "$(admin "$1")/readyz"; }
flushed() { while (($(metric unflushed_bytes "$1") > 0)); do sleep 0.2; done; }

stop() {
    kill -9 "$(pid "$1")" 2>/dev/null || true
    while alive "$1"; do sleep 0.01; done
    rm "$work/$1.pid"
}

# restart N kills a node or edge, and prints the seconds that it takes to start again.
restart() {
    stop "$1"
    local began=$EPOCHREALTIME
    bash "$work/$1.sh"
    ready "$1"
    calculate "$EPOCHREALTIME - $began"
}

# reset kills all servers and deletes their data.
reset() {
    local file
    for file in "${work:?}"/*.pid; do stop "$(basename "$file" .pid)"; done
    rm -rf "${work:?}"/* "${tmpfs:?}"/*
}

# require_free N fails if another run's server would pass for this one, and get its load.
require_free() {
    if (: <"/dev/tcp/127.0.0.1/$(port "$1" 1)") 2>/dev/null; then die "$(address "$1" 1) is in use: set BENCH_PORT"; fi
}

# The following functions take a server's number, or a cluster's numbers as one word, and then flags.
ursula() {
    require_free "$1"
    launch "$1" "$binary" "${@:2}" --listen "$(address "$1")" --admin-listen "$(address "$1" 1)" --log-level warn
}
# shellcheck disable=SC2086 # BENCH_FLAGS is a list of words
serve() { ursula "$1" serve --data "$work/$1" "${@:2}" ${BENCH_FLAGS:-}; }
member() { serve "$@" --node-id "$1" --cluster-listen "$(address "$1" 2)"; }
standalone() { serve "$@" && ready "$1"; }
edge() { ursula "$1" edge --nodes "${edge_nodes:-$(joined cluster_address 1 2 3)}" "${@:2}" && ready "$1"; }

cluster() {
    local id ids
    read -ra ids <<<"$1"
    for id in "${ids[@]}"; do member "$id" --peers "$(joined peer "${ids[@]}")" "${@:2}"; done
    "$generator" bench ready --admin "$(joined admin "${ids[@]}")" --limit 120s --json "$work/ready.json" >/dev/null ||
        die "$(tail -n 3 "$work"/*.log)"
    "$generator" bench ready --admin "$(joined admin "${ids[@]}")" --limit 120s --balanced >/dev/null
}

# certificate NAME SUBJECT prints the flags for TLS between servers, with a new certificate.
certificate() {
    local key=(-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes)
    [[ -e $work/ca.crt ]] || openssl req -x509 "${key[@]}" -subj /CN=bench -keyout "$work/ca.key" -out "$work/ca.crt"
    openssl req -new "${key[@]}" -subj "$2" -keyout "$work/$1.key" |
        openssl x509 -req -CA "$work/ca.crt" -CAkey "$work/ca.key" -CAcreateserial -out "$work/$1.crt" \
            -extfile <(echo subjectAltName=IP:127.0.0.1)
    printf '%s\n' --cluster-ca "$work/ca.crt" --cluster-cert "$work/$1.crt" --cluster-key "$work/$1.key"
} 2>>"$results/openssl.log"

# electric N starts Electric's Rust server, and adds it to $peers.
peers=()
electric() {
    local programs=(integration/bench/servers/durable-streams-*/bin/durable-streams-server)
    if ((${#programs[@]} == 0)); then echo "Electric's server is left out: it needs cargo" && return; fi
    launch "$1" "${programs[-1]}" --port "$(port "$1")" --data-dir "$work/$1"
    await "$1" curl -s "$(url "$1")"
    peers+=("$(target electric "$1")")
}

# jetstream NAME SYNC_INTERVAL STREAMS N... starts a cluster of NATS, and adds it to $peers.
# If $route_certificate names a certificate, its servers use TLS among themselves.
jetstream() {
    local id urls='' routes='' tls=''
    if [[ ${route_certificate:-} ]]; then
        tls=", tls { cert_file: \"$work/$route_certificate.crt\", key_file: \"$work/$route_certificate.key\", ca_file: \"$work/ca.crt\" }"
    fi
    for id in "${@:4}"; do urls+="nats://$(address "$id")?streams=$3," routes+="nats://$(cluster_address "$id"),"; done
    for id in "${@:4}"; do
        cat >"$work/$id.conf" <<END
server_name: n$id, listen: "$(address "$id")"
jetstream { store_dir: "$work/$id", sync_interval: "$2" }
cluster { name: "$1", listen: "$(address "$id" 2)", advertise: "$(cluster_address "$id")", routes: [${routes%,}]$tls }
END
        launch "$id" bin/nats-server --config "$work/$id.conf"
    done
    peers+=("--target=$1=$urls$(joined process "${@:4}")")
}

# with_s3 PREFIX COMMAND... adds the flags for an object store to the command. The store is versitygw, as server 0.
# With $remote_s3 set, it competes as little as a remote one would: its files are in memory, and it gets only idle CPU time.
with_s3() {
    if [[ ! -e $work/0.pid ]]; then
        local root=$work/0 priority=()
        if [[ ${remote_s3:-} ]]; then root=$tmpfs/0 priority=(chrt --idle 0); fi
        mkdir -p "$root/bench"
        [[ -x bin/versitygw ]] || make --no-print-directory s3-server
        launch 0 "${priority[@]}" bin/versitygw --port "$(address 0)" --quiet \
            --access "$AWS_ACCESS_KEY_ID" --secret "$AWS_SECRET_ACCESS_KEY" posix "$root"
        await 0 curl -s "$(address 0)"
    fi
    "${@:2}" --cold "s3://bench/$1" --s3-endpoint "http://$(address 0)" --s3-path-style
}

# measure REPORT ARGUMENTS... runs `ursula bench`. After a failure the part continues, and counts as failed.
measure() {
    "$generator" bench "${@:2}" --fsync yes --json "$results/$1.json" >"$results/$1.txt" 2>"$results/$1.log" && return
    echo "$1 failed, see $results/$1.txt: $(tail -n 1 "$results/$1.log")" | tee "$work/.failed"
}

# run_tokens NAME COMMAND ARGUMENTS... is measure for bin/tokens, which names its reports itself.
run_tokens() {
    bin/tokens "$2" -results "$results" -warmup "${BENCH_WARMUP:-$warmup}" -duration "${BENCH_DURATION:-$duration}" "${@:3}" 2>>"$results/$1.log" && return
    echo "$1 failed: $(tail -n 1 "$results/$1.log")" | tee "$work/.failed"
}

# compare REPORT TARGET... WORKLOAD... loads the targets in short turns, because a shared machine's speed varies.
compare() {
    measure "$1" compare --rounds "${BENCH_ROUNDS:-$rounds}" --warmup "${BENCH_WARMUP:-$warmup}" --duration "${BENCH_DURATION:-$duration}" "${@:2}"
}
once() { BENCH_ROUNDS=1 compare "$@"; }

# medians REPORT prints the table of a comparison, and figure REPORT NAME one value of it.
medians() { sed '/stated, not measured/,$d' "$results/$1.txt"; }
show() { compare "$@" && medians "$1"; }
figure() { sed -nE "/^ *$2  /{ s/^ *$2 +//; s/ +(x[0-9.]+ *)?\$//; p; q }" "$results/$1.txt"; }

# capture KIND WRITERS N... saves a profile of each node under appends of $payload. pprof WRITERS FLAGS... summarizes them.
capture() {
    local id seconds=${BENCH_PROFILE_SECONDS:-10}
    for id in "${@:3}"; do
        (sleep 2 && curl -sSf -o "$results/$2.$id.pprof" "$(admin "$id")/debug/pprof/$1?seconds=$seconds") &
    done
    BENCH_WARMUP=2s BENCH_DURATION=${seconds}s once "append-$2" "$(target ursula "${@:3}")" append --streams "$2" --producer --payload "${payload:-256}"
    wait
    printf '\n%s writers: %s, %s of CPU; profiles in %s\n' "$2" "$(figure "append-$2" throughput)" "$(figure "append-$2" 'server CPU')" "$results"
}
pprof() { go tool pprof -top -nodecount 25 "${@:2}" "$results/$1".*.pprof | sed -E '/^(File|Build ID|Time):|^ +0 /d'; }
