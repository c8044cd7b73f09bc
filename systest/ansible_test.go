package systest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/systest/boot"
)

const (
	ansibleCommand = "ansible-playbook -i inventory.yml -e @secrets.yml playbook.yml"
	ansibleKeyFile = "/root/redoubt-recovery-key.txt"
	ansibleWebhook = "http://127.0.0.1:1/secret-of-the-webhook"

	// ansibleSecrets matches a recovery key, a token and the webhook.
	ansibleSecrets = `AGE-SECRET-KEY-1|redoubt1/|secret-of-the-webhook`
)

func TestAnsibleLint(t *testing.T) {
	if _, err := exec.LookPath("ansible-lint"); err != nil {
		t.Skip(err)
	}
	dir := t.TempDir() // The linter writes to its project and to its home.
	if err := os.CopyFS(dir, os.DirFS("../packaging/ansible")); err != nil {
		t.Fatal(err)
	}
	lint := exec.CommandContext(t.Context(), "ansible-lint", "--offline", "--strict", "--profile=production", "--nocolor", "playbook.yml", "roles/redoubt")
	lint.Dir, lint.Env = dir, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + t.TempDir(), "LC_ALL=C.UTF-8"}
	if out, err := lint.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// The guide's example, as the package ships it, from clean machines to protected disks.
func TestAnsible(t *testing.T) {
	f := newAnsibleFleet(t)
	admin, t1 := f["admin"], f["t1"]
	guide := admin.do("cat /srv/unpacked/usr/share/doc/redoubt/docs/guides/ansible.md")
	for _, example := range []string{ansibleCommand + "\n", admin.do("cat /root/ansible/inventory.yml")} {
		if !strings.Contains(guide, example) {
			t.Errorf("the guide lacks:\n%s", example)
		}
	}
	sums := map[string]string{"host1": f["host1"].image("/srv/images/data.img"), "host2": f["host2"].image("/srv/images/wiki pages.img")}

	f.play("--check --diff")
	t1.do("test ! -e /usr/bin/redoubt && test ! -e /etc/redoubt")
	admin.do("test ! -e " + ansibleKeyFile)
	f.playFails(`--limit t1 -e '{"redoubt_setup_flags": ["--advertise=a,b"]}'`, "is not an address")
	admin.do("test ! -e " + ansibleKeyFile)

	// The site is created, but its daemon cannot start.
	t1.do("systemctl mask redoubtd")
	f.playFails("--limit t1", "is masked")
	admin.do("grep -q ^AGE-SECRET-KEY-1 " + ansibleKeyFile)
	t1.do("systemctl unmask redoubtd")
	f.playFails("--limit t1 -e redoubt_recovery_key_file=/root/of-another-controller", "and may be lost")
	// The key file is like this if the connection breaks before the key arrives.
	admin.do("sed -n 's/^redoubt_key_placeholder: //p' /root/ansible/roles/redoubt/vars/main.yml >" + ansibleKeyFile)

	if out := f.play("--limit '!host2'"); !strings.Contains(out, "Discard any earlier copy") {
		t.Errorf("no warning that the key was replaced:\n%s", out)
	}
	f.play("--limit host2")
	key := admin.do("cat " + ansibleKeyFile)
	admin.says("stat -c %a "+ansibleKeyFile, "600")
	t1.write("/root/key", key)
	t1.do("! redoubt key status | grep never && redoubt key verify --key /root/key")
	t1.await("test $(redoubt node list | grep -cw active) = 3")
	for host, sum := range sums {
		group, _ := f[host].onlyDisk()
		t1.await("redoubt status | grep -E '" + group + " +target +Protected'")
		f.recovers(host, sum)
	}
	t1.says("redoubt policy explain shop", "gold")
	t1.says("redoubt site export", "lock: 1d")
	t1.says("redoubt alert list", "chat")
	f["host2"].do("grep -q allow_remote_protect /etc/redoubt/redoubtd.yaml && rpm --query redoubt")

	for _, flags := range []string{"", "--check"} {
		if out := f.play(flags); len(regexp.MustCompile(`(?m)^\w+ +: ok=\d+ +changed=0 `).FindAllString(out, -1)) != 5 {
			t.Errorf("a repeated run with %q has changed something:\n%s", flags, out)
		}
	}
	for _, m := range f {
		m.do("journalctl --sync && ! journalctl --all | grep -E '" + ansibleSecrets + "' && ! ls -d /run/redoubt-ansible.*")
	}

	// No second site is created, whatever is left of the first.
	const wipe = "systemctl stop redoubtd && rm -rf /etc/redoubt /var/lib/redoubt"
	t1.do(wipe)
	admin.write("/root/ansible/down.yml", "redoubt_nodes: {hosts: {t4: {ansible_host: 127.0.0.1, ansible_port: 1}}}\n")
	f.playFails("--limit t1 -i down.yml", "redoubt join on t1")
	t1.do(wipe)
	f["t2"].do("systemctl stop redoubtd")
	f["t3"].do("systemctl stop redoubtd")
	f.playFails("--limit t1", "Configured nodes: t2, t3")
	f["t2"].do(wipe)
	f["t3"].do(wipe)
	f.playFails("--limit t1 -i down.yml", "Unreachable nodes: t4")
	f.playFails("--limit t1", "may hold the recovery key of an earlier site")
	admin.says("cat "+ansibleKeyFile+" && rm "+ansibleKeyFile, key)
	f.playFails("--limit t1", "already belong to a site: host1, host2")
	t1.do("test ! -e /etc/redoubt")
}

