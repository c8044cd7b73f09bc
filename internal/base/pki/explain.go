package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"

	"github.com/redoubt-dr/redoubt"
)

// TLS alerts (RFC 8446 section 6) that a peer answers a handshake with.
const (
	alertHandshakeFailure   tls.AlertError = 40
	alertBadCertificate     tls.AlertError = 42
	alertCertificateExpired tls.AlertError = 45
	alertCertificateUnknown tls.AlertError = 46
	alertUnknownCA          tls.AlertError = 48
	alertProtocolVersion    tls.AlertError = 70
	alertCertRequired       tls.AlertError = 116
	alertNoProtocol         tls.AlertError = 120
)

// ErrNoProtocol means that the peer does not serve the requested protocol: it is still starting,
// lacks the role, or runs an older version. It has not looked at our certificate.
var ErrNoProtocol = fmt.Errorf("the peer does not serve this protocol: %w", redoubt.ErrUnavailable)

// Explain turns what crypto/tls and crypto/x509 say about a failed handshake,
// at either side, into a redoubt.Error with a hint. Other errors are returned
// as they are. Certificate trouble is redoubt.ErrDenied.
func Explain(err error) error {
	var already *redoubt.Error
	if err == nil || errors.As(err, &already) {
		return err
	}
	const op = "complete the TLS handshake"
	say := func(what, hint string) error {
		return &redoubt.Error{Op: op, Hint: hint, Err: fmt.Errorf("%s: %w: %w", what, redoubt.ErrDenied, err)}
	}
	const (
		renew = "check the clocks of both computers; renew the certificate with `redoubt renew`, or replace it if it was issued by hand"
		other = "both sides need certificates from the same certificate authority (ca.crt)"
	)
	var (
		invalid x509.CertificateInvalidError
		unknown x509.UnknownAuthorityError
		plain   tls.RecordHeaderError
	)
	switch {
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return say("the peer's certificate has expired or is not valid yet", renew)
	case errors.As(err, &unknown):
		return say("the peer's certificate is from an unknown CA", other)
	case errors.As(err, &plain):
		return say("the peer does not use TLS", "check address and port; plain-text connections are never accepted")
	}
	switch remoteAlert(err) {
	case alertCertificateExpired:
		return say("the peer reports that our certificate has expired", renew)
	case alertUnknownCA:
		return say("the peer does not trust the CA of our certificate", other)
	case alertCertRequired:
		return say("the peer requires a client certificate", "use an identity directory with node.crt, node.key and ca.crt")
	case alertBadCertificate, alertCertificateUnknown:
		return say("the peer refuses our certificate, which may be revoked", "run `redoubt host list` on a secondary node to see whether the certificate is revoked; for a new one, run `redoubt token create` on that node and `redoubt join --replace TOKEN` here")
	case alertNoProtocol:
		return &redoubt.Error{Op: op, Err: ErrNoProtocol, Hint: "if the peer is starting or stopping, try again; otherwise check address and port, and the roles in the peer's configuration"}
	case alertProtocolVersion, alertHandshakeFailure:
		return say("no common TLS version", "Redoubt supports only TLS 1.3")
	}
	return err
}

// remoteAlert returns the alert that the peer sent, or 0. crypto/tls reports it
// in a type of its own, whose text is that of the exported AlertError.
func remoteAlert(err error) tls.AlertError {
	var op *net.OpError
	if !errors.As(err, &op) || op.Op != "remote error" || op.Err == nil {
		return 0
	}
	for a := tls.AlertError(1); a < 255; a++ {
		if a.Error() == op.Err.Error() {
			return a
		}
	}
	return 0
}
