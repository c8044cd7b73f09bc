package admin

import (
	"context"
	"net"
	"syscall"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func TestABrokenConnectionIsUnavailable(t *testing.T) {
	for _, errno := range []error{syscall.ECONNRESET, syscall.EPIPE} {
		c, err := Dial("unix:"+t.TempDir()+"/admin.sock", nil)
		if err != nil {
			t.Fatal(err)
		}
		c.UseDialer(func(context.Context, string) (net.Conn, error) { return nil, errno })
		if _, err := c.GetStatus(t.Context(), &adminv1.GetStatusRequest{}); ReasonOf(err) != "unavailable" {
			t.Errorf("%v has the reason %s", err, ReasonOf(err))
		}
		c.Close()
	}
}
