#!/usr/bin/env bash
# Checks that the exported Go API of the importable packages is compatible with the
# last release. apidiff lists the incompatible changes. It also reports a type
# that moved and left an alias behind, which breaks nobody, so changes of type are
# left to the compiler: it builds generated programs that use every released
# identifier and apply == to every type that was comparable.
#
# Usage: scripts/apicheck.sh [APIDIFF-MODULE@VERSION]
set -euo pipefail
cd "$(dirname "$0")/.."
apidiff=${1:-golang.org/x/exp/cmd/apidiff@v0.0.0-20261121134650-e1094eeca1b5}
released=$(awk '/^[0-9]/ { commit = $2 } END { print commit }' scripts/releases.txt)
programs=cmd,demo,bench,crashtest,systest,scripts

if ! git cat-file -e "$released^{commit}" 2>/dev/null; then
	echo "apicheck: this clone lacks the released commit $released (git fetch --unshallow); nothing was compared" >&2
	exit 1
fi
# The released tree is unpacked into a new folder each time. Without -trimpath the
# folder's name is part of the build cache's keys, and every run would compile it again.
GOFLAGS="$(go env GOFLAGS) -trimpath"
export GOFLAGS
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
module=$(go list -m)
mkdir "$tmp/old"
git archive "$released" | tar x -C "$tmp/old"
GOBIN=$tmp go install "$apidiff"
GOBIN=$tmp go install ./scripts/apicheck
apidiff() { "$tmp/apidiff" -m "$@" 2>"$tmp/err" || { cat "$tmp/err" >&2; exit 1; }; }
(cd "$tmp/old" && apidiff -w "$tmp/old.api" "$module" && "$tmp/apicheck" -skip "$programs" "$tmp/use")
apidiff -w "$tmp/new.api" "$module"
apidiff -incompatible "$tmp/old.api" "$tmp/new.api" >"$tmp/changes"

# The generated service interfaces may gain methods, since they grow with the schema.
# The compiler decides below whether a "changed from" is a break.
breaks=$(grep -E '^- ' "$tmp/changes" |
	grep -vE "^- (\.|package $module)/(${programs//,/|})[/.:]|/adminv1connect\.AdminService(Client|Handler)\.[A-Za-z]+: added\$|: changed from " || true)
[ -z "$breaks" ] || { printf 'apicheck: incompatible changes since %s:\n%s\n' "$released" "$breaks" >&2; exit 1; }

for f in "$tmp"/use/*/use.go; do
	printf '%s"%s": "%s"' "${sep:-}" "$PWD/apiuse/${f#"$tmp/use/"}" "$f"
	sep=,
done | sed 's/^/{"Replace": {/; s/$/}}/' >"$tmp/overlay.json"
go build -overlay "$tmp/overlay.json" ./apiuse/... || { echo "apicheck: programs written for $released do not compile" >&2; exit 1; }
echo "apicheck: clean"
