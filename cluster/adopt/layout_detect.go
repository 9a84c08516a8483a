package adopt

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"regexp"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// sampleKeys is the number of keys that are examined to identify a store's layout.
const sampleKeys = 5000

var (
	zotKey  = regexp.MustCompile(`(^|/)blobs/sha256/[0-9a-f]{64}$`)
	quayKey = regexp.MustCompile(`(^|/)sha256/[0-9a-f]{2}/[0-9a-f]{64}$`)
	deepKey = regexp.MustCompile(`^((registry/)?v2/)?blobs/sha256/[0-9a-f]{2}/[0-9a-f]{64}/data$`)
)

// checkLayout rejects a store that does not have distribution's layout, or that has no tags. The first repository is
// usually enough to decide.
func (p *pass) checkLayout(ctx context.Context) error {
	found := false
	for o, err := range p.store.source.List(ctx, repositories, "") {
		if err != nil && found {
			return fmt.Errorf("list store %s: %w", p.req.GetStore(), err)
		}
		if err != nil {
			return p.diagnoseLayout(ctx, err)
		}
		_, below := splitKey(o.Key)
		found = true
		if currentTagOf(below) != "" || p.harbor != nil || p.req.GetWithoutTags() {
			return nil
		}
	}
	if !found {
		return p.diagnoseLayout(ctx, nil)
	}
	return p.unsupportedStore("has repositories but no tags. Harbor keeps tags in its database: if this is Harbor's store, "+
		"add Harbor as a remote (pontoon remote create) and give its name. Otherwise, import without tags").See("harbor", "without_tags")
}

// diagnoseLayout returns an error that identifies a store whose listing had no repositories or failed immediately.
func (p *pass) diagnoseLayout(ctx context.Context, listErr error) error {
	keys, err := p.Stores.Glance(ctx, p.req.GetStore(), sampleKeys)
	for _, key := range keys {
		if detail := identifyKey(key); detail != "" {
			return p.unsupportedStore(detail)
		}
	}
	if err = cmp.Or(listErr, err); err != nil {
		return p.unsupportedStore(fmt.Sprintf("cannot be listed: %v", err))
	}
	return p.unsupportedStore("has nothing under " + repositories +
		": use the bucket and rootdirectory from distribution's own configuration")
}

// identifyKey returns what a key reveals about its store's layout, with advice. It returns "" for most keys.
func identifyKey(key string) string {
	above, _, nested := strings.Cut(key, "/"+root)
	switch {
	case nested:
		return fmt.Sprintf("has distribution's keys in a subdirectory: add %q to its rootdirectory", above)
	case deepKey.MatchString(key):
		return "points inside distribution's keys: its rootdirectory must end before " + root
	case path.Base(key) == "oci-layout", zotKey.MatchString(key):
		return "holds OCI layouts written by zot and cannot be imported in place, because zot may leave duplicates of a layer empty: " +
			"copy from the running zot with pontoon import registry, or from a directory with pontoon import layout"
	case quayKey.MatchString(key):
		return "belongs to Quay, which keeps manifests and tags only in its database: " +
			"copy from the running Quay with pontoon import registry"
	}
	return ""
}

func (p *pass) unsupportedStore(detail string) *meta.Error {
	return meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_STORE, "store %s %s", p.req.GetStore(), detail)
}
