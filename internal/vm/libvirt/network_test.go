package libvirt

import "testing"

func TestANetworkNeedsItsBridge(t *testing.T) {
	exists := func(name string) bool { return name == "lo" }
	for xml, missing := range map[string]bool{
		"<forward mode='bridge'/><bridge name='no-such-br'/>":    true,
		"<forward mode='bridge'/><bridge name='lo'/>":            false,
		"<forward mode='nat'/><bridge name='no-such-br'/>":       false,
		"<forward mode='bridge'><interface dev='lo'/></forward>": false,
	} {
		if problem, err := missingBridge("<network><name>lan</name>"+xml+"</network>", exists); err != nil || (problem != "") != missing {
			t.Errorf("%s: got %q, %v", xml, problem, err)
		}
	}
}
