package check

import (
	"context"
	"crypto/sha256"
	"fmt"

	"github.com/redoubt-dr/redoubt"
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
	// Evidence is what is known of the boot, in lines of text. A receipt stores it as the check's
	// output, because older versions reject a receipt with a new key.
	Evidence string `json:"-"`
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
	if out.Boot != nil && out.Boot.Evidence != "" {
		out.OutputTail = redoubt.Clip(out.Boot.Evidence, maxTail)
		out.OutputSHA256, out.OutputBytes = fmt.Sprintf("%x", sha256.Sum256([]byte(out.OutputTail))), uint64(len(out.OutputTail))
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
