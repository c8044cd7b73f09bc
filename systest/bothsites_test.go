package systest

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/testkit/s3test"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

// imageSource is an archive.Source of a data disk and a definition disk.
type imageSource [2][]byte

func (s imageSource) Disks() []redoubt.Disk {
	return []redoubt.Disk{{ID: 1, Name: "data", Size: uint64(len(s[0]))}, {ID: 2, Name: vm.DefinitionDisk, Size: vm.DefinitionSize}}
}

func (s imageSource) from(d redoubt.DiskID, off uint64) []byte {
	return s[d-1][min(off, uint64(len(s[d-1]))):]
}

func (s imageSource) NextData(d redoubt.DiskID, from uint64) (redoubt.Extent, bool, error) {
	e := redoubt.Extent{Off: from, Len: uint64(len(s.from(d, from)))}
	return e, !e.Empty(), nil
}

func (s imageSource) ReadAt(d redoubt.DiskID, p []byte, off uint64) error {
	clear(p[copy(p, s.from(d, off)):])
	return nil
}

func (s imageSource) Fingerprint(d redoubt.DiskID, e redoubt.Extent) ([sha256.Size]byte, error) {
	b := s.from(d, e.Off)
	return sha256.Sum256(b[:min(e.Len, uint64(len(b)))]), nil
}

// spareMachine has the program, a key and a bucket, but no daemon.
type spareMachine struct {
	*testing.T
	dir, bucket string
}

func (m spareMachine) must(err error) {
	m.Helper()
	if err != nil {
		m.Fatal(err)
	}
}

func (m spareMachine) command(line string) *exec.Cmd {
	words := strings.Fields(strings.ReplaceAll(line, "https://s3.example.org/vault", m.bucket))
	if words[0] == "redoubt" {
		words[0] = filepath.Join(binDir, "redoubt")
	}
	cmd := exec.CommandContext(m.Context(), words[0], words[1:]...)
	cmd.Dir = m.dir
	cmd.Env = []string{coverDir, "AWS_ACCESS_KEY_ID=" + s3test.AccessKey, "AWS_SECRET_ACCESS_KEY=" + s3test.SecretKey, "TMPDIR=" + m.dir,
		"REDOUBT_BUCKET=" + m.bucket, "REDOUBT_SERVER=unix:" + m.dir + "/no-daemon.sock"}
	return cmd
}

// run runs a command that must end with the given exit code, and print the given texts.
func (m spareMachine) run(code int, line string, texts ...string) string {
	m.Helper()
	cmd := m.command(line)
	out, err := cmd.CombinedOutput()
	m.Logf("%s\n%s", line, out)
	if cmd.ProcessState.ExitCode() != code {
		m.Fatalf("%s: %v, want the exit code %d", line, err, code)
	}
	for _, text := range texts {
		if !bytes.Contains(out, []byte(text)) {
			m.Errorf("%s did not print %q", line, text)
		}
	}
	return string(out)
}

// serve runs "archive serve" while use runs, and returns what it printed at its start.
func (m spareMachine) serve(line string, use func(uri string)) (out string) {
	cmd := m.command(line)
	cmd.Stderr = os.Stderr
	pipe, err := cmd.StdoutPipe()
	m.must(errors.Join(err, cmd.Start()))
	for lines := bufio.NewScanner(pipe); !strings.Contains(out, "Ctrl-C") && lines.Scan(); {
		out += lines.Text() + "\n"
	}
	use("nbd+unix:///data?socket=" + m.dir + "/shop.sock")
	m.must(errors.Join(cmd.Process.Signal(os.Interrupt), cmd.Wait()))
	return out
}

func (m spareMachine) read(name string) []byte {
	m.Helper()
	b, err := os.ReadFile(filepath.Join(m.dir, name))
	m.must(err)
	return b
}

func (m spareMachine) write(name string, content []byte) {
	m.Helper()
	path := filepath.Join(m.dir, name)
	m.must(errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600)))
}

func (m spareMachine) has(name string, want []byte) {
	m.Helper()
	if !bytes.Equal(m.read(name), want) {
		m.Errorf("%s has the wrong content", name)
	}
}

// archiveShop archives two points of a VM with an ext4 disk, and returns the disk of the second.
func (m spareMachine) archiveShop() (image []byte) {
	id, err := secret.NewIdentity()
	other, otherErr := secret.NewIdentity()
	m.must(errors.Join(err, otherErr))
	m.write("recovery.key", []byte(id.Text()))
	m.write("other.key", []byte(other.Text()))
	definition, err := os.Create(m.dir + "/definition")
	m.must(err)
	m.must(errors.Join(definition.Truncate(vm.DefinitionSize), vm.Write(definition, &vm.Definition{Name: "shop", XML: "<domain/>",
		State: vm.State{NVRAM: []byte("variables"), TPM: map[string][]byte{"tpm2/tpm2-00.permall": []byte("sealed")}}}), definition.Close()))
	b, err := archive.Connect(archive.Config{URL: m.bucket, Credentials: archive.Credentials{AccessKey: s3test.AccessKey, SecretKey: s3test.SecretKey}})
	m.must(err)
	defer b.Close()
	a := archive.New(b, secret.NewKey())
	for i, orders := range []string{"old orders", "new orders"} {
		m.write("tree/orders/march.csv", []byte(orders))
		m.run(0, "mke2fs -q -F -t ext4 -d tree data.img 16M")
		image = m.read("data.img")
		_, err := a.Write(m.Context(), archive.Request{Source: imageSource{image, m.read("definition")}, Recipient: id.Recipient(), Until: time.Now().Add(time.Hour),
			Description: archive.Description{Group: "shop", Position: redoubt.Position{Epoch: 1, LSN: redoubt.LSN(100 + i)}, Time: time.Now().Add(time.Duration(i-1) * 24 * time.Hour), Consistency: "crash"}})
		m.must(err)
	}
	return image
}

