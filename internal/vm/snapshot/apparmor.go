package snapshot

import (
	"errors"
	"os"
	"regexp"
	"strings"

	"github.com/google/uuid"

	"github.com/redoubt-dr/redoubt"
)

// profileName returns the name of a domain's AppArmor profile.
func profileName(id uuid.UUID) string { return "libvirt-" + id.String() }

// rulesPath returns the file in which libvirt lists the paths that a confined domain may use.
func rulesPath(id uuid.UUID) string { return "/etc/apparmor.d/libvirt/" + profileName(id) + ".files" }

// readRules returns the content of that file, or "" if AppArmor does not confine the domain.
func readRules(id uuid.UUID) string {
	rules, _ := os.ReadFile(rulesPath(id))
	return string(rules)
}

var denyRule = regexp.MustCompile(`(?m)^  deny (".*") w,$`)

// undoDenials turns the deny rules that a cut has added to the file at path into comments. before
// is the file's content before the cut.
//
// At the end of a backup job, libvirt generates the rules again, and denies writes to each backing
// image. A deny rule overrides the permission that a block commit adds, so an external snapshot
// could no longer be merged. Without the rule, the image is still read-only until that commit, for
// which libvirt loads the file again. QEMU never gets access that it lacked before the cut.
func undoDenials(path, before string) error {
	if before == "" {
		return nil
	}
	rules, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	for _, at := range denyRule.FindAllSubmatchIndex(rules, -1) {
		rule, image := string(rules[at[0]:at[1]]), string(rules[at[2]:at[3]])
		if !strings.Contains(before, image) || strings.Contains(before, rule) {
			continue
		}
		// Replacing the file could lose a rule that libvirt is appending.
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		_, err = f.WriteAt([]byte("#"), int64(at[0]))
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// suggestRules adds a hint to the error of a backup job if the domain is confined, and Redoubt's rules are not installed.
func (r *record) suggestRules(err error) error {
	if _, missing := os.Stat("/etc/apparmor.d/abstractions/libvirt-qemu.d/redoubt"); r.AppArmor == "" || missing == nil {
		return err
	}
	return &redoubt.Error{Op: "begin a backup job without Redoubt's AppArmor rules", Err: err,
		Hint: "run /usr/share/redoubt/libvirt/allow-qemu; see docs/guides/hypervisors.md"}
}
