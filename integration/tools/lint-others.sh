#!/usr/bin/env bash
# Runs shellcheck and tflint, which must be on the PATH, and ruff and mypy, which must be on the
# PYTHONPATH, on the files that were added after the release 0.2. Older files are not held to these checks.
# mypy also needs the packages that those files import on the PYTHONPATH. It also runs actionlint, eslint and tsc.
# With --format, it checks only their formatting instead, which needs only ruff and the SDK's Prettier.
set -euo pipefail
CDPATH='' cd "$(dirname "${BASH_SOURCE[0]}")/../.."

# A file that has moved since the release is still old.
old=$(git ls-tree -r --name-only 070537e && git diff -l0 --name-only --diff-filter=R 070537e -- '*.sh' '*.tf' '*.py')

# added PATTERN prints the new files that match, committed or not.
added() { comm -23 <(git ls-files --cached --others --exclude-standard -- "$1" | sort) <(sort <<<"$old"); }

mapfile -t modules < <(added '*.py')
python=$(<.python-version)

ruff() { python3 -m ruff "$@" --quiet --no-cache --target-version "py${python/./}" "${modules[@]}"; }

if [[ ${1-} == --format ]]; then
    (cd edge/sdk && npm run --silent check-format)
    ruff format --diff
    exit
fi

status=0
mapfile -t scripts < <(added '*.sh')
shellcheck "${scripts[@]}" || status=1

mapfile -t sources < <(added '*.tf')
for source in "${sources[@]}"; do
    tflint --chdir "$(dirname "$source")" --filter "$(basename "$source")" || status=1
done

ruff check || status=1
python3 -m mypy --strict --no-error-summary --cache-dir bin/mypy-cache "${modules[@]}" || status=1

actionlint || status=1

sdk=$PWD/edge/sdk
(cd "$sdk" && npm run --silent lint) || status=1
for dir in integration/{contract/drivers,sessions/typescript,manual/api,compat/api} docs/examples/{agent,inbox,webhook,chat,text}; do
    (cd "$dir" && "$sdk/node_modules/.bin/eslint" --config "$sdk/eslint.config.js" .) || status=1
done
for dir in docs/examples/{chat,text}; do
    (cd "$dir" && "$sdk/node_modules/.bin/tsc") || status=1
done

echo "checked ${#scripts[@]} shell scripts, ${#sources[@]} Terraform files and ${#modules[@]} Python files"
exit "$status"
