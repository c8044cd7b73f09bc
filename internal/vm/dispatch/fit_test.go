package dispatch

import "testing"

func TestStoredVerdictsWithoutDefinitionAreRecognised(t *testing.T) {
	const by020 = "the point has no definition of the machine, whose disks were being moved at that time: not found"
	const by030 = "the newest point has no definition of the machine, whose disks were being moved at that time: choose another point, or take the disks alone with --no-machine"
	for stored, want := range map[string]string{
		by020: NoDefinition,
		"read disk redoubt-machine: " + by020 + ": choose another point, or take the disks alone with --no-machine": NoDefinition,
		by030:                NoDefinition,
		"r1: no network lan": "r1: no network lan",
	} {
		if got := readVerdict(stored); got != want {
			t.Errorf("%q reads as %q, want %q", stored, got, want)
		}
	}
}
