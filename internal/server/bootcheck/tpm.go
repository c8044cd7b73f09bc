package bootcheck

import (
	"encoding/base64"
	"encoding/json"
	"io"
	"os"
	"path"
	"slices"
	"strings"
)

// encryptedVolumes finds the open LUKS volumes that this computer's TPM or a Tang server unlocks.
func (s Server) encryptedVolumes() (problems []Problem) {
	for _, link := range s.System.Glob("/sys/block/dm-*/slaves/*") {
		dir, lower := path.Dir(path.Dir(link)), path.Base(link)
		isLUKS := strings.HasPrefix(s.System.Text(dir+"/dm/uuid"), "CRYPT-LUKS2-")
		if !isLUKS || !slices.ContainsFunc(s.System.Beneath(lower), s.protects) {
			continue
		}
		volume := "the encrypted volume " + s.System.Text(dir+"/dm/name")
		switch methods := unlockMethods(s.System.Path("/dev/" + lower)); {
		case slices.Contains(methods, "systemd-tpm2"), slices.Contains(methods, "tpm2"):
			problems = append(problems, Problem{Kind: TPM, Text: volume + " is unlocked by this computer's TPM, which the copy does not have",
				Hint: "be ready to type a passphrase at the copy's console; to add one, run systemd-cryptenroll --password /dev/" + lower})
		case slices.Contains(methods, "tang"):
			problems = append(problems, Problem{Kind: KeyServer, Text: volume + " is unlocked by a Tang server, which the copy may not reach",
				Hint: "bind it to a Tang server at the secondary site too, or be ready to type a passphrase at the copy's console"})
		}
	}
	return problems
}

// unlockMethods returns the types of a LUKS2 volume's tokens, and the pins of those that Clevis has added.
func unlockMethods(node string) (methods []string) {
	f, err := os.Open(node)
	if err != nil {
		return nil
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
		methods = append(append(methods, token.Type), clevisPins(token.JWE.Protected)...)
	}
	return methods
}

// clevisPins returns the pin in the header of a JWE, and those that the pin sss combines.
func clevisPins(jwe string) []string {
	var header struct {
		Clevis struct {
			Pin string
			SSS struct{ JWE []string }
		}
	}
	encoded, _, _ := strings.Cut(jwe, ".")
	_ = json.NewDecoder(base64.NewDecoder(base64.RawURLEncoding, strings.NewReader(encoded))).Decode(&header) // other tokens have none
	pins := []string{header.Clevis.Pin}
	for _, share := range header.Clevis.SSS.JWE {
		pins = append(pins, clevisPins(share)...)
	}
	return pins
}
