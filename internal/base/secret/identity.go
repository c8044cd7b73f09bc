package secret

import (
	"bytes"
	"crypto/fips140"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"regexp"

	"filippo.io/age"

	"github.com/redoubt-dr/redoubt"
)

// An Identity is an age X25519 identity, such as the site's recovery key. It unwraps the keys that
// were wrapped for its Recipient.
type Identity struct{ age *age.X25519Identity }

// ErrFIPS means that the process may not use X25519. age ignores that refusal, and would call every key wrong.
var ErrFIPS = fmt.Errorf("keys cannot be used with GODEBUG=fips140=only, because Redoubt does not support FIPS 140: %w", redoubt.ErrInvalid)

// FIPSHint says what to do about ErrFIPS.
const FIPSHint = "keep the key, and remove fips140=only from GODEBUG"

// NewIdentity returns a random identity.
func NewIdentity() (Identity, error) {
	if fips140.Enforced() {
		return Identity{}, ErrFIPS
	}
	id, err := age.GenerateX25519Identity()
	return Identity{id}, err
}

var separators = regexp.MustCompile(`[^0-9A-Z]+`)

// identityPattern matches an identity from which separators have been removed.
var identityPattern = regexp.MustCompile(`AGESECRETKEY(1[0-9A-Z]{58})`)

// ParseIdentity finds an identity in a text, such as a saved printout or a file of age-keygen. It
// ignores case, spaces, line breaks, and the bytes that UTF-16 adds.
func ParseIdentity(text []byte) (Identity, error) {
	letters := separators.ReplaceAll(bytes.ToUpper(text), nil)
	found := identityPattern.FindAllSubmatch(letters, -1)
	if found == nil {
		return Identity{}, fmt.Errorf("no complete key found; a key is AGE-SECRET-KEY-1 followed by 58 letters and digits: %w", redoubt.ErrInvalid)
	}
	for _, other := range found {
		if !bytes.Equal(other[1], found[0][1]) {
			return Identity{}, fmt.Errorf("found several different keys instead of one: %w", redoubt.ErrInvalid)
		}
	}
	if fips140.Enforced() {
		return Identity{}, ErrFIPS
	}
	id, err := age.ParseX25519Identity("AGE-SECRET-KEY-" + string(found[0][1]))
	if err != nil {
		return Identity{}, fmt.Errorf("the key contains a typing error (keys have no letters B, I or O): %w", redoubt.ErrInvalid)
	}
	return Identity{id}, nil
}

// Text returns the identity in age's format. It is secret.
func (id Identity) Text() string { return id.age.String() }

// Format keeps the identity out of logs and error messages.
func (Identity) Format(f fmt.State, _ rune) { fmt.Fprint(f, "[secret]") }

// A Recipient wraps keys for an Identity, and cannot unwrap them.
//
// Anyone who knows a public key can encrypt to it, so age alone does not show who wrapped a key.
// Wrapped keys are therefore also authenticated with Proof, which is derived from the identity. An
// intruder who can write to a bucket, but lacks Proof, cannot plant a key of their own.
type Recipient struct {
	Public string `json:"public"` // in age's format
	Proof  Key    `json:"proof"`  // secret
}

// Recipient returns what is needed to wrap keys for id.
func (id Identity) Recipient() Recipient {
	return Recipient{Public: id.age.Recipient().String(), Proof: derive([]byte(id.Text()), "wrapped key authentication")}
}

// Fingerprint names the recipient for people.
func (r Recipient) Fingerprint() string {
	sum := sha256.Sum256([]byte(r.Public))
	return fmt.Sprintf("%x-%x-%x-%x", sum[:2], sum[2:4], sum[4:6], sum[6:8])
}

func (r Recipient) tag(k Key) []byte {
	mac := hmac.New(sha256.New, r.Proof[:])
	mac.Write(k[:])
	return mac.Sum(nil)
}

// Wrap returns an age file that holds k, followed by its HMAC-SHA-256 under Proof.
func (r Recipient) Wrap(k Key) ([]byte, error) {
	to, err := age.ParseX25519Recipient(r.Public)
	if err != nil {
		return nil, fmt.Errorf("invalid public key: %w", redoubt.ErrCorrupt)
	}
	file, err := age.EncryptReader(bytes.NewReader(append(k[:], r.tag(k)...)), to)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(file)
}

// Unwrap returns the key in a result of Wrap. It returns ErrWrongKey if the key was wrapped for
// another identity, and redoubt.ErrCorrupt if the file is damaged or forged.
func (id Identity) Unwrap(wrapped []byte) (Key, error) {
	const size = len(Key{})
	var b []byte
	file, err := age.Decrypt(bytes.NewReader(wrapped), id.age)
	if _, other := errors.AsType[*age.NoIdentityMatchError](err); other {
		return Key{}, ErrWrongKey
	}
	if err == nil {
		b, err = io.ReadAll(io.LimitReader(file, 4*int64(size)))
	}
	if err != nil || len(b) < size || !hmac.Equal(b[size:], id.Recipient().tag(Key(b))) {
		return Key{}, fmt.Errorf("the wrapped key is damaged or forged: %w", redoubt.ErrCorrupt)
	}
	return Key(b), nil
}
