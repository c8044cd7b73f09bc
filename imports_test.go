package redoubt_test

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/redoubt-dr/redoubt"

// importRule is one line of the import table: what the packages under path may
// import of this module. "." is the root package.
type importRule struct {
	path string
	may  []string
}

// libraries are the bottom layer, which every other package may import.
var libraries = []string{".", "internal/base", "internal/site/document", "internal/site/states", "internal/disk/capture", "internal/site/health", "internal/disk/trust", "internal/disk/branchid"}

// importTable holds the direction in which data flows. The longest path that
// fits decides. See docs/internals/architecture.md.
var importTable = []importRule{
	{".", nil},
	{"internal/base", []string{"."}},
	{"internal/site/states", nil},
	{"internal/site/placement", []string{"."}},
	{"internal/disk/trust", []string{"."}},
	{"internal/disk/branchid", []string{"."}},
	{"internal/disk/verifyschedule", nil},
	{"internal/site/calls", []string{".", "admin/v1"}},
	{"internal/site/health", []string{".", "internal/site/states"}},
	{"internal/site/health/healthpb", []string{"internal/site/health", "admin/v1"}},
	{"internal/site/health/reporting", libraries},
	{"internal/disk/branchpin", nil},
	{"internal/disk/capture", []string{"."}},
	{"internal/restore/guestfs", libraries},
	{"internal/restore/filetree", with(libraries, "admin")},
	{"internal/restore/filediff", with(libraries, "admin", "internal/restore/filetree")},
	{"internal/restore/dbquery", with(libraries, "internal/restore/guestfs")},
	{"internal/restore/bisect", []string{"."}},
	{"internal/disk/clientcache", with(libraries, "blockdev")},
	{"internal/restore/filerestore", with(libraries, "admin", "timeline", "internal/restore/filetree")},
	{"internal/install/push", libraries},
	{"internal/relay/tunnel", libraries},
	{"internal/site/document", []string{".", "cluster/catalog"}},
	{"internal/monitor/events", with(libraries, "timeline", "cluster/catalog", "admin/v1", "internal/site/calls")},
	{"internal/site/checklist", with(libraries, "cluster/catalog")},
	{"internal/site/groupspec", with(libraries, "cluster/catalog")},
	{"internal/monitor/alert", with(libraries, "admin", "cluster", "internal/monitor/events", "internal/safeguard/keyring")},
	{"internal/safeguard/suspicion", with(libraries, "timeline", "cluster/catalog")},
	{"internal/safeguard/detect", with(libraries, "timeline", "ship", "cluster", "target", "internal/safeguard/suspicion")},
	{"internal/install/enrol", with(libraries, "cluster")},
	{"internal/safeguard/requests", with(libraries, "timeline", "cluster/catalog", "internal/install/enrol", "internal/monitor/events")},
	{"internal/safeguard/keyring", with(libraries, "cluster/catalog")},
	{"internal/install/newsite", libraries},
	{"internal/install/setup", with(libraries, "internal/install/newsite", "admin/v1", "cluster", "internal/site/config", "internal/install/enrol")},
	{"internal/testkit/oracle", []string{"."}},
	{"internal/testkit/released", nil},
	{"internal/testkit/s3test", []string{"internal/base/loopback"}},
	{"internal/testkit/vcentertest", []string{"internal/vcenter"}},
	{"internal/disk/nbdclient", []string{"."}},
	{"internal/vcenter", []string{"."}},
	{"internal/vcenter/guests", with(libraries, "admin/v1", "cluster/catalog", "internal/vcenter", "internal/server", "internal/monitor/events")},
	{"internal/vm", with(libraries, "internal/disk/nbdclient")},
	{"internal/vm/readdress", libraries},
	{"internal/vm/hostcluster", with(libraries, "internal/vm", "internal/site/groupspec", "cluster/catalog")},
	{"internal/vm/move", with(libraries, "internal/vm", "internal/site/config", "admin")},
	{"internal/vm/home", with(libraries, "timeline", "internal/vm", "internal/site/config", "admin/v1", "blockdev", "source", "cluster")},
	{"internal/server", with(libraries, "internal/vm", "internal/site/config", "internal/site/groupspec", "admin", "source", "cluster/catalog")},
	{"internal/server/bootloader", []string{"internal/restore/guestfs"}},
	{"internal/server/services", with(libraries, "internal/server", "internal/vm", "internal/site/config", "internal/install/setup")},
	{"internal/server/vmfailback", with(libraries, "internal/vcenter", "internal/vm/readdress", "internal/site/config", "cluster/catalog")},
	{"internal/server/rescue", with(libraries, "internal/server", "internal/vm", "internal/site/config", "internal/site/groupspec", "internal/install/enrol", "internal/install/setup", "admin", "source")},
	{"journal", libraries},
	{"blockdev", with(libraries, "journal")},
	{"internal/restore/attachment", with(libraries, "blockdev")},
	{"internal/disk/lio", libraries},
	{"internal/share/sharing", with(libraries, "timeline", "admin/v1", "cluster", "source", "target/export", "internal/share/agent")},
	{"internal/share/agent", with(libraries, "blockdev", "internal/disk/lio", "internal/restore/attachment")},
	{"ship", with(libraries, "journal")},
	{"internal/relay", with(libraries, "ship")},
	{"seed", with(libraries, "ship")},
	{"internal/relay/report", with(libraries, "admin/v1")},
	{"internal/relay/trunk", with(libraries, "ship")},
	{"link", with(libraries, "internal/site/config", "cluster")},
	{"timeline", []string{"."}},
	{"cluster", libraries},
	{"cluster/catalog", []string{".", "timeline"}},
	{"cluster/operation", []string{".", "cluster/catalog", "internal/base"}},
	{"compare", libraries},
	{"internal/disk/diskcopy", []string{".", "compare", "internal/base/extents", "internal/disk/capture"}},
	{"internal/disk/dropped", with(libraries, "journal")},
	{"internal/disk/digest", with(libraries, "compare", "journal")},
	{"target", with(libraries, "timeline", "journal", "blockdev", "ship", "seed", "compare", "internal/disk/diskcopy", "internal/disk/verifyschedule", "internal/disk/digest", "internal/disk/branchpin", "internal/disk/clientcache", "internal/site/placement", "cluster")},
	{"source", with(libraries, "timeline", "journal", "blockdev", "ship", "seed", "compare", "internal/disk/diskcopy", "internal/disk/verifyschedule", "internal/disk/digest", "internal/disk/dropped", "internal/disk/clientcache")},
	{"target/barrier", []string{"."}},
	{"target/pace", []string{"internal/base/meter", "internal/base/throttle", "internal/base/uptime"}},
	{"target/peers", with(libraries, "blockdev", "cluster/catalog")},
	{"target/cache", nil},
	{"target/segment", with(libraries, "target/cache")},
	{"target/index", with(libraries, "target/cache")},
	{"target/shards", with(libraries, "ship", "cluster/catalog", "target/peers", "target/cache", "target/segment", "target/index")},
	{"target/view", with(libraries, "ship", "cluster/catalog", "target/cache", "target/index", "target/shards")},
	{"target/history", with(libraries, "internal/safeguard/suspicion", "timeline", "ship", "cluster/catalog", "target/index", "target/shards")},
	{"target/thin", with(libraries, "timeline", "ship", "cluster/catalog", "target/pace", "target/peers", "target/index", "target/shards", "target/history", "target/view")},
	{"target/rescue", with(libraries, "timeline", "cluster/catalog", "target/peers", "target/segment", "target/index", "target/shards", "target/view", "target/history")},
	{"target/gc", with(libraries, "cluster/catalog", "target/pace", "target/segment")},
	{"target/scrub", with(libraries, "cluster/catalog", "target/pace", "target/segment", "target/index", "target/gc")},
	{"target/repair", with(libraries, "ship", "cluster/catalog", "target/pace", "target/segment", "target/index", "target/shards")},
	{"internal/vm/runner", with(libraries, "timeline", "internal/site/config", "blockdev", "internal/disk/nbdclient", "internal/vm")},
	{"internal/vm/addressplan", with(libraries, "internal/vm/readdress")},
	{"internal/vm/dispatch", with(libraries, "internal/site/checklist", "timeline", "blockdev", "cluster", "target", "internal/vm")},
	{"admin", with(libraries, "timeline", "internal/site/calls")},
	{"internal/monitor/report", with(libraries, "admin", "timeline", "cluster", "target/thin", "internal/monitor/events", "internal/monitor/alert")},
	{"internal/archive/archiver", with(libraries, "admin", "timeline", "cluster/catalog", "policy", "internal/archive", "internal/safeguard/suspicion", "internal/monitor/events")},
	{"internal/doctor", with(libraries, "internal/site/checklist", "admin", "source", "internal/safeguard/keyring", "internal/site/config", "internal/relay/tunnel", "internal/vm/libvirt", "internal/vm/hypervisor", "internal/vm/proxmox")},
	{"internal/doctor/support", with(libraries, "admin", "internal/site/config")},
	{"internal/archive/sitesettings", with(libraries, "admin", "timeline", "cluster/catalog", "plan", "policy", "policy/store", "link", "internal/site/config", "internal/vm/runner", "internal/vm/readdress", "internal/monitor/alert", "internal/archive", "internal/safeguard/requests",
		"internal/archive/archiver", "internal/site/calls", "internal/monitor/events", "internal/share/sharing", "internal/vcenter", "internal/vcenter/guests")},
	{"internal/monitor/rates", with(libraries, "admin")},
	{"internal/restore/imagefile", with(libraries, "admin/v1", "blockdev")},
	{"internal/archive", with(libraries, "target/cache")},
	{"internal/archive/recovery", with(libraries, "admin/v1", "timeline", "journal", "blockdev", "internal/archive", "internal/restore/imagefile", "internal/vm")},
	{"internal/restore/diskrescue", with(libraries, "internal/safeguard/keyring", "admin", "timeline", "cluster", "target", "target/rescue", "internal/restore/imagefile")},
	{"console", with(libraries, "internal/site/calls", "internal/restore/filerestore", "internal/restore/filetree", "admin", "internal/site/config", "internal/monitor/events")},
	{"crashtest", []string{".", "internal/base/vfs", "journal", "blockdev"}},
	{"internal/site/config", with(libraries, "timeline")},
	{"plan", with(libraries, "internal/site/config", "internal/base/hook", "cluster")},
	{"policy", []string{".", "timeline", "internal/site/config"}},
	{"policy/store", with(libraries, "policy", "timeline", "internal/site/config", "cluster")},
	{"policy/follow", with(libraries, "policy")},
	{"cmd", []string{"*"}},
	{"internal/testkit/simulator", []string{".", "internal/disk/branchid", "internal/site/calls", "source", "internal/disk/capture", "admin", "internal/daemon", "internal/site/config", "internal/testkit/oracle", "internal/base/pki", "internal/base/secret", "internal/base/vfs", "internal/install/newsite", "internal/site/states", "internal/site/health"}},
	{"internal/restore/receipt", with(libraries, "admin", "cluster/catalog", "ship", "source", "target", "timeline")},
	{"internal/daemon", []string{"*"}},
	{"internal/daemon/metrics", with(libraries, "admin")},
	{"demo", []string{".", "internal/base/secret", "internal/install/newsite", "internal/base/loopback", "internal/base/uptime", "internal/testkit/oracle", "admin", "internal/site/calls", "internal/site/health", "internal/site/states"}},
	{"bench", []string{".", "internal/testkit/oracle", "internal/base/uptime", "internal/base/vfs", "admin/v1", "demo/site", "systest/lan"}},
	{"bench/failover", []string{"internal/testkit/oracle", "admin/v1", "demo/site", "internal/site/states"}},
	{"bench/relay", []string{".", "internal/testkit/oracle", "admin/v1", "demo/site", "systest/lan", "internal/site/states"}},
	{"bench/coldcache", []string{"internal/base/vfs"}},
	{"bench/rig", []string{"admin/v1", "demo/site"}},
	{"bench/filediff", []string{"demo/site", "bench/rig"}},
	{"bench/stats", nil},
	{"bench/proof", []string{"internal/testkit/oracle", "admin/v1", "demo/site", "bench/stats", "internal/site/states"}},
	{"bench/target", []string{"admin/v1", "demo/site", "bench/coldcache", "bench/rig", "bench/stats"}},
	{"bench/rto", with(libraries, "bench/coldcache", "bench/stats", "internal/testkit/oracle", "admin", "demo/site", "cluster", "ship", "target", "timeline")},
	{"systest", []string{".", "internal/base/cpio", "internal/base/loopback", "internal/testkit/oracle", "admin/v1", "demo"}},
	{"scripts/testrun", nil},
}

