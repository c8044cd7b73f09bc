package systest

import (
	"archive/zip"
	"bytes"
	"errors"
	"fmt"
	"image"
	"image/jpeg"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
)

// samplePhoto returns a JPEG file of about 100 to 200 KiB. Each seed gives another picture.
func samplePhoto(seed uint64) ([]byte, error) {
	rng := rand.New(rand.NewPCG(seed, 1))
	picture := image.NewGray(image.Rect(0, 0, 512, 320+rng.IntN(320)))
	for i := range picture.Pix {
		picture.Pix[i] = byte(i%512/4 + rng.IntN(96))
	}
	var b bytes.Buffer
	err := jpeg.Encode(&b, picture, &jpeg.Options{Quality: 90})
	return b.Bytes(), err
}

// sampleDocument returns a DOCX file of about 80 to 160 KiB. Each seed gives another text.
func sampleDocument(seed uint64) ([]byte, error) {
	const schemas = "http://schemas.openxmlformats.org/"
	rng := rand.New(rand.NewPCG(seed, 2))
	var body []byte
	for range 4000 + rng.IntN(4000) {
		body = fmt.Appendf(body, "<w:p><w:r><w:t>Invoice %x, order %x</w:t></w:r></w:p>", rng.Uint64(), rng.Uint64())
	}
	var b bytes.Buffer
	z := zip.NewWriter(&b)
	for _, part := range [][2]string{
		{"[Content_Types].xml", `<Types xmlns="` + schemas + `package/2006/content-types">` +
			`<Default Extension="rels" ContentType="application/vnd.openxmlformats-package.relationships+xml"/>` +
			`<Override PartName="/word/document.xml" ContentType="application/vnd.openxmlformats-officedocument.wordprocessingml.document.main+xml"/></Types>`},
		{"_rels/.rels", `<Relationships xmlns="` + schemas + `package/2006/relationships">` +
			`<Relationship Id="rId1" Type="` + schemas + `officeDocument/2006/relationships/officeDocument" Target="word/document.xml"/></Relationships>`},
		{"word/document.xml", `<w:document xmlns:w="` + schemas + `wordprocessingml/2006/main"><w:body>` + string(body) + `</w:body></w:document>`},
	} {
		w, err := z.Create(part[0])
		if err == nil {
			_, err = w.Write([]byte(part[1]))
		}
		if err != nil {
			return nil, err
		}
	}
	err := z.Close()
	return b.Bytes(), err
}

// writePhotosAndDocuments creates dir with n files, JPEG and DOCX in turn, and returns their content by name.
func writePhotosAndDocuments(dir string, n int, seed uint64) (map[string][]byte, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	files := map[string][]byte{}
	for i := range n {
		name, sample := fmt.Sprintf("%04d.jpg", i), samplePhoto
		if i%2 == 1 {
			name, sample = fmt.Sprintf("%04d.docx", i), sampleDocument
		}
		data, err := sample(seed<<32 + uint64(i))
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), data, 0o644)
		}
		if err != nil {
			return nil, err
		}
		files[name] = data
	}
	return files, nil
}

// encryptInPlace overwrites each file under the test's folder dir with its ciphertext, and syncs it.
func encryptInPlace(dir string) error {
	keys := newKeyStream()
	return filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		keys.XORKeyStream(data, data)
		_, err = f.Write(data)
		return errors.Join(err, f.Sync(), f.Close())
	})
}
