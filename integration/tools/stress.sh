#!/usr/bin/env bash
# stress.sh repeats the Go tests that are new or changed since a commit, while busy loops compete with them for every CPU.
# `make stress` runs it, and sets the variables. A test counts as changed if the text of its function is: changes to
# helpers and to testdata are not followed.
#
# Each test runs STRESS_COUNT times in processes of its own, or until it fails or has used its share of STRESS_SECONDS.
# A run that has begun may finish, within ten minutes.
set -euo pipefail
CDPATH='' cd "$(dirname "${BASH_SOURCE[0]}")/../.."
: "${STRESS_COUNT:?run make stress}" "${STRESS_SECONDS:?run make stress}"

last_release() { grep -oE '[0-9a-f]{40}' integration/lib/harness/binary.go | tail -n 1; }
base=${STRESS_BASE:-$(git merge-base HEAD '@{upstream}' 2>/dev/null || last_release)}
base=$(git rev-parse --short --verify "$base^{commit}")

# functions prints each test of gofmt's output on one line: its name, a space and its text.
functions() {
    awk '
        /^func (Test|Fuzz)/ && !/^func TestMain\(/ { name = $2; sub(/\(.*/, "", name); text = "" }
        name { text = text $0 }
        name && /^}$|^func .*}$/ { print name, text; name = "" }
    ' | sort
}

# changed prints the package and the name of each test to repeat. A test that has moved within its package is the same.
changed() {
    local dir file
    { git diff --name-only --diff-filter=d "$base" -- '*_test.go' && git ls-files --others --exclude-standard '*_test.go'; } |
        sed 's|/[^/]*$||' | sort -u | while read -r dir; do
        comm -23 <(cat "$dir"/*_test.go | functions) <(git ls-tree --name-only "$base" "$dir/" | while read -r file; do
            if [[ $file == *_test.go ]]; then git show "$base:$file"; fi
        done | functions) | awk -v dir="$dir" '{ print dir, $1 }' | uniq
    done
}

# repeat DIR TEST prints the verdict of one test, and keeps the output of a failed run.
repeat() {
    local log=$work/${1//\//_}.$2.log runs=0 flags=()
    # Without a number, TestSeeds goes on until its seeds have covered everything.
    if [[ $1 == integration/sim ]]; then flags=(-sim.seeds 1 -sim.reduce 0); fi
    SECONDS=0
    while ((runs++ == 0 || (runs <= STRESS_COUNT && SECONDS < share))); do
        if ! (cd "./$1" && "$work/${1//\//_}.test" -test.v -test.timeout 10m -test.run "^$2\$" "${flags[@]}") >"$log" 2>&1; then
            printf 'FAIL %s %s in run %d: %s\n' "$1" "$2" "$runs" "$log"
            return 1
        fi
        if ! grep -q "^--- PASS: $2 " "$log"; then
            printf 'skip %s %s\n' "$1" "$2"
            rm "$log"
            return 0
        fi
    done
    printf 'ok   %s %s, %d runs in %d s\n' "$1" "$2" $((runs - 1)) "$SECONDS"
    rm "$log"
}

tests=$(changed | { grep -E -- "${STRESS_ONLY:-.}" || (($? == 1)); })
if [[ -z $tests ]]; then
    echo "no test is new or changed since $base"
    exit 0
fi
count=$(wc -l <<<"$tests") cpus=$(getconf _NPROCESSORS_ONLN)
share=$((STRESS_SECONDS * cpus / count))
echo "new or changed since $base: $count tests, with $share s for each"

processes=$(go run ./integration/tools/tiers processes)
work=$(mktemp -d "${TMPDIR:-/tmp}/ursula-stress-XXXXXX")
trap 'rm -f "$work"/*.test; rmdir "$work" 2>/dev/null || true' EXIT
cut -d ' ' -f 1 <<<"$tests" | uniq | while read -r dir; do
    if [[ $dir == integration/terraform ]]; then
        make --silent terraform-tools
    elif [[ $dir == integration/dist ]] || grep -q "^$dir " <<<"$processes"; then
        make --silent e2e-tools
    fi </dev/null
    go -C "$dir" test -c -vet=off -tags invariants -o "$work/${dir//\//_}.test" .
done

# The loops end with this script, however it ends.
for ((i = 0; i < cpus; i++)); do
    while kill -0 $$; do :; done >/dev/null 2>&1 &
done

export -f repeat
export work share
if ! xargs -n 2 -P "$cpus" bash -c 'repeat "$@"' repeat <<<"$tests"; then
    for log in "$work"/*.log; do
        printf '\n== %s\n' "$log"
        grep -v '^=== ' "$log" | tail -n 30 | cut -c 1-300
    done
    exit 1
fi
