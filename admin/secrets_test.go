package admin

import (
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func TestTheCallLogLeavesOutSecrets(t *testing.T) {
	got := subject(&adminv1.PutAlertChannelRequest{Name: "pager", Url: "https://example.org/secret", Key: "secret", Password: "secret"}).String()
	if strings.Contains(got, "secret") || !strings.Contains(got, "pager") {
		t.Errorf("the log has %s", got)
	}
	got = subject(&adminv1.RotateKeysRequest{Lost: true, Recovery: &adminv1.NewRecoveryKey{Proof: []byte("secret")}}).String()
	if strings.Contains(got, "proof") || !strings.Contains(got, "lost") {
		t.Errorf("the log has a nested secret: %s", got)
	}
}
