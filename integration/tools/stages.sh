#!/usr/bin/env bash
# stages.sh LANE... [-- LANE...]... runs make targets, all of them even if one fails, and ends with
# the skipped tests, those that have become slow, a table of results and the failed tests' output. A lane is a list of targets
# that run in order. Lanes run side by side; "--" waits for those before it. A lane that begins with "idle:"
# gets only the CPU time that the others leave. EPILOGUE is printed last.
set -uo pipefail
logs=$(mktemp -d)
trap 'rm -rf "$logs"' EXIT

# complaints prints the failed tests of a log of go test, each with the first lines of its messages. With
# -v these come before the verdict, otherwise after it. It adds the failed tests of a TAP report in a message.
complaints() {
    awk '
        /^ +[A-Za-z0-9_]+\.go:[0-9]+: / { more = 6 }
        /^ +not ok [0-9]+ /     { more = 20 }
        /^ *--- |^[^ ]/         { more = 0 }
        /^=== (RUN|NAME|CONT) / { test = $3; failed = 0 }
        /^ *--- (PASS|SKIP): /  { failed = 0 }
        /^ *--- FAIL: /         { print; printf "%s", said[$3]; failed = 1 }
        more-- > 0 {
            line = substr($0, 1, 500) "\n"
            if (failed) printf "%s", line; else said[test] = said[test] line
        }
        /^panic: |^fatal error: |^WARNING: (DATA RACE|the wall clock)|^FAIL\t|^make.*: \*\*\* / { print }
    ' "$1" | tail -n 60
}

# run runs one target, and prints its output in one piece. Further arguments are put before the command.
run() {
    local verdict=ok TIMEFORMAT='%0R %0U %0S' wall user system
    { time "${@:2}" "${MAKE:-make}" --no-print-directory "$1" >"$logs/$1" 2>&1; } 2>"$logs/$1.time" || verdict=FAILED
    read -r wall user system <"$logs/$1.time"
    printf '\n== %s\n%s\n' "$1" "$(grep -avE $'^(SKIP|SLOW)\t' "$logs/$1")"
    grep -a $'^SKIP\t' "$logs/$1" >"$logs/$1.skipped"
    grep -a $'^SLOW\t' "$logs/$1" >"$logs/$1.slow"
    printf '%-18s %-6s %4d s, CPU %4d s\n' "$1" "$verdict" "$wall" $((user + system)) >>"$logs/summary"
    if [[ $verdict != ok ]]; then
        printf '\n== %s failed\n%s\n' "$1" "$(complaints "$logs/$1")" >>"$logs/failures"
    fi
}

# Background jobs of a script ignore SIGINT unless job control is on, and some tests send it.
set -m
interrupt() { for lane in $(jobs -p); do kill -INT -- "-$lane"; done; exit 130; }
trap interrupt INT TERM

stages=0
for lane in "$@"; do
    if [[ $lane == -- ]]; then
        wait
        continue
    fi
    read -ra targets <<<"$lane"
    if ((${#targets[@]} == 0)); then continue; fi
    priority=(env)
    if [[ ${targets[0]} == idle: ]]; then
        targets=("${targets[@]:1}")
        priority=(nice -n 19)
        if chrt --idle 0 true 2>/dev/null; then priority+=(chrt --idle 0); fi # Linux only
    fi
    stages=$((stages + ${#targets[@]}))
    (for target in "${targets[@]}"; do run "$target" "${priority[@]}"; done) </dev/null &
done
wait

printf '\n== summary\n'
sort "$logs"/*.skipped | awk -F '\t' '$2 != reason { print "skipped: " (reason = $2) } { print "    " $3, $4 }'
awk -F '\t' '
    NR == 1 { print "slow: unless the machine was busy, speed these up or call testtier.Slow in them" }
    { print "    " $2, $3, $4 }' "$logs"/*.slow
cat "$logs/summary"
passed=$(grep -c ' ok ' "$logs/summary")
if ((passed != stages)); then
    cat "$logs/failures"
    printf '\n%d of %d stages failed, %d s\n' $((stages - passed)) "$stages" "$SECONDS"
else
    printf 'all %d stages passed, %d s\n' "$stages" "$SECONDS"
fi
printf '%s' "${EPILOGUE:+$EPILOGUE$'\n'}"
((passed == stages))
