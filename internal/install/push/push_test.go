package push

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

// here runs a script as sshd would: through a login shell.
func here(t *testing.T, input, script string, args ...string) (string, error) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("it takes root")
	}
	c := exec.Command("sh", "-c", asRoot)
	c.Dir, c.Stdin = t.TempDir(), request(strings.NewReader(input), script, args)
	out, err := c.CombinedOutput()
	return strings.TrimPrefix(string(out), begun+"\n"), err
}

func TestArgumentsAndInputArriveAsTheyAre(t *testing.T) {
	args := []string{"two words", "it's", `"$HOME"`, "$(echo x)", "`echo x`", `back\slash\`, "a\nb\n", "/*", "-n", "", "größe;!"}
	input := strings.Repeat("\x00\xff\n~.", 50000)
	out, err := here(t, input, `printf '%s|' "$@"; cat`, args...)
	if err != nil || out != strings.Join(args, "|")+"|"+input {
		t.Errorf("%v: %.200q", err, out)
	}
}

func TestACopyThatIsCutShortIsNotInstalled(t *testing.T) {
	out, err := here(t, "half", installScript, "deb", fmt.Sprintf("%x", sha256.Sum256([]byte("half and half"))), "1.0.0")
	if err == nil {
		t.Fatal(out)
	}
	if f := scriptFailure(out, err); *f != (Failure{Failed, "the copy of the package does not match its checksum", "run the command again"}) {
		t.Errorf("%#v", f)
	}
}

func TestOpenPackages(t *testing.T) {
	const deb, rpm, later = "redoubt_1.0.0~rc1+git7.ab-1_arm64.deb", "redoubt-1.0.0~rc1+git7.ab-1.x86_64.rpm", "redoubt_2-1_amd64.deb"
	dir := t.TempDir()
	if _, err := OpenPackages(dir); !errors.Is(err, redoubt.ErrNotFound) || redoubt.Hint(err) == "" {
		t.Errorf("an empty folder: %v", err)
	}
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(deb, "content")
	write(later+".part", "")
	write("redoubt-vcenter_2-1_amd64.deb", "only for nodes")
	if p, err := OpenPackages(dir); err != nil || len(p.files) != 1 {
		t.Errorf("a package without SHA256SUMS: %+v, %v", p, err)
	}
	for _, name := range []string{rpm, later} {
		write(name, "content")
	}
	sum := fmt.Sprintf("%x ", sha256.Sum256([]byte("content")))
	both, absent := sum+" "+deb+"\n"+sum+" "+rpm+"\n", sum+" redoubt_3-1_amd64.deb\n"
	for sums, want := range map[string]error{
		both + absent: nil,
		"\ufeff" + strings.ToUpper(sum) + "*" + deb + "\r\n\r\n" + sum + " ./" + rpm: nil,
		both + sum + " " + later:             redoubt.ErrInvalid,
		strings.Repeat("0", 64) + "  " + deb: redoubt.ErrCorrupt,
		absent:                               redoubt.ErrNotFound,
	} {
		write("SHA256SUMS", sums)
		p, err := OpenPackages(dir)
		if !errors.Is(err, want) {
			t.Errorf("%q: %v, want %v", sums, err, want)
		}
		if err == nil && (p.Version != "1.0.0~rc1+git7.ab" || p.files[platform{"deb", "arm64"}].size != 7 || p.files[platform{"rpm", "x86_64"}].size != 7) {
			t.Errorf("%q: %+v", sums, p)
		}
	}
}

func TestWhatAHostNeeds(t *testing.T) {
	p := &Packages{Version: "2", files: map[platform]packageFile{{"deb", "amd64"}: {path: "deb", size: 1 << 20}, {"rpm", "aarch64"}: {path: "rpm"}}}
	for _, c := range []struct {
		host    string
		upgrade bool
		want    string
	}{
		{"", false, "deb"},
		{"format=rpm arch=aarch64", false, "rpm"},
		{"arch=arm64", false, "unsupported"},
		{"format=", false, "unsupported"},
		{"systemd=", false, "unsupported"},
		{"/usr=6143", false, "full"},
		{"/usr=6144", false, "deb"},
		{"version=2-1 intact=yes /usr=0", false, "nothing"},
		{"version=2-1", false, "deb"},
		{"version=1-1 intact=yes", false, "version"},
		{"version=1-1 intact=yes", true, "deb"},
		{"unpackaged=yes", true, "version"},
	} {
		file, err := parseSurvey(strings.ReplaceAll("systemd=yes format=deb arch=amd64 "+c.host, " ", "\n")).needs(p, c.upgrade)
		got := "nothing"
		if f, ok := errors.AsType[*Failure](err); ok {
			got = string(f.Reason)
		} else if file != nil {
			got = file.path
		}
		if got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

func TestWhichKernelsCanProtectAServer(t *testing.T) {
	for host, want := range map[string]bool{
		"kernel=5.14.0-503.el9": true, "kernel=6.1.0": true, "kernel=10.0": true, "kernel=": true,
		"kernel=5.4.0": false, "kernel=4.18.0-553.el8": false, "kernel=6.1.0\nbtf=no": false,
	} {
		s := parseSurvey("systemd=yes\nformat=deb\n" + host)
		if (s.unsupported(true) == nil) != want || s.unsupported(false) != nil {
			t.Errorf("%q: %v, and without the whole server: %v", host, s.unsupported(true), s.unsupported(false))
		}
	}
}

func TestProtectServerRunsWithoutQuestions(t *testing.T) {
	dir := t.TempDir() // its ssh keeps what it is sent, and connects nowhere
	if err := os.WriteFile(filepath.Join(dir, "ssh"), []byte("#!/bin/sh\nbase64 -d >\"$0.input\"; echo '"+begun+"'"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	v := visit{Installation: &Installation{ProtectServer: true, Group: "db"}, progress: func(Step) {}}
	err := v.protect(t.Context())
	sent, _ := os.ReadFile(filepath.Join(dir, "ssh.input"))
	if err != nil || !strings.Contains(strings.ReplaceAll(string(sent), "'", ""), "server protect --yes --group=db") {
		t.Errorf("%v: %s", err, sent)
	}
}

func TestAHostCannotControlTheTerminal(t *testing.T) {
	if got := loginFailure("banner\nfirst\r\n\x1b[2Jsecond\a\n", sshFailed).Message; got != "first [2Jsecond" {
		t.Errorf("%q", got)
	}
}

func TestARefusedLoginIsNotUnreachable(t *testing.T) {
	for _, c := range []struct {
		said   string
		status int
		reason Reason
		hint   string
	}{
		{`Please login as the user "ubuntu" rather than the user "root".`, 142, Denied, "USER@HOST"},
		{"Received disconnect from 192.0.2.1 port 22:2: Too many authentication failures\nDisconnected from 192.0.2.1 port 22", sshFailed, Denied, "IdentitiesOnly"},
		{"WARNING: Your password has expired.\nPassword change required but no TTY available.", 1, Denied, "log in with ssh"},
		{"ssh: connect to host t2 port 22: Connection refused", sshFailed, Unreachable, "sshd"},
	} {
		if f := loginFailure(c.said, c.status); f.Reason != c.reason || !strings.Contains(f.Hint, c.hint) {
			t.Errorf("%s: %#v", c.said, f)
		}
	}
}

// The real dpkg installs a package into a folder of its own, whose lock the test holds until dpkg
// has failed once.
func TestInstallWaitsForThePackageManager(t *testing.T) {
	dpkg, err := exec.LookPath("dpkg")
	if err != nil {
		t.Skip("not applicable: this system does not use dpkg")
	}
	dir := t.TempDir()
	prepare := exec.Command("sh", "-ec", `mkdir -p -m 755 p p/DEBIAN bin root/db/updates root/db/info; touch root/db/status root/db/lock-frontend
		printf 'Package: locktest\nVersion: 1\nArchitecture: all\nMaintainer: x\nDescription: x\n' >p/DEBIAN/control; dpkg-deb -b p p.deb
		mkfifo failed
		cat >bin/dpkg <<END
#!/bin/sh
PATH=\$PATH:/usr/sbin:/sbin $0 --force-not-root --log=/dev/null --instdir=$PWD/root --admindir=$PWD/root/db "\$@" || { echo >$PWD/failed; exit 2; }
END
		chmod +x bin/dpkg`, dpkg)
	prepare.Dir = dir
	if out, err := prepare.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	deb, err := os.ReadFile(filepath.Join(dir, "p.deb"))
	if err != nil {
		t.Fatal(err)
	}
	lock, err := os.OpenFile(filepath.Join(dir, "root/db/lock-frontend"), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.FcntlFlock(lock.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_WRLCK}); err != nil {
		t.Fatal(err)
	}
	go func() {
		_, _ = os.ReadFile(filepath.Join(dir, "failed"))
		_ = lock.Close()
	}()
	install := exec.Command("sh", "-ec", installScript, "sh", "deb", fmt.Sprintf("%x", sha256.Sum256(deb)), "999")
	install.Env, install.Stdin = append(os.Environ(), "LC_ALL=C", "PATH="+dir+"/bin:"+os.Getenv("PATH")), bytes.NewReader(deb)
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if status, err := os.ReadFile(filepath.Join(dir, "root/db/status")); err != nil || !bytes.Contains(status, []byte("install ok installed")) {
		t.Errorf("%s, %v", status, err)
	}
}
