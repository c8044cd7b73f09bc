package lio

import (
	"slices"
	"strings"
	"testing"
)

const saved = "PR_REG_START: 0\ninitiator_node=iqn.2026-01.test:a\nres_holder=1\nres_type=08\nPR_REG_END: 0\n" +
	"PR_REG_START: 1\ninitiator_node=iqn.2026-01.test:b\nres_holder=0\nPR_REG_END: 1\n\x00"

func TestParseReservations(t *testing.T) {
	for text, want := range map[string][]string{
		saved:                                    {"initiator_node=iqn.2026-01.test:a,res_holder=1,res_type=8", "initiator_node=iqn.2026-01.test:b,res_holder=0"},
		"No Registrations or Reservations\n\x00": nil,
	} {
		if got, err := parseReservations(text); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: got %q, %v", text, got, err)
		}
	}
	for _, text := range []string{saved[:50], saved[20:], "garbage"} {
		if got, err := parseReservations(text); err == nil {
			t.Errorf("%q: got %q", text, got)
		}
	}
}

func FuzzParseReservations(f *testing.F) {
	f.Add(saved)
	f.Fuzz(func(t *testing.T, text string) {
		if got, err := parseReservations(text); err == nil && len(got) > strings.Count(text, "PR_REG_END:") {
			t.Errorf("got %q", got)
		}
	})
}
