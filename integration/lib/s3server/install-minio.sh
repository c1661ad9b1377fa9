#!/usr/bin/env bash
# install-minio.sh DIR: installs MinIO's server from conda-forge as DIR/bin/minio, unless it is there.
set -euo pipefail
minio='minio-server[version=2025.01.20.14.49.07,sha256=64ec235861580506d91aea596e7459afe2587322567246a35b247318606db43b]'
[[ $(cat "$1/installed" 2>/dev/null) != "$minio" ]] || exit 0
if ! command -v micromamba >/dev/null; then
    echo "the long tests install MinIO with micromamba, which is not on the PATH:"
    echo "https://mamba.readthedocs.io/en/latest/installation/micromamba-installation.html"
    exit 1
fi
rm -rf "$1"
micromamba create --yes --quiet --no-deps --prefix "$(realpath -m "$1")" --override-channels --channel conda-forge "$minio"
echo "$minio" >"$1/installed"
