package pki

import (
	"bytes"
	"reflect"
	"testing"
)

func someTrust() Trust {
	return Trust{Serial: 7, Revoked: map[string]Fingerprint{"source/a": ""}, Authorities: [][]byte{{1}}, Nodes: []string{"t1:7700"}}
}

func TestDamagedTrustIsNoOtherTrust(t *testing.T) {
	whole := someTrust().encode()
	for bit := range 8 * len(whole) {
		b := bytes.Clone(whole)
		b[bit/8] ^= 1 << (bit % 8)
		if got, err := decodeTrust(b); err == nil && !reflect.DeepEqual(got, someTrust()) {
			t.Fatalf("bit %d: %+v", bit, got)
		}
	}
}

func FuzzTrust(f *testing.F) {
	f.Add(someTrust().encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if got, err := decodeTrust(b); err == nil {
			if again, err := decodeTrust(got.encode()); err != nil || !bytes.Equal(again.encode(), got.encode()) {
				t.Fatalf("%+v, then %+v, %v", got, again, err)
			}
		}
	})
}
