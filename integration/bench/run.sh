#!/usr/bin/env bash
# Runs the benchmarks that its arguments name, and prints the results against their goals.
# integration/bench/README.md lists the parts and the settings.
set -euo pipefail
if [[ ${OLD:-} ]]; then OLD=$(realpath "$OLD"); fi
if [[ ${TRACE:-} ]]; then TRACE=$(realpath "$TRACE"); fi
if [[ ${BENCH_BINARY:-} ]]; then BENCH_BINARY=$(realpath "$BENCH_BINARY"); fi
if [[ ${BENCH_FUNCTION:-} ]]; then BENCH_FUNCTION=$(realpath "$BENCH_FUNCTION"); fi
if [[ ${BENCH_SDK:-} ]]; then BENCH_SDK=$(realpath "$BENCH_SDK"); fi
CDPATH='' cd "$(dirname "${BASH_SOURCE[0]}")/../.."
source integration/bench/parts.sh

# add appends parts, or sets of them, to $parts.
parts=()
add() {
    local name
    for name; do
        case $name in
        default) add goals tokens one-group failover sick documents sizing profile mutex soak soak-{jetstream,electric} ;;
        goals) add electric jetstream groups production idle-groups ;;
        cold) add cold-{requests,hourly,cpu,catchup,streams,large} ;;
        edge) add edge-{fanout,polls,append,catchup,lambda} ;;
        *)
            declare -F "part_${name//-/_}" >/dev/null || die "$name is not a part: see integration/bench/README.md"
            parts+=("$name")
            ;;
        esac
    done
}
add "${@:-default}"

# Each part runs in a process group of its own, so that a failure or a signal leaves no process behind.
running=
clean_up() {
    if [[ $running ]]; then kill -9 -- "-$running" 2>/dev/null || true; fi
    running=
    reset
    rm -f "$work/.failed"
}
work=$(mktemp -d -p "${BENCH_DIR:-/var/tmp}" ursula-bench.XXXXXX)
tmpfs=$(mktemp -d -p /dev/shm ursula-bench.XXXXXX)
trap 'clean_up; rmdir "$work" "$tmpfs"' EXIT
trap 'exit 130' HUP INT TERM
filesystem=$(df --output=fstype "$work" | tail -n 1)
if [[ $filesystem =~ tmpfs|ramfs ]]; then die "$work is not on a disk: set BENCH_DIR"; fi
ulimit -n "$(ulimit -Hn)"
echo "$(nproc) cores, data on $filesystem, load average $(cut -d ' ' -f 1-3 /proc/loadavg)"

# Parts that share a table of goals share a directory of results, which has only those of this run.
declare -A directories
failed=()
for part in "${parts[@]}"; do
    case $part in
    electric | jetstream | groups | production | idle-groups | one-group | failover) table=comparison ;;
    edge-*) table=edge ;;
    *) table=$part ;;
    esac
    results=${BENCH_RESULTS:-bench-results}/$table
    if [[ ! ${directories[$table]:-} ]]; then rm -f "$results"/*.{json,txt,log,pprof,svg}; fi
    mkdir -p "$results"
    directories[$table]=$results
    printf '\n== %s, at %d s\n' "$part" "$SECONDS"
    set -m
    ("part_${part//-/_}" 2>&1 | tee -a "$results/summary.txt") </dev/null &
    running=$!
    set +m
    wait "$running" && [[ ! -e $work/.failed ]] || failed+=("$part")
    clean_up
done

for table in $(printf '%s\n' "${!directories[@]}" | sort); do
    case $table in
    cluster) flags=() ;;
    growth | edge) flags=("--$table") ;;
    comparison | soak* | replay) flags=(--comparison) ;;
    *) continue ;;
    esac
    printf '\n== goals: %s, after %d s\n' "$table" "$SECONDS"
    "$generator" bench goals "${flags[@]}" "${directories[$table]}" | tee -a "${directories[$table]}/summary.txt"
done
if ((${#failed[@]} > 0)); then die "failed: ${failed[*]}"; fi
