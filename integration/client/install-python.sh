#!/usr/bin/env bash
# install-python.sh DIR: installs the newest Python that the package is tested on into DIR, from
# conda-forge, unless it is there.
set -euo pipefail
mkdir -p "$1"
dir=$(realpath "$1")
python='python[version=3.14.8,sha256=32a39d6b85fd55d9949ea48d63887bef0dc61dca46d9844d4b409eb993460617]'

[[ $(cat "$dir/installed" 2>/dev/null) != "$python" ]] || exit 0
if ! command -v micromamba >/dev/null; then
    echo "the tests of the Python package install Python 3.14 with micromamba, which is not on the PATH:"
    echo "https://mamba.readthedocs.io/en/latest/installation/micromamba-installation.html"
    exit 1
fi
rm -rf "$dir"
micromamba create --yes --quiet --prefix "$dir" --override-channels --channel conda-forge "$python"
echo "$python" >"$dir/installed"
