package check

import (
	"os"
	"testing"
)

func TestReceiptsKeepTheirVerdict(t *testing.T) {
	signed, err := os.ReadFile("testdata/not-run-0.2.0.json")
	if err != nil {
		t.Fatal(err)
	}
	if !NotRun(signed) {
		t.Error(`a receipt that version 0.2.0 signed as "not run" reads as failed`)
	}
	const (
		by020 = "the script could not look at the disks (exit code 75)"
		by030 = "the script reported that it could not check the disks (exit code 75)"
	)
	for problem, want := range map[string]bool{
		by030:                                       true,
		by020 + "; read disk: corrupt":              false,
		by030 + "; read disk: corrupt":              false,
		"read disk: corrupt; " + by030:              false,
		"run script x: exit code 75: script failed": false, // 0.1.0 had no such verdict
	} {
		if r := (Receipt{Exit: ExitNotRun, Problem: problem}); r.NotRun() != want {
			t.Errorf("NotRun is %v for the problem %q", !want, problem)
		}
	}
}
