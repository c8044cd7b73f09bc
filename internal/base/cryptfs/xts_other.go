//go:build !amd64 || purego

package cryptfs

import "github.com/redoubt-dr/redoubt/internal/base/secret"

type accelerator struct{}

func newAccelerator(_, _ secret.Key) *accelerator { return nil }

func (*accelerator) crypt(_, _ []byte, _ uint64, _ bool) {}
