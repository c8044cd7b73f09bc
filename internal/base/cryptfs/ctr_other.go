//go:build !amd64 || purego

package cryptfs

import "github.com/redoubt-dr/redoubt/internal/base/secret"

type wideCTR struct{}

func newWideCTR(secret.Key) *wideCTR { return nil }

func (*wideCTR) xor(_, _ []byte, _, _ uint64) int { return 0 }
