# shellcheck shell=bash
# The parts that stream tokens. The servers of all variants stay up, and take turns.
source integration/bench/helpers.sh

# start_variant NAME N starts servers with the numbers N to N+3. It sets $peers to the variant's target, or leaves it empty.
# Ursula has S3, tokens and TLS between servers.
start_variant() {
    local binary=$binary BENCH_FLAGS=${BENCH_FLAGS:-} tls common=(--auth tokens --auth-tokens "$work/tokens.toml" --sse-rotate 1h)
    local ids=("$2" $(($2 + 1)) $(($2 + 2))) front=$(($2 + 3))
    if [[ $1 == old-* ]]; then binary=$OLD BENCH_FLAGS=''; fi
    local -x URSULA_COMPRESS_SSE=true # for the readers that accept gzip; earlier builds would refuse a flag
    peers=()
    mapfile -t tls < <(certificate "$1-node" /CN=node)
    case $1 in
    direct | old-direct)
        with_s3 "$1" cluster "${ids[*]}" "${common[@]}" "${tls[@]}"
        peers=("$(target "$1" "${ids[@]}")")
        ;;
    edge | old-edge)
        with_s3 "$1" cluster "${ids[*]}" "${common[@]}" "${tls[@]}"
        mapfile -t tls < <(certificate "$1-edge" /OU=ursula-edge/CN=edge)
        edge_nodes=$(joined cluster_address "${ids[@]}") with_s3 "$1" edge "$front" "${common[@]}" "${tls[@]}"
        peers=("$(target "$1" "$front"),$(joined process "${ids[@]}")")
        ;;
    single | old-single)
        with_s3 "$1" standalone "$2" "${common[@]}"
        peers=("$(target "$1" "$2")")
        ;;
    jetstream) route_certificate=$1-node jetstream "$1" 2m 3 "${ids[@]}" ;;
    jetstream-synced) route_certificate=$1-node jetstream "$1" always 3 "${ids[@]}" ;;
    electric) electric "$2" ;;
    *) die "$1 is not a variant: see integration/bench/README.md" ;;
    esac
}

create_token() {
    URSULA_TOKEN=$("$binary" token new --file "$work/tokens.toml" --subject bench 2>/dev/null)
    export URSULA_TOKEN
}

# figures_of VARIANT prints those of $figures that it has.
figures_of() {
    local figure
    for figure in $figures; do
        case $figure:$1 in
        peak:*single | peak:electric) ;;
        bytes:* | browser:* | chat-*) if [[ $1 == *direct || $1 == *edge ]]; then echo "$figure"; fi ;;
        *) echo "$figure" ;;
        esac
    done
}

# variant_turn VARIANT COMMAND ARGUMENTS... runs bin/tokens on the variant's servers.
variant_turn() {
    local id=${first_ids[$1]}
    run_tokens "$1" "$2" "${targets[$1]}" -cluster-port={"$(port "$id" 2)","$(port $((id + 1)) 2)","$(port $((id + 2)) 2)"} "${@:3}"
}

# The peak comes last, because it leaves the servers with background work.
part_tokens() {
    rounds=9 warmup=1200ms duration=2s remote_s3=1 figures=${BENCH_FIGURES:-rate-400 rate-2000 bytes browser peak}
    local variants=() peak_targets=()
    local -A targets first_ids
    create_token
    for variant in ${BENCH_VARIANTS:-old-direct direct jetstream jetstream-synced edge old-edge single electric}; do
        if [[ $variant == old-* && ! ${OLD:-} || ! $(figures_of "$variant") ]]; then continue; fi
        first_ids[$variant]=$((1 + 4 * ${#variants[@]}))
        start_variant "$variant" "${first_ids[$variant]}"
        if ((${#peers[@]} == 0)); then continue; fi
        variants+=("$variant")
        targets[$variant]=${peers[0]}
        if [[ $(figures_of "$variant") == *peak* ]]; then peak_targets+=("${peers[0]}"); fi
    done
    for round in $(each_round); do
        for variant in $(in_turn "$round" "${variants[@]}"); do
            mapfile -t selected < <(figures_of "$variant" | grep -vx peak)
            if ((${#selected[@]} == 0)); then continue; fi
            echo "round $round, at $SECONDS s: $variant"
            variant_turn "$variant" measure -round "$round" "${selected[@]}"
        done
    done
    if ((${#peak_targets[@]} > 0)); then
        echo "peaks, at $SECONDS s"
        run_tokens peak peak -rounds "${BENCH_ROUNDS:-$rounds}" "${peak_targets[@]}"
    fi
    if ((${#variants[@]} > 0)); then bin/tokens summary "$results"; fi
}

# The warm-up fills the histories of compression between the nodes, and a window is long enough for uploads to S3.
part_traffic() {
    warmup=5s duration=10s remote_s3=1 binary=${BENCH_BINARY:-$PWD/bin/ursula-spare-cpu}
    local -A targets first_ids=([direct]=1)
    create_token
    start_variant direct 1
    targets[direct]=${peers[0]}
    variant_turn direct traffic -version "$("$binary" version | head -n 1)"
}
