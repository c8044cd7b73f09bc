package groups

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/source"
)

// Warnings returns what an operator should know who has just made or changed g.
func (r *Registry) Warnings(g Group) (out []string) {
	out = slices.Clone(g.notes)
	alone := config.Config{Source: &config.Source{Groups: []config.Group{g.config}}}
	for _, w := range alone.Warnings() {
		out = append(out, strings.TrimPrefix(w, "source.groups[0]."))
	}
	for _, key := range slices.Sorted(maps.Keys(g.Unapplied)) {
		u := g.Unapplied[key]
		out = append(out, fmt.Sprintf("%s=%s (%s) is not applied: %s", key, u.Value, u.From, u.Why))
	}
	served, err := r.served(g.Name)
	if err != nil {
		return append(out, err.Error())
	}
	st := served.Status()
	if stopped := st.Hold.State != "" || st.Lost != "" || st.Refused != nil; stopped || st.Role.Mode != source.ModeWriter {
		out = append(out, "this host is not replicating the group at the moment; for details, run redoubt status "+g.Name)
	}
	return out
}

// blameUnit explains why a service of systemd cannot use a path that its operator can.
func blameUnit(err error) error {
	var at *fs.PathError
	if os.Getenv("INVOCATION_ID") == "" || !errors.As(err, &at) {
		return err
	}
	hint := ""
	switch {
	case errors.Is(at, syscall.EROFS):
		hint = "/home, /root, /usr, /boot and /etc are read-only for redoubtd.service: use another location, such as /srv, or add ReadWritePaths= with `systemctl edit redoubtd` and restart the service"
	case errors.Is(at, fs.ErrNotExist) && (within("/tmp", at.Path) || within("/var/tmp", at.Path)):
		hint = "redoubtd.service has a private /tmp and /var/tmp: use another location, such as /srv"
	default:
		return err
	}
	return &redoubt.Error{Op: "access the path from inside the sandbox of redoubtd.service", Err: err, Hint: hint}
}
