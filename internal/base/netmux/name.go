package netmux

import (
	"fmt"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// At returns the address for Dial of the node of this name at addr, NAME@HOST:PORT:
// whoever else answers there is not talked to. A name that addr has already is replaced.
func At[N ~string](name N, addr string) string {
	_, addr = Split(addr)
	return string(name) + "@" + addr
}

// Split takes an address of At apart; the name of a bare HOST:PORT is empty.
func Split(addr string) (name, hostPort string) {
	if i := strings.LastIndexByte(addr, '@'); i >= 0 {
		return addr[:i], addr[i+1:]
	}
	return "", addr
}

// meant refuses a peer other than the one that was looked for. To the caller that
// one is not there, so the error is redoubt.ErrUnavailable.
func meant(name string, is pki.Identity) error {
	if name == "" || name == is.Name {
		return nil
	}
	hint := "check that the name and the address belong to the same server"
	if is.Role == pki.RoleTarget {
		hint = "another node now has this address; if " + name + " is permanently lost, run: redoubt node replace " + name + " " + is.Name
	}
	return &redoubt.Error{Op: "connect to", Object: name, Err: fmt.Errorf("the address belongs to a different daemon, %s: %w", is, redoubt.ErrUnavailable), Hint: hint}
}
