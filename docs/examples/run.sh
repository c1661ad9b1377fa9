#!/usr/bin/env bash
# run.sh EXAMPLE: runs an example beside a server of its own, which begins empty and ends with it.
# run.sh --check: only fails if that server's port is in use.
set -euo pipefail
CDPATH='' cd "$(dirname "$0")"

# The user's other settings may be those of a real server, with its object store.
for variable in ${!URSULA_*} ${!OTEL_*}; do
    [[ $variable == URSULA_LISTEN || $variable == URSULA_ADMIN_LISTEN ]] || unset "$variable"
done
export URSULA_LISTEN=${URSULA_LISTEN:-127.0.0.1:4437}
export SERVER=http://$URSULA_LISTEN no_proxy='*' NO_PROXY='*'

answers() { curl -q --silent --output /dev/null "$SERVER"; }

if answers; then
    echo "A server listens at $SERVER already, such as that of \`make run\`. Stop it, or choose other addresses in URSULA_LISTEN and URSULA_ADMIN_LISTEN." >&2
    exit 1
fi
[[ $1 != --check ]] || exit 0
URSULA_DATA=$(mktemp -d)
export URSULA_DATA
# shellcheck source=/dev/null
[[ ! -e $1/settings.sh ]] || source "$1/settings.sh"

# serve runs the server, and starts it again after a kill -9, so that users can try one.
serve() {
    trap 'jobs -p | xargs kill 2>/dev/null || true; wait; exit' TERM
    local status=137
    while ((status == 137)); do
        "${URSULA:-../../bin/ursula}" serve &
        echo $! >"$URSULA_DATA/server.pid"
        wait $! && status=0 || status=$?
    done
}
serve >"$URSULA_DATA.log" 2>&1 &
server=$!
trap 'kill $server 2>/dev/null || true; wait; rm -r "$URSULA_DATA" "$URSULA_DATA.log"' EXIT
until answers; do
    kill -0 $server 2>/dev/null || { cat "$URSULA_DATA.log"; exit 1; }
    sleep 0.1
done
node "$1/main.js"
