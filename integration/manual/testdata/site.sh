#!/usr/bin/env bash
# Usage: site.sh DIR URSULA versitygw|minio S3_PROGRAM, as the first process of new user, network, mount and PID namespaces.
# Connects the hosts node1 to node4 (10.0.0.1 to 10.0.0.4) and edge1 (10.0.0.5) by a bridge. For each
# host name on its input, it runs DIR/script in that host's shell, which prints the exit status.
set -euo pipefail
export DIR=$1 HOSTS=$1/hosts S3_SERVER=$3
host_script=$(realpath "$(dirname "$0")/host.sh")

mkdir "$DIR/bin" "$HOSTS"
ln -s "$2" "$DIR/bin/ursula"
ln -s "$4" "$DIR/bin/$S3_SERVER"
mount -t tmpfs hosts "$HOSTS"
export PATH=$DIR/bin:$PATH URSULA_SEGMENT_BYTES=1MiB # small segments save CPU
export AWS_ENDPOINT_URL_S3=http://10.0.0.254:9000 AWS_REGION=eu-central-1 AWS_EC2_METADATA_DISABLED=true
export AWS_ACCESS_KEY_ID=manual AWS_SECRET_ACCESS_KEY=not-a-secret

ip link set lo up
ip link add name site up type bridge
ip address add 10.0.0.254/24 dev site

declare -A number=([node1]=1 [node2]=2 [node3]=3 [node4]=4 [edge1]=5) input
for host in "${!number[@]}"; do
    mkdir -p "$HOSTS/$host"/{etc/ursula,var/{lib,backups},srv,mnt,home,tmp}
done

boot() {
    ip link add name "$1" master site up type veth peer name "$1-eth"
    mkfifo "$HOSTS/$1/input"
    unshare --net --mount bash "$host_script" "$1" "10.0.0.${number[$1]}" &
    exec {fd}>"$HOSTS/$1/input" # returns when the host has its namespaces
    input[$1]=$fd
    ip link set "$1-eth" netns $!
}

while read -r host; do
    [[ -v input[$host] ]] || boot "$host"
    echo >&"${input[$host]}"
done
