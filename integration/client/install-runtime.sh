#!/usr/bin/env bash
# install-runtime.sh node|python DIR: installs the oldest version of Node or Python that the clients
# support into DIR, from conda-forge, unless it is there.
set -euo pipefail
case $1 in
    node) package='nodejs[version=20.20.2,sha256=9a4af21d212e0b4aa8ed2b8c14786560a2923554d7ae1a8cd77ba9952e81b3af]' ;;
    python) package='python[version=3.11.17,sha256=4429baf50718406938c256b8b65bc4fbbaeb9b1513ba161f618908f302cc03e3]' ;;
    *)
        echo "usage: install-runtime.sh node|python DIR" >&2
        exit 2
        ;;
esac
mkdir -p "$2"
dir=$(realpath "$2")

[[ $(cat "$dir/installed" 2>/dev/null) != "$package" ]] || exit 0
if ! command -v micromamba >/dev/null; then
    echo "the tests of the clients install an old version of $1 with micromamba, which is not on the PATH:"
    echo "https://mamba.readthedocs.io/en/latest/installation/micromamba-installation.html"
    exit 1
fi
rm -rf "$dir"
micromamba create --yes --quiet --prefix "$dir" --override-channels --channel conda-forge "$package"
echo "$package" >"$dir/installed"
