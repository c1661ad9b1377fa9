#!/usr/bin/env bash
# Sourced by reading.scenario, to check the examples of docs/use/token-streams.md.

count_appends() {
    [[ $(curl -fsS http://127.0.0.1:4437/v1) =~ \"appends_total\":([0-9]+) ]] && appends_total=${BASH_REMATCH[1]}
}
count_appends

# gathered NAME fails unless the stream is closed, has the page's tokens, and got them in few
# appends: the first, the last, and one in 100 ms between them. A slow machine raises that bound.
gathered() {
    local root=http://127.0.0.1:4437/v1/stream before=$appends_total
    count_appends || return
    curl -fsS "$root/$1" "$root/__ds/streams?prefix=$1" | jq -es --argjson appends $((appends_total - before)) '
        [.[0], .[1].streams[0], $appends] | debug | . as [$messages, $stream] |
        $messages == ["One", " token", " at", " a", " time", "."] and $stream.status == "Closed" and
        2 <= $appends and $appends <= 3 + ($stream.last_write_at_ms - $stream.created_at_ms) / 100'
}

keep count_appends appends_total gathered