func TestBothSitesLostRunbook(t *testing.T) {
	for _, tool := range []string{"mke2fs", "nbdcopy", "qemu-io"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("this test needs %s", tool)
		}
	}
	server := s3test.Start(t)
	server.MakeBucket(t, "vault", true)
	m := spareMachine{t, t.TempDir(), server.URL + "/vault"}
	image := m.archiveShop()
	server.Rclone(t, "copy", "s3:vault/", m.dir+"/usb/copy")
	server.HideAll(t, "vault")

	for _, b := range readBlocks(t, "../docs/emergency/both-sites-lost.md") {
		var out string
		for _, c := range b.commands {
			if !strings.Contains(c.line, "archive serve") {
				out += m.run(0, c.line)
				continue
			}
			out += m.serve(c.line, func(uri string) {
				// The writes exceed the server's journal, so most of them are read back from the overlay.
				write := m.command("qemu-io -f raw " + uri)
				write.Stdin = strings.NewReader(strings.Repeat("write -q -P 7 4608 8M\nflush\n", 40) + "write -q -z 1M 1536\n")
				m.must(write.Run())
				want := bytes.Clone(image)
				copy(want[4608:], bytes.Repeat([]byte{7}, 8<<20))
				clear(want[1<<20:][:1536])
				m.run(0, "nbdcopy "+uri+" written.img")
				m.has("written.img", want)
			})
		}
		if missing := b.missingFrom(out); len(missing) > 0 {
			t.Errorf("step %d shows %q, but the commands printed:\n%s", b.step, missing, out)
		}
	}
	m.has("march.csv", []byte("new orders"))
	m.has("restored/data.img", image)
	m.has("restored/machine/domain.xml", []byte("<domain/>"))
	m.has("restored/machine/nvram", []byte("variables"))
	m.has("restored/machine/tpm/tpm2/tpm2-00.permall", []byte("sealed"))

	const key = " --key recovery.key"
	m.serve("redoubt archive serve shop --listen unix:shop.sock"+key, func(uri string) {
		m.run(0, "nbdcopy "+uri+" served.img")
		m.has("served.img", image)
		m.run(1, "nbdcopy data.img "+uri, "read-only")
	})
	if left, _ := filepath.Glob(m.dir + "/redoubt-archive-*"); len(left) > 0 {
		t.Errorf("the server left %v", left)
	}
	m.run(0, "redoubt archive files get shop /data/orders --to old --at -1h"+key, "1:100")
	m.has("old/march.csv", []byte("old orders"))
	m.run(3, "redoubt archive files get shop /data/absent"+key, "redoubt archive files ls shop")
	m.run(3, "redoubt archive restore shop --to early --at 1:99"+key, "no archived point matches")
	m.run(0, "redoubt archive restore shop --to clean --at latest-clean"+key, "1:101")
	m.run(0, "redoubt archive verify --all --json"+key, `"1:100"`, `"1:101"`)
	m.run(6, "redoubt archive points --key other.key", "wrong key", "fingerprint")
	m.run(4, "redoubt archive restore shop --to restored"+key, "--force")
	m.run(0, "redoubt archive restore shop --to restored --force --json"+key, fmt.Sprintf("%x", sha256.Sum256(image)))

	m.run(3, "redoubt archive points --bucket ./usb"+key, "there is no archive")
	m.run(0, "redoubt archive restore shop --to copied --bucket ./usb/copy"+key)
	m.has("copied/data.img", image)
	packs, _ := filepath.Glob(m.dir + "/usb/copy/*/packs")
	m.must(os.RemoveAll(packs[0]))
	const salvage = "redoubt archive restore shop --to salvaged --disk data" + key
	m.run(7, salvage+" --bucket ./usb/copy", "--skip-damaged")
	m.run(7, salvage+" --bucket ./usb/copy --skip-damaged", "lacks 16.0 MiB", "salvaged/data.img.missing")
	m.run(0, salvage+" --force")
	m.has("salvaged/data.img", image)

	used := bytes.Repeat([]byte{0xff}, len(image)+4096)
	m.write("device", used)
	const toDevice = "redoubt archive restore shop --to unused --disk data --device data=device" + key
	m.run(4, toDevice, "--force")
	m.has("device", used)
	m.run(0, toDevice+" --force")
	m.has("device", append(image, used[len(image):]...))
}
