#!/usr/bin/env bash
# Renews the list in docs/internals/formats.md from the files in docs/internals/formats; with
# --check it fails if the list is out of date.
set -euo pipefail
cd "$(dirname "$0")/.."
new=$(mktemp)
trap 'rm -f "$new"' EXIT
sed '/^- /d' docs/internals/formats.md >"$new"
for f in docs/internals/formats/*.md; do
	printf -- '- [%s](formats/%s)\n' "$(sed -n '1s/^# *//p' "$f")" "$(basename "$f")" >>"$new"
done
if [ "${1:-}" = --check ]; then
	diff -u docs/internals/formats.md "$new" || { echo "docs/internals/formats.md is out of date: run scripts/formats.sh" >&2; exit 1; }
else
	cp "$new" docs/internals/formats.md
fi