// newAnsibleFleet boots three nodes, two hosts and the controller, admin, which has the example in /root/ansible.
func newAnsibleFleet(t *testing.T) fleet {
	f := newFleet(t, "host1", "host2", "admin")
	for _, m := range f {
		m.ctx = t.Context() // On a busy computer, the packages may have used most of the usual time limit.
	}
	admin := f["admin"]
	// The machines have no Python and no network, so they get the missing files from another Debian.
	root, err := boot.RootWith(admin.ctx, "ansible-core,python3-apt", "--dpkgopt=force-unsafe-io")
	admin.must(err)
	f.atOnce(func(m packaged) error {
		return exec.CommandContext(m.ctx, "sh", "-c", `tar -C "$0" -c usr | tar -C "$1" -x --skip-old-files`, root, m.Root).Run()
	})
	f["host2"].useRPM()
	admin.must(exec.CommandContext(admin.ctx, "cp", "-a", filepath.Join(f["t1"].Root, "root/.ssh"), filepath.Join(admin.Root, "root")).Run())
	admin.build("1.0.1", "new")
	admin.do(`dpkg-deb --extract /srv/new/redoubt_*.deb /srv/unpacked && cp -r /srv/unpacked/usr/share/doc/redoubt/packaging/ansible /root &&
		cp /srv/new/redoubt_*.deb /root/ansible/redoubt.deb && cp /srv/new/redoubt-1*.rpm /root/ansible/redoubt.rpm`)
	admin.write("/root/ansible/secrets.yml", "chat_webhook: "+ansibleWebhook+"\n")
	return f
}

// tryPlay runs the playbook with the most verbose log that users commonly ask for, which must contain no secret.
func (f fleet) tryPlay(flags string) (string, error) {
	admin := f["admin"]
	admin.t.Helper()
	out, err := admin.Run(admin.ctx, "cd /root/ansible && LC_ALL=C.UTF-8 "+ansibleCommand+" -vvv --timeout 300 "+flags)
	if secret := regexp.MustCompile(".*(" + ansibleSecrets + ").*").FindString(out); secret != "" {
		admin.t.Errorf("the log contains a secret: %s", secret)
	}
	return out, err
}

func (f fleet) play(flags string) string {
	f["admin"].t.Helper()
	out, err := f.tryPlay(flags)
	f["admin"].must(err)
	return out
}

func (f fleet) playFails(flags, want string) {
	f["admin"].t.Helper()
	if out, err := f.tryPlay(flags); err == nil || !strings.Contains(out, want) {
		f["admin"].t.Fatalf("the playbook does not fail with %q:\n%s", want, out)
	}
}
