package vmfailback

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

func TestRefusalsAroundARestartOfVCenterAreRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f failures
		for i, err := range []error{vcenter.ErrRefused, redoubt.ErrUnavailable, vcenter.ErrRefused, vcenter.ErrLogin, vcenter.ErrRefused} {
			if !f.retry(StepRestore, true, err) {
				t.Errorf("error %d, %v, leaves both machines off", i, err)
			}
			time.Sleep(refusalLimit)
		}
		if f.retry(StepRestore, true, vcenter.ErrRefused) {
			t.Error("a lasting refusal is retried without limit")
		}
	})
}
