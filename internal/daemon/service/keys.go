package service

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/safeguard/keyring"
	"github.com/redoubt-dr/redoubt/internal/site/health"
)

// nodeKeysTimeout bounds the wait for another node's figures.
const nodeKeysTimeout = 3 * time.Second

// siteKeys answers the requests about encryption at rest.
type siteKeys struct{ *roles }

// GetKeys describes the site's keys, and how much of each node's data uses them.
func (s *siteKeys) GetKeys(ctx context.Context, r *adminv1.GetKeysRequest) (*adminv1.GetKeysResponse, error) {
	if err := s.target.Node.Barrier(ctx); err != nil {
		return nil, err
	}
	st := s.target.Keys.Status()
	out := &adminv1.GetKeysResponse{Encrypt: st.Encrypt, Generations: uint32(st.Generations), Recovery: recoveryKey(st.Recovery), Pending: recoveryKey(st.Pending),
		Created: stamp(st.Created), Verified: stamp(st.Verified)}
	nodes := slices.DeleteFunc(s.target.Node.Catalog().Nodes(), func(n catalog.NodeInfo) bool {
		return string(n.ID) != s.node.Name && (r.GetThisNode() || !n.State.Member())
	})
	out.Nodes = askEach(nodes, len(nodes), func(n catalog.NodeInfo) *adminv1.NodeKeys {
		if string(n.ID) != s.node.Name {
			return s.keysOfNode(ctx, n.ID)
		}
		return s.ownKeys(st)
	})
	return out, nil
}

func (s *siteKeys) ownKeys(st keyring.Status) *adminv1.NodeKeys {
	u := s.target.Store.KeyUsage(st.Current)
	problem := cmp.Or(st.Problem, s.target.Keys.CheckKeyFile())
	out := &adminv1.NodeKeys{Node: s.node.Name, Answered: true, Problem: errorText(problem), Hint: redoubt.Hint(problem), KeyMissing: st.Problem != nil,
		CurrentBytes: uint64(u.Current), OlderBytes: uint64(u.Older), UnencryptedBytes: uint64(u.Unencrypted)}
	if !st.Encrypt || st.Problem != nil {
		return out
	}
	if dirs := s.target.Exports.Unencrypted(); len(dirs) > 0 {
		out.Problem = "failovers that began before encryption was turned on have unencrypted files in " + redoubt.Clip(strings.Join(dirs, ", "), 1000)
		out.Hint = "these files are not rewritten; they are deleted when the test is stopped, the group is failed back, or the branch is dropped"
	}
	return out
}

func recoveryKey(w keyring.Wrapped) *adminv1.RecoveryKey {
	if w.Public == "" {
		return nil
	}
	return &adminv1.RecoveryKey{Fingerprint: w.Fingerprint(), PublicKey: w.Public, Wrapped: w.File}
}

func (s *siteKeys) keysOfNode(ctx context.Context, node redoubt.NodeID) *adminv1.NodeKeys {
	r, err := callDaemon(ctx, s.peers, node, nodeKeysTimeout, client.GetKeys, &adminv1.GetKeysRequest{ThisNode: true})
	if len(r.GetNodes()) != 1 {
		return &adminv1.NodeKeys{Node: string(node), Problem: "no answer: " + errorText(err), Hint: "check that the node is running"}
	}
	return r.Nodes[0]
}

// InitKeys gives the site its recovery key, and turns encryption on.
func (s *siteKeys) InitKeys(ctx context.Context, r *adminv1.InitKeysRequest) (*adminv1.InitKeysResponse, error) {
	recovery, err := recipientOf(r.GetRecovery())
	if err != nil {
		return nil, err
	}
	return &adminv1.InitKeysResponse{}, s.target.Keys.Init(ctx, recovery, !r.GetNoEncrypt())
}

