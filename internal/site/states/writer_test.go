package states

import "testing"

func TestWriter(t *testing.T) {
	if h, n := HostWriter("db1"), NodeWriter("n1"); h != "source/db1" || n != "target/n1" {
		t.Errorf("the stored format has changed: %q, %q", h, n)
	}
	for _, c := range []struct {
		writer     Writer
		host, node string
	}{
		{"source/db1", "db1", ""},
		{"target/n1", "", "n1"},
		{"source/target", "target", ""},
		{"relay/r1", "", ""},
		{"target", "", ""},
		{"", "", ""},
	} {
		if host, ok := c.writer.Host(); host != c.host || ok != (c.host != "") || ok != c.writer.IsHost() {
			t.Errorf("%q: Host() = %q, %v", c.writer, host, ok)
		}
		if node, ok := c.writer.Node(); node != c.node || ok != (c.node != "") || ok != c.writer.IsNode() {
			t.Errorf("%q: Node() = %q, %v", c.writer, node, ok)
		}
	}
}
