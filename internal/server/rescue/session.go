// Package rescue is the program that fails a server back from a rescue image. It has no state but in
// memory, so a rescue that is interrupted is simply done again.
//
//  1. A rescue token gives it a second certificate in the server's name.
//  2. It starts an ordinary daemon, and waits until the server's failover is committed.
//  3. It chooses a local disk for each disk of the group, and the operator confirms that.
//  4. It adopts the group as a replacement host does. Reverse replication compares the raw disks and
//     writes what differs. Before that, the site is told that this computer is the server.
//     The disks stay open exclusively, so the proofs read only what was written since the comparison.
//  5. The failback makes it the writer. It takes no cut, restores the boot entry, tells the site at which
//     position the disks are proven, and restarts.
package rescue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/version"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
	"github.com/redoubt-dr/redoubt/internal/install/setup"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/site/groupspec"
	"github.com/redoubt-dr/redoubt/source"
)

// Computer is the hardware that the rescue system runs on. hardware.System implements it.
type Computer interface {
	Disks() ([]server.Disk, error)
	Hardware() (server.Hardware, error)
	Path(string) string // where a file of /dev or /sys is
}

// Groups is the daemon's list of groups.
type Groups interface {
	// Sync asks the secondary site which groups wait for this host, and Waiting returns its answer.
	Sync(context.Context) error
	Waiting() []groupspec.Waiting
	// AdoptCaptured continues a waiting group with snapshot capture. It uses the disks' names and sizes.
	AdoptCaptured(ctx context.Context, name string, disks []redoubt.Disk, settings map[string]string) error
}

// Daemon is what a Session uses of its running daemon.
type Daemon struct {
	Groups Groups
	Call   rpc.CallFunc // to the secondary site
}

// RunDaemon runs a daemon whose groups have the given tenants, for as long as work runs.
type RunDaemon func(ctx context.Context, cfg *config.Config, log *slog.Logger,
	tenant func(redoubt.GroupID, source.Premises) source.Tenant, work func(context.Context, Daemon) error) error

// Session is one rescue.
type Session struct {
	Options
	Computer Computer
	Console  *Console
	// Connect sets up the network so that it reaches one of the addresses.
	Connect   func(context.Context, Network, []string) error
	RunDaemon RunDaemon
	Log       *slog.Logger
	Dir       string // for all files of the daemon
	Listen    string // empty selects the default
}

// Run returns once the server has failed back to this computer, and reports whether it is to start.
func (s *Session) Run(ctx context.Context) (start bool, _ error) {
	s.Console.print("\nRedoubt rescue system %s", version.String())
	cfg, err := s.join(ctx)
	if err != nil {
		return false, err
	}
	s.Console.print("Joined the secondary site as %s, at %s.", cfg.Name, cfg.Advertise)
	r := &restore{Session: s, cfg: cfg}
	err = s.RunDaemon(ctx, cfg, s.Log, r.newTenant, func(ctx context.Context, d Daemon) (err error) {
		r.Daemon = d
		start, err = r.run(ctx)
		return err
	})
	switch {
	case err != nil:
	case s.Managed:
		s.Console.print("Turning the computer off, so that the secondary site can remove the rescue image.")
		return false, nil
	case start:
		s.Console.print("Restarting from the server's disks.")
	default:
		s.Console.print("Turning the computer off, because the failback did not ask to start the server.")
	}
	return start, err
}

// join gets a certificate, and returns the daemon's configuration. It asks again after each failure.
func (s *Session) join(ctx context.Context) (*config.Config, error) {
	if s.Managed {
		return s.joinUnattended(ctx)
	}
	for ask := s.Token == ""; ; ask = true {
		var cfg *config.Config
		token, err := s.readAnswers(ctx, ask)
		if err == nil {
			cfg, err = s.joinWith(ctx, token)
		}
		if err == nil || ctx.Err() != nil {
			return cfg, err
		}
		if s.Console.printError(err); errors.Is(err, redoubt.ErrDenied) {
			s.Console.print("If the server has already failed back, remove the rescue image and restart.")
		}
	}
}

