package bootcheck

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"io"
	"os"
	"path"
	"slices"
	"strings"
)

// tpmVolumes finds the open LUKS volumes that this computer's TPM unlocks.
func (s Server) tpmVolumes() (problems []Problem) {
	for _, link := range s.System.Glob("/sys/block/dm-*/slaves/*") {
		dir, lower := path.Dir(path.Dir(link)), path.Base(link)
		isLUKS := strings.HasPrefix(s.System.Text(dir+"/dm/uuid"), "CRYPT-LUKS2-")
		if isLUKS && slices.ContainsFunc(s.System.Beneath(lower), s.protects) && hasTPMToken(s.System.Path("/dev/"+lower)) {
			problems = append(problems, Problem{Kind: TPM, Text: "the encrypted volume " + s.System.Text(dir+"/dm/name") + " is unlocked by this computer's TPM, which the copy does not have",
				Hint: "be ready to type a passphrase at the copy's console; to add one, run systemd-cryptenroll --password /dev/" + lower})
		}
	}
	return problems
}

// hasTPMToken reports whether systemd-cryptenroll or Clevis has bound a LUKS2 volume to a TPM.
func hasTPMToken(node string) bool {
	f, err := os.Open(node)
	if err != nil {
		return false
	}
	defer f.Close()
	const metadataAt, maxMetadata = 4 << 10, 4 << 20
	var metadata struct {
		Tokens map[string]struct {
			Type string
			JWE  struct{ Protected string }
		}
	}
	_ = json.NewDecoder(io.NewSectionReader(f, metadataAt, maxMetadata)).Decode(&metadata) // a detached header leaves no tokens here
	for _, token := range metadata.Tokens {
		pin, _ := base64.RawURLEncoding.DecodeString(token.JWE.Protected)
		if token.Type == "systemd-tpm2" || bytes.Contains(pin, []byte(`"tpm2"`)) {
			return true
		}
	}
	return false
}