// VerifyRecoveryKey decrypts stored data with the site key that the caller has unwrapped.
func (s *siteKeys) VerifyRecoveryKey(ctx context.Context, r *adminv1.VerifyRecoveryKeyRequest) (*adminv1.VerifyRecoveryKeyResponse, error) {
	siteKey, err := keyOf(r.GetSiteKey(), "site_key")
	if err != nil {
		return nil, err
	}
	out := &adminv1.VerifyRecoveryKeyResponse{Fingerprint: secret.Recipient{Public: r.GetPublicKey()}.Fingerprint()}
	before := s.target.Keys.Status()
	out.Rotated, err = s.target.Keys.Verify(effect.Ignore(ctx), siteKey, r.GetPublicKey(), func(keys secret.GroupKeys) error {
		n, err := s.target.Store.Decrypts(keys)
		out.DecryptedShards = uint32(n)
		return err
	})
	if err != nil {
		return nil, err
	}
	effect.Note(ctx, out.Rotated || before.Verified.IsZero() || before.Problem != nil)
	// A rotation is complete by now, so a problem with the archive is a part of the answer.
	out.Archive, err = s.target.Archiver.VerifyKey(effect.Ignore(ctx))
	out.ArchiveError, out.Warnings = errorText(err), s.target.Archiver.OldKeys(out.Fingerprint)
	if out.Rotated && out.Archive != "" {
		out.Warnings = append(out.Warnings, "the replaced recovery key still opens the archive in "+out.Archive+", including its future points; "+
			"if someone else may have that key, change the bucket's credentials, and start a new archive by running redoubt archive setup with an unused path")
	}
	return out, nil
}

// RotateKeys starts a rotation. A certificate alone is not enough, or its thief could replace the
// owners' recovery key. A user of a node's local socket can read its key file anyway.
func (s *siteKeys) RotateKeys(ctx context.Context, r *adminv1.RotateKeysRequest) (*adminv1.RotateKeysResponse, error) {
	next, err := recipientOf(r.GetRecovery())
	if err != nil {
		return nil, err
	}
	out := &adminv1.RotateKeysResponse{Warnings: s.target.Archiver.OldKeys(next.Fingerprint())}
	if p, _ := admin.PeerFrom(ctx); r.GetLost() && p.Local {
		return out, s.target.Keys.Rotate(ctx, nil, next)
	}
	if r.GetLost() || len(r.GetSiteKey()) == 0 {
		return nil, &redoubt.Error{Op: "replace the recovery key", Err: fmt.Errorf("a certificate is not enough without the current recovery key: %w", redoubt.ErrDenied),
			Hint: "give the current key with --key; if it is lost, log in to a node as root and run: redoubt key rotate --lost"}
	}
	siteKey, err := keyOf(r.GetSiteKey(), "site_key")
	if err != nil {
		return nil, err
	}
	return out, s.target.Keys.Rotate(ctx, &siteKey, next)
}

func recipientOf(k *adminv1.NewRecoveryKey) (r secret.Recipient, err error) {
	if k != nil {
		r.Public = k.GetPublicKey()
		r.Proof, err = keyOf(k.GetProof(), "proof")
	}
	return r, err
}

func keyOf(b []byte, field string) (k secret.Key, _ error) {
	if len(b) != len(k) {
		return k, &redoubt.Error{Op: "read field", Object: field, Err: fmt.Errorf("a key must have %d bytes: %w", len(k), redoubt.ErrInvalid)}
	}
	return secret.Key(b), nil
}

// missingKeys reports that this node cannot read or store encrypted data, now or after a restart.
func (t *Target) missingKeys() []health.Reason {
	if t.Keys == nil {
		return nil
	}
	if err := t.Keys.Status().Problem; err != nil {
		return []health.Reason{health.KeyMissing.New(err)}
	}
	if err := t.Keys.CheckKeyFile(); err != nil && !redoubt.IsExhausted(err) {
		return []health.Reason{health.KeyFile.New(errtext.Describe(err)).WithHint(redoubt.Hint(err))}
	}
	return nil
}
