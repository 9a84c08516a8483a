package console

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io/fs"
	"net/http"
	"path"
	"strconv"
)

const assetPath = home + "static/"

// assets are the files of static/, by name.
type assets map[string]asset

type asset struct {
	content       []byte
	kind, version string
}

func readAssets() (assets, error) {
	// Package mime asks the machine, whose table may be wrong, and browsers then refuse the file.
	kinds := map[string]string{".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml"}
	names, err := fs.Glob(embedded, "static/*")
	if err != nil {
		return nil, fmt.Errorf("list static files: %w", err)
	}
	all := assets{}
	for _, name := range names {
		content, err := fs.ReadFile(embedded, name)
		if err != nil {
			return nil, fmt.Errorf("read static file: %w", err)
		}
		sum := sha256.Sum256(content)
		all[path.Base(name)] = asset{content, kinds[path.Ext(name)], hex.EncodeToString(sum[:6])}
	}
	return all, nil
}

// url names a file with its version, so that browsers may keep it.
func (all assets) url(name string) string { return link(assetPath+name, "v", all[name].version) }

// ServeHTTP serves a file. During an upgrade a page of one release may ask a node of another: it gets that node's file, which
// the browser must not keep under the version that it asked for.
func (all assets) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	file, ok := all[r.PathValue("name")]
	if !ok {
		http.NotFound(w, r)
		return
	}
	if r.URL.Query().Get("v") == file.version {
		w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
	}
	w.Header().Set("Content-Type", file.kind)
	w.Header().Set("Content-Length", strconv.Itoa(len(file.content)))
	_, _ = w.Write(file.content) // fails only for a browser that is gone
}
