package push

import (
	"context"
	"encoding/base64"
	"errors"
	"io"
	"os/exec"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/shell"
)

// asRoot is the only command that a host's login shell sees, and means the same to
// sh, csh and fish. It runs the script in the first line of its input, which reads the rest.
const asRoot = `sh -c 'read -r s && s=$(echo "$s" | base64 -d) || exit; test "$(id -u)" = 0 && exec sh -ec "$s"; exec sudo -n sh -ec "$s"'`

// begun parts a script's output from that of the login.
const begun = "redoubt-script-begins"

const prelude = "export LC_ALL=C PATH=/usr/sbin:/usr/bin:/sbin:/bin; unset REDOUBT_SERVER; echo " + begun + "\n"

// sshFailed is the exit status of ssh for its own errors.
const sshFailed = 255

// remote runs scripts as root at one host.
type remote struct {
	host   string // [USER@]HOST
	config string // of ssh; empty: the user's
}

// output is what a script printed.
type output struct{ stdout, stderr string }

// run runs a script with arguments. Secrets belong in input, which may be nil: the
// host's process list and sudo's log show the rest.
func (s remote) run(ctx context.Context, input io.Reader, script string, args ...string) (output, error) {
	// Many hosts at once cannot ask questions, or each open the user's forwarded ports.
	argv := []string{"-T", "-oBatchMode=yes", "-oClearAllForwardings=yes", "-oRemoteCommand=none", "-oConnectTimeout=30", "-oServerAliveInterval=30"}
	if s.config != "" {
		argv = append(argv, "-F", s.config)
	}
	ssh := exec.CommandContext(ctx, "ssh", append(argv, "--", s.host, asRoot)...)
	var stdout, stderr tail
	ssh.Stdin, ssh.Stdout, ssh.Stderr = request(input, script, args), &stdout, &stderr
	ssh.WaitDelay = 10 * time.Second // a ProxyCommand may keep the pipes open
	err := ssh.Run()
	_, printed, began := strings.Cut(string(stdout), begun+"\n")
	switch {
	case began && (err == nil || errors.Is(err, exec.ErrWaitDelay)):
		return output{printed, string(stderr)}, nil
	case ctx.Err() != nil:
		return output{}, context.Cause(ctx)
	case ssh.ProcessState == nil:
		return output{}, err
	case !began: // a forced command says on stdout why
		return output{}, loginFailure(string(stdout)+string(stderr), ssh.ProcessState.ExitCode())
	case ssh.ProcessState.ExitCode() == sshFailed:
		return output{}, loginFailure(string(stderr), sshFailed)
	}
	return output{}, scriptFailure(string(stderr), err)
}

// request returns what asRoot reads.
func request(input io.Reader, script string, args []string) io.Reader {
	text := prelude + "set --"
	for _, a := range args {
		text += " " + shell.Quote(a)
	}
	line := strings.NewReader(base64.StdEncoding.EncodeToString([]byte(text+"\n"+script)) + "\n")
	if input == nil {
		return line
	}
	return io.MultiReader(line, input)
}

// tail keeps the last MiB that was written to it.
type tail []byte

func (t *tail) Write(p []byte) (int, error) {
	*t = append(*t, p...)
	*t = (*t)[max(0, len(*t)-1<<20):]
	return len(p), nil
}