func (s *Session) joinUnattended(ctx context.Context) (cfg *config.Config, _ error) {
	token, err := enrol.ParseRescueToken(s.Token)
	if err != nil {
		return nil, err
	}
	attempt := 0
	err = s.retry(ctx, func(ctx context.Context) (err error) {
		if len(s.Networks) > 0 {
			s.Network = s.Networks[attempt%len(s.Networks)]
		}
		attempt++
		if cfg, err = s.joinWith(ctx, token); errors.Is(err, redoubt.ErrDenied) {
			_ = uptime.Sleep(ctx, time.Minute) // Each refusal is an event at the site.
		}
		return err
	})
	return cfg, err
}

// readAnswers returns the token. With ask, the operator may first change it and the network.
func (s *Session) readAnswers(ctx context.Context, ask bool) (token enrol.Token, _ error) {
	if !ask {
		return enrol.ParseRescueToken(s.Token)
	}
	question := "Enter a token from: redoubt token create --role rescue --name HOST"
	if s.Token != "" {
		question += "\nor press Enter to try the same token again."
	}
	answer, err := s.Console.ask(ctx, question)
	if err != nil {
		return token, err
	}
	if token, err = s.correctToken(ctx, cmp.Or(answer, s.Token)); err != nil {
		return token, err
	}
	s.Token = token.String()
	answer, err = s.Console.ask(ctx, fmt.Sprintf("Enter ADDRESS/PREFIX [GATEWAY [DNS]] or dhcp, or press Enter for %s.", s.Network))
	if answer != "" {
		s.Network, err = config.ParseNetwork(answer)
	}
	return token, err
}

// correctToken asks for corrections until the text is a token whose checksum fits, or the operator keeps it.
func (s *Session) correctToken(ctx context.Context, text string) (enrol.Token, error) {
	for {
		token, invalid := enrol.ParseRescueToken(text)
		if invalid == nil && !token.Mistyped || !strings.Contains(text, "/") {
			return token, invalid
		}
		question := "Enter the token again, or only the part between slashes that is wrong."
		if invalid != nil {
			s.Console.printError(invalid)
		} else {
			question = "The token is mistyped:\n  " + text + "\n" + question + "\nIf version 0.4.0 or older created it, it may be right: press Enter to use it."
		}
		answer, err := s.Console.ask(ctx, question)
		if err != nil || answer == "" {
			return token, cmp.Or(err, invalid)
		}
		text = replacePart(text, answer)
	}
}

// replacePart returns the token with the answer in the place where the checksum fits, or else unchanged.
// An answer with a slash is a whole token.
func replacePart(token, answer string) string {
	if strings.Contains(answer, "/") {
		return answer
	}
	for i := range strings.Count(token, "/") + 1 {
		parts := strings.Split(token, "/")
		parts[i] = answer
		if t, err := enrol.ParseRescueToken(strings.Join(parts, "/")); err == nil && !t.Mistyped {
			return t.String()
		}
	}
	return token
}

func (s *Session) joinWith(ctx context.Context, token enrol.Token) (*config.Config, error) {
	m := setup.Member{Name: "rescue", Role: pki.RoleSource, Relays: s.Relays, Listen: s.Listen, RunDir: s.Dir,
		DataDir: filepath.Join(s.Dir, "data"), Identity: filepath.Join(s.Dir, "identity"), ConfigPath: filepath.Join(s.Dir, "redoubtd.yaml"),
		UsageError: func(hint, format string, v ...any) error { return refuse("join", hint, format, v...) }}
	registrars := m.Relays.Or(token.Nodes)
	s.Console.print("Connecting to the secondary site, using %s.", s.Network)
	if err := s.Connect(ctx, s.Network, registrars); err != nil {
		return nil, err
	}
	if err := m.Prepare(token); err != nil {
		return nil, err
	}
	token.Nodes = registrars
	if err := (enrol.Newcomer{Dir: m.Identity, Now: time.Now}).Join(ctx, token, func(string, pki.Fingerprint) {}); err != nil {
		return nil, err
	}
	cred, err := pki.Load(m.Identity)
	if err != nil {
		return nil, err
	}
	m.Name = cred.Identity().Name
	return m.WriteConfig()
}

// retry shows the errors of step, and repeats it until it succeeds. Giving up would cost a token.
func (s *Session) retry(ctx context.Context, step func(context.Context) error) error {
	for {
		err := step(ctx)
		if err == nil || ctx.Err() != nil {
			return err
		}
		s.Console.printError(err)
		if err := uptime.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}