// Hosts never need govmomi, which would add 11 MB to each program.
func TestOnlyOneProgramLinksGovmomi(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", "./cmd/redoubt", "./cmd/redoubtd").Output()
	if err != nil || strings.Contains(string(out), "govmomi") {
		t.Errorf("redoubt or redoubtd depends on govmomi, or go list failed: %v", err)
	}
}

// testOnly is what no program may hold: the tests' source of chance.
const testOnly = "internal/base/seeded"

// importers says who may import a module from elsewhere: its types stay inside.
var importers = map[string][]string{
	"github.com/dgraph-io/badger":       {"journal"},
	"github.com/hashicorp/raft":         {"cluster"},
	"github.com/klauspost/reedsolomon":  {"target/shards"},
	"connectrpc.com/connect":            {"admin", "internal/site/calls", "cmd", "console", "demo", "internal/daemon"},
	"github.com/coreos/go-oidc":         {"console"},
	"github.com/zitadel/oidc":           nil, // tests only
	"github.com/wneessen/go-mail":       {"internal/monitor/alert"},
	"filippo.io/age":                    {"internal/base/secret"},
	"github.com/minio":                  {"internal/archive", "internal/testkit/s3test"},
	"github.com/spf13/cobra":            {"cmd"},
	"github.com/goccy/go-yaml":          {"internal/site/config", "cmd", "internal/daemon"},
	"github.com/pojntfx/go-nbd":         {"blockdev", "internal/disk/nbdclient", "internal/restore/guestfs/appliance", "internal/testkit/oracle"},
	"github.com/mdlayher":               {"blockdev"},
	"github.com/digitalocean":           {"internal/vm/libvirt", "systest"},
	"github.com/cilium/ebpf":            {"internal/server/track"},
	"github.com/vmware/govmomi":         {"internal/vcenter/vsphere", "internal/testkit/vcentertest/vcsim"},
	"github.com/anishathalye/porcupine": nil, // tests only
}

