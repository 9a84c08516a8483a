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

// assets holds the files of static/ by name.
type assets map[string]asset

type asset struct {
	content       []byte
	kind, version string
}

func readAssets() (assets, error) {
	// Package mime uses the host's table, which may be wrong, and browsers reject files with the wrong type.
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

// url returns the URL of a file with its version, so that browsers can cache it.
func (all assets) url(name string) string { return link(assetPath+name, "v", all[name].version) }

// ServeHTTP serves a static file. During an upgrade, a page may request a file from a node of another release. The
// response is cacheable only if the requested version matches.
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
	_, _ = w.Write(file.content) // fails only if the client has disconnected
}
