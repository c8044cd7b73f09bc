#!/usr/bin/env bash
# Works on the console's TypeScript, and installs the tools for it first.
#   scripts/console.sh build       write console/dist
#   scripts/console.sh check       types, lint, format; fail if console/dist is not what the sources give
#   scripts/console.sh test ARG…   Playwright, for systest/console_test.go, which has the site
set -euo pipefail
cd "$(dirname "$0")/../console/web"

# Tests that run at once take turns: they share node_modules, generated code and test-results.
exec 9<.
flock 9

command -v npm >/dev/null || bash ../../scripts/deps.sh --only npm=npm 9<&-
PATH=$PWD/.node/bin:$PWD/.node/node_modules/.bin:$PATH
if ! node -e 'process.exit(process.features.require_module ? 0 : 1)'; then # before 20.19, as in Debian 12
	if command -v micromamba >/dev/null; then
		micromamba create --yes --quiet --prefix "$PWD/.node" --override-channels --channel conda-forge nodejs=22
	else
		npm install --prefix .node --no-audit --no-fund node@22.21.1
	fi
	hash -r
fi
if ! cmp -s package-lock.json node_modules/.installed; then
	npm ci --ignore-scripts --no-audit --no-fund
	cp package-lock.json node_modules/.installed
fi
PATH=$PWD/node_modules/.bin:$PATH

built() { find ../dist -type f -exec sha256sum {} + | sort -k2; }

case ${1:-} in
build) npm run --silent build ;;
check)
	before=$(built)
	npm run --silent build
	diff <(echo "$before") <(built) || { echo "console/dist was out of date, and is built now: commit it" >&2; exit 1; }
	tsc
	tsc -p e2e
	oxlint --deny-warnings
	prettier --log-level warn --check .
	;;
test)
	npm run --silent generate
	exec playwright "$@"
	;;
*) echo "usage: scripts/console.sh build|check|test" >&2; exit 2 ;;
esac
