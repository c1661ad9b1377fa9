#!/usr/bin/env bash
# install.sh DIR: installs into DIR what the tests of terraform/ need, unless it is there.
#
#   DIR/tools/plugins  the providers, laid out as a filesystem_mirror (conda-forge; 1.4 GB)
#   DIR/tools/bin      tflint, shellcheck and actionlint (conda-forge)
#   DIR/python         moto and the AWS CLI (PyPI)
#   DIR/cli/bin        terraform, if the PATH has none of 1.11 or newer (conda-forge's build, which
#                      HashiCorp's licence allows for use like this)
set -euo pipefail
mkdir -p "$1"
dir=$(realpath "$1")
requirements=$(dirname "${BASH_SOURCE[0]}")/requirements.txt

terraform='terraform[version=1.11.2,sha256=7c671f95d7dda7e554aae1584a190df4500755b1002455700ae50082e8ebb553]'
tools=(
    'terraform-provider-aws[version=6.46.0,sha256=63a69da2df254f8d5c4ce76162ad9b1f56f065877875d35cf95828fa5e6af7a7]'
    'terraform-provider-random[version=3.9.0,sha256=d502e018529db6294116ccee3cbae32208364ff47daaa02008ec9b773bfb255b]'
    'tflint[version=0.62.1,sha256=c1dbd6945e6025bfc939ba4cfc9e211d51a9dcce5f69597169b7812b63aa2d6e]'
    'shellcheck[version=0.11.0,sha256=09335c4ce927c3c47ffbe4f13c18b21cc0bf7b661dba8f7caba699f9e9f26bf3]'
    'actionlint[version=1.7.12,sha256=1fff5ee0d83045ef90104ca83f52b4c44feb4ab2036fc7903fe9733f50721209]'
)

recent() {
    local version
    version=$(CHECKPOINT_DISABLE=1 "$1" version -json 2>/dev/null | sed -n 's/.*"terraform_version": "\([0-9.]*\).*/\1/p')
    [[ -n $version && $(printf '%s\n' 1.11 "$version" | sort -V | head -n 1) == 1.11 ]]
}

# conda PREFIX PACKAGE...
conda() {
    if ! command -v micromamba >/dev/null; then
        echo "the tests of terraform/ install Terraform's providers with micromamba, which is not on the PATH:"
        echo "https://mamba.readthedocs.io/en/latest/installation/micromamba-installation.html"
        exit 1
    fi
    rm -rf "$1"
    micromamba create --yes --quiet --prefix "$1" --override-channels --channel conda-forge "${@:2}"
}

recent terraform || recent "$dir/cli/bin/terraform" || conda "$dir/cli" "$terraform"

if [[ $(cat "$dir/tools/installed" 2>/dev/null) != "${tools[*]}" ]]; then
    conda "$dir/tools" "${tools[@]}"
    echo "${tools[*]}" >"$dir/tools/installed"
fi

if ! cmp --silent "$requirements" "$dir/python/installed"; then
    rm -rf "$dir/python"
    python3 -m pip install --quiet --disable-pip-version-check --root-user-action=ignore \
        --no-deps --no-compile --only-binary :all: --target "$dir/python" --requirement "$requirements"
    cp "$requirements" "$dir/python/installed"
fi
