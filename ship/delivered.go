package ship

import (
	"crypto/x509"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// warrantGrace is how long a warrant outlasts its certificate, which cannot be renewed while the link is down.
const warrantGrace = 30 * 24 * time.Hour

// delivered is what a Receiver knows of a connection that is a Delivery.
type delivered struct {
	warrant *Warrant
	signer  *x509.Certificate
	seal    []byte // of the delta to come
}

// follower is a Stream whose commits may come of another connection's deltas.
type follower interface{ Follow(func(redoubt.Position)) }

// takeWarrant puts what the source has signed in the place of a Delivery's Hello.
func (in *inbound) takeWarrant() error {
	w, err := ParseWarrant(in.hello.Warrant)
	if err != nil {
		return err
	}
	deny := func(why string) error {
		return &redoubt.Error{Op: "check the origin of the relayed writes of group", Object: string(w.Group), Err: fmt.Errorf("%s: %w", why, redoubt.ErrDenied)}
	}
	if in.peer.Role != pki.RoleTarget || in.r.o.Credentials == nil {
		return deny("relayed writes may only be passed from one node to another")
	}
	signer, err := in.r.o.Credentials.Verify(warrantContext, w.signed.Text, pki.Signature{Certificate: w.signed.Certificate, Value: w.signed.Signature}, warrantGrace)
	if err != nil {
		return err
	}
	if id, _ := pki.CertificateIdentity(signer); id != (pki.Identity{Role: pki.RoleSource, Name: w.Source}) {
		return deny(fmt.Sprintf("the relayed writes carry the signature of %s, but must be signed by the host that made them (source/%s)", id, w.Source))
	}
	in.hello, in.delivered, in.began = w.hello(), &delivered{warrant: w, signer: signer}, true
	return nil
}

// takeSealed hands on a delta that has its seal. Where it belongs, the sink knows: several may deliver at once.
func (in *inbound) takeSealed(d *Delta) error {
	v := in.delivered
	if err := in.r.o.Credentials.Trust().Check(v.signer); err != nil {
		return err
	}
	if err := v.warrant.CheckSeal(d, v.seal); err != nil {
		return err
	}
	in.appendToSink(d)
	return nil
}

// noteIfNewer is note for what may have been told already: an ack costs bytes on the link.
func (in *inbound) noteIfNewer(p redoubt.Position) {
	in.mu.Lock()
	news := p.LSN > in.acked.LSN
	in.mu.Unlock()
	if news {
		in.note(p)
	}
}
