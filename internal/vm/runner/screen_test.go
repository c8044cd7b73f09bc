package runner

import (
	"bytes"
	"crypto/rand"
	"image/color"
	"image/png"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

func TestLargeScreenIsHalved(t *testing.T) {
	noise := make([]byte, 3*800*600)
	rand.Read(noise)
	copy(noise, "\n \t") // which are no part of the header
	dump := append([]byte("P6\n800 600\n255\n"), noise...)
	b, err := asPNG(dump)
	if err != nil {
		t.Fatal(err)
	}
	if picture, err := png.Decode(bytes.NewReader(b)); err != nil || picture.Bounds().Dx() != 200 || picture.At(0, 0) != (color.RGBA{'\n', ' ', '\t', 0xff}) {
		t.Errorf("%d bytes, %v", len(b), err)
	}
	if _, err := asPNG(dump[:len(dump)-1]); err == nil {
		t.Error("a short dump is taken")
	}
}

// libvirt sends the picture now before its reply, now behind it.
func TestEveryScreenshotIsWhole(t *testing.T) {
	h := virt.NewHost(t)
	h.Define(virt.Domain{Name: "web"})
	h.Virsh("start", "web", "--paused")
	for i := range 100 {
		dump, err := libvirt.New(h.Socket).Screen(t.Context(), "web")
		if err == nil {
			_, err = decodeScreen(dump)
		}
		if err != nil {
			t.Fatal(i, err)
		}
	}
}
