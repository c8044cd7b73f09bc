package source

import (
	"encoding/json"
	"reflect"
	"testing"
)

// A changed byte is refused, or has no effect.
func FuzzSpareDoubts(f *testing.F) {
	want := spareDoubts{Version: spareDoubtsVersion, Start: 3, StartID: 7, Images: []string{"/srv/a.img"}, Uncompared: true}
	want.Checksum = want.sum()
	for at := range uint8(110) {
		f.Add(at, at%2)
	}
	f.Fuzz(func(t *testing.T, at, flip uint8) {
		b, err := json.Marshal(want)
		if err != nil {
			t.Fatal(err)
		}
		b[int(at)%len(b)] ^= flip
		if got, err := parseSpareDoubts(b); (err == nil || flip == 0) && !reflect.DeepEqual(got, want) {
			t.Errorf("%s was read as %+v, with error %v", b, got, err)
		}
	})
}
