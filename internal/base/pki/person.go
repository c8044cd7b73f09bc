package pki

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/redoubt-dr/redoubt"
)

// This file has the rule for the names of people. A name is any short, printable text, because an
// identity provider may choose it. A name with an @ is an e-mail address, in which the case of letters
// does not count. In other names it does, because two certificates may differ in nothing else.
// A certificate can carry an e-mail address, or a name that a host could have.

const maxPersonName = 100 // bytes

// IsPerson reports whether the holders of a role are people.
func (r Role) IsPerson() bool { return r == RoleOperator || r == RoleKeeper || r == RoleViewer }

// CheckPersonName checks the name of a person, without a role.
func CheckPersonName(name string) error {
	unprintable := func(r rune) bool { return !unicode.IsPrint(r) || r == utf8.RuneError }
	plainText := name == strings.TrimSpace(name) && !strings.ContainsFunc(name, unprintable)
	if name != "" && len(name) <= maxPersonName && plainText {
		return nil
	}
	return &redoubt.Error{Op: "check name", Object: fmt.Sprintf("%.40q", name), Err: redoubt.ErrInvalid,
		Hint: fmt.Sprintf("a name must have 1 to %d bytes of printable characters, and must not begin or end with a space", maxPersonName)}
}

// FoldName returns the form in which a NAME or ROLE/NAME is stored and compared. It folds only ASCII
// letters, so that a character such as the Kelvin sign cannot turn one address into another.
func FoldName(name string) string {
	if !strings.Contains(name, "@") {
		return name
	}
	folded := []byte(name)
	for i, c := range folded {
		if 'A' <= c && c <= 'Z' {
			folded[i] = c - 'A' + 'a'
		}
	}
	return string(folded)
}

// ListsPerson reports whether one of names is the same person as name.
func ListsPerson(names []string, name string) bool {
	return slices.ContainsFunc(names, func(n string) bool { return FoldName(n) == FoldName(name) })
}

// ParsePerson reads NAME or ROLE/NAME. The role is empty if the text does not begin with that of a
// person. The name is folded, but not checked.
func ParsePerson(text string) Identity {
	if role, name, ok := strings.Cut(text, "/"); ok && Role(role).IsPerson() {
		return Identity{Role(role), FoldName(name)}
	}
	return Identity{Name: FoldName(text)}
}

// mailAddress matches the addresses that are safe as one element of a path, a URI or a hint's command.
var mailAddress = regexp.MustCompile(`^[a-z0-9_][a-z0-9._+-]*@[a-z0-9][a-z0-9.-]*$`)

// checkCertifiedPerson checks a person's name for a certificate.
func checkCertifiedPerson(name string) error {
	if redoubt.ValidName("", name) == nil || len(name) <= maxPersonName && mailAddress.MatchString(name) {
		return nil
	}
	return &redoubt.Error{Op: "check certificate name", Object: fmt.Sprintf("%.120q", name), Err: redoubt.ErrInvalid,
		Hint: "use an e-mail address in lower case, or 1 to 64 characters of A-Z a-z 0-9 . _ -"}
}
