package main

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// completeFiles completes GROUP, and then PATH from the recovery point that the flags select.
func (a *app) completeFiles(c *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	if len(args) != 1 {
		return a.complete(c, args, typed, argumentLister(c, len(args)))
	}
	words, directive := a.complete(c, args, typed, func(_ completer, ctx context.Context) (paths []string) {
		r := &adminv1.ListFilesRequest{Group: args[0], WaitSeconds: 1}
		if at := c.Flags().Lookup("at"); at != nil && a.resolveTimes(c, args) == nil {
			r.Point = filePoint(c, at.Value.String())
		}
		host, _ := a.localHost(ctx, r.Group) // without it, only the volumes are offered
		for _, point := range host.MountPoints() {
			if point != "/" && point+"/" != typed {
				paths = append(paths, point+"/")
			}
		}
		dir, start := path.Split(cmp.Or(typed, "/"))
		r.Path, r.After = []byte(host.VolumePath(dir+".")), []byte(start[:max(len(start)-1, 0)])
		for _, e := range lookUp(ctx, a, (*admin.Client).ListFiles, r).GetEntries() {
			paths = append(paths, dir+string(e.Name)+map[string]string{"directory": "/", "volume": "/"}[e.Kind])
		}
		return paths
	})
	if slices.ContainsFunc(words, func(word string) bool { return strings.HasSuffix(word, "/") }) {
		directive |= cobra.ShellCompDirectiveNoSpace
	}
	return words, directive
}
