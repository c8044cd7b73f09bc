package main

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// times is how long each job took when it last ran on this machine. It only decides
// the order of a run, so errors of its file are ignored.
type times map[string]time.Duration

func timesFile() string {
	cache, _ := os.UserCacheDir()
	return filepath.Join(cmp.Or(cache, workDir), "redoubt", "test-times.json")
}

func loadTimes() times {
	var t times
	if data, err := os.ReadFile(timesFile()); err != nil || json.Unmarshal(data, &t) != nil || t == nil {
		return times{}
	}
	return t
}

func (t times) save(results []result) {
	for _, r := range results {
		t[r.String()] = r.wall
	}
	if data, err := json.Marshal(t); err == nil && os.MkdirAll(filepath.Dir(timesFile()), 0o755) == nil {
		_ = os.WriteFile(timesFile(), data, 0o644)
	}
}

// longestFirst orders the jobs so that no long one is left to run alone at the end.
func (t times) longestFirst(jobs []job) {
	expected := func(j job) time.Duration {
		if d, ok := t[j.String()]; ok {
			return d
		}
		if j.group.tier == long {
			return time.Hour
		}
		if j.pkg == systemTests {
			return time.Minute
		}
		return time.Second
	}
	slices.SortStableFunc(jobs, func(a, b job) int { return cmp.Compare(expected(b), expected(a)) })
}