type listed struct {
	ImportPath string
	Standard   bool
	Imports    []string
	GoFiles    []string
	Doc        string
}

func TestImportsFollowTheData(t *testing.T) {
	for _, p := range list(t) {
		rel := relative(p.ImportPath)
		r, ok := find(rel)
		if !ok && slices.Equal(p.GoFiles, []string{"doc.go"}) { // the description of a group
			continue
		} else if !ok {
			t.Errorf("%s has no line in the import table: add one", rel)
			continue
		}
		for _, bad := range []string{"util", "utils", "common", "types", "helpers"} {
			if strings.HasSuffix("/"+rel, "/"+bad) {
				t.Errorf("%s: a package is named after what it holds", rel)
			}
		}
		for _, imp := range p.Imports {
			checkImport(t, rel, r, imp)
		}
	}
}

func checkImport(t *testing.T, rel string, r importRule, imp string) {
	t.Helper()
	if imp != module && !strings.HasPrefix(imp, module+"/") {
		if rel == "." && strings.Contains(strings.Split(imp, "/")[0], ".") {
			t.Errorf("the root package imports %s; it uses the standard library only", imp)
		}
		for mod, allowed := range importers {
			if under(imp, mod) && !anyUnder(rel, allowed) {
				t.Errorf("%s imports %s, which belongs to %v", rel, imp, allowed)
			}
		}
		return
	}
	to := relative(imp)
	if to == testOnly {
		t.Errorf("%s imports %s, which is for tests", rel, to)
		return
	}
	if under(to, "cmd") {
		t.Errorf("%s imports %s: cmd holds only programs, and libraries belong under internal", rel, to)
		return
	}
	if (r.path != "." && under(to, r.path)) || anyUnder(to, r.may) {
		return
	}
	t.Errorf("%s must not import %s (allowed: %v)", rel, to, r.may)
}

