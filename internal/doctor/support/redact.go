package support

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// omitted stands for a value that the archive does not include.
const omitted = "[omitted]"

// textFields are the fields of messages and log records whose text is included. A field that is
// added later is omitted until it is listed here. Never list one that can hold a secret, a label,
// the output of a script, or the name or content of a file inside a disk.
var textFields = wordSet(`
	addr address advertise after allowed_operations applicant asker at because bookmark branch by cause check cluster
	code codec codes dir disk domain err error export failed failed_hint file first_copy fix for fork from gateway
	group groups head held_by hint holder holds host hosts id identity job journal kind known_head lacks last_error
	level limit listen machine method mount mounts msg name node object obstacle obstacle_hint old_head op operation
	outcome owner pace path peer person phase plan point policy position problem procedure range read_only_reason
	reason relay resync_reason role roles room run runner safe_at script segment server socket source source_address
	stack state step stopped successor suspicion target text time to up_to uuid version vm warnings what why writer
	action old_value new_value page reported_by`)

func wordSet(words string) map[string]bool {
	set := map[string]bool{}
	for word := range strings.FieldsSeq(words) {
		set[word] = true
	}
	return set
}

// plainValue matches numbers, durations, truth values and times, which every field may have.
var plainValue = regexp.MustCompile(`^(|true|false|-?[0-9.]+(e[-+]?[0-9]+)?|-?([0-9.]+(ns|µs|ms|s|m|h))+|[0-9]{4}-[0-9]{2}-[0-9]{2}T[-+:.0-9Z]+)$`)

// secrets are removed from included text, because an error may quote anything.
var secrets = []struct {
	pattern     *regexp.Regexp
	replacement string
}{
	{regexp.MustCompile(`(?s)(last line of output:|its last line:).*`), "$1 " + omitted}, // internal/base/hook, now and up to 0.2.0
	{regexp.MustCompile(`(?s)-----BEGIN .*`), omitted},
	{regexp.MustCompile(`\b([a-zA-Z][a-zA-Z0-9+.-]*://)[^\s"]+`), "$1" + omitted},
	{regexp.MustCompile(`\b(redoubt1/|whsec_)[^\s"]+`), "$1" + omitted},
	{regexp.MustCompile(`(?i)((password|passwd|secret|token)=|bearer )\S+`), "$1" + omitted},
}

func scrub(text string) string {
	for _, s := range secrets {
		text = s.pattern.ReplaceAllString(text, s.replacement)
	}
	return text
}

// redactText returns what the archive includes of the value of a field.
func redactText(field, value string) string {
	switch {
	case plainValue.MatchString(value):
		return value
	case textFields[field]:
		return scrub(value)
	}
	return omitted
}

// redactValue redacts decoded JSON in place.
func redactValue(field string, v any) any {
	switch v := v.(type) {
	case string:
		return redactText(field, v)
	case []any:
		for i := range v {
			v[i] = redactValue(field, v[i])
		}
	case map[string]any:
		if field == "labels" {
			return omitted
		}
		for name := range v {
			v[name] = redactValue(name, v[name])
		}
	}
	return v
}

func decodeJSON(b []byte) (v map[string]any, _ error) {
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.UseNumber()
	err := dec.Decode(&v)
	return v, err
}

// redactMessage returns a message as redacted JSON.
func redactMessage(m proto.Message) ([]byte, error) {
	b, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(m)
	if err != nil {
		return nil, err
	}
	v, err := decodeJSON(b)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	enc := json.NewEncoder(&out)
	enc.SetEscapeHTML(false)
	enc.SetIndent("", "  ")
	err = enc.Encode(redactValue("", v))
	return out.Bytes(), err
}

// settingKeys matches the configuration keys whose values are included.
var settingKeys = regexp.MustCompile(`^(name|data_dir|run_dir|listen|advertise|identity|hypervisor|scripts|memory|bookmark_every|lease|safe_at|relay_copies|relay_wait|` +
	`console\.(listen|session|roaming)|(log|metrics|libvirt|source|target|runner|relay|journal|redundancy|nbd|verify|link|hooks|capture)\..*)$`)

// secretKeys matches keys that are omitted even if they are added to one of the sections above.
var secretKeys = regexp.MustCompile(`password|secret|token|url|key`)

func redactSetting(key, value string) string {
	if value != "" && (!settingKeys.MatchString(key) || secretKeys.MatchString(key)) {
		return omitted
	}
	return scrub(value)
}
