#!/usr/bin/env bash
# Checks that the Go API that docs/reference/api.md promises is compatible with the last release.
set -euo pipefail
cd "$(dirname "$0")/.."
apidiff=golang.org/x/exp/cmd/apidiff@v0.0.0-20261121134650-e1094eeca1b5
released=$(awk '/^[0-9]/ { commit = $2 } END { print commit }' scripts/releases.txt)
# Of the root package, callers of admin need only the errors and the types in its signatures.
needed='Err[A-Za-z]*|Hint|DiskID|Epoch|Extent|Fork|GroupID|Lineage|Kind[A-Za-z]*|LSN|Position|Write'

# Without -trimpath, the temporary folder's name is part of the build cache's keys.
GOFLAGS="$(go env GOFLAGS) -trimpath"
export GOFLAGS
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
mkdir "$tmp/old"
git archive "$released" | tar x -C "$tmp/old"
GOBIN=$tmp go install "$apidiff"

# changes prints the incompatible changes of a package.
changes() {
	(cd "$tmp/old" && "$tmp/apidiff" -w "$tmp/old.api" "$1")
	"$tmp/apidiff" -incompatible "$tmp/old.api" "$1"
}
{
	changes ./admin
	changes ./admin/v1
	# The generated interfaces gain a method with each new call.
	changes ./admin/v1/adminv1connect | sed -E '/^- AdminService(Client|Handler)\.[A-Za-z]+: added$/d'
	changes . | sed -En "/^- (\(\*)?($needed)\b/p"
} >"$tmp/breaks"
if [ -s "$tmp/breaks" ]; then
	echo "apicheck: incompatible changes since $released:" >&2
	cat "$tmp/breaks" >&2
	exit 1
fi
echo "apicheck: clean"
