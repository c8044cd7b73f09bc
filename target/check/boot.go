package check

import (
	"context"

	"github.com/redoubt-dr/redoubt/target/export"
)

// BootScript stands for Request.Boot where a script is named, unless the node has a script
// of this name.
const BootScript = "boot"

// Boot is what a check saw of a machine.
type Boot struct {
	Runner string `json:"runner"`
	Proof  string `json:"proof"`
	// ReadySeconds is from the request to the proof; 0: that did not come.
	ReadySeconds     float64 `json:"ready_seconds,omitempty"`
	ScreenshotSHA256 string  `json:"screenshot_sha256,omitempty"` // of the PNG
}

type tryKey struct{}

// HasReceipt reports whether the check that calls Options.Boot with ctx will store a receipt, and
// therefore needs a screenshot.
func HasReceipt(ctx context.Context) bool { return ctx.Value(tryKey{}) == nil }

// boot starts the machine in place of a script.
func (r *run) boot(ctx context.Context, in *export.Instance, out *Receipt) (err error) {
	switch out.Boot, err = r.c.o.Boot(ctx, in); {
	case out.Boot == nil:
		r.unable = err
	case err == nil:
		out.Exit = 0
		out.Boot.ReadySeconds += out.RTOSeconds
	}
	return err
}

// BootOf is Receipt.Boot of a signed receipt, whose signature is not asked for.
func BootOf(signed []byte) *Boot {
	if r, _, _, err := open(signed); err == nil {
		return r.Boot
	}
	return nil
}
