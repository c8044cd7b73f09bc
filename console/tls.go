package console

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"net"
	"os"
	"sync/atomic"

	"golang.org/x/net/netutil"

	"github.com/redoubt-dr/redoubt"
)

// ServeTLS is Serve for HTTPS. certificate is asked at each handshake.
func (s *Server) ServeTLS(l net.Listener, certificate func() tls.Certificate) error {
	s.http.TLSConfig = &tls.Config{MinVersion: tls.VersionTLS13, GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		return new(certificate()), nil
	}}
	return served(s.http.ServeTLS(netutil.LimitListener(l, maxConns), "", ""))
}

// FollowCertificate returns what reads a certificate and its key from PEM files. While these
// are no pair, as in the middle of a renewal, it gives the last pair.
func FollowCertificate(certFile, keyFile string) (func() tls.Certificate, error) {
	first, err := loadPair(certFile, keyFile)
	if err != nil {
		return nil, &redoubt.Error{Op: "read certificate", Object: certFile, Err: err, Hint: "console.certificate and console.key must name PEM files, and the key must not have a passphrase"}
	}
	var last atomic.Pointer[tls.Certificate]
	last.Store(&first)
	return func() tls.Certificate {
		if pair, err := loadPair(certFile, keyFile); err == nil {
			last.Store(&pair)
		}
		return *last.Load()
	}, nil
}

func loadPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, certErr := readText(certFile)
	key, keyErr := readText(keyFile)
	if err := cmp.Or(certErr, keyErr); err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

// readText reads a file without what editors put around its text.
func readText(path string) ([]byte, error) {
	b, err := os.ReadFile(path)
	return bytes.Trim(b, "\ufeff \t\r\n"), err
}
