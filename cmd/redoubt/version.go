package main

import (
	"fmt"
	"io"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/internal/base/version"
)

type versionInfo struct {
	Version  string `json:"version"`
	Revision string `json:"revision"`
	Go       string `json:"go"`
	Platform string `json:"platform"`
}

func versionCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "print the version of this program", Args: args(),
		RunE: a.runE(func(*cobra.Command, []string) error {
			v := thisVersion()
			return a.show(v, func(w io.Writer) { fmt.Fprint(w, v.line()) })
		}),
	}
}

func (v versionInfo) line() string {
	return fmt.Sprintf("redoubt %s %s (%s, %s)\n", v.Version, v.Revision, v.Go, v.Platform)
}

func thisVersion() versionInfo {
	v := versionInfo{Version: version.String(), Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	b, ok := debug.ReadBuildInfo()
	if !ok {
		return v
	}
	for _, s := range b.Settings {
		if s.Key == "vcs.revision" {
			v.Revision = s.Value
		}
	}
	return v
}
