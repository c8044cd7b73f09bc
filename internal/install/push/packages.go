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

// packageName captures a package's file name, version, architecture and format.
const packageName = `(redoubt[-_]([0-9][\w.+~]*)-\d+[_.](\w+)\.(deb|rpm))`

// Both expressions capture the checksum first. A file name has none.
var (
	sumLine  = regexp.MustCompile(`(?m)([[:xdigit:]]{64})[ \t]+\*?(?:\./)?` + packageName + `[ \t\r]*$`)
	fileName = regexp.MustCompile(`^()` + packageName + `$`)
)

// listPackages returns the packages in dir's SHA256SUMS, or without that file those in dir. The
// file is not signed, so it only reveals damage, which dpkg and rpm detect too.
func listPackages(dir string) (matches [][]string, err error) {
	sums, err := os.ReadFile(filepath.Join(dir, "SHA256SUMS"))
	if !errors.Is(err, fs.ErrNotExist) {
		return sumLine.FindAllStringSubmatch(string(sums), -1), err
	}
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		matches = append(matches, fileName.FindAllStringSubmatch(e.Name(), 1)...)
	}
	return matches, err
}

// OpenPackages finds the packages in dir, and verifies them against its SHA256SUMS if it has one.
// If a listed package is absent, the installation fails only on the hosts that need it.
func OpenPackages(dir string) (*Packages, error) {
	const where = `set --packages to a directory with the packages; "make package" builds them in dist/`
	refuse := func(err error, hint string) (*Packages, error) {
		return nil, &redoubt.Error{Op: "read packages in", Object: dir, Err: err, Hint: hint}
	}
	listed, err := listPackages(dir)
	if err != nil {
		return refuse(err, where)
	}
	p := &Packages{files: map[platform]packageFile{}}
	for _, m := range listed {
		sum, name, version, arch, format := m[1], m[2], m[3], m[4], m[5]
		f, err := measure(filepath.Join(dir, name))
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue
		case err != nil:
			return refuse(err, "")
		case sum != "" && !strings.EqualFold(f.sha256, sum):
			return refuse(fmt.Errorf("%w: %s does not match SHA256SUMS", redoubt.ErrCorrupt, name), "download or build the package again")
		case p.Version != "" && p.Version != version:
			return refuse(fmt.Errorf("%w: the directory has packages of two versions, %s and %s", redoubt.ErrInvalid, p.Version, version), "keep only one version in the directory")
		}
		p.Version, p.files[platform{format, arch}] = version, f
	}
	if len(p.files) == 0 {
		return refuse(fmt.Errorf("%w: the directory has no .deb or .rpm file of Redoubt, or has a SHA256SUMS that lists none of them", redoubt.ErrNotFound), where)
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
