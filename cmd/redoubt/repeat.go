package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/internal/base/effect"
)

// settingsCommands have the flag --if-needed, and the field "changed" in their JSON. The daemon's
// answers decide that field. A command that also changes something by itself, or that may make no
// call with side effects, must call effect.Note.
var settingsCommands = []string{
	"site init", "site apply", "site checklist", "site rotate", "join", "token create", "token remove", "key init", "key verify", "key rotate",
	"protect", "group create", "group adopt", "group set", "group remove", "group pause", "group resume", "group protect", "group unprotect", "group forget",
	"disk add", "disk grow", "disk remove", "disk attach", "disk detach", "disk share", "disk unshare",
	"vm protect", "vm release", "vm map", "server protect", "server release",
	"host install", "host approve", "host deny", "host label", "host rename", "host revoke", "host remove",
	"node add", "node drain", "node replace", "node remove",
	"policy put", "policy remove", "policy accept", "plan put", "plan remove",
	"retention set", "retention pin", "retention unpin", "retention hold", "retention lock", "retention unlock", "retention lock-settings",
	"safeguards set", "request cancel", "branch remove", "relay remove",
	"link set", "link remove", "alert setup", "alert remove", "events forward",
	"archive setup", "archive remove", "archive restore-settings", "vcenter connect", "vcenter disconnect", "vcenter forget",
}

// addRepeats makes the commands in settingsCommands report whether they have changed anything.
func addRepeats(a *app, root *cobra.Command) {
	for _, name := range settingsCommands {
		c, rest, err := root.Find(strings.Fields(name))
		if err != nil || len(rest) > 0 {
			panic("no command " + name)
		}
		c.Flags().BoolVar(&a.ifNeeded, "if-needed", false, "succeed if there is nothing to change")
		run := c.RunE
		c.RunE = func(c *cobra.Command, args []string) error {
			ctx, record := effect.Watch(c.Context())
			c.SetContext(ctx)
			a.effect = record
			if dryRun, _ := c.Flags().GetBool("dry-run"); dryRun { // most commands lack the flag
				effect.Note(ctx, false)
			}
			err := run(c, args)
			if !a.ifNeeded || !effect.IsNeedless(err) {
				return err
			}
			effect.Note(ctx, false)
			return a.show(struct{}{}, func(w io.Writer) {
				fmt.Fprintln(w, "there is nothing to change")
			})
		}
	}
}

// withChanged adds the field "changed" to a JSON object, if the command changes settings and has
// not set that field itself.
func (a *app) withChanged(object []byte) []byte {
	var fields map[string]json.RawMessage
	if a.effect == nil || json.Unmarshal(object, &fields) != nil || fields["changed"] != nil {
		return object
	}
	if len(fields) == 0 {
		return fmt.Appendf(nil, `{"changed":%t}`, a.effect.Changed())
	}
	_, rest, _ := bytes.Cut(object, []byte("{"))
	return fmt.Appendf(nil, `{"changed":%t,%s`, a.effect.Changed(), rest)
}
