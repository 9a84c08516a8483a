package clienttools

import (
	"context"
	"path/filepath"
	"testing"
)

// Podman drives podman with its own image store, which starts empty.
type Podman struct{ Program }

// NewPodman returns a podman without images and logins.
func NewPodman(t testing.TB) Podman { return Podman{NewProgram(t, "podman")} }

// Exec runs podman against its own image store.
func (p Podman) Exec(ctx context.Context, args ...string) (string, error) {
	return p.Run(ctx, append([]string{
		"--root", filepath.Join(p.Home, "root"), "--runroot", filepath.Join(p.Home, "runroot"),
		"--storage-driver", "vfs", "--cgroup-manager", "cgroupfs", "--events-backend", "none",
	}, args...)...)
}