// The catalog, and the timeline that it asks, give the same answers on every
// node: they have no file, no network, no chance, and nothing of a library's.
func TestTheCatalogIsPure(t *testing.T) {
	pure := map[string]bool{"cluster/catalog": false, "timeline": false}
	for _, p := range list(t) {
		rel := relative(p.ImportPath)
		if _, ok := pure[rel]; !ok {
			continue
		}
		pure[rel] = true
		for _, imp := range p.Imports {
			first, _, _ := strings.Cut(imp, "/")
			_, ours := pure[relative(imp)]
			foreign := strings.Contains(first, ".") && imp != module && !ours
			if foreign || anyUnder(imp, []string{"os", "net", "syscall", "log", "math/rand", "crypto/rand"}) {
				t.Errorf("%s imports %s", rel, imp)
			}
		}
	}
	for rel, seen := range pure {
		if !seen {
			t.Errorf("%s is gone", rel)
		}
	}
}

// TestImportTableNamesRealPackages fails for a line whose package is gone.
func TestImportTableNamesRealPackages(t *testing.T) {
	pkgs := list(t)
	for _, r := range importTable {
		found := false
		for _, p := range pkgs {
			found = found || under(relative(p.ImportPath), r.path)
		}
		if !found {
			t.Errorf("the import table names %s, which has no package", r.path)
		}
	}
}

