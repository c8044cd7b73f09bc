package branchid

import "testing"

func TestReleasedForms(t *testing.T) {
	for text, want := range map[string]ID{
		"1-after-0":                    {Ordinary, 1, 0, ""},
		"3-after-18446744073709551615": {Ordinary, 3, 1<<64 - 1, ""},
		"3-after-48-other-2":           {Ordinary, 3, 48, "2"},
		"3-after-48-differing-1":       {Differing, 3, 48, "1"},
		"12-after-48-partial-10":       {Partial, 12, 48, "10"},
		"unstored-7-2bcd3fgh":          {Unstored, 7, 0, "2bcd3fgh"},
	} {
		got := Parse(text)
		if got != want || got.String() != text {
			t.Errorf("Parse(%q) = %#v, which prints as %s; want %#v", text, got, got, want)
		}
		if got.AtHost() != (want.Kind != Unstored) {
			t.Errorf("%s: AtHost() = %v", text, got.AtHost())
		}
	}
}

func TestRenamedUnstoredFolder(t *testing.T) {
	for text, want := range map[string]ID{"unstored-mine": {Unstored, 0, 0, "mine"}, "unstored-7.old": {Unstored, 7, 0, ".old"}} {
		if got := Parse(text); got != want {
			t.Errorf("Parse(%q) = %#v, want %#v", text, got, want)
		}
	}
}

func TestOtherTextIsNoID(t *testing.T) {
	for _, text := range []string{"", "2:60000", "epoch-3", "../3-after-5", "3-after-", "3-after-5.json", "3-after-5\n",
		"3-after-5-partial", "3-after-5-unstored-1", "3-after-18446744073709551616"} {
		if got := Parse(text); got != (ID{}) || got.AtHost() {
			t.Errorf("Parse(%q) = %#v", text, got)
		}
	}
}
