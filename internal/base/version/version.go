// Package version says which build of Redoubt this is.
package version

import (
	_ "embed"
	"runtime/debug"
	"strings"
)

// number is the version of this source: 1.2.3 in a release, and 1.2.3-dev before it.
//
//go:embed VERSION
var number string

// release is the version of the package that this program is in. The linker sets it (-X).
var release = ""

// String returns the version. Unless this build is exactly a release, it includes the commit.
func String() string {
	if release != "" {
		return release
	}
	bi, ok := debug.ReadBuildInfo()
	if !ok {
		bi = &debug.BuildInfo{}
	}
	return of(strings.TrimSpace(number), bi)
}

func of(number string, bi *debug.BuildInfo) string {
	// After "go install", the commit is known only as the end of the module's pseudo-version.
	var commit, changes string
	if parts := strings.Split(bi.Main.Version, "-"); len(parts) > 2 {
		commit = parts[len(parts)-1]
	}
	for _, s := range bi.Settings {
		switch {
		case s.Key == "vcs.revision":
			commit = s.Value
		case s.Key == "vcs.modified" && s.Value == "true":
			changes = ".changes"
		}
	}
	if isRelease := !strings.HasSuffix(number, "-dev") && changes == ""; isRelease || commit == "" {
		return number
	}
	return number + "+" + commit[:min(12, len(commit))] + changes
}
