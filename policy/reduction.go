package policy

import "fmt"

// Reduction describes how a change of a key's value takes protection against ransomware away from
// a group, as in "turn off the detection of mass encryption in group db". It returns "" if the
// change does not. Shorter retention is not included: see Shortens.
func Reduction(group, key, from, to string) string {
	switch {
	case key == KeyDetectionOff && listsGroup(to, group) && !listsGroup(from, group):
		return "turn off the detection of mass encryption in group " + group
	case key == KeyArchive && parseArchive(to).WeakerThan(parseArchive(from)):
		return fmt.Sprintf("change the archiving of group %s from %q to %q", group, parseArchive(from), parseArchive(to))
	}
	return ""
}
