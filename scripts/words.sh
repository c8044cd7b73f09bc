#!/usr/bin/env bash
# Finds retired terms in the Markdown pages and in the strings of Go files.
# Usage: scripts/words.sh [PATH...]
set -euo pipefail
cd "$(dirname "$0")/.."

# Each line is a retired term (an extended regular expression), "|", and what to write instead.
# docs/reference/glossary.md defines the current terms.
words='
master targets?|node, secondary node
called off|cancelled
anew|again, recreated
rot|corrupt data
rots|becomes corrupt
rotten|corrupt
the way back|failback, reverse replication
nobody could write|write downtime
strangers|unauthenticated connections
places of their own|a separate limit
rooms|packages
plumbing|internal libraries
thinned|pruned
beside production|alongside production
writes? that (is|are) not safe|unreplicated write
bare segments?|segment without redundancy
whoever|the actor: the client, an operator
somebody|the actor
nobody|the actor: no node, no operator
'

[ $# -gt 0 ] || set -- '*.md' '*.go'
# Names in `code` are no words. Of a Go file the strings with a space count, and help
# texts of several lines. The catalog's refusals are left out: they are part of the
# replicated state, which nodes of different versions must agree on.
text=$(git grep -n '' -- "$@" ':!*_test.go' ':!*.pb.go' ':!cluster/catalog/cmd_*.go' ':!cluster/catalog/reword.go' | awk -F '"' '
	/^[^:]*\.md:/ { gsub(/`[^`]*`/, "`…`"); print }
	/^[^:]*\.go:/ {
		if (open || /(Long|Example): *`/) {
			print
			open = (open + gsub(/`/, "`")) % 2
			next
		}
		gsub(/\\./, " ")
		split($0, at, ":")
		for (i = 2; i < NF; i += 2) if ($i ~ / /) print at[1] ":" at[2] ": " $i
	}')
[ -n "$text" ] || { echo "words: nothing to read in $*" >&2; exit 1; }
found=0
while IFS='|' read -r -a f; do
	[ "${#f[@]}" -gt 1 ] || continue
	instead=${f[-1]}
	word=$(IFS='|'; echo "${f[*]:0:${#f[@]}-1}") # it may have alternatives
	if grep -wiE -e "$word" <<<"$text" | cut -c1-160; then
		echo "words: instead of \"$word\", write: $instead (see docs/reference/glossary.md)" >&2
		found=1
	fi
done <<<"$words"
exit "$found"
