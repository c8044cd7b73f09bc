package plan

import (
	"strings"
	"testing"
)

func TestRenameNodeKeepsTheRest(t *testing.T) {
	text := "# t1 is in rack 4\n" + edit(t, "args: [a, b]", "node: 't1', args: [t1]")
	want := strings.NewReplacer("node: t1", "node: t5", "'t1'", "'t5'").Replace(text)
	if got, err := RenameNode([]byte(text), "t1", "t5"); err != nil || string(got) != want {
		t.Errorf("got %v:\n%s", err, got)
	}
}

func TestHiddenArgumentsCannotBeStored(t *testing.T) {
	text := "# args: [hunter1]\n" + edit(t, "args: [a, b]", "args: [-p, hunter2]")
	hidden := HideArguments([]byte(text))
	if strings.Contains(string(hidden), "hunter") || MayShowArguments(string(hidden)) || !MayShowArguments(text) {
		t.Errorf("got:\n%s", hidden)
	}
	if _, err := Parse(hidden, nil); err == nil || !strings.Contains(err.Error(), "args[1]: is hidden") {
		t.Errorf("the hidden text: %v", err)
	}
	if got := HideArguments([]byte("args: [hunter2")); string(got) != Hidden {
		t.Errorf("a broken text becomes %q", got)
	}
	if plain := "# kept\n" + edit(t, "args: [a, b], ", ""); string(HideArguments([]byte(plain))) != plain {
		t.Error("a plan without arguments was changed")
	}
}

func TestAConfirmerMayHaveAnAddress(t *testing.T) {
	for name, valid := range map[string]bool{"ann": true, "ann+dr@example.org": true, "operator/ann": false, " ann": false, "": false} {
		if _, err := Parse([]byte(edit(t, "name: ask,", `name: ask, operators: ["`+name+`"],`)), nil); (err == nil) != valid {
			t.Errorf("%q: %v", name, err)
		}
	}
}
