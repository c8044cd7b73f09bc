package agent

import (
	"bytes"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
)

func validShare() Share {
	return Share{Target: TargetPrefix + "web.data", Serial: digest("web"), Socket: "/run/web.sock", Export: "data@1",
		Portal: netip.MustParseAddrPort(portal), Initiators: []Initiator{{alice, secret}}}
}

func TestInvalidSharesAreRefused(t *testing.T) {
	if err := validShare().Valid(); err != nil {
		t.Fatal(err)
	}
	for name, change := range map[string]func(*Share){
		"foreign target":      func(s *Share) { s.Target = "iqn.2026-01.test:other" },
		"path in target":      func(s *Share) { s.Target += "/../x" },
		"long target":         func(s *Share) { s.Target += strings.Repeat("x", maxName) },
		"path in serial":      func(s *Share) { s.Serial = "../" + s.Serial[3:] },
		"relative socket":     func(s *Share) { s.Socket = "web.sock" },
		"no generation":       func(s *Share) { s.Export = "data@" },
		"no portal":           func(s *Share) { s.Portal = netip.AddrPort{} },
		"path in zone":        func(s *Share) { s.Portal = netip.MustParseAddrPort("[::1%/../x]:3260") },
		"path in initiator":   func(s *Share) { s.Initiators[0].Name += "/../x" },
		"repeated initiator":  func(s *Share) { s.Initiators = append(s.Initiators, s.Initiators[0]) },
		"no secret":           func(s *Share) { s.Initiators[0].Secret = "" },
		"newline in secret":   func(s *Share) { s.Initiators[0].Secret += "\n" },
		"secret that is NULL": func(s *Share) { s.Initiators[0].Secret = "NULL" + secret },
	} {
		s := validShare()
		change(&s)
		if err := s.Valid(); err == nil || strings.Contains(err.Error(), secret) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestSecretsAreNotFormatted(t *testing.T) {
	s := validShare()
	var out bytes.Buffer
	fmt.Fprintf(&out, "%v %+v %#v %q", s, s, s, s.Initiators)
	slog.New(slog.NewTextHandler(&out, nil)).Info("", "share", s)
	slog.New(slog.NewJSONHandler(&out, nil)).Info("", "secret", s.Initiators[0].Secret)
	if strings.Contains(out.String(), secret) {
		t.Error(out.String())
	}
}
