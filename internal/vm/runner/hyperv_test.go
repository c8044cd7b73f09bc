package runner

import (
	"slices"
	"strings"
	"testing"
)

func TestMissingEnlightenmentsAreNamedAndDropped(t *testing.T) {
	def, m := sample(t, "installed"), Mapping{}
	var hyperv string
	for _, name := range strings.Fields("relaxed vapic vpindex synic stimer ipi evmcs") {
		hyperv += "<" + name + " state='on'/>"
	}
	def.XML = strings.NewReplacer("</hyperv>", hyperv+"</hyperv>", "</os>", "<acpi><table type='slic'>/slic</table></acpi></os>").Replace(def.XML)
	def.XML = strings.Replace(def.XML, "<features>", "<clock><timer name='hypervclock' present='yes'/></clock><features>", 1)
	check := func(lacks ...string) *builder {
		b := &builder{def: def, Order: Order{Mapping: m}}
		if err := b.build(); err != nil {
			t.Fatal(err)
		}
		b.Risks = nil
		b.checkEnlightenments(func(xml string) (bool, error) {
			return !slices.ContainsFunc(lacks, func(tag string) bool { return strings.Contains(xml, "<"+tag) }), nil
		})
		return b
	}
	if risks := check("domain").Risks; len(risks) > 0 {
		t.Errorf("a runner that starts nothing: %q", risks)
	}
	wantAll(t, strings.Join(check("timer").Risks, ";"), "hyperv.time=off")
	for _, risk := range check("synic", "evmcs").Risks {
		_, assignment, _ := strings.Cut(risk, "redoubt vm map ")
		key, value, _ := strings.Cut(strings.Trim(assignment, "'"), "=")
		m[key] = value
	}
	b := check("synic", "evmcs")
	if err := m.Check(); err != nil || len(m) != 2 || len(b.Risks) > 0 {
		t.Errorf("after the hints %v: %q, %v", m, b.Risks, err)
	}
	var left []string
	for _, e := range enabledEnlightenments(b.domain) {
		left = append(left, enlightenmentName(e))
	}
	if got := strings.Join(slices.Compact(left), " "); got != "time spinlocks relaxed vapic vpindex ipi" {
		t.Errorf("the domain has %s", got)
	}
	wantAll(t, strings.Join(b.differences(), ";"), "hyperv/stimer: left out, because the mapping has hyperv.synic=off", "os/acpi: left out, because")
}
