package runner

import "testing"

func FuzzRecord(f *testing.F) {
	good, _ := (&record{Domain: "web", Started: 2}).encode()
	for i := range good {
		good[i] ^= 0x10
		if r, err := decodeRecord(good); err == nil && (r.Domain != "web" || r.Started != 2) {
			f.Errorf("a change of byte %d gives %+v", i, r)
		}
		good[i] ^= 0x10
	}
	f.Add(good)
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, err := decodeRecord(b); err == nil {
			b, _ = r.encode()
			if again, err := decodeRecord(b); err != nil || again.Domain != r.Domain {
				t.Errorf("%+v comes back as %+v, %v", r, again, err)
			}
		}
	})
}
