package vm

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"unicode"
)

func TestLastCompleteBootReportCounts(t *testing.T) {
	const booted = "redoubt-boot 1 {\"booted\":true,\"failed\":[\"a.service\"],\"later\":1}\r\n"
	want := &BootReport{Booted: true, Failed: []string{"a.service"}}
	for output, want := range map[string]*BootReport{
		"":                                      nil,
		"redoubt-boot 2 {\"booted\":true}\n":    nil,
		"redoubt-boot 1 {}\n" + booted:          want,
		booted + "redoubt-boot 1 {\"emerg":      want,
		"login: " + string(want.Encode()) + "#": want,
	} {
		if got := LastBootReport([]byte(output)); !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %+v, want %+v", output, got, want)
		}
	}
}

func FuzzBootReport(f *testing.F) {
	names := `["\u001b[2J\n\u202e` + strings.Join(slices.Repeat([]string{strings.Repeat("é", 200)}, 20), `","`) + `"]`
	f.Add(strings.ReplaceAll(`redoubt-boot 1 {"local_mounts":@,"network_mounts":@,"optional_mounts":@,"failed":@,"starting":@,"addresses":@}`, "@", names))
	f.Add(`redoubt-boot 1 {"address_problem":"\u001b` + strings.Repeat("é", 3000) + `"}`)
	f.Add(`redoubt-boot 1 {"new_address_files":[]}`)
	f.Add(`redoubt-boot 1 {"new_address_files":[` + strings.Repeat(`{"where":"\u001b<","addresses":["10.0.0.0/8",""]},`, 100) + `{}]}`)
	f.Fuzz(func(t *testing.T, output string) {
		r := LastBootReport([]byte(output))
		if r == nil {
			return
		}
		if text := strings.Join(r.Lines(), " "); len(text) > 4<<10 || strings.ContainsFunc(text, func(c rune) bool { return !unicode.IsPrint(c) }) {
			t.Errorf("the text is too long or not printable: %q", text)
		}
		if again := LastBootReport(r.Encode()); !reflect.DeepEqual(again, r) {
			t.Errorf("%+v comes back as %+v", r, again)
		}
	})
}
