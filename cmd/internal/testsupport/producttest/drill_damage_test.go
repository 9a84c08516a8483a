package producttest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing/synctest"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
)

// misconfigure restarts the site with settings that make fewer losses survivable, or that leave damage unrepaired.
func (d *drill) misconfigure(ctx context.Context, mode string) error {
	if err := d.site.Stop(); err != nil {
		return err
	}
	switch mode {
	case "no-scrub":
		d.site.Set("scrub.enabled", "false")
	case "secret-in-datadir":
		if err := d.site.MoveSecretToDataDir(); err != nil {
			return err
		}
	case "one-disk":
		d.oneDisk = true
		d.site.Set("storage.filesystem.shared", "false")
		if d.layout == model.WithReplica {
			d.site.Set("replica.filesystem.shared", "false")
		}
	}
	return d.site.Start(ctx)
}

// damage changes files of a store. It spares the last intact copy of each file, so that only the loss can destroy data.
func (d *drill) damage(op model.Op) error {
	synctest.Wait()
	dir, changed := d.stores[op.Name], false
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		path := filepath.Join(dir, name)
		content, err := os.ReadFile(path)
		if err != nil || !isSelected(op.From, name, content) || d.countCopies(name, content) < 2 {
			return err
		}
		changed = true
		return damageFile(op.Mode, path, content)
	})
	if changed {
		d.damages = append(d.damages, op.Mode)
		d.inflicted[d.layout+"/"+op.Mode]++
	}
	return err
}

// isSelected reports whether a file is one of the given files.
func isSelected(files, name string, content []byte) bool {
	switch files {
	case "layer":
		return bytes.Equal(content, layerOf("base"))
	case "layers":
		for image := range model.Images {
			if slices.ContainsFunc(artifactOf(image).blobs, func(blob []byte) bool { return bytes.Equal(blob, content) }) {
				return true
			}
		}
	case "log":
		return strings.Contains(name, "/log/") && len(content) > 0
	case "snapshots":
		return strings.Contains(name, "/rows-") && len(content) > 0
	}
	return false
}

func (d *drill) countCopies(name string, content []byte) (n int) {
	for _, dir := range d.stores {
		if stored, err := os.ReadFile(filepath.Join(dir, name)); err == nil && bytes.Equal(stored, content) {
			n++
		}
	}
	return n
}

func damageFile(mode, path string, content []byte) error {
	switch mode {
	case "delete":
		return os.Remove(path)
	case "truncate":
		return os.Truncate(path, int64(len(content)/2))
	case "corrupt":
		content[len(content)/2]++
		return os.WriteFile(path, content, 0o600)
	case "unreadable": // A link to itself is unreadable for root too.
		return errors.Join(os.Remove(path), os.Symlink(filepath.Base(path), path))
	}
	return fmt.Errorf("unknown damage %q", mode)
}

// emptyDir replaces a directory with an empty one while the servers are idle.
func emptyDir(dir string) error {
	synctest.Wait()
	return errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700))
}
