package meta

import (
	"fmt"
	"strconv"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// regionCommands are the story commands for regional stores. In in= and copies=, a store is its region or its ID.
var regionCommands = map[string]func(*metav1.Command, args){
	"region": func(c *metav1.Command, a args) {
		step := metav1.RegionStoreStep(metav1.RegionStoreStep_value["REGION_STORE_STEP_"+strings.ToUpper(a.str("step"))])
		change := &metav1.ChangeRegionStore{Region: a.str("name"), Step: step, Id: uint64(a.num("store")), Location: "s3 " + a.str("name")}
		c.Kind = &metav1.Command_ChangeRegionStore{ChangeRegionStore: change}
	},
	"copy": func(c *metav1.Command, a args) {
		note := &metav1.NoteRegionCopies{Store: a.storeIDs("in")[0], Copied: []*metav1.ReplicaCopy{{Digest: a.dig("digest").Bytes(), Key: a.s.key(a.str("key"))}}}
		if a.flag("damaged") {
			note.Copied, note.Damaged = nil, note.GetCopied()
		}
		c.Envelope.Actor = &metav1.Actor{Name: "system:regions", Method: "system"}
		c.Kind = &metav1.Command_NoteRegionCopies{NoteRegionCopies: note}
	},
}

// setSaveRegions reads the stores of an upload from in=. The second store has the same progress as the first.
func (a args) setSaveRegions(s *metav1.SaveUpload) {
	ids := a.storeIDs("in")
	if len(ids) > 0 {
		s.RegionStore = ids[0]
	}
	if len(ids) > 1 {
		s.Second = &metav1.Upload{RegionStore: ids[1], Offset: s.GetOffset(), MultipartKey: s.GetMultipartKey(), MultipartId: "second", Parts: s.GetParts()}
	}
}

func (a args) storeIDs(k string) (ids []uint64) {
	for _, name := range a.list(k) {
		id, err := strconv.ParseUint(name, 10, 64)
		if err != nil {
			v := a.s.state.View()
			id = v.RegionStores().Named(name).GetId()
			v.Close()
		}
		ids = append(ids, id)
	}
	return ids
}

var regionViews = map[string]func(*View, args) (string, error){
	"regions?": func(v *View, _ args) (string, error) {
		out := fmt.Sprintf("required=%d", v.RegionStores().Required())
		for _, s := range v.RegionStores().GetStores() {
			out += fmt.Sprintf("\n%s id=%d %s can-scan=%t pending=%d bytes=%d backlog=%d", s.GetRegion(), s.GetId(),
				strings.TrimPrefix(s.GetState().String(), "REGION_STORE_STATE_"), v.CanScanRegion(s), s.GetPending().GetBlobs(), s.GetPending().GetBytes(), s.GetBacklog())
			if s.GetAwaitsBackups() {
				out += " awaits-backups"
			}
			queue, _, _ := v.RegionCopies(s.GetRegion(), nil, 10)
			for _, c := range queue {
				out += " " + c.GetKey()
			}
		}
		return out, v.err
	},
	"copies?": func(v *View, a args) (string, error) {
		blob := v.blob(a.dig("digest"))
		var regions []string
		for _, s := range v.RegionStores().Holders(blob) {
			regions = append(regions, s.GetRegion())
		}
		return fmt.Sprintf("%s in %v lost=%t lacks=%t", blob.GetKey(), regions, blob.GetLost(), v.LacksCopies(blob)), v.err
	},
	"cut-off-tag?": func(v *View, a args) (string, error) {
		v.AwaitRegion(a.str("in"), func(*metav1.Blob) bool { return a.flag("reachable") })
		row, err := v.Tag(a.str("repo"), a.str("tag"))
		if err != nil {
			return "", err
		}
		return Digest(row.GetDigest()).String(), nil
	},
}
