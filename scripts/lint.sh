#!/usr/bin/env bash
# Checks formatting, Go code, shell scripts, the workflow, generated files and words:
# scripts/lint.sh [STATICCHECK-MODULE@VERSION].
set -euo pipefail
cd "$(dirname "$0")/.."
staticcheck=${1:-honnef.co/go/tools/cmd/staticcheck@v0.8.2}
golangci=github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.15.0
actionlint=github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
# golangci-lint applies to code written since the last release, and shellcheck to all scripts
# that are newer than 0.2.0.
baseline=$(awk '/^[0-9]/ { commit = $2 } END { print commit }' scripts/releases.txt)
shell_baseline=$(awk '$1 == "0.2.0" { print $2 }' scripts/releases.txt)

# The builds and the tests use -trimpath, so all share one build cache.
GOFLAGS="$(go env GOFLAGS) -trimpath"
export GOFLAGS

git cat-file -e "$shell_baseline^{commit}" || { echo "lint: this clone lacks the released commits; run git fetch --unshallow" >&2; exit 1; }
bash scripts/deps.sh --only shellcheck=shellcheck

unformatted=$(git ls-files '*.go' | xargs -r gofmt -l)
[ -z "$unformatted" ] || { echo "gofmt: $unformatted" >&2; exit 1; }
go vet ./...
go run "$staticcheck" ./...
# The two commands above have run the disabled linters on the whole tree.
go run "$golangci" run --new-from-rev "$baseline" --disable govet,staticcheck,unused

git ls-files -z '*.sh' .ci/run | xargs -0 -n1 bash -n
git diff -z --name-only --diff-filter=A "$shell_baseline" -- '*.sh' | xargs -0 shellcheck .ci/run scripts/lint.sh
go run "$actionlint"

bash scripts/formats.sh --check
bash scripts/words.sh
bash scripts/generate.sh --check
bash scripts/console.sh check
bash scripts/apicheck.sh
echo "lint: clean"
