package vcenter

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
)

// A Connection says how to reach a vCenter and log in. With a Fingerprint, only that certificate is
// accepted. Otherwise the certificate is verified against CA, or against the system's authorities.
type Connection struct {
	Address     string `json:"address"` // in any form that ParseAddress accepts
	User        string `json:"user"`
	Password    string `json:"password"`
	Fingerprint string `json:"fingerprint,omitempty"` // in any form that ParseFingerprint accepts
	CA          string `json:"ca,omitempty"`          // certificates in PEM format
}

// ParseAddress returns HOST or HOST:PORT for an address as people write it, which includes any URL
// copied from the vSphere Client.
func ParseAddress(text string) (string, error) {
	invalid := func(reason string) (string, error) { // The text is left out, as it may hold a password.
		f := Failure{ErrInvalid, reason, "write it as vcenter.example.com, or as vcenter.example.com:8443"}
		return "", f.during("read the address of vCenter", "")
	}
	text = strings.TrimSpace(text)
	if ip, err := netip.ParseAddr(text); err == nil && ip.Is6() {
		text = "[" + text + "]"
	}
	if !strings.Contains(text, "://") {
		text = "https://" + text
	}
	u, err := url.Parse(text)
	switch {
	case err != nil || u.Hostname() == "":
		return invalid("it is not a host name or a URL")
	case u.Scheme != "https":
		return invalid("only https is supported")
	case u.User != nil:
		return invalid("it must not contain a user name or password")
	}
	port := u.Port()
	if port == "" {
		port = "443"
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return invalid("the port must be between 1 and 65535")
	}
	return strings.TrimSuffix(net.JoinHostPort(strings.ToLower(u.Hostname()), port), ":443"), nil
}

// ParseFingerprint returns a SHA-256 fingerprint in the form AB:CD:…. It accepts either case, colons,
// spaces, and the prefixes that openssl and browsers print.
func ParseFingerprint(text string) (string, error) {
	text = strings.ToLower(text[strings.LastIndex(text, "=")+1:])
	sum, err := hex.DecodeString(strings.NewReplacer("sha256", "", "sha-256", "", ":", "", " ", "").Replace(strings.TrimSpace(text)))
	if err != nil || len(sum) != sha256.Size {
		f := Failure{ErrInvalid, "a SHA-256 fingerprint has 64 hexadecimal digits", "vCenter often shows the shorter SHA-1 thumbprint, which is not accepted"}
		return "", f.during("read the certificate's fingerprint", "")
	}
	return formatFingerprint(sum), nil
}

// FingerprintOf returns the fingerprint of a certificate in DER format.
func FingerprintOf(der []byte) string {
	sum := sha256.Sum256(der)
	return formatFingerprint(sum[:])
}

func formatFingerprint(sum []byte) string {
	return strings.ReplaceAll(fmt.Sprintf("% X", sum), " ", ":")
}

// About is the result of a successful login.
type About struct {
	Product string `json:"product"` // such as "VMware vCenter Server"
	Version string `json:"version"`
	// Missing and MissingForCreate list those of Privileges and CreatePrivileges that the user holds
	// on no object. A privilege can still be missing on a particular VM.
	Missing          []string `json:"missing,omitempty"`
	MissingForCreate []string `json:"missing_for_create,omitempty"`
}
