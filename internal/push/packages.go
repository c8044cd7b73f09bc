package push

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/redoubt-dr/redoubt"
)

// Packages are the .deb and .rpm files of one version.
type Packages struct {
	Version string
	files   map[platform]packageFile
}

// platform is "deb" or "rpm", and an architecture as that format names it.
type platform struct{ format, arch string }

type packageFile struct {
	path, sha256 string
	size         int64
}

// sumLine is a package in SHA256SUMS: checksum, file, version, architecture, format.
var sumLine = regexp.MustCompile(`(?m)([[:xdigit:]]{64})[ \t]+\*?(?:\./)?(redoubt[-_]([0-9][\w.+~]*)-\d+[_.](\w+)\.(deb|rpm))[ \t\r]*$`)

// OpenPackages verifies the packages in dir against its SHA256SUMS. One that is listed
// but absent is missed only by a host that needs it.
func OpenPackages(dir string) (*Packages, error) {
	const where = `set --packages to a directory with the packages and their SHA256SUMS; "make package" builds them in dist/`
	refuse := func(err error, hint string) (*Packages, error) {
		return nil, &redoubt.Error{Op: "read packages in", Object: dir, Err: err, Hint: hint}
	}
	sums, err := os.ReadFile(filepath.Join(dir, "SHA256SUMS"))
	if err != nil {
		return refuse(err, where)
	}
	p := &Packages{files: map[platform]packageFile{}}
	for _, m := range sumLine.FindAllStringSubmatch(string(sums), -1) {
		sum, name, version, arch, format := m[1], m[2], m[3], m[4], m[5]
		f, err := measure(filepath.Join(dir, name))
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue
		case err != nil:
			return refuse(err, "")
		case !strings.EqualFold(f.sha256, sum):
			return refuse(fmt.Errorf("%w: %s does not match SHA256SUMS", redoubt.ErrCorrupt, name), "download or build the package again")
		case p.Version != "" && p.Version != version:
			return refuse(fmt.Errorf("%w: the directory has packages of two versions, %s and %s", redoubt.ErrInvalid, p.Version, version), "keep only one version in the directory")
		}
		p.Version, p.files[platform{format, arch}] = version, f
	}
	if len(p.files) == 0 {
		return refuse(fmt.Errorf("%w: the directory has no .deb or .rpm file that is listed in SHA256SUMS", redoubt.ErrNotFound), where)
	}
	return p, nil
}

func measure(path string) (packageFile, error) {
	f, err := os.Open(path)
	if err != nil {
		return packageFile{}, err
	}
	defer f.Close()
	h := sha256.New()
	size, err := io.Copy(h, f)
	return packageFile{path, fmt.Sprintf("%x", h.Sum(nil)), size}, err
}