func TestGroupsInInternalAreDescribed(t *testing.T) {
	page, err := os.ReadFile("docs/internals/architecture.md")
	folders, readErr := os.ReadDir("internal")
	if err := errors.Join(err, readErr); err != nil {
		t.Fatal(err)
	}
	pkgs := list(t)
	for _, folder := range folders {
		name := "internal/" + folder.Name()
		described := slices.ContainsFunc(pkgs, func(p listed) bool { return relative(p.ImportPath) == name && p.Doc != "" })
		if !described || !strings.Contains(string(page), "\n| `"+name+"` |") {
			t.Errorf("%s needs a package comment and a row in docs/internals/architecture.md; a single package belongs in a group", name)
		}
	}
}

func with(base []string, more ...string) []string {
	return append(append([]string(nil), base...), more...)
}

func relative(path string) string {
	if path == module {
		return "."
	}
	return strings.TrimPrefix(path, module+"/")
}

func find(rel string) (importRule, bool) {
	var best importRule
	ok := false
	for _, r := range importTable {
		if under(rel, r.path) && (!ok || len(r.path) > len(best.path)) {
			best, ok = r, true
		}
	}
	return best, ok
}

func under(path, prefix string) bool {
	return path == prefix || prefix == "*" || prefix != "." && strings.HasPrefix(path, prefix+"/")
}

func anyUnder(path string, prefixes []string) bool {
	for _, p := range prefixes {
		if under(path, p) {
			return true
		}
	}
	return false
}

func list(t *testing.T) []listed {
	t.Helper()
	cmd := exec.Command("go", "list", "-json=ImportPath,Standard,Imports,GoFiles,Doc", "./...")
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v\n%s", err, stderr.String())
	}
	var pkgs []listed
	for dec := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p listed
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		pkgs = append(pkgs, p)
	}
	if len(pkgs) == 0 {
		t.Fatal("go list named no package")
	}
	return pkgs
}
