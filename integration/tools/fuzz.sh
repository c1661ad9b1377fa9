#!/usr/bin/env bash
# fuzz.sh LIMIT runs every fuzz target of the module for a time, such as 1m, or for a number of
# inputs, such as 1000x. It builds each package once.
set -euo pipefail
limit=${1:?a time or a number of inputs for each target, such as 1m or 1000x}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
corpus=$(go env GOCACHE)/fuzz

found=0
for package in $(git grep -l '^func Fuzz' -- '*_test.go' | xargs -n1 dirname | sort -u); do
    go test -c -vet=off -fuzz . -o "$work/test" "./$package"
    for target in $("$work/test" -test.list '^Fuzz'); do
        found=$((found + 1))
        # A fixed number of inputs starts from the seeds alone; timed runs build on each other.
        cache=$corpus/ursula/$package
        if [[ $limit == *x ]]; then cache=$work/corpus/$package; fi
        if ! (cd "$package" && "$work/test" -test.run '^$' -test.fuzz "^$target\$" -test.fuzztime "$limit" \
            -test.fuzzcachedir "$cache") >"$work/log" 2>&1; then
            cat "$work/log"
            sed -nE "s|^ *go test -run=(.*)|rerun: go test ./$package -run \1|p" "$work/log"
            printf 'FAIL\t%s %s\n' "$package" "$target"
            exit 1
        fi
    done
done

if ((found == 0)); then
    echo "no fuzz target was found"
    exit 1
fi
printf '%d fuzz targets ran for %s each\n' "$found" "$limit"
