package runner

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The modules of Proxmox are stubs here. Its migration asks for each volume's size under the lock "migrate".
func TestPluginRefusesMigration(t *testing.T) {
	if _, err := exec.LookPath("perl"); err != nil {
		t.Skip("not applicable: Perl is not installed")
	}
	const script = `
		BEGIN { $INC{$_} = 1 for 'JSON.pm', 'PVE/Storage/Plugin.pm'; }
		sub PVE::Storage::Plugin::stub {}
		require '../../../packaging/proxmox/RedoubtPlugin.pm';
		package PVE::Storage::Custom::RedoubtPlugin;
		sub decode_json { return { size => 512 } }
		$DIRECTORY = $CONFIGURATIONS = $ARGV[0];
		print scalar __PACKAGE__->volume_size_info({}, 'redoubt', $ARGV[1]);`
	dir, name := t.TempDir(), volumeName("100", strings.Repeat("A", 16), "scsi0")
	for config, want := range map[string]string{
		"memory: 512\n":                "512",
		"lock: backup\n":               "512",
		"[old]\nlock: migrate\n":       "512",
		"lock: migrate\nmemory: 512\n": "VM 100 cannot migrate",
	} {
		if err := errors.Join(os.WriteFile(filepath.Join(dir, name), nil, 0o600), os.WriteFile(filepath.Join(dir, "100.conf"), []byte(config), 0o600)); err != nil {
			t.Fatal(err)
		}
		if out, _ := exec.Command("perl", "-e", script, dir, name).CombinedOutput(); !strings.HasPrefix(string(out), want) {
			t.Errorf("with %q: got %q, want %q", config, out, want)
		}
	}
}
