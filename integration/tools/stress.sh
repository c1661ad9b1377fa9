#!/usr/bin/env bash
# stress.sh repeats Go tests, while busy loops compete with them for every CPU. `make stress` runs it.
#
# It selects the tests that are new or changed since STRESS_BASE. A test counts as changed if the text of its function
# is: changes to helpers and to testdata are not followed. With STRESS_ALL=1 it selects every quick test that uses
# virtual time instead. STRESS_ONLY narrows either selection.
#
# A quick test that uses virtual time runs STRESS_VIRTUAL_COUNT times, however long that takes: 300 runs find a failure
# of one run in a hundred with a chance of 95%. Any other test runs STRESS_COUNT times, or until it has used its share
# of STRESS_SECONDS. A test's first failure ends its runs, and is never retried.
#
# The first process of a test has the seed URSULA_TEST_SEED, which is drawn unless it is set. Each further process has
# the next seed.
set -euo pipefail
CDPATH='' cd "$(dirname "${BASH_SOURCE[0]}")/../.."
: "${STRESS_VIRTUAL_COUNT:=300}" "${STRESS_COUNT:=20}" "${STRESS_SECONDS:=600}" "${URSULA_TEST_SEED:=$(date +%s)}"
for name in STRESS_VIRTUAL_COUNT STRESS_COUNT STRESS_SECONDS URSULA_TEST_SEED; do
    if [[ ! ${!name} =~ ^[1-9][0-9]*$ ]]; then
        echo "$name is '${!name}', want a positive number" >&2
        exit 2
    fi
done
if [[ ${STRESS_ALL:-1} != 1 ]]; then
    echo "STRESS_ALL is '$STRESS_ALL', want 1 or nothing" >&2
    exit 2
fi

last_release() { grep -oE '[0-9a-f]{40}' integration/lib/harness/releases.go | tail -n 1; }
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

# bubbles prints the functions of gofmt's output that enter a synctest bubble, themselves or through others. It follows
# names and not types, so it may print too many. InWorld and histories.Run are helpers of other packages.
bubbles() {
    awk '
        /^func / { name = $0; sub(/^func (\([^)]*\) )?/, "", name); sub(/[[(].*/, "", name) }
        name && /synctest\.Test|InWorld\(|histories\.Run\(/ { found[name] }
        name {
            count = split($0, words, /[^A-Za-z0-9_]+/)
            for (i = 1; i <= count; i++) users[words[i], ++uses[words[i]]] = name
        }
        /^}$|^func .*}$/ { name = "" }
        END {
            for (name in found) queue[++last] = name
            for (at = 1; at <= last; at++) {
                name = queue[at]
                print name
                for (i = 1; i <= uses[name]; i++) {
                    user = users[name, i]
                    if (!(user in found)) { found[user]; queue[++last] = user }
                }
            }
        }
    '
}

# virtual prints the package and the name of each quick test that uses virtual time.
virtual() {
    local quick dir
    quick=$(go run ./integration/tools/tiers quick)
    cut -d ' ' -f 1 <<<"$quick" | uniq | while read -r dir; do
        cat "$dir"/*_test.go | bubbles | sed "s|^|$dir |"
    done | sort | comm -12 - <(sort <<<"$quick")
}

# repeat DIR TEST prints the verdict of one test, and keeps the output of a failed process.
repeat() {
    local log=$work/${1//\//_}.$2.log runs=0 seed=$URSULA_TEST_SEED wanted=$STRESS_COUNT batch=1 limit=$share flags
    if grep -qxF "$1 $2" "$work/virtual"; then
        # Starting a process costs more than most of these tests.
        wanted=$STRESS_VIRTUAL_COUNT batch=30 limit=''
    fi
    SECONDS=0
    while ((runs < wanted)); do
        if ((batch > wanted - runs)); then batch=$((wanted - runs)); fi
        flags=(-test.v -test.timeout 10m -test.run "^$2\$" -test.count "$batch" -test.failfast)
        # Without a number, TestSeeds goes on until its seeds have covered everything.
        if [[ $1 == integration/sim && $2 == TestSeeds ]]; then flags+=(-sim.seed "$seed"); fi
        if [[ $1 == integration/sim ]]; then flags+=(-sim.seeds 1 -sim.reduce 0); fi
        if ! (cd "./$1" && URSULA_TEST_SEED=$seed "$work/${1//\//_}.test" "${flags[@]}") >"$log" 2>&1; then
            runs=$((runs + $(grep -c "^--- PASS: $2 " "$log")))
            printf 'FAIL %s %s in run %d, with URSULA_TEST_SEED=%d: %s\n' "$1" "$2" $((runs + 1)) "$seed" "$log"
            return 1
        fi
        if ! grep -q "^--- PASS: $2 " "$log"; then
            printf 'skip %s %s\n' "$1" "$2"
            rm "$log"
            return 0
        fi
        runs=$((runs + batch)) seed=$((seed + 1))
        if [[ -n $limit ]] && ((SECONDS >= limit)); then break; fi
    done
    printf 'ok   %s %s, %d runs in %d s\n' "$1" "$2" "$runs" "$SECONDS"
    rm "$log"
}

work=$(mktemp -d "${TMPDIR:-/tmp}/ursula-stress-XXXXXX")
trap 'rm -f "$work"/*.test "$work/virtual"; rmdir "$work" 2>/dev/null || true' EXIT
virtual >"$work/virtual"

if [[ -n ${STRESS_ALL:-} ]]; then
    selection='quick and in virtual time' tests=$(cat "$work/virtual")
else
    selection="new or changed since $base" tests=$(changed)
fi
tests=$(grep -E -- "${STRESS_ONLY:-.}" <<<"$tests" || (($? == 1)))
if [[ -z $tests ]]; then
    echo "no test is $selection${STRESS_ONLY:+ and matches $STRESS_ONLY}"
    exit 0
fi
count=$(grep -c . <<<"$tests") cpus=$(getconf _NPROCESSORS_ONLN)
others=$(comm -23 <(sort <<<"$tests") "$work/virtual" | awk 'END { print NR }')
share=$((STRESS_SECONDS * cpus / (others > 0 ? others : 1)))
echo "$selection: $count tests, with URSULA_TEST_SEED=$URSULA_TEST_SEED"
echo "$((count - others)) quick tests in virtual time run $STRESS_VIRTUAL_COUNT times;" \
    "$others others run $STRESS_COUNT times, or for $share s each"

processes=$(go run ./integration/tools/tiers processes)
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
export work share STRESS_VIRTUAL_COUNT STRESS_COUNT URSULA_TEST_SEED
if ! xargs -n 2 -P "$cpus" bash -c 'repeat "$@"' repeat <<<"$tests"; then
    for log in "$work"/*.log; do
        printf '\n== %s\n' "$log"
        grep -v '^=== ' "$log" | tail -n 30 | cut -c 1-300
    done
    exit 1
fi
