package adopt

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs"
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

// stretch is a part of the listing: the keys above after and below before. Either may be empty.
type stretch struct{ after, before string }

// stretches divides the listing at repositories that are known, since a store answers the pages of one listing in turn. No cut
// falls among the keys of a repository: these stand side by side, and no element of a name begins with an underscore.
func stretches(known []string) []stretch {
	var cuts []string
	for i, n := 1, min(atOnce, len(known)); i < n; i++ {
		cuts = append(cuts, repositories+known[i*len(known)/n]+"/")
	}
	slices.Sort(cuts)
	all, after := []stretch{}, ""
	for _, cut := range append(cuts, "") {
		all, after = append(all, stretch{after, cut}), cut
	}
	return all
}

// list calls found with each repository of a stretch. A listing that breaks goes on where it was.
func (p *pass) list(ctx context.Context, s stretch, found func(*inventory)) error {
	begin, _, _ := strings.Cut(p.pattern, "*")
	prefix := repositories + strings.TrimSuffix(begin, "/")
	var in *inventory
	take := func(o blobs.Object) {
		p.report.listed.Add(1)
		name, below := splitKey(o.Key)
		if below == nil || (in == nil || name != in.name) && !p.covers(name) {
			return
		}
		if in != nil && name != in.name {
			found(in)
			in = nil
		}
		if in == nil {
			in = newInventory(name)
		}
		in.add(below, o.Modified.UnixNano())
	}
	for more := true; more; {
		from := s.after
		err := p.patiently(ctx, func() error {
			for o, err := range p.store.source.List(ctx, prefix, s.after) {
				if passing(err) && s.after != from { // it has come further: patience begins anew
					return nil
				}
				if err != nil {
					return err
				}
				if s.before != "" && o.Key > s.before {
					break
				}
				s.after = o.Key
				take(o)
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
