package config

import "testing"

func TestBlocksOfLines(t *testing.T) {
	var v struct {
		Text string `yaml:"text"`
		N    int    `yaml:"n"`
	}
	none := func() Faults { return nil }
	if err := Decode([]byte("text: |\n  two\n  lines\nn: 3\n"), &v, none); err != nil || v.Text != "two\nlines\n" || v.N != 3 {
		t.Errorf("%+v, %v", v, err)
	}
	err := Decode([]byte("text: >\n  folded\n  lines\nm: 3\n"), &v, func() Faults { return Faults{{Key: "text", Message: "is wrong"}} })
	if err == nil || err.Error() != "2 problems\n  1:7: text: is wrong\n  4:1: m: unknown key (did you mean n?)" {
		t.Errorf("%v", err)
	}
}

func TestBooleansAsYAMLSpellsThem(t *testing.T) {
	var v struct {
		On bool `yaml:"b"`
	}
	none := func() Faults { return nil }
	for text, want := range map[string]bool{"TRUE": true, "True": true, "FALSE": false, "False": false} {
		v.On = !want
		if err := Decode([]byte("b: "+text), &v, none); err != nil || v.On != want {
			t.Errorf("%s is %v, %v", text, v.On, err)
		}
	}
	if err := Decode([]byte("b: yes"), &v, none); err == nil {
		t.Error("yes is accepted")
	}
}
