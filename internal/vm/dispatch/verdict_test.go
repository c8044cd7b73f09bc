package dispatch

import "testing"

func TestStoredVerdictsWithoutDefinitionAreRecognised(t *testing.T) {
	const by020 = "the point has no definition of the machine, whose disks were being moved at that time: not found"
	const by030 = "the newest point has no definition of the machine, whose disks were being moved at that time: choose another point, or take the disks alone with --no-machine"
	for stored, want := range map[string]Verdict{
		by020: {by030, true},
		"read disk redoubt-machine: " + by020 + ": choose another point, or take the disks alone with --no-machine": {by030, true},
		by030:                {by030, true},
		"r1: no network lan": {Why: "r1: no network lan"},
		"":                   {},
	} {
		if got := decodeVerdict(stored); got != want {
			t.Errorf("%q reads as %v, want %v", stored, got, want)
		}
	}
}
