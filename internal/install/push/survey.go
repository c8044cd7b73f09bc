package push

import (
	_ "embed"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

//go:embed survey.sh
var surveyScript string

// folders are where the copy of the package, its files and the daemon's state go.
func folders() []string { return []string{"/var/tmp", "/usr", "/var/lib", "/var/lib/redoubt"} }

// roomFactor times a package's size holds the copy and what it unpacks to, with a margin.
const roomFactor = 6

// Identity is what tells a computer from others, in lower case.
type Identity struct {
	UUID string // from its firmware; empty if it has none
	MACs []string
}

// survey is what a host is and has.
type survey struct {
	platform
	identity   Identity
	system     string
	systemd    bool
	kernel     string // its release
	lacksBTF   bool
	unpackaged bool             // "make install" was here
	version    string           // of its package; empty: none
	intact     bool             // that is configured, and has all its programs and units
	free       map[string]int64 // bytes, by folder
}

func parseSurvey(text string) survey {
	said := map[string]string{}
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(line, "=")
		said[key] = printable(value)
	}
	s := survey{
		platform: platform{said["format"], said["arch"]}, system: said["system"], systemd: said["systemd"] != "",
		kernel: said["kernel"], lacksBTF: said["btf"] == "no",
		unpackaged: said["unpackaged"] != "", intact: said["intact"] != "", free: map[string]int64{},
	}
	s.identity = Identity{strings.ToLower(said["uuid"]), strings.Fields(strings.ToLower(said["macs"]))}
	s.version, _, _ = strings.Cut(said["version"], "-")
	for _, folder := range folders() {
		if kib, err := strconv.ParseInt(said[folder], 10, 64); err == nil {
			s.free[folder] = kib << 10
		}
	}
	return s
}

// unsupported returns why the host's system cannot be installed, or protected as a whole server, or nil.
// Only the daemon can try to load its eBPF programs, so this rules out just the kernels that cannot work.
func (s survey) unsupported(wholeServer bool) *Failure {
	const kernelHint = "boot Linux 5.15 or later with CONFIG_DEBUG_INFO_BTF, or the kernel of RHEL 9"
	var major, minor int
	_, unknown := fmt.Sscanf(s.kernel, "%d.%d", &major, &minor)
	switch {
	case s.format == "":
		return &Failure{Unsupported, s.system + " is not of the Debian, Red Hat or SUSE family", `install Redoubt on that host with "make install", then run redoubt join`}
	case !s.systemd:
		return &Failure{Unsupported, "systemd is not running on the host", `install Redoubt on that host with "make install", then run redoubt join --no-start`}
	case wholeServer && unknown == nil && slices.Compare([]int{major, minor}, []int{5, 14}) < 0:
		return &Failure{Unsupported, "the kernel " + s.kernel + " is too old to protect a whole server", kernelHint}
	case wholeServer && s.lacksBTF:
		return &Failure{Unsupported, "the kernel " + s.kernel + " has no BTF, which the protection of a whole server needs", kernelHint}
	}
	return nil
}

// needs returns the package to install at the host, nil if it is there, or why the host
// is left alone.
func (s survey) needs(p *Packages, upgrade bool) (*packageFile, error) {
	file, offered := p.files[s.platform]
	switch unfit := s.unsupported(false); {
	case unfit != nil:
		return nil, unfit
	case s.unpackaged:
		return nil, &Failure{OtherVersion, "the host has /usr/local/bin/redoubtd, which was not installed from a package", `docs/start/install.md explains how to switch from "make install" to a package`}
	case s.version == p.Version && s.intact:
		return nil, nil
	case s.version != "" && s.version != p.Version && !upgrade:
		return nil, &Failure{OtherVersion, fmt.Sprintf("the host has Redoubt version %s, not %s", s.version, p.Version), "add --upgrade to replace an older version"}
	case !offered:
		return nil, &Failure{Unsupported, fmt.Sprintf("the package directory has no .%s package for the architecture %s", s.format, s.arch), `"make package" builds packages for amd64 and arm64`}
	}
	need := roomFactor * file.size
	for _, folder := range folders() {
		if free, known := s.free[folder]; known && free < need {
			return nil, &Failure{Full, fmt.Sprintf("%s has %d MiB free, and %d MiB are needed", folder, free>>20, need>>20+1), "free some space in that directory on the host"}
		}
	}
	return &file, nil
}
