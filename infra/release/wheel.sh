#!/usr/bin/env bash
# wheel.sh VERSION DIRECTORY writes the wheel of edge/python, and removes other wheels there.
# flit_core must be on the PYTHONPATH. It gives all files the time SOURCE_DATE_EPOCH.
set -euo pipefail
if (($# != 2)); then
    echo "usage: wheel.sh VERSION DIRECTORY" >&2
    exit 2
fi

# PEP 440 orders builds by the number after "dev", and allows other text only after a plus.
number=${1%%[-+]*}
suffix=${1#"$number"}
if [[ $suffix =~ ^-t([0-9]+)\.(.+)$ ]]; then
    version=$number.dev${BASH_REMATCH[1]}+${BASH_REMATCH[2]}
elif [[ $suffix =~ ^(-(dev|alpha|beta|rc)\.?[0-9]*)?(\+.+)?$ ]]; then
    version=$1
else
    version=$number.dev0+${suffix:1}
fi

# A copy gets the version, so that the tree stays clean.
source=$(dirname "${BASH_SOURCE[0]}")/../../edge/python
copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
cp -R "$source"/{src,README.md,LICENSE} "$copy"
sed "s/^version = .*/version = \"$version\"/" "$source/pyproject.toml" >"$copy/pyproject.toml"
(cd "$copy" && python3 -B -m flit_core.wheel >/dev/null)
mkdir -p "$2"
rm -f "$2"/*.whl
mv "$copy"/dist/*.whl "$2"
