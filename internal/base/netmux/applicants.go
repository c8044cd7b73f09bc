package netmux

import (
	"crypto/tls"
	"slices"
)

// ProtoJoin is the one protocol for clients without a valid certificate: they ask for one.
const ProtoJoin = "redoubt-join/1"

// HandleApplicants has serve called for each connection of ProtoJoin, which is closed when it
// returns. The client's certificate is NOT verified. So the connection keeps the limits of a
// handshake, in time and number, and takes no place from a peer.
func (m *Mux) HandleApplicants(serve func(*tls.Conn)) { m.applicants.Store(&serve) }

// letApplicantsIn waives the check of a client that offers ProtoJoin and nothing else.
func (m *Mux) letApplicantsIn(cfg *tls.Config) {
	others := cfg.GetConfigForClient
	cfg.GetConfigForClient = func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		if m.applicants.Load() != nil && slices.Equal(h.SupportedProtos, []string{ProtoJoin}) {
			return m.cred.ServeApplicantsTLS(ProtoJoin), nil
		}
		return others(h)
	}
}
