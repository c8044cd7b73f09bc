package console

import (
	"fmt"
	"strings"
	"testing"
)

func TestSignInsAreAudited(t *testing.T) {
	b, seen := newBed(t), make(chan Access, 10)
	b.options.Audit = func(a Access) { seen <- a }
	b.restart()
	link, v := b.invite(alice), b.visitor()
	v.want(200, "POST /session", link)
	b.visitor().want(401, "POST /session", link)
	v.want(204, "DELETE /session", "")
	if len(seen) != 3 {
		t.Fatalf("%d of 3 requests were audited", len(seen))
	}
	for _, want := range []string{"operator/alice by=operator/ivy out=false failed=false", "/ by= out=false failed=true", "operator/alice by= out=true failed=false"} {
		a := <-seen
		if got := fmt.Sprintf("%s by=%s out=%t failed=%t", a.Person, a.By, a.SignOut, a.Err != nil); got != want || !strings.HasPrefix(a.From, "127.0.0.1:") {
			t.Errorf("got %q from %s, want %q", got, a.From, want)
		}
	}
}
