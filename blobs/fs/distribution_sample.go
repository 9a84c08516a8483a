package fs

import (
	"context"
	"fmt"
	iofs "io/fs"
	"os"
)

// Glance returns the paths of up to n files under the root, whether or not they belong to a registry. It skips unreadable
// directories, such as lost+found.
func (o *Old) Glance(ctx context.Context, n int) (names []string, err error) {
	err = iofs.WalkDir(os.DirFS(o.root), ".", func(name string, e iofs.DirEntry, err error) error {
		switch {
		case err != nil && name == ".":
			return err
		case len(names) >= n:
			return iofs.SkipAll
		case err == nil && !e.IsDir():
			names = append(names, name)
		}
		return context.Cause(ctx)
	})
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", o.root, translateError(err))
	}
	return names, nil
}
