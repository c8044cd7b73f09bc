package config

import (
	"strings"
	"testing"
	"unicode/utf16"
)

func TestTextAsEditorsSaveIt(t *testing.T) {
	for name, in := range map[string]string{
		"byte-order mark":   "\ufeff" + sourceYAML,
		"directive":         "%YAML 1.2\n---\n" + sourceYAML,
		"both":              "\ufeff%YAML 1.2\r\n---\r\n" + strings.ReplaceAll(sourceYAML, "\n", "\r\n"),
		"harmless no-break": "# a:\u00a0b\n" + sourceYAML,
		"other comment":     "# f\xfcr\n" + sourceYAML,
	} {
		c, err := Parse([]byte(in))
		if err != nil || c.Name != "host1" || len(c.Source.Groups[0].Disks) != 2 {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestTextThatIsNotYAML(t *testing.T) {
	wide := func(s string, high, low int) string {
		var b []byte
		for _, u := range utf16.Encode([]rune(s)) {
			two := []byte{byte(u >> 8), byte(u)}
			b = append(b, two[high], two[low])
		}
		return string(b)
	}
	for in, want := range map[string]string{
		wide("\ufeffs: a\n", 0, 1):             "the file is UTF-16 text (convert it to UTF-8 with iconv -f UTF-16 -t UTF-8)",
		wide("\ufeffs: a\n", 1, 0):             "the file is UTF-16 text (convert it to UTF-8 with iconv -f UTF-16 -t UTF-8)",
		wide("s: a\n", 1, 0):                   "the file is UTF-16 text (convert it to UTF-8 with iconv -f UTF-16 -t UTF-8)",
		"s: a\nt: f\xfcr\n":                    "2:4: t: has characters that are not UTF-8 (save the file as UTF-8; to convert Windows text, use iconv -f CP1252 -t UTF-8)",
		"s:\u00a0a\nt: b\n":                    "1:3: YAML does not accept the character U+00A0 as a space (replace it with an ordinary space)",
		"s: a\n\tt: b\n":                       "2:1: YAML does not accept a tab as indentation (indent with two spaces per level)",
		"```yaml\ns: a\n```\n":                 "1:1: the file contains a Markdown code fence (remove the lines that begin with ```)",
		"s: a\n```\n":                          "2:1: the file contains a Markdown code fence (remove the lines that begin with ```)",
		"s: a\n\u00a0t: b\n":                   "2:1: YAML does not accept the character U+00A0 as a space (replace it with an ordinary space)",
		"s: a\nu: b\nt: \"x:\u00a0y\"\n":       "2:1: u: unknown key (did you mean s?)",
		"s: \"C:\\x\"\nt: b\n":                 `1:7: \x in double quotes needs 2 hexadecimal digits (use single quotes for a literal backslash)`,
		"t: b\ns: \"\u00fc\\\\ \\u12g4\"\n":    `2:9: \u in double quotes needs 4 hexadecimal digits (use single quotes for a literal backslash)`,
		"s: \"C:\\data\"\n":                    `1:8: found unknown escape character 'd' (use single quotes for a literal backslash)`,
		"s: [\"\\x41\", 'C:\\x']\n":            "1:4: s: expected a single value, found a list",
		"i: .inf\n":                            `1:4: i: ".inf" is not valid (a whole decimal number)`,
		"s: a\nt:\n  - # c \"\\x\"\n  - \"a\"": "3:3: t: expected a single value, found a list",
	} {
		var v struct {
			S string `yaml:"s"`
			T string `yaml:"t"`
			I int    `yaml:"i"`
		}
		err := Decode([]byte(in), &v, func() Faults { return nil })
		if err == nil || err.Error() != want {
			t.Errorf("%q:\n got %v\nwant %s", in, err, want)
		}
	}
	var v struct {
		S string `yaml:"s"`
		T string `yaml:"t"`
	}
	if err := Decode([]byte("s: .inf\nt: \"\\x41\\\n  \\u00fc\"\n"), &v, func() Faults { return nil }); err != nil || v.S != ".inf" || v.T != "A\u00fc" {
		t.Errorf("%+v, %v", v, err)
	}
}
