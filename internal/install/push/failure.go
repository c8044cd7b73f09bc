package push

import (
	"cmp"
	"strings"
	"unicode"
)

// Reason is the kind of a Failure. Scripts read it: docs/reference/packages.md lists them.
type Reason string

// Why a host was not finished.
const (
	Unreachable  Reason = "unreachable"
	Denied       Reason = "denied"
	Unsupported  Reason = "unsupported"
	Full         Reason = "full"
	OtherVersion Reason = "version"
	OtherMachine Reason = "identity"
	Failed       Reason = "failed"
)

// Failure says why a host was not finished, and what the operator can do.
type Failure struct {
	Reason  Reason `json:"reason"`
	Message string `json:"message"`
	Hint    string `json:"hint"`
}

// Error returns the message.
func (f *Failure) Error() string { return f.Message }

// loginFailure explains what ssh or sudo said in place of running a script. status is the exit
// status of ssh: any other than sshFailed comes from the host, which was therefore reached.
func loginFailure(stderr string, status int) *Failure {
	said := lastLines(stderr, 2)
	switch {
	case strings.Contains(said, "Host key verification failed"):
		return &Failure{Denied, said, "log in once with ssh, and verify the host key that ssh shows"}
	case strings.Contains(said, "sudo"):
		return &Failure{Denied, said, "log in as root, or as a user who may run sudo without a password"}
	case strings.Contains(said, "Permission denied"):
		return &Failure{Denied, said, "password logins are not supported; copy your ssh key to the host with ssh-copy-id, and unlock the key with ssh-add"}
	case strings.Contains(said, "Too many authentication failures"):
		return &Failure{Denied, said, "ssh offered too many keys: select the right one with IdentityFile and IdentitiesOnly in your ssh configuration"}
	case strings.Contains(said, "Please login as"):
		return &Failure{Denied, said, "give the login name that the host asks for, as USER@HOST; the user must be allowed to run sudo without a password"}
	case status != sshFailed && status >= 0: // negative: ssh was killed
		return &Failure{Denied, cmp.Or(said, "ssh logged in, but the host did not run the command"), "the host accepts the login but runs no command: log in with ssh to see why, for example an expired password"}
	}
	return &Failure{Unreachable, cmp.Or(said, "ssh failed without an error message"), "check the host name and the network, and that sshd is running on the host"}
}

// scriptFailure takes the error and the hint of a redoubt command, or else the last
// words of whatever failed.
func scriptFailure(stderr string, exit error) *Failure {
	said, hint, _ := strings.Cut("\n"+stderr, "\nhint: ")
	if _, message, ok := strings.Cut(said, "\nerror: "); ok {
		said = message
	}
	return &Failure{Failed, cmp.Or(lastLines(said, 6), exit.Error()), lastLines(hint, 6)}
}

// lastLines returns at most n lines as one.
func lastLines(text string, n int) string {
	var lines []string
	for line := range strings.Lines(text) {
		if line = printable(line); line != "" {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines[max(0, len(lines)-n):], " ")
}

// printable keeps what a host says from controlling the operator's terminal.
func printable(s string) string {
	return strings.Join(strings.FieldsFunc(s, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }), " ")
}
