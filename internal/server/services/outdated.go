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
		if old, _ := os.ReadFile(path); string(old) != files[path] {
			return path
		}
	}
	return ""
}
