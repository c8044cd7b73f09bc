package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/console"
	"github.com/redoubt-dr/redoubt/internal/base/loopback"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// localConsole is the console on an operator's machine: it asks a node with the rights of this command.
type localConsole struct {
	*app
	port       uint16
	noBrowser  bool
	demoRoutes func(rpc http.Handler) map[string]http.Handler
}

func consoleCommand(a *app) *cobra.Command {
	l := &localConsole{app: a}
	c := &cobra.Command{
		Use: "console", Short: "open the web console in a browser", Args: cobra.ArbitraryArgs,
		Long: `Serves the web console on 127.0.0.1, for your user only, until you press Ctrl-C. It connects to
a node of the secondary site like any other command, with --server and your certificate.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			if len(args) > 0 {
				return needsSubcommand(c, args)
			}
			return l.run(c.Context())
		}),
	}
	l.flags(c)
	c.AddCommand(consoleInvite(a), consoleSignOut(a))
	return c
}

func (l *localConsole) flags(c *cobra.Command) {
	c.Flags().Uint16Var(&l.port, "port", 0, "the console's `PORT` on 127.0.0.1, for example for ssh -L (default: a free one)")
	c.Flags().BoolVar(&l.noBrowser, "no-browser", false, "print the console's link without opening a browser")
}

func (l *localConsole) run(ctx context.Context) error {
	if err := l.checkNode(ctx); err != nil {
		return err
	}
	node, err := l.dial()
	if err != nil {
		return err
	}
	defer node.Close()
	who, err := l.person(node)
	if err != nil {
		return err
	}
	port, err := net.Listen("tcp4", fmt.Sprintf("127.0.0.1:%d", l.port))
	if err != nil {
		return &redoubt.Error{Op: "serve the console", Err: err, Hint: "omit --port to use a free port"}
	}
	defer func() { _ = port.Close() }()
	srv, err := console.New(console.Options{Console: config.Console{URL: "http://" + port.Addr().String()}, Admin: node, Demo: l.demoRoutes, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	defer func() { _ = srv.Close() }()
	failed := make(chan error, 1)
	refused := func(why error) { fmt.Fprintln(l.err, "the console refused a connection:", why) }
	// A secret alone does not keep other users out: they see the browser's command line, and a
	// browser shows its cookies to every port of an address.
	users := ownUsers()
	admits := func(uid int) bool { return slices.Contains(users, uid) }
	go func() { failed <- srv.Serve(loopback.OnlyUsers(port, admits, refused)) }()
	for enter := enterKey(); ; {
		if err := l.offer(srv, who); err != nil {
			return err
		}
		select {
		case <-enter:
		case err := <-failed:
			return err
		case <-ctx.Done():
			return nil
		}
	}
}

// checkNode fails in the terminal for what would be an empty page.
func (l *localConsole) checkNode(ctx context.Context) error {
	st, err := ask(ctx, l.app, (*admin.Client).GetStatus, &adminv1.GetStatusRequest{})
	if err == nil && !slices.Contains(st.GetNode().GetRoles(), "target") {
		return &redoubt.Error{Op: "open the console of", Object: st.GetNode().GetName(), Err: fmt.Errorf("this daemon is not a node of the secondary site: %w", redoubt.ErrState),
			Hint: "connect to a node with --server https://HOST:PORT"}
	}
	return err
}

// person is whom the page shows as signed in. The node goes by the certificate or the socket.
func (l *localConsole) person(node *admin.Client) (console.Person, error) {
	if strings.HasPrefix(node.Target(), "unix:") {
		name := fmt.Sprint("local user ", os.Getuid())
		if u, err := user.Current(); err == nil {
			name = u.Username
		}
		return console.Person{Name: name, Role: pki.RoleOperator}, nil
	}
	cred, err := pki.Load(l.identity)
	if err != nil {
		return console.Person{}, err
	}
	id := cred.Identity()
	if id.Role == pki.RoleTarget {
		id.Role = pki.RoleOperator
	}
	return console.Person{Name: id.Name, Role: id.Role}, nil
}

// offer prints a sign-in link, and opens it.
func (l *localConsole) offer(srv *console.Server, who console.Person) error {
	link, expires, err := srv.Invite(who, who.String(), 0)
	if err != nil {
		return err
	}
	if !l.noBrowser {
		go func() {
			if err := openBrowser(link); err != nil {
				fmt.Fprintf(l.err, "cannot start a browser (%v); open the link yourself\n", err)
			}
		}()
	}
	return l.show(&adminv1.InviteToConsoleResponse{Url: link, Expires: timestamppb.New(expires)}, func(w io.Writer) {
		fmt.Fprintf(w, "%s\nThe link signs you in once. Press Enter for a new link, or Ctrl-C to stop the console.\n", link)
	})
}

func openBrowser(link string) error {
	cmd := exec.Command("xdg-open", link)
	if chosen, err := exec.LookPath(os.Getenv("BROWSER")); err == nil {
		cmd = exec.Command(chosen, link)
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // Ctrl-C is not for the browser
	return cmd.Run()
}

// ownUsers are root, this user, and the one who became it by sudo or su.
func ownUsers() []int {
	uids := []int{0, os.Getuid()}
	login, _ := os.ReadFile("/proc/self/loginuid") // not every kernel has it
	for _, s := range []string{os.Getenv("SUDO_UID"), string(login)} {
		if uid, err := strconv.Atoi(s); err == nil {
			uids = append(uids, uid)
		}
	}
	return uids
}

// enterKey tells of each line of the standard input.
func enterKey() <-chan struct{} {
	signal.Ignore(syscall.SIGTTIN) // reading shall not stop a job in the background
	pressed := make(chan struct{})
	go func() {
		for in := bufio.NewScanner(os.Stdin); in.Scan(); {
			pressed <- struct{}{}
		}
	}()
	return pressed
}
