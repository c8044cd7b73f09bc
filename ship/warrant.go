package ship

import (
	"crypto/ed25519"
	"encoding/json"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// Run numbers the times that a source has begun to build deltas. What a copy record or a
// baseline becomes depends on when it is built, so a lower run never continues a higher one.
type Run uint64

// Warrant is a source's signed word of a run: whose deltas these are, and which key seals them.
// It does not change.
type Warrant struct {
	Account
	Source  string            `json:"source"`
	Journal string            `json:"journal"`
	Life    *Life             `json:"life"`
	Disks   []redoubt.Disk    `json:"disks"`
	Gone    []redoubt.Disk    `json:"gone,omitempty"`
	Run     Run               `json:"run"`
	Start   redoubt.LSN       `json:"start"` // of the run's first delta
	Key     ed25519.PublicKey `json:"key"`
	Cuts    bool              `json:"cuts,omitempty"`

	signed  signedWarrant
	encoded []byte
}

type signedWarrant struct {
	Version     int             `json:"version"`
	Text        json.RawMessage `json:"warrant"`
	Certificate []byte          `json:"certificate"`
	Signature   []byte          `json:"signature"`
}

const (
	// MaxWarrant bounds the encoding of a Warrant, in bytes.
	MaxWarrant = 512 << 10

	warrantVersion = 1
	warrantContext = "redoubt warrant 1"
)

// NewWarrant signs that the sender of h begins a run at start, and returns what seals its deltas.
func NewWarrant(c *pki.Credentials, h Hello, run Run, start redoubt.LSN) (*Warrant, *Sealer, error) {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, nil, err
	}
	w := &Warrant{Account: h.account(), Source: h.Source, Journal: h.Journal, Life: h.Life, Disks: h.Disks, Gone: h.Gone, Run: run, Start: start, Key: public, Cuts: h.Cuts}
	text, err := json.Marshal(w)
	if err != nil {
		return nil, nil, err
	}
	s, err := c.Sign(warrantContext, text)
	if err != nil {
		return nil, nil, err
	}
	w.signed = signedWarrant{warrantVersion, text, s.Certificate, s.Value}
	w.encoded, err = json.Marshal(w.signed)
	return w, &Sealer{private}, err
}

// ParseWarrant reads an encoding and keeps b. It does not check the signature: a Receiver does.
func ParseWarrant(b []byte) (*Warrant, error) {
	fail := func(err error) (*Warrant, error) {
		return nil, &redoubt.Error{Op: "read a signed stream header", Err: err}
	}
	if len(b) > MaxWarrant {
		return fail(fmt.Errorf("the signed stream header is too large (%d bytes): %w", len(b), redoubt.ErrInvalid))
	}
	s, err := wire.DecodeJSON[signedWarrant](b)
	if err != nil {
		return fail(err)
	}
	if s.Version != warrantVersion {
		return fail(fmt.Errorf("the signed stream header has format version %d, which is not supported: %w", s.Version, redoubt.ErrVersion))
	}
	w, err := wire.DecodeJSON[Warrant](s.Text)
	if err != nil {
		return fail(err)
	}
	if w.Run == 0 || w.Start == 0 || len(w.Key) != ed25519.PublicKeySize {
		return fail(fmt.Errorf("the signed header of the relayed writes lacks its stream number, first LSN or public key: %w", redoubt.ErrInvalid))
	}
	w.signed, w.encoded = s, b
	h := w.hello()
	if err := checkHello(&h); err != nil {
		return fail(err)
	}
	return &w, nil
}

// Encoded returns the encoding, with the signature. The caller must not change it.
func (w *Warrant) Encoded() []byte { return w.encoded }

// hello returns what a Sink is told of a delivery under w.
func (w *Warrant) hello() Hello {
	return Hello{Group: w.Group, UUID: w.UUID, Epoch: w.Epoch, Source: w.Source, Journal: w.Journal, Life: w.Life,
		Disks: w.Disks, Gone: w.Gone, Run: w.Run, Tail: w.Start, Whole: true, Warrant: w.encoded, Cuts: w.Cuts}
}

func (h *Hello) account() Account { return Account{h.Group, h.UUID, h.Epoch} }
