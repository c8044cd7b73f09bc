package readdress

import (
	"bytes"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	// Unit is the systemd unit that runs Machine.Apply.
	Unit = "redoubt-addresses.service"
	// FactsFile is where a VM keeps its Facts as JSON, for its host to read through the guest agent.
	FactsFile = "/run/redoubt-addresses.json"

	// The search of /etc skips larger files, and ends after maxSearched bytes or maxEntries names.
	maxSearchedFile = 1 << 20
	maxSearched     = 64 << 20
	maxEntries      = 50_000
	searchEvery     = time.Hour
)

// unsupportedFiles are those of wicked, dhcpcd, netctl and ConnMan.
const unsupportedFiles = "/etc/sysconfig/network/ifcfg-* /etc/wicked/ifconfig/*.xml /etc/dhcpcd.conf /etc/netctl/* /var/lib/connman/*.config"

var (
	unsupportedAddress = regexp.MustCompile(`(?im)^\s*(?:IPADDR\w*=|static ip6?_address=|Address6?=|IPv[46]\s*=|<local>)(.*)`)
	cloudInitHeader    = regexp.MustCompile(`(?m)^#.*cloud-init`)
	cloudInitOff       = regexp.MustCompile(`(?m)^network:\s*\{?\s*config:\s*["']?disabled`)
)

// Surveyor finds a machine's Facts. It is safe for concurrent use.
type Surveyor struct {
	Machine Machine

	mu         sync.Mutex
	searchedAt time.Time
	sought     []netip.Addr
	found      []Fixed
}

// Facts reads the network files. It searches the rest of /etc again only if the addresses have changed,
// or an hour has passed. It leaves out the files that it cannot read.
func (s *Surveyor) Facts(now time.Time) Facts {
	m := s.Machine
	files, _ := m.readNetworkFiles()
	// A masked unit is empty.
	f := Facts{Origin: FromFiles, Unit: m.text("/etc/systemd/system/sysinit.target.wants/"+Unit) != ""}
	var own []netip.Addr
	skip := map[string]bool{m.path("/etc/redoubt/redoubtd.yaml"): true} // the daemon is passive in a copy
	for _, file := range files {
		if skip[file.path] = true; file.unused {
			continue
		}
		for _, s := range file.settings {
			switch a := s.prefix.Addr(); {
			case s.role == roleOwn && a.IsGlobalUnicast():
				f.Addresses, own = append(f.Addresses, s.prefix), append(own, a)
			case a.IsUnspecified(), a.IsLoopback():
			case s.role == roleGateway:
				f.Gateways = append(f.Gateways, a)
			case s.role == roleNameServer:
				f.NameServers = append(f.NameServers, a)
			}
		}
		if file.dynamic {
			f.Fixed = append(f.Fixed, Fixed{Kind: Dynamic, Where: file.name})
		}
		if len(file.settings) > 0 && cloudInitHeader.MatchString(file.text) && m.cloudInitConfiguresNetwork() {
			f.Fixed = append(f.Fixed, Fixed{Kind: CloudInit, Where: file.name})
		}
	}
	for _, name := range m.glob(unsupportedFiles) {
		skip[m.path(name)] = true
		for _, line := range unsupportedAddress.FindAllStringSubmatch(m.text(name), -1) {
			if found := mentioned(line[1]); len(found) > 0 && found[0].IsGlobalUnicast() && !backupName.MatchString(name) {
				f.Fixed = append(f.Fixed, Fixed{Unsupported, name, found[0]})
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Equal(own, s.sought) || now.Sub(s.searchedAt) >= searchEvery {
		s.searchedAt, s.sought, s.found = now, own, m.search(own, skip)
	}
	f.Fixed = append(f.Fixed, s.found...)
	return f.Bounded()
}

func (m Machine) cloudInitConfiguresNetwork() bool {
	configuration := m.glob("/etc/cloud/cloud.cfg /etc/cloud/cloud.cfg.d/*.cfg")
	disabled := slices.ContainsFunc(configuration, func(name string) bool { return cloudInitOff.MatchString(m.text(name)) })
	return configuration != nil && !disabled && m.glob("/etc/cloud/cloud-init.disabled") == nil
}

// search returns the files in /etc that contain one of the addresses outside a comment. It stays on one
// file system, because another may be remote and hang.
func (m Machine) search(addresses []netip.Addr, skip map[string]bool) (found []Fixed) {
	var etc syscall.Stat_t
	if len(addresses) == 0 || syscall.Stat(m.path("/etc"), &etc) != nil {
		return nil
	}
	var searched, entries int64
	_ = filepath.WalkDir(m.path("/etc"), func(path string, d fs.DirEntry, err error) error { // it returns no error
		if entries++; entries > maxEntries || searched > maxSearched || len(found) > maxFixed {
			found = append(found, Fixed{Kind: More})
			return fs.SkipAll
		}
		if err != nil || !d.IsDir() && !d.Type().IsRegular() {
			return nil
		}
		name := filepath.Join("/", strings.TrimPrefix(path, m.path("/")))
		st, err := d.Info()
		switch {
		case err != nil:
			return nil
		case d.IsDir() && (st.Sys().(*syscall.Stat_t).Dev != etc.Dev || backupName.MatchString(name)):
			return fs.SkipDir
		case d.IsDir(), skip[path], st.Size() > maxSearchedFile, backupName.MatchString(name):
			return nil
		}
		searched += st.Size()
		if text, _ := os.ReadFile(path); bytes.IndexByte(text, 0) < 0 {
			inFile := mentioned(string(text))
			for _, a := range addresses {
				if fixed := (Fixed{OtherFile, name, a}); slices.Contains(inFile, a) && !slices.Contains(found, fixed) {
					found = append(found, fixed)
				}
			}
		}
		return nil
	})
	return found
}

// mentioned returns the addresses in a text of any format, such as those in URLs. It skips comment lines.
func mentioned(text string) (found []netip.Addr) {
	separates := func(c rune) bool {
		isAlphanumeric := '0' <= c && c <= '9' || 'a' <= c|0x20 && c|0x20 <= 'z'
		return !isAlphanumeric && c != '.' && c != ':'
	}
	for line := range strings.Lines(text) {
		if strings.HasPrefix(strings.TrimSpace(line), "#") || !strings.ContainsAny(line, ".:") {
			continue
		}
		for w := range strings.FieldsFuncSeq(line, separates) {
			candidates := []string{w}
			if strings.Contains(w, ".") { // as in tcp:10.0.0.7:80
				candidates = strings.Split(w, ":")
			}
			for _, candidate := range candidates {
				if a, err := netip.ParseAddr(candidate); err == nil {
					found = append(found, a)
				}
			}
		}
	}
	return found
}
