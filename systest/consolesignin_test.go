package systest

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
)

// oneAgent keeps the RPC's library from sending another User-Agent than that of the sign-in.
type oneAgent struct{ client *http.Client }

func (a oneAgent) Do(r *http.Request) (*http.Response, error) {
	r.Header.Del("User-Agent")
	return a.client.Do(r)
}

// followLink signs in as the page does, and returns a client with that session.
func followLink(t *testing.T, link string, trust *tls.Config) adminv1connect.AdminServiceClient {
	t.Helper()
	origin, token, _ := strings.Cut(strings.TrimSpace(link), "/#/signin/")
	jar, _ := cookiejar.New(nil)
	browser := &http.Client{Jar: jar, Transport: &http.Transport{TLSClientConfig: trust, ForceAttemptHTTP2: true, DisableKeepAlives: true}}
	answer, err := browser.Post(origin+"/session", "application/json", strings.NewReader(`{"token":"`+token+`"}`))
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if text, _ := io.ReadAll(answer.Body); answer.StatusCode != http.StatusOK || answer.Cookies()[0].Secure != (trust != nil) {
		t.Fatalf("%s %s %v", answer.Status, text, answer.Header)
	}
	return adminv1connect.NewAdminServiceClient(oneAgent{browser}, origin)
}

func TestConsoleOfATeam(t *testing.T) {
	b := newBed(t)
	n, web, ann := b.site.Targets[0], filepath.Join(b.dir, "web"), filepath.Join(b.dir, "ann")
	b.must(b.site.Issue(b.ctx, "operator", "ann", ann))
	annInvites := func(name, role string) (string, error) {
		return b.site.Run(b.ctx, "--server", n.Addr, "--identity", ann, "console", "invite", name, "--role", role)
	}
	refused := func(name, role, why string) {
		t.Helper()
		if _, err := annInvites(name, role); err == nil || !strings.Contains(err.Error(), why) {
			t.Fatalf("invite %s/%s: %v, want %q", role, name, err, why)
		}
	}
	restart := func() {
		b.must(n.Stop(patience))
		b.must(n.Start())
		b.wait(n, "its start", func(*adminv1.GetStatusResponse, *adminv1.Group) error { return nil })
	}
	refused("ann", "operator", "set console.listen")

	var err error
	n.Console, err = b.site.NewAddr() // the address for which Issue makes certificates
	b.must(err)
	b.must(b.site.ServeConsole(n))
	text, err := os.ReadFile(n.Config())
	b.must(err)
	files := fmt.Sprintf("console: {certificate: %s/node.crt, key: %[1]s/node.key, ", web)
	b.must(os.WriteFile(n.Config(), []byte(strings.Replace(string(text), "console: {", files, 1)), 0o600))
	restart()
	refused("ann", "operator", "node.crt: no such file")

	b.must(b.site.Issue(b.ctx, "source", "web", web))
	restart()
	refused("bob", "operator", "viewers and themselves")
	refused("ann", "keeper", "viewers and themselves")

	b.site.Targets[1].Kill() // people sign in to see why there is no quorum
	b.site.Targets[2].Kill()
	link, err := annInvites("ann", "operator")
	b.must(err)
	authority, err := os.ReadFile(filepath.Join(web, "ca.crt"))
	b.must(err)
	trust := &tls.Config{RootCAs: x509.NewCertPool()}
	trust.RootCAs.AppendCertsFromPEM(authority)
	session := followLink(t, link, trust)

	b.must(os.Remove(filepath.Join(web, "node.key"))) // as in the middle of a renewal
	_, err = session.GetStatus(b.ctx, &adminv1.GetStatusRequest{})
	b.must(err)
	b.must(b.site.Call(b.ctx, n, nil, "console", "sign-out", "ann"))
	if _, err := session.GetStatus(b.ctx, &adminv1.GetStatusRequest{}); err == nil || !strings.Contains(err.Error(), "not signed in") {
		t.Fatalf("after the sign-out: %v", err)
	}
}

func TestDemoOpensTheConsole(t *testing.T) {
	b := &bed{T: t}
	cmd := exec.CommandContext(t.Context(), filepath.Join(binDir, "redoubt"), "demo", "--console", "--no-browser")
	var said strings.Builder
	cmd.Stderr = &said
	out, err := cmd.StdoutPipe()
	b.must(err)
	b.must(cmd.Start())
	link, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(cmd.Wait(), said.String())
	}
	st, err := followLink(t, link, nil).GetStatus(t.Context(), &adminv1.GetStatusRequest{})
	if len(st.GetGroups()) != 4 {
		t.Errorf("%d groups: %v", len(st.GetGroups()), err)
	}
	b.must(cmd.Process.Signal(os.Interrupt))
	b.must(cmd.Wait())
	_, socket, _ := strings.Cut(said.String(), "--socket ")
	dir, _, named := strings.Cut(socket, "/t1/")
	if _, err := os.Stat(dir); !named || err == nil {
		t.Errorf("its folder is left: %s", said.String())
	}
	traces, _ := filepath.Glob("/var/lib/redoubt-devices/*")
	for _, path := range traces {
		if text, _ := os.ReadFile(path); strings.Contains(string(text), dir+"/") {
			t.Errorf("the demo left %s behind", path)
		}
	}
}
