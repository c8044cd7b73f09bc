package main

import (
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/target/check"
)

func printBoot(w io.Writer, b *check.Boot) {
	if b == nil {
		return
	}
	ready := ""
	if b.ReadySeconds != 0 {
		ready = fmt.Sprintf("%.1fs", b.ReadySeconds)
	}
	fmt.Fprintln(w)
	fields(w, "runner", b.Runner, "boot detected by", b.Proof, "ready after", ready, "evidence", strings.ReplaceAll(b.Evidence, "\n", "; "), "screenshot hash", b.ScreenshotSHA256)
}

// verifyScreenshot refuses a file, if one is named, that is not the screenshot of the receipt.
func verifyScreenshot(path string, r *check.Receipt) error {
	if path == "" {
		return nil
	}
	png, err := os.ReadFile(path)
	if err == nil && (r.Boot == nil || r.Boot.ScreenshotSHA256 != fmt.Sprintf("%x", sha256.Sum256(png))) {
		return &redoubt.Error{Op: "verify screenshot", Object: path, Err: fmt.Errorf("the file does not match the screenshot of check %s: %w", r.ID, redoubt.ErrDenied),
			Hint: "run redoubt check receipt GROUP --screenshot FILE to get a receipt together with its screenshot"}
	}
	return err
}
