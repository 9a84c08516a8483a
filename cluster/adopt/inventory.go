package adopt

import (
	"context"
	"fmt"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxKeys bounds the keys of one repository, each of which takes some 100 bytes of memory.
const maxKeys = 2_000_000

// inventory is what the listing says of one repository. Dates are Unix nanoseconds. What it lacks may have been written
// since, so nothing counts as absent for that alone.
type inventory struct {
	name      string
	layers    map[meta.Digest]bool
	manifests map[meta.Digest]int64
	// tags have no digest until their link is read.
	tags    map[string]*metav1.SeenTag
	history map[string][]*metav1.SeenTag
	// upload is the id of the last of the uploads.
	upload        string
	uploads, keys int
}

func newInventory(name string) *inventory {
	return &inventory{
		name: name, layers: map[meta.Digest]bool{}, manifests: map[meta.Digest]int64{},
		tags: map[string]*metav1.SeenTag{}, history: map[string][]*metav1.SeenTag{},
	}
}

func (in *inventory) add(below []string, date int64) {
	if in.keys++; in.keys > maxKeys || len(below) < 3 {
		return
	}
	switch tag := currentOf(below); {
	case tag != "":
		in.tags[strings.Clone(tag)] = &metav1.SeenTag{Date: date}
	case below[0] == inUploads:
		if below[1] != in.upload {
			in.upload, in.uploads = below[1], in.uploads+1
		}
	case below[0] == inLayers:
		in.layers[digestOf(below[1:])] = true
	case below[1] == "revisions":
		if d := digestOf(below[2:]); d != "" {
			in.manifests[d] = date
		}
	case below[1] == "tags" && len(below) > 4 && below[3] == "index":
		if d := digestOf(below[4:]); d != "" {
			in.history[strings.Clone(below[2])] = append(in.history[below[2]], &metav1.SeenTag{Digest: d.Bytes(), Date: date})
		}
	}
}

// list makes the one listing of a pass, and calls found with each repository. The keys of one stand side by side, since no
// element of a name below it begins with an underscore.
func (p *pass) list(ctx context.Context, found func(*inventory)) error {
	begin, _, _ := strings.Cut(p.pattern, "*")
	prefix, after := repositories+strings.TrimSuffix(begin, "/"), ""
	var in *inventory
	for more := true; more; {
		from := after
		err := p.patiently(ctx, func() error {
			for o, err := range p.store.source.List(ctx, prefix, after) {
				if passing(err) && after != from { // it has come further: patience begins anew
					return nil
				}
				if err != nil {
					return err
				}
				after = o.Key
				p.report.listed.Add(1)
				name, below := splitKey(o.Key)
				if in != nil && below != nil && name != in.name {
					found(in)
					in = nil
				}
				if in == nil && below != nil && p.covers(name) {
					in = newInventory(name)
				}
				if in != nil && below != nil {
					in.add(below, o.Modified.UnixNano())
				}
			}
			more = false
			return context.Cause(ctx)
		})
		if err != nil {
			return fmt.Errorf("list store %s: %w", p.req.GetStore(), err)
		}
	}
	if in != nil {
		found(in)
	}
	return nil
}
