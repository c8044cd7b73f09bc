package main

import (
	"bytes"
	"os"
	"strings"
	"testing"
	"time"
)

// fakeScreen returns a writer that formats for a terminal of the given width.
func fakeScreen(t *testing.T, b *bytes.Buffer, columns string) safeWriter {
	t.Setenv("COLUMNS", columns)
	f, err := os.Open(os.DevNull) // it reports no size
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return safeWriter{w: b, screen: &screen{file: f, wide: new(bool)}}
}

func TestTableFits(t *testing.T) {
	for _, c := range []struct {
		rows [][]string
		want string
	}{
		{[][]string{{"NAME", "SIZE"}, {"日本語", "1"}, {"e\u0301", "2"}, {"\x1b[2J", "3"}},
			"NAME     SIZE\n日本語   1\ne\u0301        2\n\\x1b[2J  3\n"},
		{[][]string{{"GROUP", "EMPTY", "DETAIL", "HEALTH"}, {"a-name-of-twenty-five-long", "", "12345678", "Normal"}},
			"GROUP                       HEALTH\na-name-of-twenty-five-long  Normal\n(--wide adds DETAIL)\n"},
		{[][]string{{"GROUP", "HEALTH"}, {strings.Repeat("g", 38), "Normal"}, {"db", "Warning"}},
			"GROUP                 HEALTH\n" + strings.Repeat("g", 38) + "\n                      Normal\ndb                    Warning\n"},
		{[][]string{{"JOB", "ERROR"}, {"1", "the host did not answer within the time limit"}},
			"JOB  ERROR\n1    the host did not answer within the\n     time limit\n"},
		{[][]string{{"DISK", "URI", "SIZE"}, {"data", "nbd://a-node.example.org/data-01", "1 GiB"}},
			"DISK  SIZE\ndata  1 GiB\n  URI: nbd://a-node.example.org/data-01\n"},
		{[][]string{{"KEY", "VALUE", "FROM"}, {"a", "1", "file"}, {"b", strings.Repeat("v", 31), "flag"}},
			"KEY  VALUE                          FROM\na    1                              file\nb                                   flag\n  VALUE: " + strings.Repeat("v", 31) + "\n"},
		{[][]string{{"KIND", "NAME"}, {"file", "2026-12-26T06:40:16Z"}, {"file", "a long file name that must not be wrapped"}},
			"KIND  NAME\nfile  2026-12-26T06:40:16Z\nfile\n  NAME:\n  a long file name that must not be wrapped\n"},
	} {
		var b bytes.Buffer
		table := newTable(fakeScreen(t, &b, "40"), c.rows[0]...).optional("DETAIL")
		for _, row := range c.rows[1:] {
			table.row(row...)
		}
		table.flush()
		if b.String() != c.want {
			t.Errorf("got\n%s\nwant\n%s", &b, c.want)
		}
	}
}

func TestLocalTimes(t *testing.T) {
	const stamp = "2026-12-26T06:40:16.5Z"
	local := time.Date(2026, 12, 26, 6, 40, 16, 0, time.UTC).Local().Format("2006-01-02 15:04:05 -07:00")
	local = strings.Replace(local, "+00:00", "UTC", 1)
	for _, text := range []string{"T", "since T: down", "1:5 (T), T T."} {
		if got := localTimes(strings.ReplaceAll(text, "T", stamp)); got != strings.ReplaceAll(text, "T", local) {
			t.Errorf("%q becomes %q", text, got)
		}
	}
	for _, text := range []string{"run it with --at T", "/backup/T", "T.tar", `"T"`, "T,csv"} {
		if text = strings.ReplaceAll(text, "T", stamp); localTimes(text) != text {
			t.Errorf("%q becomes %q", text, localTimes(text))
		}
	}
}
