package runner

import (
	"bytes"
	"fmt"
	"image"
	"image/png"

	"github.com/redoubt-dr/redoubt"
)

// MaxScreenshot bounds a screenshot, in bytes: the catalog keeps those of checks.
const MaxScreenshot = 256 << 10

// asPNG converts QEMU's picture of a screen, and halves it until it is small enough.
func asPNG(dump []byte) ([]byte, error) {
	picture, err := decodeScreen(dump)
	for ; err == nil; picture = halve(picture) {
		var b bytes.Buffer
		if err = png.Encode(&b, picture); b.Len() <= MaxScreenshot {
			return b.Bytes(), err
		}
	}
	return nil, err
}

// decodeScreen reads PNG, or the PPM of a QEMU that is built without.
func decodeScreen(dump []byte) (image.Image, error) {
	r := bytes.NewBuffer(dump)
	if !bytes.HasPrefix(dump, []byte("P6")) {
		return png.Decode(r)
	}
	var w, h uint16
	if _, err := fmt.Fscanf(r, "P6\n%d %d\n255\n", &w, &h); err != nil || r.Len() != 3*int(w)*int(h) {
		return nil, fmt.Errorf("cannot decode QEMU's screenshot: %w", redoubt.ErrCorrupt)
	}
	picture := image.NewRGBA(image.Rect(0, 0, int(w), int(h)))
	for p := picture.Pix; len(p) > 0; p = p[4:] {
		copy(p, r.Next(3))
		p[3] = 0xff
	}
	return picture, nil
}

func halve(picture image.Image) image.Image {
	size := picture.Bounds().Size().Add(image.Pt(1, 1)).Div(2)
	half := image.NewRGBA(image.Rectangle{Max: size})
	for y := range size.Y {
		for x := range size.X {
			half.Set(x, y, picture.At(2*x, 2*y))
		}
	}
	return half
}
