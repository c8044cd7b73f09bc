package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

const day = 24 * time.Hour

func caCommand(a *app) *cobra.Command {
	return parent("ca", "issue certificates by hand, or from an offline root CA", caInit(a), caIssue(a), caDelegate(a))
}

type caFiles struct {
	Identity string   `json:"identity"`
	Dir      string   `json:"dir"`
	Files    []string `json:"files"`
}

func (a *app) showFiles(f caFiles) error {
	for i := range f.Files {
		f.Files[i] = filepath.Join(f.Dir, f.Files[i])
	}
	return a.show(f, func(w io.Writer) {
		for _, p := range f.Files {
			fmt.Fprintln(w, p)
		}
	})
}

// onTokenSite reports whether this machine belongs to a site that gives out certificates for tokens.
func (a *app) onTokenSite() bool {
	cred, err := pki.Load(a.identity)
	return err == nil && cred.FromToken()
}

func tokenInstead(role, name string) string {
	return "run `redoubt token create --role " + role + " --name " + name + "` on a node, and `redoubt join TOKEN` on the computer that needs the certificate"
}

// warnOfTokenSite only warns, because the authority may be meant for another site.
func (a *app) warnOfTokenSite(role, name string) {
	if a.onTokenSite() {
		a.warn([]string{"this computer belongs to a site that accepts certificates only from its own CA; instead, " + tokenInstead(role, name)})
	}
}

func caInit(a *app) *cobra.Command {
	var dir, name string
	var days int
	c := &cobra.Command{
		Use: "init", Short: "create a certificate authority", Args: args(),
		Long: `Creates ca.crt and ca.key. Keep ca.key off the nodes, because it can issue operator
certificates. A site created by "redoubt site init" has its own CA and uses tokens instead.`,
		RunE: a.runE(func(*cobra.Command, []string) error {
			if err := pki.InitCA(dir, name, time.Duration(days)*day); err != nil {
				return err
			}
			a.warnOfTokenSite("ROLE", "NAME")
			return a.showFiles(caFiles{"ca/" + name, dir, []string{pki.CACertFile, pki.CAKeyFile}})
		}),
	}
	c.Flags().StringVar(&dir, "dir", "/etc/redoubt/ca", "write the CA's files to `DIR`")
	c.Flags().StringVar(&name, "name", "redoubt", "`NAME` of the CA")
	c.Flags().IntVar(&days, "days", 3650, "days until the CA expires")
	return c
}

func caDelegate(a *app) *cobra.Command {
	var ca, out string
	c := &cobra.Command{
		Use: "delegate", Short: "create a site's CA under an offline root CA", Args: args(),
		Long: `Writes a file with the new CA's private key, for --authority of "redoubt site init" or "redoubt
site rotate", and adds its certificate to the root's ca.crt. The site then issues certificates
only to hosts, nodes, runners and relays.`,
		RunE: a.runE(func(*cobra.Command, []string) error {
			if err := pki.Delegate(ca, out, time.Now()); err != nil {
				return err
			}
			return a.showFiles(caFiles{"ca/site", filepath.Dir(out), []string{filepath.Base(out)}})
		}),
	}
	c.Flags().StringVar(&ca, "ca", "/etc/redoubt/ca", "`DIR` that holds the root CA")
	c.Flags().StringVar(&out, "out", "site.key", "write the new CA to `FILE`")
	return c
}

func roleList() string {
	var names []string
	for _, r := range pki.Roles() {
		names = append(names, string(r))
	}
	return "the `ROLE`: one of " + strings.Join(names, ", ")
}

func caIssue(a *app) *cobra.Command {
	var ca, out, role, name string
	var hosts []string
	var days int
	c := &cobra.Command{
		Use: "issue --role ROLE --name NAME", Short: "issue a certificate for a daemon, a person or an NBD client", Args: args(),
		Long: `Writes node.crt, node.key and a copy of ca.crt to a directory, and never overwrites a key. Use
the directory as identity in redoubtd.yaml, as --identity, or, for the role client, as
tls-certificates in an nbds:// URI.`,
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			if role == "" || name == "" {
				return usage(c, "the roles are source, target, operator, viewer, keeper, client, runner and relay; --name is the name of the certificate's holder", "--role and --name are required")
			}
			r, err := pki.ParseRole(role)
			if err != nil {
				return err
			}
			id := pki.Identity{Role: r, Name: name}
			if err := id.Validate(); err != nil {
				return err
			}
			out = cmp.Or(out, name)
			if err := pki.Issue(ca, out, id, hosts, time.Duration(days)*day); errors.Is(err, redoubt.ErrNotFound) {
				hint := "on a site created by `redoubt site init`, " + tokenInstead(role, name)
				if !a.onTokenSite() {
					hint += "; otherwise set --ca to the directory that `redoubt ca init` created"
				}
				return &redoubt.Error{Op: "find a CA in", Object: ca, Err: err, Hint: hint}
			} else if err != nil {
				return err
			}
			a.warnOfTokenSite(role, name)
			files := []string{pki.NodeCertFile, pki.NodeKeyFile, pki.CACertFile}
			if r == pki.RoleClient {
				if err := pki.LinkForNBD(out); err != nil {
					return err
				}
				for _, l := range pki.NBDLinks() {
					files = append(files, l.Name)
				}
			}
			return a.showFiles(caFiles{id.String(), out, files})
		}),
	}
	c.Flags().StringVar(&ca, "ca", "/etc/redoubt/ca", "`DIR` that holds the CA")
	c.Flags().StringVar(&out, "out", "", "write the files to `DIR` (default: ./NAME)")
	c.Flags().StringVar(&role, "role", "", roleList())
	c.Flags().StringVar(&name, "name", "", "`NAME` of the daemon, person or NBD client")
	c.Flags().StringSliceVar(&hosts, "host", nil, "a host name or IP address to include, for clients such as curl that check it; repeatable")
	c.Flags().IntVar(&days, "days", 730, "days until the certificate expires")
	return c
}
