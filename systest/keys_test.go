package systest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// keyCommand runs a subcommand of "redoubt key" on a node.
func (b *bed) keyCommand(n *site.Node, args ...string) (string, error) {
	return b.site.Run(b.ctx, append([]string{"--socket", n.AdminSocket(), "key"}, args...)...)
}

// saveKey runs a subcommand that prints a recovery key, and returns the file that holds its output.
func (b *bed) saveKey(name string, n *site.Node, args ...string) string {
	b.Helper()
	page, err := b.keyCommand(n, args...)
	b.must(err)
	file := filepath.Join(b.dir, name)
	b.must(os.WriteFile(file, []byte(page), 0o600))
	return file
}

// awaitCurrentKey waits until all nodes have rewritten their shards with the current key.
func (b *bed) awaitCurrentKey(n *site.Node) {
	b.Helper()
	b.wait(n, "all shards to use the current key", func(*adminv1.GetStatusResponse, *adminv1.Group) error {
		r := &adminv1.GetKeysResponse{}
		err := b.site.Call(b.ctx, n, r, "key", "status")
		if err == nil && slices.ContainsFunc(r.Nodes, func(k *adminv1.NodeKeys) bool { return k.CurrentBytes == 0 || k.OlderBytes+k.UnencryptedBytes > 0 }) {
			err = fmt.Errorf("%v", r.Nodes)
		}
		return err
	})
}

// An unencrypted site turns encryption on, rotates its keys, loses every key file, and is rescued.
func TestKeysFromUpgradeToRescue(t *testing.T) {
	b := newBedWith(t, site.Options{Unencrypted: true}, oracle.DefaultMix(), redoubt.Disk{ID: 1, Name: "a", Size: 4 << 20})
	t1, t2 := b.site.Targets[0], b.site.Targets[1]
	b.change(20)
	old := b.safe()
	before := &adminv1.GetKeysResponse{}
	if b.must(b.site.Call(b.ctx, t1, before, "key", "status")); before.Encrypt || len(before.Nodes) != 3 || before.Nodes[2].UnencryptedBytes == 0 {
		t.Fatalf("before: %v", before)
	}
	first := b.saveKey("first.txt", t1, "init")
	b.change(20)
	b.awaitCurrentKey(t2)
	proof := &adminv1.VerifyRecoveryKeyResponse{}
	if b.must(b.site.Call(b.ctx, t2, proof, "key", "verify", "--key", first)); proof.DecryptedShards == 0 || proof.Rotated {
		t.Fatalf("verify: %v", proof)
	}

	operator := filepath.Join(b.dir, "operator")
	b.must(b.site.Issue(b.ctx, "operator", "alice", operator))
	b.failsWith("a certificate is not enough")(b.site.Run(b.ctx, "--server", "https://"+t1.Addr, "--identity", operator, "key", "rotate", "--lost"))
	second := b.saveKey("second.txt", t1, "rotate", "--key", first)
	if b.must(b.site.Call(b.ctx, t2, proof, "key", "verify", "--key", second)); !proof.Rotated {
		t.Fatalf("verify after rotate: %v", proof)
	}
	b.failsWith("wrong key")(b.keyCommand(t1, "verify", "--key", first))
	b.change(20)
	b.awaitCurrentKey(t1)
	b.safe()

	for _, n := range b.site.Targets {
		n.Kill()
		b.must(os.Remove(filepath.Join(n.Dir, "id", "storage.key")))
	}
	for _, n := range b.site.Targets {
		b.must(n.Start())
	}
	lacksKey := func(st *adminv1.GetStatusResponse) bool {
		return slices.ContainsFunc(st.GetNode().GetHealth().GetReasons(), func(r *adminv1.HealthReason) bool { return r.Code == "key-missing" })
	}
	b.wait(t1, "key-missing", func(st *adminv1.GetStatusResponse, _ *adminv1.Group) error {
		if !lacksKey(st) {
			return fmt.Errorf("health is %v", st.GetNode().GetHealth())
		}
		return nil
	})
	b.change(10) // the host keeps these writes until the nodes can store them
	b.failsWith("redoubt key ")(b.site.Run(b.ctx, "--socket", t1.AdminSocket(), "export", "--to", filepath.Join(b.dir, "none"), groupName+"/a"))
	if _, err := b.keyCommand(t1, "rotate", "--lost"); strings.Count(fmt.Sprint(err), "redoubt key verify") != 1 {
		t.Errorf("want the hint once, got %v", err)
	}
	b.must(b.site.Call(b.ctx, t1, nil, "key", "verify", "--key", second))
	last := b.safe()
	b.whole(t2)
	b.judgePoint(t2, old)
	if st, _, err := b.site.Status(b.ctx, t1); err != nil || lacksKey(st) {
		t.Fatalf("after the recovery: %v, %v", st.GetNode().GetHealth(), err)
	}

	for _, n := range b.site.Nodes() {
		b.must(n.Stop(patience))
		if log, err := os.ReadFile(n.LogPath()); err != nil || strings.Contains(string(log), "is corrupt") {
			t.Errorf("%s took a shard for corrupt, or has no log: %v", n.Name, err)
		}
	}
	file := filepath.Join(b.dir, "rescued")
	rescue := func(flags ...string) (string, error) {
		return b.site.Run(b.ctx, append([]string{"rescue", t1.Dir + "/data", t2.Dir + "/data", "--group", groupName, "--disk", "a", "--to", file, "--force", "--at", last.String()}, flags...)...)
	}
	b.failsWith("the data is encrypted")(rescue("--identity", operator))
	b.failsWith("wrong key")(rescue("--key", first))
	b.must(b.state.Seek(last))
	for _, flags := range [][]string{{"--key", second}, {"--identity", b.site.Targets[2].Dir + "/id"}} {
		_, err := rescue(flags...)
		b.must(errors.Join(err, b.state.Judge(1, file), os.Remove(file)))
	}
}

func TestSiteInitPrintsTheRecoveryKeyOnce(t *testing.T) {
	b := bareBed(t)
	t1, t2 := b.site.Targets[0], b.site.Targets[1]
	out, err := b.setUp(t1, "site", "init")
	var printed struct {
		Key string `json:"recovery_key"`
	}
	b.must(errors.Join(err, json.Unmarshal([]byte(out), &printed)))
	if again := b.enrol(t1, "site", "init"); printed.Key == "" || strings.Contains(again, "recovery_key") {
		t.Fatalf("the first run printed %s, and a later one %s", out, again)
	}
	b.enrol(t2, "join", b.token(t1, "--role", "target", "--approved"))
	file := filepath.Join(t.TempDir(), "key.json")
	b.must(os.WriteFile(file, []byte(out), 0o600))
	b.must(b.site.Call(b.ctx, t2, nil, "key", "verify", "--key", file))
	r := &adminv1.GetKeysResponse{}
	if b.must(b.site.Call(b.ctx, t2, r, "key", "status")); !r.Encrypt || r.Verified == nil {
		t.Fatalf("%v", r)
	}
	b.must(filepath.WalkDir(b.dir, func(path string, e os.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return nil // the daemons may have removed it
		}
		if text, _ := os.ReadFile(path); strings.Contains(string(text), printed.Key) {
			return fmt.Errorf("%s holds the recovery key", path)
		}
		return nil
	}))
}
