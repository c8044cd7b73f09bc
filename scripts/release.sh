#!/usr/bin/env bash
# Builds the files of a release from HEAD, into OUT (default dist): scripts/release.sh [ARCH...].
# If TAG is set, it must name the commit's version. SIGNING_KEY and EARLIER are for scripts/repository.sh.
# CONTRIBUTING.md has the steps of a release.
set -euo pipefail
cd "$(dirname "$0")/.."
out=$(realpath -m "${OUT:-dist}")
refuse() {
	echo "release: $1" >&2
	exit 1
}

if [ -n "${SIGNING_KEY:-}${EARLIER:-}" ]; then
	scripts/repository.sh --check # so that a mistake fails before the build
fi

# A clone keeps uncommitted changes out of the release.
git diff --quiet HEAD || echo "release: uncommitted changes are left out" >&2
clone=$(mktemp -d)
trap 'rm -rf "$clone"' EXIT
git -c advice.detachedHead=false clone --quiet --shared . "$clone"
cd "$clone"

version=$(<internal/base/version/VERSION)
section=$version
if [[ $version == *-dev ]]; then
	[ -z "${TAG:-}" ] || refuse "the tag $TAG is on a commit of version $version; first commit the release's number, as CONTRIBUTING.md describes"
	section=Unreleased
fi
[ "${TAG:-v$version}" = "v$version" ] || refuse "the tag $TAG is on a commit of version $version; name it v$version"
notes=$(awk -v section="$section" '/^## / { inside = $2 == section; next } inside' CHANGELOG.md)
[ -n "$notes" ] || [ "$section" = Unreleased ] || refuse "CHANGELOG.md has no section \"## $section\", or it is empty"

VERSION='' ARCHIVES=1 OUT=$out bash scripts/package.sh "$@"
echo "$notes" >"$out/NOTES.md"
cd "$OLDPWD"
if [ -n "${SIGNING_KEY:-}" ]; then
	scripts/repository.sh "$out"
else
	echo "release: without SIGNING_KEY, nothing is signed, and there are no apt and dnf repositories" >&2
fi
