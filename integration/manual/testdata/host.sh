#!/usr/bin/env bash
# Usage: host.sh NAME ADDRESS, started by site.sh in new network and mount namespaces.
# The shell of one host, with its own /etc, /var, /srv and /mnt. Variables persist between commands,
# until another_shell.
# shellcheck disable=SC2317,SC2329 # the examples and scenarios call the functions
set -euo pipefail
host=$1 disk=$HOSTS/$1 log=$DIR/$1.log

exec 3<"$disk/input"
read -r -u 3 # the first request: the network interface is here
ip -batch - <<END
link set lo up
address add $2/24 dev $host-eth
link set $host-eth up
END
cp -a /etc/alternatives "$disk/etc"
cp --parents /etc/ssl/openssl.cnf "$disk"
for directory in etc var srv mnt; do
    mount --no-mtab --bind "$disk/$directory" "/$directory"
done
export HOME=$disk/home TMPDIR=$disk/tmp
cd
echo no-progress-meter >.curlrc # as on a terminal

sudo() { "$@"; }

# start_server COMMAND makes COMMAND the host's service. It returns when the server serves or waits
# for its peers. Like a supervisor, it restarts a server that a rollout has stopped.
start_server() {
    service=$1
    rm -f "$disk/stopping"
    local start=$(($(touch "$log" && wc -c <"$log") + 1))
    until [[ -e $disk/stopping ]]; do
        eval "exec $service" &
        echo $! >"$disk/pid"
        wait $! || break
    done >>"$log" 2>&1 &
    supervisor=$!
    until grep -qE 'msg(=|":")serving|decision=wait' < <(tail -c "+$start" "$log"); do
        kill -0 "$supervisor" || return
        sleep 0.05
    done
}

stop_server() { # [SIGNAL]
    touch "$disk/stopping"
    kill "-${1:-TERM}" "$(<"$disk/pid")"
    wait "$supervisor"
}

systemctl() {
    [[ $1 == start ]] || stop_server
    [[ $1 == stop ]] || start_server "$service"
}

# follow COMMAND starts a command that runs until Ctrl-C, and followed prints its output so far.
follow() {
    eval "exec $1" >"$disk/followed" 2>&1 &
    follower=$!
}
followed() { cat "$disk/followed"; }
interrupt() {
    kill "$follower"
    wait "$follower"
    # shellcheck disable=SC2034 # for the scenarios
    interrupted=$?
}

# install_everywhere NAME copies its input to /etc/ursula/NAME on all hosts.
install_everywhere() {
    local etc files=()
    for etc in "$HOSTS"/*/etc; do files+=("$etc/ursula/$1"); done
    tee "${files[@]}" >/dev/null
}

# s3 METHOD PATH [CURL_FLAG...] sends a request to the S3 server.
s3() {
    curl --fail-with-body -X "$1" "$AWS_ENDPOINT_URL_S3/$2" -H 'X-Amz-Content-Sha256: UNSIGNED-PAYLOAD' \
        --aws-sigv4 "aws:amz:$AWS_REGION:s3" --user "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" "${@:3}"
}

# s3_keys BUCKET prints the first 1000 keys of a bucket, sorted.
s3_keys() { s3 GET "$1?list-type=2" | grep -oP '(?<=<Key>)[^<]+' | sort; }

# start_s3 BUCKET... starts an S3 server at AWS_ENDPOINT_URL_S3, in the network namespace of site.sh.
start_s3() {
    local bucket server
    mkdir -p "$HOSTS/metadata" "$HOSTS/s3"
    if [[ $S3_SERVER == minio ]]; then
        server=(env "MINIO_ROOT_USER=$AWS_ACCESS_KEY_ID" "MINIO_ROOT_PASSWORD=$AWS_SECRET_ACCESS_KEY" "MINIO_SITE_REGION=$AWS_REGION"
            MINIO_BROWSER=off MINIO_UPDATE=off minio server --quiet --address 10.0.0.254:9000)
    else
        server=(versitygw --port 10.0.0.254:9000 --access "$AWS_ACCESS_KEY_ID" --secret "$AWS_SECRET_ACCESS_KEY"
            --region "$AWS_REGION" --keep-alive --quiet posix --sidecar "$HOSTS/metadata" ${versions:+--versioning-dir "$versions"})
    fi
    nsenter --net=/proc/1/ns/net "${server[@]}" "$HOSTS/s3" >"$DIR/s3.log" 2>&1 &
    until s3 GET '' --silent; do
        kill -0 $! || return
        sleep 0.05
    done
    for bucket; do
        s3 PUT "$bucket" -d "<CreateBucketConfiguration><LocationConstraint>$AWS_REGION</LocationConstraint></CreateBucketConfiguration>" || return
    done
}

# start_versioned_s3 BUCKET... is start_s3 where the first bucket keeps versions.
start_versioned_s3() {
    local versions=$HOSTS/versions
    mkdir "$versions"
    start_s3 "$@" || return
    s3 PUT "$1?versioning=" -d '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>'
}

# keep NAME... makes a scenario's variables or functions outlast another_shell.
declare -A kept=()
keep() { for name; do kept[$name]=1; done; }

# another_shell forgets the variables and functions that the examples have defined.
another_shell() {
    PATH=$first_path
    for name in $(compgen -A variable -A function); do
        [[ -v kept[$name] ]] || unset "$name"
    done
}

first_path=$PATH
# shellcheck disable=SC2046 # one word for each name
keep $(compgen -A variable -A function) name status service supervisor follower FUNCNAME

# A script fails if any of its commands does.
set +eu
while :; do
    status=0
    trap 'status=$?' ERR
    # shellcheck source=/dev/null
    source "$DIR/script" >"$DIR/output" 2>&1 </dev/null
    trap - ERR
    echo "$status"
    read -r -u 3 || exit
done
