package guestfs

import "testing"

// endless is a directory with the subdirectories "a" and "B", each of which is endless too.
type endless struct {
	Node
	name string
}

func (d endless) Info() Info { return Info{Name: d.name, Mode: Directory} }

func (endless) List(string, int) ([]Node, bool, error) {
	return []Node{endless{name: "B"}, endless{name: "a"}}, false, nil
}

func TestFindIsBounded(t *testing.T) {
	never := func() bool { return false }
	found, complete, err := Find(endless{}, "b", 3, 1000, never)
	if len(found) != 3 || found[0].Name != "B" || found[2].Name != "a/B" || complete || err != nil {
		t.Errorf("found %v, complete: %t, %v", found, complete, err)
	}
	if found, complete, err := Find(endless{}, "c", 3, 1000, never); found != nil || complete || err != nil {
		t.Errorf("found %v, complete: %t, %v", found, complete, err)
	}
}
