package services

import (
	"context"
	"maps"
	"os"
	"slices"

	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// Outdated returns the path of a unit that Install would write, or "" if it would write none.
func Outdated(ctx context.Context, cfg *config.Config) (string, error) {
	daemon := daemonUnit()
	program, configPath, err := commandOf(ctx, daemon)
	if err != nil {
		return "", err
	}
	files, err := render(daemon, program, configPath, cfg)
	return firstChanged(files), err
}

func firstChanged(files map[string]string) string {
	for _, path := range slices.Sorted(maps.Keys(files)) {
		if !isInstalled(path, files[path]) {
			return path
		}
	}
	return ""
}

// isInstalled reports whether a file can be read and has this text.
func isInstalled(path, text string) bool {
	old, _ := os.ReadFile(path)
	return string(old) == text
}
