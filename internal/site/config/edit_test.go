package config

import "testing"

func TestReplaceValueChangesNothingElse(t *testing.T) {
	for _, c := range []struct{ doc, from, to, want string }{
		{"# t1\r\nnode:   t1 # t1\r\nname: t1\r\nlist: [t11, 't1', t1]\r\n", "t1", "t22", "# t1\r\nnode:   t22 # t1\r\nname: t1\r\nlist: [t11, 't22', t22]\r\n"},
		{"node: t1\n", "t1", "null", "node: \"null\"\n"},
		{"list: [a:1, b:1]\n", "a:1", "[::1]:1", "list: [\"[::1]:1\", b:1]\n"},
		{"list: [a:1, b:1]\n", "a:1", "", "list: [b:1]\n"},
		{"list: [a:1, b:1] # two\n", "b:1", "", "list: [a:1] # two\n"},
		{"list:\n  - \"a:1\" # old\n  - b:1\n", "a:1", "", "list:\n  - b:1\n"},
		{"list:\n  - a:1\n", "a:1", "", ""},
		{"node: \"t\\x31\"\n", "t1", "t2", ""},
	} {
		got, err := ReplaceValue([]byte(c.doc), []string{"node", "list[]"}, c.from, c.to)
		if string(got) != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%q with %q for %q: got %q, %v", c.doc, c.to, c.from, got, err)
		}
	}
}
