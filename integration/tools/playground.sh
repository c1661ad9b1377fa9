#!/usr/bin/env bash
# Starts a cluster of NODES (3) nodes on this machine, with their data below $DATA
# (./data/cluster), and prints how to play with them. Ctrl-C ends them. More than five
# nodes keep their cold objects in an S3 server, which it starts, too. It must run with macOS's bash 3.2.
set -euo pipefail

binary=${1:?usage: playground.sh BINARY [NODES]}
count=${2:-3}
data=${DATA:-./data/cluster}
here=$(dirname "${BASH_SOURCE[0]}")

# The user's settings may be those of a real cluster, with its object store.
for variable in ${!URSULA_*} ${!OTEL_*} ${!AWS_*} ${!VGW_*}; do unset "$variable"; done

streams() { echo "127.0.0.1:$((4397 + 10 * $1))"; } # of node $1
admin() { echo "127.0.0.1:$((4398 + 10 * $1))"; }
link() { echo "127.0.0.1:$((5427 + 10 * $1))"; }

((count > 1)) || { echo "A cluster has two nodes or more. For one: make run"; exit 1; }

nodes=() s3=()
stop() {
    trap - EXIT INT TERM
    for processes in "${nodes[*]-}" "${s3[*]-}"; do # the nodes first: they may still need the store
        kill $processes 2>/dev/null || true
        wait $processes 2>/dev/null || true
    done
}
trap stop EXIT INT TERM

peers=$(for ((id = 1; id <= count; id++)); do printf ',%s=%s' "$id" "$(link "$id")"; done)
shared=(--peers "${peers:1}")

if ((count > 5)); then
    echo "Starting the S3 server that more than five nodes need. The first time, this builds it, which takes minutes."
    make --no-print-directory -C "$here/../.." s3-server
    gateway=$here/../../bin/versitygw
    export AWS_ACCESS_KEY_ID=cluster AWS_SECRET_ACCESS_KEY=cluster-secret AWS_REGION=us-east-1
    export AWS_CONFIG_FILE=/dev/null AWS_SHARED_CREDENTIALS_FILE=/dev/null
    mkdir -p "$data/s3/cluster"
    "$gateway" --port 127.0.0.1:4397 --access "$AWS_ACCESS_KEY_ID" --secret "$AWS_SECRET_ACCESS_KEY" --quiet \
        posix "$data/s3" >"$data/s3.log" 2>&1 &
    s3=($!)
    shared+=(--cold s3://cluster/cold --s3-endpoint http://127.0.0.1:4397 --s3-path-style)
fi

for ((id = 1; id <= count; id++)); do
    mkdir -p "$data/$id"
    "$binary" serve --node-id "$id" --listen "$(streams "$id")" --admin-listen "$(admin "$id")" \
        --data "$data/$id" --cluster-listen "$(link "$id")" "${shared[@]}" \
        >"$data/$id/out.log" 2>"$data/$id/err.log" &
    nodes+=($!)
done

for ((id = 1; id <= count; id++)); do
    until curl -q -fs --noproxy '*' "http://$(admin "$id")/readyz" >/dev/null; do
        kill -0 "${nodes[id - 1]}" 2>/dev/null || { cat "$data/$id/err.log"; exit 1; }
        sleep 0.1
    done
done

printf '%s nodes of one cluster:\n\n  node  streams                           admin                   process\n' "$count"
for ((id = 1; id <= count; id++)); do
    printf '  %-4s  http://%s/v1/stream/  http://%s   %s\n' "$id" "$(streams "$id")" "$(admin "$id")" "${nodes[id - 1]}"
done

program=$(printf %q "$binary")
cat <<END

Write through one node, follow on another:
  curl -X PUT http://$(streams 1)/v1/stream/hello -H 'Content-Type: text/plain' -d 'Hello, stream!'
  curl -N 'http://$(streams "$count")/v1/stream/hello?offset=-1&live=sse'

See who leads what, take a node out of service, or kill one and go on writing:
  $program ctl cluster status --admin http://$(admin 1)
  $program ctl cluster drain 2 --admin http://$(admin 1) --secret-file $(printf %q "$data/1/admin-secret")
  kill -9 ${nodes[count - 1]}

Data and logs: $data. Ctrl-C ends all.
END
wait
