package events

import (
	"regexp"
	"strings"
)

var identity = regexp.MustCompile(`(^| )(?:uid (\d+)( at )?|(?:operator|keeper|viewer)/)|^(target|source)/`)

// Name rewrites the identities in a text for display: "operator/alice" becomes "alice", and
// "uid 0 at t1" becomes "root on t1". The result must never decide rights. Other user IDs stay
// numbers, because they belong to different accounts on different computers.
func Name(text string) string {
	return identity.ReplaceAllStringFunc(text, func(found string) string {
		m := identity.FindStringSubmatch(found)
		space, uid, on, role := m[1], m[2], strings.Replace(m[3], "at", "on", 1), m[4]
		switch uid {
		case "":
			return space + map[string]string{"target": "node ", "source": "host "}[role]
		case "0":
			return space + "root" + on
		}
		return space + "local user " + uid + on
	})
}

// actor names who caused an event.
func actor(person, node string) string {
	switch {
	case person == "":
		return "Redoubt"
	case person == "anonymous":
		return "An unknown visitor"
	case strings.HasPrefix(person, "uid ") && !strings.Contains(person, " at ") && node != "":
		person += " at " + node
	}
	return Name(person)
}

// isLocalName reports whether name could be what actor calls a user of a daemon's own socket.
func isLocalName(name string) bool {
	return strings.HasPrefix(name+" ", "root ") || strings.HasPrefix(name, "local user ")
}

// startedBy separates the two parts of ForRun. Events and the catalog store it, so it must not change.
const startedBy = ", started by "

// ForRun returns the Person of what a run of a plan does for the person who started it.
func ForRun(run, person string) string { return "run " + run + startedBy + person }

// personBehind returns who started the run, if person is a result of ForRun, and otherwise person.
func personBehind(person string) string {
	if run, starter, ok := strings.Cut(person, startedBy); ok && strings.HasPrefix(run, "run ") {
		return starter
	}
	return person
}
