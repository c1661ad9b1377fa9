#!/usr/bin/env bash
# install-python.sh DIR: installs the oldest Python that the package supports into DIR, from
# conda-forge, unless it is there.
set -euo pipefail
mkdir -p "$1"
dir=$(realpath "$1")
python='python[version=3.11.17,sha256=4429baf50718406938c256b8b65bc4fbbaeb9b1513ba161f618908f302cc03e3]'

[[ $(cat "$dir/installed" 2>/dev/null) != "$python" ]] || exit 0
if ! command -v micromamba >/dev/null; then
    echo "the tests of the Python package install Python 3.11 with micromamba, which is not on the PATH:"
    echo "https://mamba.readthedocs.io/en/latest/installation/micromamba-installation.html"
    exit 1
fi
rm -rf "$dir"
micromamba create --yes --quiet --prefix "$dir" --override-channels --channel conda-forge "$python"
echo "$python" >"$dir/installed"
