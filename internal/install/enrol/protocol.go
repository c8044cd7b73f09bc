package enrol

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// methodTrust, of netmux.ProtoSite, takes a serial and answers when there is a newer trust.
const methodTrust = "enrol.trust"

// A connection of netmux.ProtoJoin carries one application, and its verdict or a refusal.
const (
	frameApplication uint8 = 1
	frameVerdict     uint8 = 2
	frameRefusal     uint8 = 3

	maxApplication = 8 << 10
	maxVerdict     = 2 << 20
)

// application asks for a certificate: with a secret for the first, else for the next.
type application struct {
	Secret string   `json:"secret,omitempty"`
	Role   pki.Role `json:"role,omitempty"`
	Name   string   `json:"name,omitempty"`
	Fixed  bool     `json:"fixed,omitempty"` // no other name will do
	Hosts  []string `json:"hosts,omitempty"` // names and addresses for the certificate

	Ready pki.Fingerprint `json:"ready,omitempty"` // the next authority, if it is stored, at a node with its key

	shown *x509.Certificate // in the handshake: its key is proved, and nothing else
	from  string
}

// verdict answers an application. Of a host that is not approved it has the name only.
type verdict struct {
	Name        string    `json:"name"`
	Pending     bool      `json:"pending,omitempty"`
	Trust       pki.Trust `json:"trust"`
	Certificate []byte    `json:"certificate,omitempty"` // none: the one that was shown will do
	Signers     [][]byte  `json:"signers,omitempty"`     // for a node

	PublicKey secret.PublicKey `json:"public_key,omitempty"` // for a protected host
}

func (v verdict) parse() (cert *x509.Certificate, signers []*pki.Signer, err error) {
	for _, b := range v.Signers {
		s, err := pki.ParseSigner(b)
		if err != nil {
			return nil, nil, err
		}
		signers = append(signers, s)
	}
	if v.Certificate != nil {
		cert, err = x509.ParseCertificate(v.Certificate)
	}
	return cert, signers, err
}

// desk judges applications: this node's Registrar, or another node's.
type desk func(context.Context, application) (verdict, error)

// serve returns what answers a connection by d.
func serve(d desk, log *slog.Logger) func(*tls.Conn) {
	var refusals complaint.Account
	return func(c *tls.Conn) {
		ctx, cancel := context.WithTimeout(context.Background(), patience/2)
		defer cancel()
		var v verdict
		a, err := receive[application](c, frameApplication, maxApplication)
		if err == nil {
			a.shown = c.ConnectionState().PeerCertificates[0]
			a.from, _, _ = net.SplitHostPort(c.RemoteAddr().String())
			v, err = d(ctx, a)
		}
		if err != nil {
			refusals.Warn(log, time.Now(), "refused a certificate request", "peer", c.RemoteAddr().String(), "err", err)
			_ = wire.WriteFrame(c, frameRefusal, wire.EncodeError(err)) // an applicant that hears nothing asks again
			return
		}
		if v.Certificate != nil {
			log.Info("certificate issued", "name", v.Name, "key", pki.KeyOf(a.shown), "peer", a.from)
		}
		_ = wire.WriteFrame(c, frameVerdict, encode(v))
	}
}

// remote returns the desk of the node at addr. cfg is of pki.ApplicantTLS.
func remote(ways netmux.Ways, addr string, cfg *tls.Config) desk {
	cfg = cfg.Clone()
	cfg.NextProtos = []string{netmux.ProtoJoin}
	_, addr = netmux.Split(addr)
	return func(ctx context.Context, a application) (v verdict, err error) {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		c, err := ways.DialTLS(ctx, addr, cfg)
		if err == nil {
			defer c.Close()
			defer context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })()
			if err = wire.WriteFrame(c, frameApplication, encode(a)); err == nil {
				v, err = receive[verdict](c, frameVerdict, maxVerdict)
			}
		}
		if _, ours := errors.AsType[*redoubt.Error](err); err != nil && !ours {
			err = refuse("request a certificate from", addr, redoubt.ErrUnavailable, "check that a secondary node runs at this address and that this host can reach its port; a relay must itself be able to reach a node", "%v", err)
		}
		return v, err
	}
}

func receive[T any](c net.Conn, want uint8, limit int) (v T, err error) {
	r := wire.Reader{R: c, Max: limit}
	switch typ, body, err := r.Next(); {
	case err != nil:
		return v, err
	case typ == frameRefusal:
		return v, wire.DecodeError("request a certificate from", c.RemoteAddr().String(), body)
	case typ != want:
		return v, wire.BadFrame("the node sent a frame of unexpected type %d", typ)
	default:
		return wire.DecodeJSON[T](body)
	}
}

// firstOf tries one after another until one succeeds. Of their errors it returns a refusal
// rather than that a node is away.
func firstOf[T any](each []T, try func(T) error) error {
	why := refuse("contact the secondary site", "", redoubt.ErrUnavailable, "", "no address of a secondary node is known")
	for _, x := range each {
		err := try(x)
		if err == nil {
			return nil
		}
		if errors.Is(why, redoubt.ErrUnavailable) {
			why = err
		}
	}
	return why
}
