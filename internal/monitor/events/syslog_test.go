package events

import (
	"crypto/tls"
	"encoding/pem"
	"io"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestSyslogOverTLSChecksTheServer(t *testing.T) {
	web := httptest.NewTLSServer(nil) // It supplies a certificate for 127.0.0.1.
	web.Close()
	ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw}))
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: web.TLS.Certificates})
	must(t, err)
	defer l.Close()
	received := make(chan string, 3)
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			text, _ := io.ReadAll(c)
			received <- string(text)
			_ = c.Close()
		}
	}()
	s := newSite().fill(t, 3, 3, siteBound, "marker")
	for i, given := range []string{"", ca, ""} { // The last time, the stored CA applies.
		must(t, SetForwarding(t.Context(), s, "tls://"+l.Addr().String(), given, true))
		f, _ := GetForwarding(s.Catalog())
		err := forwardNext(t.Context(), s, f)
		if trusted := i > 0; (err == nil) != trusted || strings.Contains(<-received, "marker") != trusted {
			t.Errorf("attempt %d: %v", i, err)
		}
	}
}
