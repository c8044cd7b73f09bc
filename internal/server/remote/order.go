package remote

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/jsonfile"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

var orderFormat = jsonfile.Format{Name: "redoubt-server-order", Version: 1}

// An order is all that the site can ask of the helper. See docs/internals/formats/server.md.
type order struct {
	ID       string            `json:"id"`
	Release  bool              `json:"release,omitempty"`
	DryRun   bool              `json:"dry_run,omitempty"`
	Group    string            `json:"group,omitempty"`
	Exclude  []string          `json:"exclude,omitempty"`
	Interval string            `json:"interval,omitempty"`
	Labels   map[string]string `json:"labels,omitempty"`
	Accept   bool              `json:"accept,omitempty"`
	NoFix    bool              `json:"no_fix,omitempty"`
	Result   *result           `json:"result,omitempty"`
}

type result struct {
	Notes       []string `json:"notes,omitempty"`
	Warnings    []string `json:"warnings,omitempty"`
	NeedsAccept bool     `json:"needs_accept,omitempty"`
	Protected   bool     `json:"protected,omitempty"` // the server had a record afterwards
	Problem     string   `json:"problem,omitempty"`
	Reason      string   `json:"reason,omitempty"` // an admin.Reason
	Hint        string   `json:"hint,omitempty"`
}

func (o *order) op() string {
	if o.Release {
		return "release server"
	}
	return "protect server"
}

// finish sets the order's result. err is nil if it has succeeded.
func (o *order) finish(cfg *config.Config, r *result, err error) {
	record, _ := server.ReadRecord(cfg.DataDir) // Describe reports the error.
	o.Result, r.Protected = r, record != nil
	if err == nil {
		return
	}
	r.Problem, r.Reason, r.Hint = errtext.Describe(err), string(admin.ReasonOf(err)), redoubt.Hint(err)
	if _, cause := errtext.Split(err); errors.As(cause, new(*redoubt.RemoteError)) { // A refusal is a whole sentence.
		r.Problem = cause.Error()
	}
}

func (r *result) condition() error {
	for _, c := range redoubt.Conditions() {
		if c.Reason == r.Reason {
			return c.Err
		}
	}
	return redoubt.ErrFailed
}

func orderPath(cfg *config.Config) string { return filepath.Join(cfg.RunDir, "server-order.json") }

// readOrder returns nil if there is none.
func readOrder(cfg *config.Config) (*order, error) {
	var o order
	err := orderFormat.Read(vfs.OS, orderPath(cfg), &o)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, &redoubt.Error{Op: "read", Object: orderPath(cfg), Err: err, Hint: "delete the file on " + cfg.Name + ", and try again"}
	}
	return &o, nil
}

func (o *order) write(cfg *config.Config) error { return orderFormat.Write(vfs.OS, orderPath(cfg), o) }

// removeOrder ignores errors, because an order that stays is only reported as interrupted.
func removeOrder(cfg *config.Config) { _ = os.Remove(orderPath(cfg)) }
