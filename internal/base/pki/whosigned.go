package pki

import "path/filepath"

// WhoSigned is VerifySignature by the holder's authorities and clock.
func (c *Credentials) WhoSigned(context string, text []byte, s Signature) (Identity, error) {
	return VerifySignature(filepath.Join(c.dir, CACertFile), context, text, s, c.Now())
}
