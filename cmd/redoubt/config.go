package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/daemon/groups"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

func configCommand(a *app) *cobra.Command {
	check := &cobra.Command{
		Use: "check [FILE]", Short: "check a configuration file and list all its errors", Args: args("[FILE]"),
		Long: `FILE defaults to /etc/redoubt/redoubtd.yaml. The command also warns of disks, certificates,
script directories and journal sizes that would not work on this computer.`,
		RunE: a.runE(func(_ *cobra.Command, args []string) error {
			path := cmp.Or(optional(args, 0), config.DefaultPath)
			c, err := config.Load(path)
			if err != nil {
				return err
			}
			warnings := append(c.Warnings(), certificateWarnings(c)...)
			if err := groups.Check(c); err != nil {
				warnings = append(warnings, strings.Split(err.Error(), "\n")...)
			}
			a.warn(warnings)
			if a.json {
				return a.printJSON(struct {
					File  string   `json:"file"`
					Name  string   `json:"name"`
					Roles []string `json:"roles"`
					Warns []string `json:"warnings,omitempty"`
				}{path, c.Name, c.Roles(), warnings})
			}
			fmt.Fprintf(a.out, "%s is valid: %s, %s\n", path, c.Name, strings.Join(c.Roles(), " and "))
			return nil
		}),
	}
	return parent("config", "check or show the daemon's configuration", check, showConfigCommand(a))
}

// certificateWarnings says why the daemon would not start with its certificate. One
// that only root may read is left to redoubtd --check.
func certificateWarnings(c *config.Config) []string {
	cred, err := pki.Load(c.Identity)
	if err == nil {
		err = cred.Valid(time.Now())
	}
	switch {
	case errors.Is(err, fs.ErrPermission):
		return nil
	case err != nil:
		return []string{"identity: " + err.Error()}
	case cred.Identity().Name != c.Name:
		return []string{fmt.Sprintf("identity: the certificate in %s is for %s, not for %s", c.Identity, cred.Identity(), c.Name)}
	}
	return nil
}
