#!/usr/bin/env bash
# Installs the programs that proofs run beside the server, where they are missing:
# from Debian's packages as root, elsewhere it names them.
set -euo pipefail
PATH=$PATH:/usr/sbin

missing=()
for program in chromium firefox-esr nginx haproxy caddy curl jq openssl strace prometheus; do
    command -v "$program" >/dev/null || missing+=("$program")
done
command -v WebKitWebDriver >/dev/null || missing+=(webkit2gtk-driver)
command -v Xvfb >/dev/null || missing+=(xvfb)
command -v ip >/dev/null || missing+=(iproute2)
command -v varnishd >/dev/null || missing+=(varnish)
command -v qemu-aarch64 >/dev/null || missing+=(qemu-user)
command -v systemctl >/dev/null || missing+=(systemd)
command -v mkfs.xfs >/dev/null || missing+=(xfsprogs)
command -v systemd-nspawn >/dev/null || missing+=(systemd-container)
if ! python3 -m pip --version >/dev/null 2>&1; then missing+=(python3-pip); fi
if ((${#missing[@]} == 0)); then exit 0; fi

if ((EUID != 0)) || ! command -v apt-get >/dev/null; then
    echo "the tests of clients need these programs on the PATH: ${missing[*]}"
    echo "On Debian and Ubuntu, install them with: sudo apt-get install ${missing[*]}"
    exit 1
fi

# The tests run nginx, HAProxy, Caddy, Varnish and Prometheus by themselves: their services must not start.
policy=/usr/sbin/policy-rc.d
if [[ ! -e $policy ]]; then
    trap 'rm -f "$policy"' EXIT
    printf '#!/bin/sh\nexit 101\n' >"$policy"
    chmod +x "$policy"
fi
export DEBIAN_FRONTEND=noninteractive
apt-get update -q
# It makes the tests of pages cheaper, but only Debian has it.
if apt-cache show chromium-headless-shell >/dev/null 2>&1; then missing+=(chromium-headless-shell); fi
apt-get install -qy --no-install-recommends "${missing[@]}"
